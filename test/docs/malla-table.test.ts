/**
 * Keeps the tables of Malla's functions current: every function has one row, and a marker comment on the test that
 * covers it.
 */
import { expect, it } from 'vitest'
import { linesOf, marksOf } from '../support/docs/doc-markers.js'

/** The manual has the common functions, and the second page has the rest. */
const PAGES = ['docs/malla.md', 'test/paper/malla-parity.md']

/** The distributed features of Malla. */
const MALLA: readonly string[] = [
  ...['get_instances/1', 'get_nodes/1', 'get_services/0', 'wait_for_services/2', 'call/4', 'call_cb/4', 'cb/4'],
  ...['call_cb_all/4', 'cb_all_sync/4', 'service_cb_in/3', 'precompile_stubs/0', 'update_service_info_global'],
  ...['remote/4', 'call/2', 'virtual module', 'local/2', 'local/3', 'authorize/3', 'metric/4', 'event/2'],
  ...['get_service_id/0', 'get_service_id!/0', 'get_service_name/1', 'put_service_id/1', 'get_service_meta/1'],
  ...['start_link/1', 'defcb', 'stop/0', 'set_admin_status', 'get_status/0', 'get_service_info/0', 'is_live?/0'],
  ...['is_ready?/0', 'drain/0', 'reconfigure/1', 'child_spec/1', 'metadata', 'running status'],
  ...['service_status_changed', 'otp_app', 'silent', 'connect/1', 'connect', 'cluster', 'Malla.Tracer'],
  ...['Malla.Plugins.Httpd.Lifecycle', 'Malla.Request', 'Malla.Status', 'Malla.Plugins', 'add_plugin', 'del_plugin'],
  'restart_plugin',
]

const rows = PAGES.flatMap(linesOf).flatMap((line) => {
  const [, theirs = '', ours = ''] = /^\| (`.+?) \| (.+) \|$/.exec(line) ?? []
  return [...theirs.matchAll(/`(.+?)`/g)].map(([, name = '']) => ({ name, ours }))
})
const covered = new Set(marksOf('Malla: ').flatMap((mark) => mark.split(', ')))

it('the pages have one row for every Malla function', () => {
  expect(rows.map(({ name }) => name).sort()).toEqual([...MALLA].sort())
})

it('every function is covered by a test, unless its row says that it is not available', () => {
  const isExcused = (ours: string): boolean => ours.startsWith('Not available: ')
  const uncovered = rows.filter(({ name, ours }) => !covered.has(name) && !isExcused(ours))
  expect(uncovered).toEqual([])
})

it('every marker comment names a function that is on the pages', () => {
  expect([...covered].filter((name) => !MALLA.includes(name))).toEqual([])
})
