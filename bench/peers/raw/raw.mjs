/**
 * The limit for Node.js: length-prefixed bytes that are echoed in order over one connection. It serializes and validates
 * nothing, and has no call IDs, names, deadlines or metrics. The production profile adds TLS with a pre-shared key.
 *
 * It uses every socket technique that shoal uses. Sockets read into a reused buffer and disable Nagle's algorithm. The
 * frames of one event loop turn are coalesced into one write from a reused buffer, and large frames are not copied.
 * The server writes back each chunk as it arrives, without looking for frames.
 */
import { once } from 'node:events'
import * as net from 'node:net'
import * as tls from 'node:tls'
import { runCallPeer } from '../calls.mjs'
import { isProduction, sharedKey } from '../production.mjs'

const HEADER_BYTES = 4
const BUFFER_BYTES = 262_144
/** Larger frames are written without being copied. */
const COPIED_BYTES_MAX = 131_072

const psk = isProduction ? sharedKey() : undefined
/** The cipher suite that shoal negotiates. */
const TLS_OPTIONS = { minVersion: 'TLSv1.3', ciphers: 'TLS_AES_128_GCM_SHA256' }

/** Buffers that no socket is using. A buffer returns when the kernel has accepted its bytes. */
const spares = []

function takeBuffer() {
  return spares.pop() ?? Buffer.allocUnsafeSlow(BUFFER_BYTES)
}

/** Writes the start of a buffer, and returns a buffer that may be overwritten. Usually that is the same buffer. */
function writeFrom(socket, buffer, length) {
  let isHeld = false
  socket.write(buffer.subarray(0, length), () => {
    if (isHeld) spares.push(buffer)
  })
  isHeld = socket.writableLength > 0
  return isHeld ? takeBuffer() : buffer
}

class FrameWriter {
  #socket
  #buffer = takeBuffer()
  #used = 0

  constructor(socket) {
    this.#socket = socket
  }

  /** Appends a frame. Returns true if the caller must schedule a flush. */
  put(body) {
    const isCopied = body.length <= COPIED_BYTES_MAX
    if (this.#used + HEADER_BYTES + (isCopied ? body.length : 0) > BUFFER_BYTES) this.flush()
    const isFirst = this.#used === 0
    this.#used = this.#buffer.writeUInt32LE(body.length, this.#used)
    if (!isCopied) {
      this.flush()
      this.#socket.write(body)
      return false
    }
    this.#buffer.set(body, this.#used)
    this.#used += body.length
    return isFirst
  }

  flush = () => {
    if (this.#used > 0) this.#buffer = writeFrom(this.#socket, this.#buffer, this.#used)
    this.#used = 0
  }
}

/** Splits input into frames. A frame is valid only during `onFrame`, and is copied only if it spans several reads. */
class FrameReader {
  #onFrame
  /** Holds the start of an incomplete frame, including its header. It is reused, and grows to the largest frame. */
  #partial = Buffer.allocUnsafeSlow(BUFFER_BYTES)
  #filled = 0

  constructor(onFrame) {
    this.#onFrame = onFrame
  }

  read = (length, chunk) => {
    let at = 0
    while (at < length) {
      const isAtHeader = this.#filled === 0 && length - at >= HEADER_BYTES
      const end = isAtHeader ? at + HEADER_BYTES + chunk.readUInt32LE(at) : Infinity
      if (end <= length) {
        this.#onFrame(chunk.subarray(at + HEADER_BYTES, end))
        at = end
      } else at += this.#collect(chunk, at, length)
    }
  }

  /** Copies the rest of the header or the rest of the body, and returns the number of bytes consumed. */
  #collect(chunk, at, length) {
    const wanted = this.#filled < HEADER_BYTES ? HEADER_BYTES : HEADER_BYTES + this.#partial.readUInt32LE(0)
    if (wanted > this.#partial.length) this.#partial = Buffer.concat([this.#partial], wanted)
    const copied = chunk.copy(this.#partial, this.#filled, at, Math.min(length, at + wanted - this.#filled))
    this.#filled += copied
    if (this.#filled === wanted && wanted > HEADER_BYTES) {
      this.#filled = 0
      this.#onFrame(this.#partial.subarray(HEADER_BYTES, wanted))
    }
    return copied
  }
}

/** Node.js offers `onread` only for outgoing sockets, so the handle of the accepted socket moves to a new socket. */
function echoPlaintext(accepted) {
  const handle = accepted._handle
  accepted._handle = null
  let next = takeBuffer()
  const callback = (length, buffer) => {
    next = writeFrom(socket, buffer, length)
  }
  const socket = new net.Socket({ handle, onread: { buffer: () => next, callback } })
  socket.on('error', () => socket.destroy())
}

/** A TLS socket emits one record at a time, so the replies to the records of one read are coalesced. */
function echoEncrypted(socket) {
  const uncork = () => socket.uncork()
  socket.on('error', () => socket.destroy())
  socket.on('data', (chunk) => {
    if (socket.writableCorked === 0) {
      socket.cork()
      process.nextTick(uncork)
    }
    socket.write(chunk)
  })
}

function createServer() {
  if (!isProduction) return net.createServer({ noDelay: true }, echoPlaintext)
  return tls.createServer({ ...TLS_OPTIONS, noDelay: true, pskCallback: () => psk }, echoEncrypted)
}

async function dial(address, callback) {
  const [host, port] = address.split(':')
  const options = { host, port: Number(port), onread: { buffer: takeBuffer(), callback } }
  const socket = isProduction
    ? tls.connect({ ...options, ...TLS_OPTIONS, pskCallback: () => ({ psk, identity: 'bench' }) })
    : net.connect(options)
  await once(socket, isProduction ? 'secureConnect' : 'connect')
  return socket.setNoDelay(true)
}

let inFlight = 0

/** Replies arrive in call order, so a queue matches each reply to its call. */
async function open(address) {
  const waiting = []
  const reader = new FrameReader((body) => {
    inFlight--
    waiting.shift()(body)
  })
  const writer = new FrameWriter(await dial(address, reader.read))
  return (body, resolved) => {
    waiting.push(resolved)
    inFlight++
    if (!writer.put(body)) return
    if (inFlight === 1) writer.flush()
    else setImmediate(writer.flush)
  }
}

runCallPeer({
  isRaw: true,
  serve: async (count) => {
    const addresses = []
    for (let i = 0; i < count; i++) {
      const server = createServer().listen(0, '127.0.0.1')
      await once(server, 'listening')
      addresses.push(`127.0.0.1:${server.address().port}`)
    }
    return addresses
  },
  connect: async (addresses) => {
    const peers = await Promise.all(addresses.map(open))
    let turn = 0
    return (body, resolved) => {
      turn = turn + 1 < peers.length ? turn + 1 : 0
      peers[turn](body, resolved)
    }
  },
})
