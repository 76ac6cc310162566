/** Streams of real packages. Each function wraps the content in an archive or a form, and returns the parsed stream. */
import { createRequire } from 'node:module'
import { PassThrough, Readable } from 'node:stream'
import { Header, Parser } from 'tar'
import type { Items, SourceContext } from './sources.ts'

const require = createRequire(import.meta.url) // These packages ship without complete types.
const multer = require('multer')
const tarStream = require('tar-stream')

const TAR_BLOCK_BYTES = 512

/** Returns a Minipass stream. */
export function openTarEntry(context: SourceContext, chunks: Items): Promise<Items> {
  return new Promise((resolve) => {
    const archive = archiveOf(context, chunks)
    const parser = new Parser({
      onReadEntry(entry) {
        archive.on('error', (error) => entry.destroy(error))
        context.cleanups.push(() => entry.on('error', ignore))
        resolve(entry)
      },
    })
    archive.pipe(parser as unknown as NodeJS.WritableStream)
  })
}

/** Returns a streamx stream. */
export function openTarStreamEntry(context: SourceContext, chunks: Items): Promise<Items> {
  return new Promise((resolve) => {
    const parser = tarStream.extract().on('error', ignore)
    parser.on('entry', (_header: unknown, entry: Readable) => {
      context.cleanups.push(() => entry.on('error', ignore))
      resolve(entry)
    })
    archiveOf(context, chunks)
      .on('error', (error) => parser.destroy(error))
      .pipe(parser)
  })
}

/** Returns the stream that a storage engine of multer receives. */
export function openFormFile(context: SourceContext, chunks: Items): Promise<Items> {
  const head = '--boundary\r\ncontent-disposition: form-data; name="file"; filename="content"\r\n\r\n'
  const body = enclose(context, head, chunks, '\r\n--boundary--\r\n')
  const headers = { 'content-type': 'multipart/form-data; boundary=boundary', 'transfer-encoding': 'chunked' }
  const request = Object.assign(body.pipe(new PassThrough()), { headers })
  return new Promise((resolve) => {
    const storage = {
      _handleFile(_request: unknown, { stream }: { stream: Readable }) {
        body.on('error', (error) => stream.destroy(error))
        resolve(stream)
      },
      _removeFile: ignore,
    }
    multer({ storage }).single('file')(request, {}, ignore)
  })
}

function archiveOf(context: SourceContext, chunks: Items): Readable {
  const head = Buffer.alloc(TAR_BLOCK_BYTES)
  new Header({ path: 'content', type: 'File', size: context.content.bytes.length }).encode(head)
  return enclose(context, head, chunks, Buffer.alloc(3 * TAR_BLOCK_BYTES))
}

function enclose(context: SourceContext, head: Buffer | string, chunks: Items, tail: Buffer | string): Readable {
  async function* parts(): Items {
    yield head
    // The content follows in a later read, because Minipass would emit it to an observer before shoal has the stream.
    await new Promise(setImmediate)
    yield* chunks
    yield tail
  }
  const stream = Readable.from(parts(), { objectMode: false }).on('error', ignore)
  context.cleanups.push(() => stream.destroy())
  return stream
}

function ignore(): void {}
