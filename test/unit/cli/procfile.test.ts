/** Tests how `shoal up` reads a Procfile, in the forms in which people save and type it. */
import { expect, it } from 'vitest'
import { type ProcfileEntry, readProcfile } from '../../../src/cli/up/procfile.ts'
import { temporaryFile } from '../../support/temporary-file.ts'

const CLEAN = 'users: node users.js\nweb: node web.js --url http://localhost:80\nusers: node users.js\n'

function read(content: string | Buffer, warnings: string[] = []): ProcfileEntry[] {
  return readProcfile(temporaryFile(content), (message) => warnings.push(message))
}

it('numbers the processes and their ports as foreman does', () => {
  expect(read(CLEAN)).toEqual([
    { label: 'users.1', name: 'users.1', command: 'node users.js', portOffset: 0 },
    { label: 'web', name: 'web.1', command: 'node web.js --url http://localhost:80', portOffset: 100 },
    { label: 'users.2', name: 'users.2', command: 'node users.js', portOffset: 1 },
  ])
})

it.each([
  ['CRLF and a byte order mark', `\uFEFF${CLEAN.replaceAll('\n', '\r\n')}`],
  ['tabs and spaces', CLEAN.replaceAll(': ', ' :\t').replaceAll('\n', '\n \n  ')],
  ['comments and separators', `---\n# a\n  // b\n; c\n=====\n${CLEAN}`],
])('reads a Procfile with %s like a clean one', (_form, content) => {
  expect(read(content)).toEqual(read(CLEAN))
})

it.each([
  ['UTF-16', Buffer.from(`\uFEFF${CLEAN}`, 'utf16le')],
  ['big-endian UTF-16', Buffer.from(`\uFEFF${CLEAN}`, 'utf16le').swap16()],
  ['Latin-1', Buffer.from('web: node café.js', 'latin1')],
])('rejects a Procfile in %s, and gives the remedy', (_encoding, content) => {
  expect(() => read(content)).toThrow('is not UTF-8 text: save it as UTF-8')
})

it('skips a name without a command, and warns of it', () => {
  const warnings: string[] = []
  expect(read(`release: \n${CLEAN}`, warnings)).toEqual(read(CLEAN))
  expect(warnings).toEqual([expect.stringMatching(/^line 1 of .* is skipped, because release has no command$/)])
})

it('rejects a line that is not a process, without printing a key', () => {
  expect(() => read(`${CLEAN}SHOAL_KEYS=c2VjcmV0 node web.js`)).toThrow(
    /^line 4 of .* is 'SHOAL_KEYS=\*\*\* node web.js'/,
  )
  expect(() => read('SHOAL_HEADERS="authorization: Bearer abc" shoal top')).toThrow("'SHOAL_HEADERS=*** shoal top'")
})
