/** Tests how the CLI reads `.env` files, in the forms in which people save and type them. */
import { describe, expect, it } from 'vitest'
import { runCommand } from '../../../src/cli/command-line.ts'
import { withEnvFiles } from '../../../src/cli/env-file.ts'
import type { Environment } from '../../../src/node/options/environment.ts'
import { recordingScreen } from '../../support/cli/recording-screen.ts'
import { temporaryFile } from '../../support/temporary-file.ts'

const KEY = Buffer.alloc(32, 7).toString('base64')
const CLUSTER = 'SHOAL_CLUSTER=shop'
const KEYS = `SHOAL_KEYS=${KEY}`
const CLEAN = `${CLUSTER}\n${KEYS}\n`

function read(content: string | Buffer, env: Environment = {}): { variables: Environment; warnings: string[] } {
  const warnings: string[] = []
  return { variables: withEnvFiles(env, [temporaryFile(content)], (message) => warnings.push(message)), warnings }
}

describe('an .env file', () => {
  it.each([
    ['CRLF', CLEAN.replaceAll('\n', '\r\n')],
    ['CRLF and a byte order mark', `\uFEFF${CLEAN.replaceAll('\n', '\r\n')}`],
    ['CR', CLEAN.replaceAll('\n', '\r')],
    ['a byte order mark on each line', `\uFEFF${CLUSTER}\n\uFEFF${KEYS}`],
    ['a line that holds a space', `${CLUSTER}\n \n${KEYS}`],
    ['indentation', `\t${CLUSTER}\n  # the secret\n\t${KEYS}`],
    ['export, quotes and spaces', `export SHOAL_CLUSTER = "shop"\nSHOAL_KEYS='${KEY}'\nexport SHOAL_KEYS`],
    ['colons', `SHOAL_CLUSTER: shop\nSHOAL_KEYS: ${KEY}`],
    ['settings in comments', `${CLUSTER} # or SHOAL_ZONE=a\n#SHOAL_ZONE=b\n// SHOAL_ZONE=c\n${KEYS}`],
    ['lines of other programs without a value', `${CLUSTER}\nDEBUG\nDSN= \n${KEYS}`],
    ['a repeated name', `SHOAL_CLUSTER=old\n${CLEAN}`],
    ['names inside other names and values', `MY_SHOAL_ZONE=$SHOAL_ZONE\n${CLEAN}`],
  ])('with %s gives the same settings as a clean file', (_form, content) => {
    expect(read(content)).toEqual({
      variables: expect.objectContaining({ SHOAL_CLUSTER: 'shop', SHOAL_KEYS: KEY }),
      warnings: [],
    })
  })

  it.each([
    ['no equals sign', `${CLUSTER}\nSHOAL_KEYS ${KEY}`, /^SHOAL_KEYS in line 2 of .* cannot be read/],
    ['no equals sign after an older value', `SHOAL_KEYS=old\nSHOAL_KEYS:${KEY}`, /line 2 .* cannot be read/],
    ['the syntax of cmd', `set ${KEYS}`, /cannot be read/],
    ['the syntax of PowerShell', `$env:SHOAL_KEYS = "${KEY}"`, /cannot be read/],
    ['the syntax of Compose', `  - ${KEYS}`, /cannot be read/],
    ['JSON', JSON.stringify({ SHOAL_KEYS: KEY }), /cannot be read/],
    ['an invisible character', `\u200B${KEYS}`, /cannot be read/],
    ['a name alone', 'SHOAL_KEYS', /has no value/],
    ['a missing line break', `${CLUSTER}${KEYS}`, /line 1 .* is part of the value/],
    ['two quoted settings on a line', `SHOAL_CLUSTER="shop" SHOAL_KEYS="${KEY}"`, /is part of the value/],
    ['an unfinished line before the setting', `DEBUG:\n${KEYS}`, /line 2 .* is part of the value/],
    ['Latin-1 in the setting of another program', Buffer.from(`${CLEAN}PASSWORD=café`, 'latin1'), /is not UTF-8/],
    ['Latin-1', Buffer.from('SHOAL_CLUSTER=café', 'latin1'), /is not UTF-8/],
    ['UTF-16', Buffer.from(`\uFEFF${CLEAN}`, 'utf16le'), /is not UTF-8/],
    ['UTF-16 without a byte order mark', Buffer.from(CLEAN, 'utf16le'), /is not UTF-8/],
    ['big-endian UTF-16', Buffer.from(`\uFEFF${CLEAN}`, 'utf16le').swap16(), /is not UTF-8/],
    ['UTF-16 after UTF-8', Buffer.concat([Buffer.from(`${CLUSTER}\n`), Buffer.from(KEYS, 'utf16le')]), /is not UTF-8/],
    [
      'UTF-8 after UTF-16',
      Buffer.concat([Buffer.from(`\uFEFF${CLUSTER}\n`, 'utf16le'), Buffer.from(KEYS)]),
      /is not UTF-8/,
    ],
  ])('with %s is rejected, and the key is not printed', (_form, content, message) => {
    expect(() => read(content)).toThrow(
      expect.objectContaining({ exitCode: 2, message: expect.stringMatching(message) }),
    )
    expect(() => read(content)).not.toThrow(KEY.slice(0, 10))
  })

  it('may have a setting inside a quoted value, which gets a warning', () => {
    expect(read(`NOTE="first\n${KEYS}\nlast"`)).toEqual({
      variables: { NOTE: `first\n${KEYS}\nlast` },
      warnings: [expect.stringMatching(/^SHOAL_KEYS in line 2 of .* is inside a quoted value$/)],
    })
  })

  it('gets a warning if it is empty, as after a failed export', () => {
    expect(read('\n').warnings).toEqual([expect.stringMatching(/ is empty$/)])
  })

  it('yields to the environment and to later files', () => {
    const files = [temporaryFile('A=first\nB=first\nC=first'), temporaryFile('A=second\nB=second')]
    expect(withEnvFiles({ A: 'set', C: undefined }, files, () => {})).toEqual({ A: 'set', B: 'second', C: 'first' })
  })

  it('is not read with --env-file, whose error names the right flag', async () => {
    const running = runCommand(['members', '--env-file', temporaryFile('A=1')], {}, recordingScreen())
    await expect(running).rejects.toThrow('write --env instead')
  })

  it('is read with --env, and an unknown variable gets a warning', async () => {
    const screen = recordingScreen()
    const running = runCommand(['members', `--env=${temporaryFile(`SHOAL_KEY=${KEY}\nSHOAL_CA=ca.pem`)}`], {}, screen)
    await expect(running).rejects.toThrow('must be used together')
    expect(screen.notes).toEqual([expect.stringMatching(/^warning: .* SHOAL_KEY .* Did you mean SHOAL_KEYS\?$/)])
  })
})
