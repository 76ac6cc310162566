/** The kinds of stream that applications pass to shoal, and the ways in which applications observe those streams. */
import type { ChildProcessWithoutNullStreams } from 'node:child_process'
import { createHash } from 'node:crypto'
import { once } from 'node:events'
import { close, createReadStream, open, read, writeFileSync } from 'node:fs'
import { stat } from 'node:fs/promises'
import { createServer as createHttpServer, type IncomingMessage, request, type ServerResponse } from 'node:http'
import { type AddressInfo, connect, createServer, type Server } from 'node:net'
import { createInterface, Interface } from 'node:readline'
import { PassThrough, Readable, type Writable } from 'node:stream'
import { pipeline } from 'node:stream/promises'
import { ReadableStream } from 'node:stream/web'
import { createGunzip, gzipSync } from 'node:zlib'
import { openFormFile, openTarEntry, openTarStreamEntry } from './package-sources.ts'

/** A stream of chunks, or of lines without their line feeds. */
export type Items = AsyncIterable<Uint8Array | string>

/** The text that a source delivers. Its lines differ, so the checksum also detects a wrong order. */
export interface Content {
  readonly lines: readonly Buffer[]
  readonly bytes: Buffer
  readonly checksum: string
  readonly path: string
}

export interface SourceContext {
  readonly content: Content
  /** Whether the source fails before it has delivered all of its content. */
  readonly fails: boolean
  /** These functions run after the transfer. */
  readonly cleanups: (() => unknown)[]
  /** Starts a process that copies its input to its output. */
  readonly spawnEcho: () => ChildProcessWithoutNullStreams
  /** Streams the content from another node. */
  readonly download: () => Items
  /** Is set if the source is a process that can exit before its output is read. */
  exited?: Promise<unknown>
}

export interface Source {
  readonly name: string
  readonly isObservable: boolean
  readonly flowsUnobserved?: true
  readonly isSocket?: true
  /** A pipe keeps a stream of another library flowing, even if shoal pauses that stream. */
  readonly isForeign?: true
  readonly isFormFile?: true
  /** The source has its content from the start, so it emits that content as soon as it flows. */
  readonly isInMemory?: true
  open(context: SourceContext): Items | Promise<Items>
}

export interface Observer {
  readonly name: string
  readonly isPipe?: true
  /** Returns a function that reports whether the observer has seen the whole content. */
  attach?(source: Items, content: Content): () => boolean
}

const HOST = '127.0.0.1'
const PIPE_BUFFER_BYTES_MIN = 512

export const SOURCES: readonly Source[] = [
  { name: 'a file', isObservable: true, open: openFile },
  { name: 'a gunzip stream', isObservable: true, open: openGunzip },
  {
    name: 'readline',
    isObservable: true,
    flowsUnobserved: true,
    open: (context) => createInterface({ input: openFile(context) }),
  },
  { name: 'a document in memory', isObservable: true, isInMemory: true, open: openDocument },
  { name: 'Readable.from', isObservable: true, open: (context) => Readable.from(generate(context)) },
  { name: 'a PassThrough', isObservable: true, open: (context) => fill(context, new PassThrough()) },
  { name: 'the output of a process', isObservable: true, flowsUnobserved: true, isSocket: true, open: openProcess },
  { name: 'a socket', isObservable: true, isSocket: true, open: openSocket },
  { name: 'an HTTP request', isObservable: true, open: openRequest },
  { name: 'an HTTP response', isObservable: true, open: openResponse },
  {
    name: 'an entry of tar',
    isObservable: true,
    isForeign: true,
    open: (context) => openTarEntry(context, generate(context)),
  },
  {
    name: 'an entry of tar-stream',
    isObservable: true,
    isForeign: true,
    open: (context) => openTarStreamEntry(context, generate(context)),
  },
  {
    name: 'a file of multer',
    isObservable: true,
    isFormFile: true,
    open: (context) => openFormFile(context, generate(context)),
  },
  { name: 'a generator', isObservable: false, open: generate },
  { name: 'a web stream', isObservable: false, open: (context) => ReadableStream.from(generate(context)) },
  { name: 'the result of another call', isObservable: false, open: (context) => context.download() },
]

export const OBSERVERS: readonly Observer[] = [
  { name: 'no observer' },
  {
    name: 'a progress listener',
    attach(source, content) {
      let size = 0
      const count = (item: Uint8Array | string): void => {
        size += typeof item === 'string' ? item.length + 1 : item.length
      }
      if (source instanceof Interface) source.on('line', count)
      else (source as Readable).on('data', count)
      return () => size === content.bytes.length
    },
  },
  {
    name: 'a pipe to a hash',
    isPipe: true,
    attach(source, content) {
      const readable = ('input' in source ? source.input : source) as Readable
      let checksum = ''
      readable.pipe(createHash('sha1')).on('data', (digest: Buffer) => {
        checksum = digest.toString('hex')
      })
      return () => checksum === content.checksum
    },
  },
]

