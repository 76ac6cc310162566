/** Runs the workflow and the private feed of "Recipes for state by key". Virtual time. */
import { describe, expect, it, onTestFinished } from 'vitest'
import { z } from 'zod'
import { createGateway } from '../../src/http/index.ts'
import { currentCall, defineService, stream } from '../../src/index.ts'
import { keyedState, memoryStore } from '../../src/keyed/index.ts'
import { createTestNetwork } from '../../src/testing/index.ts'
import { runWorkflow, WORKFLOW } from '../support/docs/courier-workflow.ts'
import { recipeText, runCode } from '../support/docs/recipe.ts'

describe('the workflow across two keys', () => {
  it('assigns and releases both couriers if all owners crash before a confirmation is answered', async () => {
    const step = 'assigning: after confirm(pizza,ada)'
    const outcome = await runWorkflow(WORKFLOW, 'a crash of all owners', step)
    expect(outcome).toEqual({ steps: expect.arrayContaining([step]), problems: [] })
  })

  it('leaves couriers reserved if a confirmation removes the alarm', async () => {
    const { problems } = await runWorkflow(WORKFLOW.replace('node.clock.wallTime() + 10_000', 'undefined'))
    expect(problems).toEqual(['a courier stays reserved'])
  })
})

const FEED = recipeText('keyed-recipes', 'const errors = ')
const SESSIONS = new Map([
  ['session=1', { id: 'ada' }],
  ['session=2', { id: 'bob' }],
])

async function startFeed(code: string, accept: string) {
  const net = createTestNetwork()
  onTestFinished(() => net.close())
  const node = await net.node()
  const verifySession = async (cookie: string) => SESSIONS.get(cookie)
  const scope = { node, z, currentCall, defineService, stream, createGateway, verifySession, keyedState, memoryStore }
  const program = `const start = async () => {${code}
    const orders = keyedState(node, Orders, { store: memoryStore() })
    return { gateway, orders } }`
  const { gateway, orders } = await net.run<ReturnType<typeof runCode>>(runCode(program, 'start()', scope))
  const save = async (state: object) => {
    await net.run(orders.update('pizza', () => state))
    await net.advance(100)
  }
  await save({ customer: 'ada', status: 'open' })

  /** Opens a feed. The `text` of the result grows with the response. */
  async function watch(path: string, headers: Record<string, string>) {
    const request = new Request(`http://localhost/orders/${path}`, { headers: { accept, ...headers } })
    const response = await net.run<Response>(gateway.fetch(request))
    const viewer = { status: response.status, text: '' }
    function write(chunk: Uint8Array): void {
      viewer.text += Buffer.from(chunk).toString()
    }
    response.body?.pipeTo(new WritableStream({ write })).catch(() => {})
    await net.advance(100)
    return viewer
  }
  return { watch, save, feeds: () => orders.stats().feeds }
}

describe.each([
  { shared: false, accept: 'text/event-stream' },
  { shared: false, accept: 'application/x-ndjson' },
  { shared: true, accept: 'text/event-stream' },
  { shared: true, accept: 'application/x-ndjson' },
])('the feed of an order with shared: $shared, as $accept', ({ shared, accept }) => {
  const code = shared ? FEED.replace('http: {', '$& shared: true,') : FEED

  it('sends states only to the owner, even if another user spoofs the header or the query', async () => {
    const { watch, save, feeds } = await startFeed(code, accept)
    const tabs = [
      await watch('pizza/feed', { cookie: 'session=1' }),
      await watch('pizza/feed', { cookie: 'session=1' }),
    ]
    expect(feeds()).toBe(shared ? 1 : 2)
    const missing = await watch('sushi/feed', { cookie: 'session=2' })
    const others = [
      await watch('pizza/feed', { cookie: 'session=2' }),
      await watch('pizza/feed', { cookie: 'session=2', user: 'ada' }),
      await watch('pizza/feed?user=ada', { cookie: 'session=2' }),
    ]
    const anonymous = await watch('pizza/feed', { user: 'ada' })
    await save({ customer: 'ada', status: 'closed' })

    for (const { text } of tabs) expect(text).toMatch(/\{"status":"open"\}.*\{"status":"closed"\}/s)
    expect(missing).toEqual({ status: 404, text: expect.stringContaining('NO_ORDER') })
    expect(others).toEqual([missing, missing, missing])
    expect(anonymous).toEqual({ status: 401, text: '' })
  })

  it('sends no further state once the order belongs to another customer', async () => {
    const { watch, save } = await startFeed(code, accept)
    const viewer = await watch('pizza/feed', { cookie: 'session=1' })
    await save({ customer: 'bob', status: 'closed' })
    expect(viewer.text).toContain('NO_ORDER')
    expect(viewer.text).not.toContain('"closed"')
  })

  it('leaks the state if the gateway trusts the header of the client', async () => {
    const { watch } = await startFeed(code.replace('user.id }', "request.headers.get('user') }"), accept)
    expect((await watch('pizza/feed', { cookie: 'session=2', user: 'ada' })).text).toContain('"open"')
  })
})
