/** The option `operators`, in virtual time. test/integration/cli/cli-operators.test.ts covers keys and certificates. */
import { afterEach, beforeEach, describe, expect, it } from 'vitest'
import type { NodeOptions, ShoalNode } from '../../../../src/index.ts'
import type { Environment } from '../../../../src/node/options/environment.ts'
import { resolveOptions } from '../../../../src/node/options/resolve-options.ts'
import { createTestNetwork, type TestNetwork } from '../../../../src/testing/index.ts'

const TOKEN = 'operator-token-0123456789'
const REFUSED = { code: 'UNAUTHORIZED', executed: 'no' }

describe('a call to shoal.node', () => {
  let net: TestNetwork
  let api: ShoalNode
  let caller: ShoalNode

  beforeEach(() => {
    net = createTestNetwork({ seed: 1 })
  })
  afterEach(() => net.close())

  async function start(options: Pick<NodeOptions, 'operators' | 'authorize'>): Promise<void> {
    api = await net.node({ name: 'api', ...options })
    caller = await net.node({ name: 'caller' })
    await net.settled()
  }

  function control(method: string, token?: string, from = caller): Promise<unknown> {
    const headers = token === undefined ? {} : { 'shoal-operator-token': token }
    return net.run(from.callCb('shoal.node', method, [], { nodes: ['api'], headers }))
  }

  it('is refused without a token if it changes the node, and allowed if it only reads', async () => {
    await start({ operators: { tokens: [TOKEN] } })
    for (const method of ['drain', 'resume', 'addKey', 'useKey', 'removeKey', 'forget'])
      await expect(control(method), method).rejects.toMatchObject(REFUSED)
    for (const method of ['drainState', 'listKeys', 'memberState', 'inspect', 'recent']) await control(method)
    expect([api.health().drained === true, api.inspect().rpc.handlers.unauthorized]).toEqual([false, 6])
  })

  it('is allowed with each listed token, and refused with any other token', async () => {
    await start({ operators: { tokens: [`${TOKEN}\n`, `${TOKEN}-new`] } })
    for (const wrong of ['', TOKEN.slice(0, -1), `${TOKEN}-`])
      await expect(control('drain', wrong)).rejects.toMatchObject(REFUSED)
    expect(await control('drain', TOKEN)).toMatchObject({ drained: true })
    expect(await control('resume', `${TOKEN}-new`)).toMatchObject({ drained: false })
    expect(JSON.stringify([await control('inspect'), await control('report')])).not.toContain(TOKEN)
  })

  it('is allowed only from the node itself if there are no operators', async () => {
    await start({ operators: {} })
    await expect(control('drain', TOKEN)).rejects.toMatchObject(REFUSED)
    expect(await control('drain', undefined, api)).toMatchObject({ drained: true })
  })

  it('must also pass the authorize hook', async () => {
    await start({ operators: { tokens: [TOKEN] }, authorize: ({ method }) => method !== 'drain' || 'not today' })
    await expect(control('drain', TOKEN)).rejects.toMatchObject({ ...REFUSED, reason: 'not today' })
    await expect(control('resume')).rejects.toMatchObject(REFUSED)
  })

  it.each([undefined, TOKEN])(
    'is refused by default with the token %s, and the error gives the remedy',
    async (token) => {
      await start({})
      const message = expect.stringMatching(/no operators.*'shoal up'.*SHOAL_OPERATOR_TOKENS/)
      await expect(control('drain', token)).rejects.toMatchObject({ ...REFUSED, message })
    },
  )

  it('is refused if only the authorize hook allows it', async () => {
    await start({ authorize: () => true })
    await expect(control('drain')).rejects.toMatchObject(REFUSED)
  })

  it.each([
    ['no option', {}],
    ['authorize', { authorize: (): boolean => true }],
    ['operators', { operators: {} }],
  ])('for the report says that access depends on operators if the node has %s', async (_name, options) => {
    await start(options)
    expect(await control('report')).toMatchObject({ control: 'operators' })
  })
})

describe('the option operators', () => {
  const tls = { cert: 'cert', key: 'key', ca: 'ca' }
  const resolve = (options: object, env: Environment = {}) =>
    resolveOptions({ cluster: 'shop', ...options }, { env, hostname: 'host', random: () => 0.5 }).operators

  it('takes each list from its variable, unless the code sets the list', () => {
    const env = { SHOAL_OPERATOR_TOKENS: `"${TOKEN}, ${TOKEN}-new"\n`, SHOAL_OPERATOR_NAMES: 'ops' }
    const tokens = [TOKEN, `${TOKEN}-new`]
    expect(resolve({})).toEqual({})
    expect(resolve({ rpc: { tls } }, env)).toEqual({ tokens, names: ['ops'] })
    expect(resolve({ operators: { names: [] } }, env)).toEqual({ tokens, names: [] })
  })

  it.each([
    [{ operators: { names: ['ops'] } }, {}, 'rpc.tls is not set, so any caller can claim that name'],
    [{ operators: { names: ['ops'] }, rpc: { tls: { ...tls, verifyName: false } } }, {}, 'verifyName is false'],
    [{ operators: { names: ['*.ops'] }, rpc: { tls } }, {}, 'list each name in full'],
    [{ operators: { names: 'ops' }, rpc: { tls } }, {}, 'must be an array'],
    [{ operators: { token: TOKEN } }, {}, "unknown option of operators: 'token'"],
    [{ operators: { tokens: [undefined] } }, {}, 'token 1 of operators.tokens'],
    [{}, { SHOAL_OPERATOR_TOKENS: ' ' }, 'SHOAL_OPERATOR_TOKENS is empty'],
    [{}, { SHOAL_OPERATOR_TOKENS: '$(OPERATOR_TOKENS)' }, 'token 1 of operators.tokens'],
  ])('rejects %j with the variables %j', (options, env, message) => {
    expect(() => resolve(options, env)).toThrow(message)
  })

  it.each([['s3cret'], [['s3cret']], [{ tokens: 's3cret' }], [{ tokens: [TOKEN, 's3cret'] }]])(
    'rejects %j without showing the secret',
    (operators) => {
      const message = expect.not.stringContaining('s3cret')
      expect(() => resolve({ operators })).toThrow(expect.objectContaining({ code: 'INVALID_OPTION', message }))
    },
  )
})
