/** Reads the text files that hold settings, such as keys and `.env` files. */
import { isUtf8 } from 'node:buffer'
import { dirname } from 'node:path'
import { invalidOption } from '../../base/errors.ts'

/** Reads UTF-8, with or without a byte order mark. The path may be a pipe. */
export function readTextFile(path: string): string {
  const bytes = readBytes(path)
  if (isUtf8(bytes) && !bytes.includes(0)) return new TextDecoder().decode(bytes)
  throw new Error('the file is not UTF-8 text: save it as UTF-8 instead of UTF-16, or convert DER or PFX to PEM')
}

/** Reads a file or a pipe. */
export function readBytes(path: string): Buffer {
  const { readFileSync } = process.getBuiltinModule('node:fs')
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
  if (folder.length > 1 && process.getBuiltinModule('node:fs').existsSync(folder)) return false
  return /[0-9a-f]{32}/i.test(path) || (/[\w+/-]{22}/.test(path) && /[A-Z+=]/.test(path))
}
