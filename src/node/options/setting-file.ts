/** Reads the text files that hold settings, such as keys and `.env` files, in the encodings that editors and shells use. */
import { dirname } from 'node:path'
import { invalidOption } from '../../base/errors.js'
import { builtinModule } from '../../base/platform.js'

/** Reads UTF-8 or UTF-16, with or without a byte order mark. The path may be a pipe. */
export function readTextFile(path: string): string {
  return decodeText(readBytes(path))
}

/** Decodes the content of a file as `readTextFile` does. It may change the bytes. */
export function decodeText(bytes: Buffer): string {
  const [first, second] = bytes
  const isBigEndian = (first === 0xfe && second === 0xff) || first === 0
  const isLittleEndian = (first === 0xff && second === 0xfe) || second === 0
  if (isBigEndian) bytes.subarray(0, bytes.length - (bytes.length % 2)).swap16()
  const text = bytes.toString(isBigEndian || isLittleEndian ? 'utf16le' : 'utf8')
  // PowerShell's `>>` appends UTF-16 to a file in any encoding. The appended lines would be unreadable.
  const hasUtf8InUtf16 = (isBigEndian || isLittleEndian) && /[A-Z_]{5}/.test(bytes.toString('latin1'))
  if (!text.includes('\0') && !hasUtf8InUtf16) return text.replace(/^\uFEFF/, '')
  // DER begins with a sequence that has a long length, or in a short key with the version number.
  if (first === 0x30 && ((second ?? 0) >= 0x80 || bytes[2] === 0x02))
    throw new Error('the file is DER or PFX, not PEM: convert it with openssl, using -inform DER or the command pkcs12')
  throw new Error('the file is not text, or it mixes several encodings; save it as UTF-8')
}

/** Reads a file or a pipe. */
export function readBytes(path: string): Buffer {
  const { readFileSync } = builtinModule('node:fs')
  try {
    return readFileSync(path)
  } catch (error) {
    // The standard input of a process that Node.js has spawned is a socket, which Linux cannot open by its path.
    if (path === '/dev/stdin' && (error as NodeJS.ErrnoException).code === 'ENXIO') return readFileSync(0)
    throw error
  }
}

/** Reads the file whose path is in an environment variable. Throws INVALID_OPTION. */
export function readSettingFile(variable: string, path: string): string {
  try {
    return readTextFile(path)
  } catch (error) {
    const { code, message } = error as NodeJS.ErrnoException
    const reason = code ?? message
    const remedy = code === undefined ? '' : ': check the path, the mount and the permissions'
    throw invalidOption(
      mayBeSecret(path)
        ? `cannot read the file in ${variable} (${reason}): set the variable to the path of a file, not to its content`
        : `cannot read the file '${path}' in ${variable} (${reason})${remedy}`,
    )
  }
}

/** Whether a path may really be a key or PEM text, which must not appear in a message. */
function mayBeSecret(path: string): boolean {
  const folder = dirname(path)
  if (folder.length > 1 && builtinModule('node:fs').existsSync(folder)) return false
  return /[0-9a-f]{32}/i.test(path) || (/[\w+/-]{22}/.test(path) && /[A-Z+=]/.test(path))
}
