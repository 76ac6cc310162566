/** Tests how shoal is compared with its peers, using made-up measurements. */
import { describe, expect, it } from 'vitest'
import { callPeers } from '../lib/call-peers.ts'
import { CALL_PARTS, COLUMNS, type Column } from '../lib/peer-measurements.ts'
import { parsePeerOptions } from '../lib/peer-options.ts'
import { describeRatio, meetsTarget, RATIOS, type Ratio, ratioOf } from '../lib/peer-targets.ts'
import type { PeerCallSample } from '../scenarios/peer-calls.ts'

function sample(peer: string, column: Column, value: number): PeerCallSample {
  return { peer, column, value }
}

function against(peer: string, column: Column): Ratio {
  return { title: '', part: 'production', column, against: { peer, column } }
}

describe('a ratio between shoal and a peer', () => {
  it("divides shoal's value by the named peer's value in the same column", () => {
    const { median, throughput } = COLUMNS
    const round = [
      ...[sample('shoal', median, 20), sample('NATS', median, 80), sample('Moleculer', median, 40)],
      ...[sample('shoal', throughput, 800), sample('NATS', throughput, 50), sample('Moleculer', throughput, 100)],
    ]
    expect(ratioOf(against('Moleculer', median), round)).toBe(0.5)
    expect(ratioOf(against('Moleculer', throughput), round)).toBe(8)
  })

  it('has no value if the peer was not measured', () => {
    expect(ratioOf(against('erpc', COLUMNS.bulk), [sample('shoal', COLUMNS.bulk, 800)])).toBeUndefined()
  })

  it('over varied documents is the mean of the ratios of all kinds, and has no value if a kind is missing', () => {
    const mean = RATIOS.find((ratio) => 'meanOf' in ratio) as Ratio
    const round = CALL_PARTS.documents.measurements
      .flatMap(({ columns }) => columns)
      .flatMap((column, i) => [
        sample('shoal', column, i === 0 ? 90 : 100),
        sample('JSON over TCP', column, i === 0 ? 10 : 100),
      ])
    expect(ratioOf(mean, round)).toBe(2)
    expect(meetsTarget(mean, 2)).toBe(false)
    expect(ratioOf(mean, round.slice(1))).toBeUndefined()
  })

  it('meets its target at the limit, and misses it beyond the limit', () => {
    const atMost = { ...against('erpc', COLUMNS.stringP99), atMost: 1.25 }
    const atLeast = { ...against('erpc', COLUMNS.bulk), atLeast: 0.9 }
    expect([meetsTarget(atMost, 1.25), meetsTarget(atMost, 1.26)]).toEqual([true, false])
    expect([meetsTarget(atLeast, 0.9), meetsTarget(atLeast, 0.89)]).toEqual([true, false])
  })

  it.each(RATIOS.map((ratio) => [describeRatio(ratio), ratio] as const))('is measured: %s', (_, ratio) => {
    const round = callPeers('', '').flatMap((peer) => {
      const payloads = peer.parts[ratio.part] ?? []
      return CALL_PARTS[ratio.part].measurements
        .filter(({ what }) => payloads === 'all' || payloads.includes(what))
        .flatMap(({ columns }) => columns.map((column) => sample(peer.name, column, 1)))
    })
    expect(ratioOf(ratio, round)).toBe(1)
  })
})

describe('the options of the peers suite', () => {
  it('select the main comparisons of calls by default, and leave out membership', () => {
    expect(parsePeerOptions({}).parts).toEqual(['production', 'documents', 'minimal', 'large'])
    expect(parsePeerOptions({ only: 'Membership, large' }).parts).toEqual(['large', 'membership'])
  })

  it('reject an unknown part and an invalid duration', () => {
    expect(() => parsePeerOptions({ only: 'calls,big' })).toThrow(/--only 'big' must be one of production, /)
    expect(() => parsePeerOptions({ seconds: 'long' })).toThrow('--seconds long must be 0.001 to 10')
  })
})
