/** When all providers of a service restart, waiting calls go promptly to the first provider that returns. */
import { describe, expect, it } from 'vitest'
import { createTestNetwork } from '../../../src/testing/index.ts'
import { expectPromptRecovery, type Scenario } from '../../support/rpc/returning-providers.ts'

describe('calls reach a restarted provider promptly', () => {
  it.each<Scenario>([
    { end: 'leave', seeds: 'callers know providers', providers: 1, callers: 1 },
    { end: 'crash', seeds: 'providers know callers', providers: 1, callers: 1 },
  ])('after a $end of $providers providers, with $callers callers: $seeds', (scenario) =>
    expectPromptRecovery(scenario),
  )
})

interface Config {
  setter(key: string): string
}

describe('a method whose name frameworks probe for', () => {
  const methods = { setter: (key: string) => `set ${key}` }

  it('waits like any other method while its only provider restarts', async () => {
    await using net = createTestNetwork()
    const [first, web] = [await net.node({ name: 'first' }), await net.node({ name: 'web' })]
    await first.provide('config', methods)
    await net.settled()
    net.crash(first)
    await net.until(() => web.getNodes('config').length === 0)
    const answer = web.stub<Config>('config').setter('a')
    await (await net.node({ name: 'second' })).provide('config', methods)
    expect(await net.run(answer)).toBe('set a')
  })

  it('waits for a provider that was paused from the start', async () => {
    await using net = createTestNetwork()
    const [provider, web] = [await net.node({ name: 'provider' }), await net.node({ name: 'web' })]
    const paused = await provider.provide('config', methods, { paused: true })
    await net.until(() => web.getServices().seen.includes('config'))
    const answer = web.stub<Config>('config').setter('a')
    await paused.resume()
    expect(await net.run(answer)).toBe('set a')
  })
})
