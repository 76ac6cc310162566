/**
 * The `keys list` and `keys rotate` commands. They print fingerprints, never keys. `nextRotationStep` plans each round.
 */
import { messageOf } from '../../base/names.ts'
import { Keyring } from '../../membership/index.ts'
import type { KeyState } from '../../node/diagnostics/control.ts'
import { fingerprintOf, wrapKey } from '../../node/diagnostics/key-transfer.ts'
import { CliError } from '../cli-error.ts'
import { delay, formatFailure, mapNodes, type NodeResult } from '../control-client.ts'
import { RotationClient } from '../keys/rotation-client.ts'
import { nextRotationStep, type RotationGoal, type RotationStep } from '../keys/rotation-plan.ts'
import type { Screen } from '../screen.ts'
import type { Settings } from '../settings.ts'
import { formatNames, jsonLine, pluralize, printTable } from '../text.ts'

interface KeyOptions {
  /** The value of `SHOAL_NEW_KEY`. */
  readonly newKeys: readonly string[]
  /** Stop after the second round, so that nodes still accept the old key. */
  readonly keepsOld: boolean
  readonly ignoresDead: boolean
}

type Survey = readonly NodeResult<KeyState>[]
type Round = Extract<RotationStep, { nodes: unknown }>

interface Rotation {
  readonly client: RotationClient
  readonly screen: Screen
  readonly newKey: string
  readonly goal: RotationGoal
  /** All keys that this command knows, by fingerprint. */
  readonly knownKeys: ReadonlyMap<string, string>
  readonly suggest: Settings['suggest']
  /** The latest key state of each node. */
  survey: Survey
  readonly rounds: Round[]
}

const ROUND_LABELS = {
  add: 'round 1 of 3, accept the new key',
  use: 'round 2 of 3, send with the new key',
  remove: 'round 3 of 3, remove the old key',
} as const
/** Without a limit, nodes that keep joining with the old key could prolong a rotation forever. */
const ROUNDS_MAX = 20
/** How often the survey is repeated while nodes are joining or leaving. */
const RESURVEYS_MAX = 2
/** The time for gossip to spread, and for messages encrypted with the old key to arrive. */
const SETTLE_MS = 1_000

/** Throws a CliError if the keys of a node cannot be read. */
export async function listKeys(settings: Settings, screen: Screen, { newKeys }: KeyOptions): Promise<void> {
  const keys = keysOf(settings)
  const newKey = newKeys.length === 0 ? [] : [newKeyOf(newKeys)]
  const client = new RotationClient(settings, [...new Set([...keys, ...newKey])])
  const survey = await client.survey().finally(() => client.close())
  printKeys(survey, screen, settings.json ? {} : undefined)
  const here = newKey.map((key) => `; SHOAL_NEW_KEY is ${fingerprintOf(key)}`).join('')
  screen.note(`SHOAL_KEYS here is ${keys.map(fingerprintOf).join(',')}${here}`)
  const unanswered = survey.filter(({ error }) => error !== undefined).map(({ node }) => node)
  if (unanswered.length > 0) throw new CliError('failed', `could not read the keys of ${formatNames(unanswered)}`)
}

/** Throws a CliError if the rotation does not finish. Even then, all nodes can still communicate. */
export async function rotateKeys(settings: Settings, screen: Screen, options: KeyOptions): Promise<void> {
  const { newKeys, keepsOld, ignoresDead } = options
  const newKey = newKeyOf(newKeys)
  const keys = [...new Set([...keysOf(settings), newKey])]
  const oldKeys = keepsOld ? [] : keys.filter((key) => key !== newKey).map(fingerprintOf)
  const knownKeys = new Map(keys.map((key) => [fingerprintOf(key), key]))
  const client = new RotationClient(settings, keys)
  const { suggest } = settings
  const goal = { newKey: fingerprintOf(newKey), oldKeys, ignoresDead }
  const rotation: Rotation = { client, screen, newKey, goal, knownKeys, suggest, survey: [], rounds: [] }
  const removal = oldKeys.length === 0 ? '' : `, and removing ${oldKeys.join(', ')}`
  screen.note(`switching all nodes to the key ${goal.newKey}${removal}`)
  const stopReason = await runRounds(rotation).finally(() => client.close())
  const { survey, rounds } = rotation
  const others = [...new Set(survey.flatMap(({ value }) => value?.keys.slice(1) ?? []))]
  const done = stopReason === undefined && (keepsOld || others.length === 0)
  printKeys(survey, screen, settings.json ? { key: goal.newKey, done, rounds } : undefined)
  if (stopReason !== undefined) {
    const state = rounds.length === 0 ? 'nothing was changed' : 'run the same command again to finish'
    if (screen.signal.aborted) screen.note(`interrupted; ${state}`)
    throw new CliError('failed', `stopped: ${stopReason}`, state)
  }
  const next = keepsOld
    ? 'next: set SHOAL_KEYS to new,old in your deployment and repeat this command. Once that is done, set SHOAL_KEYS to the new key alone, and run the command without --keep-old'
    : 'set SHOAL_KEYS to the new key in your deployment and in this shell: a process that starts with the old key cannot join'
  screen.note(`the new key is in use on ${pluralize(survey.length, 'node')}`)
  screen.note(next)
  if (!done)
    throw new CliError(
      'failed',
      `nodes still accept ${formatNames(others)}: to remove a key, add it to SHOAL_KEYS here and run this again`,
    )
}

