/**
 * Unary calls with grpc-js over one reused channel.
 *
 * In the production profile, the channel uses TLS, and the headers travel as metadata. Protocol Buffers check types but
 * not rules such as ranges, so the handler applies the zod schema. The only built-in metrics are the call counters of
 * channelz, which are on by default.
 */
import { fileURLToPath } from 'node:url'
import { promisify } from 'node:util'
import grpc from '@grpc/grpc-js'
import { loadSync } from '@grpc/proto-loader'
import { orderSchema } from '../../../harness/orders.mjs'
import { runCallPeer } from '../calls.mjs'
import { isProduction, newHeaders, readPem, requireHeaders, TIMEOUT_MS } from '../production.mjs'

const PROTO = fileURLToPath(new URL('echo.proto', import.meta.url))
const { Bench } = grpc.loadPackageDefinition(loadSync(PROTO, { longs: String, arrays: true })).bench
const Order = orderSchema('protobuf')

/**
 * These options turn off work that the measurement does not need. grpc-js sets TCP_NODELAY itself, and a larger HTTP/2
 * flow control window makes no measurable difference for messages of this size.
 */
const OPTIONS = { 'grpc.enable_retries': 0, 'grpc.enable_channelz': isProduction ? 1 : 0 }

function echo({ request }, reply) {
  reply(null, request)
}

function place({ request, metadata }, reply) {
  requireHeaders(metadata.get('x-request-id')[0], metadata.get('traceparent')[0])
  const { success, data, error } = Order.safeParse(request)
  if (success) reply(null, data)
  else reply({ code: grpc.status.INVALID_ARGUMENT, details: error.message })
}

function newMetadata() {
  const values = newHeaders()
  const metadata = new grpc.Metadata()
  for (const name in values) metadata.set(name, values[name])
  return metadata
}

runCallPeer({
  format: 'protobuf',
  serve: async () => {
    const server = new grpc.Server(OPTIONS)
    server.addService(Bench.service, { echo, place })
    const credentials = isProduction
      ? grpc.ServerCredentials.createSsl(null, [{ cert_chain: readPem('cert'), private_key: readPem('key') }])
      : grpc.ServerCredentials.createInsecure()
    const port = await promisify(server.bindAsync).call(server, '127.0.0.1:0', credentials)
    return [`127.0.0.1:${port}`]
  },
  connect: async ([address]) => {
    const credentials = isProduction ? grpc.credentials.createSsl(readPem('ca')) : grpc.credentials.createInsecure()
    const client = new Bench(address, credentials, { ...OPTIONS, 'grpc.ssl_target_name_override': 'localhost' })
    await promisify(client.waitForReady).call(client, Date.now() + 10_000)
    return (payload, resolved, failed) => {
      const answered = (error, value) => (error ? failed(error) : resolved(value))
      if (isProduction) client.place(payload, newMetadata(), { deadline: Date.now() + TIMEOUT_MS }, answered)
      else client.echo(payload, answered)
    }
  },
})
