/** Tests the findings, the errors and the restarts in the headline of `shoal ui`. */
import { describe, expect, it } from 'vitest'
import { renderMapTable } from '../../../src/cli/service-map/service-map-table.ts'
import type { PageView } from '../../../src/cli/ui/page-view.ts'
import { RecentProblems } from '../../../src/cli/ui/recent-problems.ts'
import { type Member, TAG_BOOT_ID } from '../../../src/membership/index.ts'
import { EMPTY_REPORT, instanceAt, memberNamed, pageOf, rowNamed } from '../../support/cli/cli-fixtures.ts'
import { mapOf, vertexOf } from '../../support/cli/map-fixtures.ts'

/** The script of the page is JavaScript, which has no declarations. */
const LABELS = '../../../src/cli/ui/script/map-labels.js'
const { findingItems } = (await import(LABELS)) as {
  findingItems: (view: PageView) => { texts: { state: string; name: string } }[]
}
const headlineOf = (view: PageView): string[] => findingItems(view).map(({ texts }) => `${texts.state} ${texts.name}`)
const booted = (name: string, bootId: string, state: Member['state'] = 'alive'): Member =>
  memberNamed(name, state, { [TAG_BOOT_ID]: bootId })
const crashOf = (bootId: string) => ({ ...EMPTY_REPORT, crashes: [{ node: 'a', bootId, agoMs: 0, upMs: 0 }] })

it('names a slow service before past restarts, also if that service has restarted itself', () => {
  const problems = new RecentProblems()
  problems.handleReport(crashOf('1'), 0)
  const names = ['auth', 'cart', 'mail', 'users']
  const view = pageOf({ problems, members: [booted('a', '2')], instances: names.map((name) => instanceAt('a', name)) })
  const slow = { verdict: 'cause', isOnlySlow: true, causeRank: 0 } as const
  const vertices = names.map((name) => vertexOf(`service:${name}`, name === 'users' ? slow : {}))
  expect(headlineOf({ ...view, map: mapOf(vertices, []) })).toEqual([
    'Slow: users',
    'Warning: auth',
    'Warning: cart',
    'Warning: mail',
  ])
})

it('reports no lost instance for a live node whose stats are missing', () => {
  const rows = [{ ...rowNamed('a'), stats: undefined, missing: 'CONNECTION_LOST' }]
  expect(headlineOf(pageOf({ rows, instances: [instanceAt('a', 'users')] }))).toEqual([])
})

it('top shows an idle service without a running instance as down', () => {
  const { map } = pageOf({ rows: [rowNamed('a')], instances: [instanceAt('a', 'users', 'paused')] })
  expect(renderMapTable(map, 'service', 200, 9)[1]?.text).toMatch(/^users +service +down +0 /)
})

describe('the last error of a service whose verdict names the method get', () => {
  function shownAfter(...messages: string[]): string | undefined {
    const problems = new RecentProblems()
    for (const [at, message] of messages.entries()) {
      const served = [{ service: 'users', node: 'users.1', code: 'REMOTE', message, agoMs: 0 }]
      problems.handleReport({ ...EMPTY_REPORT, lastErrors: { served, made: [] } }, at)
    }
    const methods = ['get', 'getAll'].map((name) => ({ name, stats: null, unfinished: null, isCause: true }))
    return problems.errorOf('users', 10, [vertexOf('service:users', { verdict: 'cause', methods })]).lastError
  }

  it('is the error of that method, even if other errors are newer', () => {
    expect(shownAfter('users.get failed: one', 'users.getAll failed: two', 'no reply')).toContain('one')
  })

  it('is never the error of another method', () => {
    expect(shownAfter('users.getAll failed: two')).toBeUndefined()
  })

  it('can be an error that names only a node', () => {
    expect(shownAfter('no connection to users.1: refused')).toContain('refused')
  })
})

describe('the count of restarts', () => {
  function countAfter(...steps: (Member | string | undefined)[]): string | undefined {
    const problems = new RecentProblems()
    for (const step of steps) {
      if (typeof step === 'string') problems.handleReport(crashOf(step), 0)
      else problems.handleMembers(step === undefined ? [] : [step], 0)
    }
    return problems.restarts(steps.findLast((step) => typeof step === 'object')!, 0)?.split(',')[0]
  }

  it('includes a restart that no node has witnessed, also if the member was not listed meanwhile', () => {
    expect(countAfter(booted('a', '1'), booted('a', '2'), undefined, booted('a', '3'))).toBe('2 restarts')
  })

  it('includes a restart once, although a node reports it too', () => {
    expect(countAfter(booted('a', '1'), booted('a', '2'), '1')).toBe('1 restart')
  })

  it('leaves out a graceful restart, also of a process that was once declared dead', () => {
    const pause = [booted('a', '1'), booted('a', '1', 'dead'), '1', booted('a', '1')]
    expect(countAfter(...pause, booted('a', '1', 'left'), booted('a', '2'))).toBeUndefined()
  })
})