/** Resolves with undefined when the rotation is complete, and otherwise with the reason why it stopped. */
async function runRounds(rotation: Rotation): Promise<string | undefined> {
  const { client, screen, goal, suggest, rounds } = rotation
  let resurveys = 0
  let isSettled = false
  while (rounds.length < ROUNDS_MAX) {
    try {
      rotation.survey = await client.survey()
    } catch (error) {
      if (rounds.length === 0) throw error
      return messageOf(error, 'no node answers').replace(/\n\s*/g, '; ')
    }
    const step = nextRotationStep(rotation.survey, goal, suggest)
    if (step.type === 'done') return undefined
    if (screen.signal.aborted) return 'interrupted'
    if (!('nodes' in step)) {
      if (step.type === 'stop' || resurveys++ === RESURVEYS_MAX) return step.reason
      await delay(SETTLE_MS, screen.signal)
    } else if (step.type === 'remove' && !isSettled) {
      await delay(SETTLE_MS, screen.signal)
      isSettled = true
    } else {
      const failed = await runRound(rotation, step)
      if (failed.length > 0) {
        rotation.survey = await client.survey().catch(() => rotation.survey) // Show any partial change in the table.
        return `${formatNames(failed)} did not apply the change`
      }
      resurveys = 0
      isSettled = false
    }
  }
  return `the rotation is not finished after ${ROUNDS_MAX} rounds: nodes keep starting with the old key, or another rotation is in progress`
}

/** Resolves with the names of the nodes that failed to apply the round. */
async function runRound(rotation: Rotation, round: Round): Promise<string[]> {
  const { client, screen, newKey, rounds } = rotation
  screen.note(`${ROUND_LABELS[round.type]}: ${formatNames(round.nodes)}`)
  rounds.push(round)
  if (round.type !== 'add') client.prefer(newKey)
  const answers = await mapNodes(round.nodes, (node) => applyRound(rotation, round.type, node))
  return answers.flatMap(({ node, error }) => {
    if (error !== undefined) screen.note(`${node}: ${formatFailure(error)}`)
    return error === undefined ? [] : [node]
  })
}

async function applyRound(
  { client, newKey, goal, knownKeys, survey }: Rotation,
  type: Round['type'],
  node: string,
): Promise<NodeResult<void>> {
  const nodeKeys = survey.find((each) => each.node === node)?.value?.keys ?? []
  if (type === 'use') return client.call(node, ['useKey', goal.newKey])
  if (type === 'add') {
    const within = nodeKeys.map((key) => knownKeys.get(key)).find((key) => key !== undefined)
    if (within !== undefined) return client.call(node, ['addKey', wrapKey(newKey, { within })])
    const message = 'the node has none of the keys in SHOAL_KEYS'
    return { node, error: { code: 'OTHER_KEYS', message, executed: 'no' } }
  }
  for (const key of nodeKeys.filter((each) => goal.oldKeys.includes(each))) {
    const answer = await client.call(node, ['removeKey', key])
    if (answer.error !== undefined) return answer
  }
  return { node, value: undefined }
}

/** Prints the keys of each node: as JSON with `jsonFields` added if those are given, and otherwise as a table. */
function printKeys(survey: Survey, screen: Screen, jsonFields: object | undefined): void {
  const nodes = survey.map(({ node, value, error }) =>
    error === undefined ? { node, keys: value.keys } : { node, error },
  )
  const rows = nodes.map(({ node, keys = [], error }) => [
    node,
    keys[0] ?? '',
    keys.slice(1).join(','),
    error === undefined ? 'ok' : formatFailure(error),
  ])
  if (jsonFields !== undefined) screen.print(jsonLine({ ...jsonFields, nodes }))
  else printTable(screen, [['NODE', 'USES', 'ALSO', 'RESULT'], ...rows])
}

/** Returns the configured keys, normalized to base64. */
function keysOf({ keys }: Settings): readonly string[] {
  if (keys !== undefined) return new Keyring(keys).list()
  throw new CliError(
    'usage',
    'set SHOAL_KEYS to the keys of the cluster; nodes that run without keys cannot be given one',
  )
}

function newKeyOf(given: readonly string[]): string {
  if (given.length !== 1)
    throw new CliError(
      'usage',
      'set SHOAL_NEW_KEY to exactly one new key, and store that key safely',
      `to generate a key, run: node -p "require('crypto').randomBytes(32).toString('base64')"`,
    )
  try {
    return new Keyring(given).list()[0] ?? ''
  } catch (error) {
    throw new CliError('usage', messageOf(error, 'no key').replace('keys[0]', 'SHOAL_NEW_KEY'))
  }
}
