/** Live viewers with Redis pub/sub, for the `viewers` suite. `bench/workers/viewers.ts` loads this file. */
import { Redis } from 'ioredis'

const HEADERS = { 'content-type': 'text/event-stream', 'cache-control': 'no-store' }

export function connectRedis(port, key) {
  const redis = new Redis(port, '127.0.0.1')
  const eventOf = (json) => Buffer.from(`data: ${json}\n\n`)

  /** A gateway has one subscription, and encodes each state once. */
  async function subscribe(onEvent) {
    const subscriber = redis.duplicate()
    subscriber.on('message', (_channel, json) => onEvent(eventOf(json)))
    await subscriber.subscribe(key)
  }

  /** Returns a request listener that skips full sockets. */
  async function listener() {
    const responses = new Set()
    await subscribe((event) => {
      for (const response of responses) if (!response.writableNeedDrain) response.write(event)
    })
    return async (_request, response) => {
      response.writeHead(200, HEADERS)
      responses.add(response)
      response.on('close', () => responses.delete(response))
      response.write(eventOf(await redis.get(key)))
    }
  }

  return {
    /** Stores the state for later viewers, and publishes it, in one round trip. */
    async publish(state) {
      const json = JSON.stringify(state)
      await redis.multi().set(key, json).publish(key, json).exec()
    },

    listener,

    /** Returns a plugin whose route writes to the raw response, which avoids a stream for each viewer. */
    async fastifyPlugin() {
      const listen = await listener()
      return async (app) => {
        app.get('/redis/:id', (request, reply) => void listen(request.raw, reply.hijack().raw))
      }
    },

    /** Returns a fetch handler that skips full streams. */
    async fetchHandler() {
      const controllers = new Set()
      await subscribe((event) => {
        for (const controller of controllers) if (controller.desiredSize > 0) controller.enqueue(event)
      })
      return async () => {
        let controller
        const body = new ReadableStream({
          start(created) {
            controller = created
          },
          cancel: () => void controllers.delete(controller),
        })
        controllers.add(controller)
        controller.enqueue(eventOf(await redis.get(key)))
        return new Response(body, { headers: HEADERS })
      }
    },

    async serverCpuUs() {
      const info = await redis.info('cpu')
      const seconds = (name) => Number(new RegExp(`^${name}:(.*)`, 'm').exec(info)[1])
      return 1e6 * (seconds('used_cpu_user') + seconds('used_cpu_sys'))
    },
  }
}
