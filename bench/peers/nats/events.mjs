/**
 * Publishes events with JSON bodies through NATS. The publisher waits until the broker has the event. With
 * `BENCH_NATS_WAIT=subscriber`, it waits for an empty reply of the subscriber instead, as shoal's `publish` does.
 */
import { connect } from '@nats-io/transport-node'
import { runCallPeer } from '../calls.mjs'
import { startBroker } from './broker.mjs'

const SUBJECT = 'user.changed'
const waitsForSubscriber = process.env.BENCH_NATS_WAIT === 'subscriber'
let broker
let events = 0

function receive(_error, message) {
  message.json()
  events++
  if (waitsForSubscriber) message.respond()
}

runCallPeer({
  usage: () => ({ events, brokerUs: broker?.cpuUs() ?? 0 }),
  serve: async () => {
    broker = await startBroker()
    const connection = await connect({ servers: broker.servers })
    connection.subscribe(SUBJECT, { callback: receive })
    await connection.flush()
    return [broker.servers]
  },
  connect: async (servers) => {
    const connection = await connect({ servers, noAsyncTraces: true })
    // The events of one batch share a flush, because a flush for each event would cost more than a request.
    let flushed
    const flush = () => {
      flushed = undefined
      return connection.flush()
    }
    const publish = (body) => {
      if (waitsForSubscriber) return connection.request(SUBJECT, body, { timeout: 30_000 })
      connection.publish(SUBJECT, body)
      flushed ??= new Promise((resolve) => process.nextTick(resolve)).then(flush)
      return flushed
    }
    return (payload, resolved, failed) => {
      events++
      publish(JSON.stringify(payload)).then(() => resolved(payload), failed)
    }
  },
})