/** Writes the content to `path`, and a gzip copy next to that file. */
export function writeContent(path: string, lineCount: number, lineBytes: number): Content {
  const lines = Array.from({ length: lineCount }, (_, at) => Buffer.from(`${''.padEnd(lineBytes - 1, `${at} `)}\n`))
  const bytes = Buffer.concat(lines)
  writeFileSync(path, bytes)
  writeFileSync(`${path}.gz`, gzipSync(bytes, { level: 0 }))
  return { lines, bytes, path, checksum: createHash('sha1').update(bytes).digest('hex') }
}

/** Makes more round trips to the file system than a flowing file stream needs to emit 1 MiB. */
export async function letSourceRun({ content, exited }: SourceContext): Promise<void> {
  await exited
  for (let trip = 0; trip < Math.min(content.lines.length, 24); trip++) await stat(content.path)
}

export async function* generate(context: SourceContext): AsyncGenerator<Buffer, void> {
  const { lines } = context.content
  yield* lines.slice(0, lines.length / 2)
  if (context.fails) {
    await letSourceRun(context)
    throw new Error('the source failed')
  }
  yield* lines.slice(lines.length / 2)
}

function openFile(context: SourceContext): Readable {
  const { path, bytes } = context.content
  if (!context.fails) return own(context, createReadStream(path))
  let remaining = bytes.length / 2
  const readHalf = (
    fd: number,
    into: Buffer,
    at: number,
    length: number,
    _: unknown,
    done: (error: unknown) => void,
  ) => {
    const size = Math.min(length, remaining)
    remaining -= size
    if (size > 0) read(fd, into, at, size, null, done)
    else setImmediate(done, new Error('the source failed'))
  }
  return own(context, createReadStream(path, { fs: { open, close, read: readHalf } }))
}

/** Like a PDF generator, this pushes all pages before anything reads them. */
function openDocument(context: SourceContext): Readable {
  const { lines } = context.content
  const document = new Readable({ read: () => setImmediate(() => document.destroy(new Error('the source failed'))) })
  for (const line of context.fails ? lines.slice(0, lines.length / 2) : [...lines, null]) document.push(line)
  return own(context, document)
}

function openGunzip(context: SourceContext): Readable {
  const { path, bytes } = context.content
  const file = own(context, createReadStream(`${path}.gz`, context.fails ? { end: bytes.length / 2 } : {}))
  return file.pipe(own(context, createGunzip({ chunkSize: 65_536 })))
}

function openProcess(context: SourceContext): Readable {
  const child = context.spawnEcho()
  context.cleanups.push(() => child.kill())
  if (!context.fails && context.content.bytes.length <= PIPE_BUFFER_BYTES_MIN) context.exited = once(child, 'exit')
  send(context, child.stdin, child.stdout)
  return own(context, child.stdout)
}

async function openSocket(context: SourceContext): Promise<Readable> {
  const server = createServer()
  const socket = connect(await listen(context, server), HOST)
  server.once('connection', (peer) => send(context, peer, socket))
  return own(context, socket)
}

async function openRequest(context: SourceContext): Promise<Readable> {
  const { client, incoming } = await startHttpExchange(context)
  fill(context, client)
  return incoming
}

async function openResponse(context: SourceContext): Promise<Readable> {
  const { client, incoming, outgoing } = await startHttpExchange(context)
  const responded = once(client.end(), 'response')
  // Closing a connection with unread input would reset that connection.
  await once(incoming.resume(), 'end')
  fill(context, outgoing)
  const [response] = (await responded) as [IncomingMessage]
  return response
}

async function startHttpExchange(context: SourceContext) {
  const server = createHttpServer()
  context.cleanups.push(() => server.closeAllConnections())
  const client = request({ host: HOST, port: await listen(context, server), method: 'POST', agent: false })
  own(context, client).on('error', ignore).flushHeaders()
  const [incoming, outgoing] = (await once(server, 'request')) as [IncomingMessage, ServerResponse]
  return { client, incoming, outgoing }
}

async function listen(context: SourceContext, server: Server): Promise<number> {
  context.cleanups.push(() => server.close())
  await once(server.listen(0, HOST), 'listening')
  return (server.address() as AddressInfo).port
}

function fill<T extends Writable>(context: SourceContext, target: T): T {
  pipeline(generate(context), own(context, target)).catch(ignore)
  return target
}

/** A closed pipe or connection looks like a normal end, so a failure has to destroy the receiving side. */
function send(context: SourceContext, sender: Writable, receiver: Readable): void {
  Readable.from(generate(context))
    .on('error', (error) => receiver.destroy(error))
    .pipe(own(context, sender).on('error', ignore))
}

/** Adds no `error` listener during the transfer, so an error that shoal leaves unhandled fails the test run. */
function own<T extends Readable | Writable>(context: SourceContext, stream: T): T {
  context.cleanups.push(() => stream.on('error', ignore).destroy())
  return stream
}

function ignore(): void {}
