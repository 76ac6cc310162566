/** Tests the commands that change nodes against nodes with and without the option `operators`. */
import { randomBytes } from 'node:crypto'
import { afterEach, expect, it } from 'vitest'
import { CertificateAuthority } from '../../../harness/certificates.ts'
import { currentCall } from '../../../src/index.ts'
import { CliCluster } from '../../support/cli/cli-cluster.ts'

const TOKEN = 'another-token-0123456789'
const NO_TOKEN = { SHOAL_OPERATOR_TOKENS: undefined }
const cluster = new CliCluster()
const refused = (text: string) => ({ code: 1, err: expect.stringContaining(text) })

afterEach(() => cluster.close())

it('with a shared key, drain, forget and keys rotate need the token, whatever name the caller claims', async () => {
  const [oldKey, newKey] = [randomBytes(32).toString('base64'), randomBytes(32).toString('base64')]
  cluster.keys = [oldKey]
  const api = await cluster.start('api', { operators: { tokens: [TOKEN] } })
  await cluster.crash(await cluster.start('gone'))
  const operator = { SHOAL_OPERATOR_TOKENS: `${TOKEN},${TOKEN}-next` }

  expect(await cluster.shoal('drain api --name ops', NO_TOKEN)).toMatchObject(refused('set SHOAL_OPERATOR_TOKENS'))
  const wrong = await cluster.shoal('drain api', { SHOAL_OPERATOR_TOKENS: `${TOKEN}-next` })
  expect(wrong).toMatchObject(refused('the operator token was not accepted'))
  expect([wrong.err.includes(TOKEN), api.health().drained === true]).toEqual([false, false])
  expect([(await cluster.shoal('drain api', operator)).code, api.health().drained === true]).toEqual([0, true])
  expect([(await cluster.shoal('resume api', operator)).code, api.health().drained === true]).toEqual([0, false])

  expect(await cluster.shoal('forget gone', NO_TOKEN)).toMatchObject({
    code: 1,
    out: expect.stringContaining('UNAUTHORIZED'),
  })
  expect(api.members()).toHaveLength(2)
  expect([(await cluster.shoal('forget gone', operator)).code, api.members().length]).toEqual([0, 1])

  expect(await cluster.shoal('keys rotate', { ...NO_TOKEN, SHOAL_NEW_KEY: newKey })).toMatchObject(
    refused('only operators'),
  )
  expect(api.keyring.list()).toEqual([oldKey])
  expect(await cluster.shoal('keys rotate', { ...operator, SHOAL_NEW_KEY: newKey })).toMatchObject({ code: 0 })
  expect(api.keyring.list()).toEqual([newKey])
})

it('a node without operators refuses drain, and says how to create a token', async () => {
  const api = await cluster.start('api', { operators: {} })
  expect(await cluster.shoal('drain api', NO_TOKEN)).toMatchObject(
    refused('the node has no operators: generate a token'),
  )
  expect(api.health().drained === true).toBe(false)
})

it('the CLI does not send the token with the calls of other commands', async () => {
  const seen: unknown[] = []
  const api = await cluster.start('api', { authorize: ({ headers }) => seen.push({ ...headers }) > 0 })
  await api.provide('users', { headers: () => currentCall()?.headers })
  for (const line of ['call users.headers', 'inspect api']) await cluster.shoal(line, { SHOAL_OPERATOR_TOKENS: TOKEN })
  expect(seen).toEqual([{}, {}])
})

it('with certificates, only a listed name that the certificate proves may drain', async () => {
  const authority = new CertificateAuthority()
  const tlsFor = (name: string) => ({ ...authority.issue({ names: [name] }), ca: authority.ca })
  const api = await cluster.start('api', { rpc: { tls: tlsFor('api') }, operators: { names: ['ops.shop.test'] } })
  const drainAs = (name: string, issuedFor = name) => {
    const { cert, key, ca } = tlsFor(issuedFor)
    return cluster.shoal('drain api', {
      ...NO_TOKEN,
      SHOAL_CERT_NAME: name,
      SHOAL_CERT: cert,
      SHOAL_CERT_KEY: key,
      SHOAL_CA: ca,
    })
  }
  expect(await drainAs('web')).toMatchObject(refused("use an operator's certificate"))
  expect(await drainAs('ops.shop.test', '*.shop.test')).toMatchObject(refused('only operators'))
  expect(api.health().drained === true).toBe(false)
  expect([(await drainAs('ops.shop.test')).code, api.health().drained === true]).toEqual([0, true])
})

it('without verified names, only a workload whose exact URI is listed may drain', async () => {
  const authority = new CertificateAuthority()
  const operator = `spiffe://shop.test/${'long/'.repeat(60)}ops`
  const tls = { ...authority.issue(), ca: authority.ca, verifyName: false }
  const api = await cluster.start('api', { rpc: { tls }, operators: { names: [operator] } })
  const drainAs = (uri: string) => {
    const { cert, key } = authority.issue({ uris: [uri] })
    const env = { SHOAL_CERT: cert, SHOAL_CERT_KEY: key, SHOAL_CA: authority.ca, SHOAL_TLS_VERIFY_NAME: 'false' }
    return cluster.shoal('drain api', { ...NO_TOKEN, ...env })
  }
  expect(await drainAs(`${operator}/intern`)).toMatchObject(refused('only operators'))
  expect([(await drainAs(operator)).code, api.health().drained]).toEqual([0, true])
})
