/** Live viewers with plain `node:http` and Redis pub/sub, for the `viewers` suite. `viewers-worker.ts` loads this file. */
import { Redis } from 'ioredis'

export function connectRedis(port, key) {
  const redis = new Redis(port, '127.0.0.1')
  const eventOf = (json) => Buffer.from(`data: ${json}\n\n`)
  return {
    /** Stores the state for later viewers, and publishes it, in one round trip. */
    async publish(state) {
      const json = JSON.stringify(state)
      await redis.multi().set(key, json).publish(key, json).exec()
    },

    /** Returns a request listener that has one subscription, encodes each state once, and skips full sockets. */
    async listener(isChunked) {
      const responses = new Set()
      const subscriber = redis.duplicate()
      subscriber.on('message', (_channel, json) => {
        const event = eventOf(json)
        for (const response of responses) if (!response.writableNeedDrain) response.write(event)
      })
      await subscriber.subscribe(key)
      return async (_request, response) => {
        if (!isChunked) response.setHeader('connection', 'close').removeHeader('transfer-encoding')
        response.writeHead(200, { 'content-type': 'text/event-stream', 'cache-control': 'no-store' })
        responses.add(response)
        response.on('close', () => responses.delete(response))
        response.write(eventOf(await redis.get(key)))
      }
    },

    async serverCpuUs() {
      const info = await redis.info('cpu')
      const seconds = (name) => Number(new RegExp(`^${name}:(.*)`, 'm').exec(info)[1])
      return 1e6 * (seconds('used_cpu_user') + seconds('used_cpu_sys'))
    },
  }
}
