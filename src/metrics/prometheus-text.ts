/** Renders the metrics of a node in the Prometheus text exposition format, version 0.0.4. */

import { type Attributes, BUCKET_BOUNDS, type DurationHistogram } from './histogram.ts'
import { type Instrument, type NodeState, prometheusName } from './instruments.ts'

export const PROMETHEUS_CONTENT_TYPE = 'text/plain; version=0.0.4; charset=utf-8'

const ESCAPES: Readonly<Record<string, string>> = { '\\': '\\\\', '\n': '\\n', '"': '\\"' }

export function prometheusText(instruments: readonly Instrument[], state: NodeState): string {
  const lines: string[] = []
  for (const instrument of instruments) {
    const name = prometheusName(instrument)
    lines.push(`# HELP ${name} ${instrument.about}`, `# TYPE ${name} ${instrument.kind}`)
    if (instrument.kind === 'histogram')
      for (const times of instrument.read(state)) lines.push(...histogram(name, times))
    else for (const { value, attributes } of instrument.read(state)) lines.push(`${name}${labels(attributes)} ${value}`)
  }
  return `${lines.join('\n')}\n`
}

function histogram(name: string, { attributes, counts, sum }: DurationHistogram): string[] {
  let total = 0
  const buckets = counts.map((count, at) => {
    total += count
    return `${name}_bucket${labels({ ...attributes, le: String(BUCKET_BOUNDS[at] ?? '+Inf') })} ${total}`
  })
  return [...buckets, `${name}_sum${labels(attributes)} ${sum}`, `${name}_count${labels(attributes)} ${total}`]
}

function labels(attributes: Attributes): string {
  const pairs = Object.entries(attributes).map(([name, value]) => {
    return `${name.replaceAll('.', '_')}="${value.replace(/[\\\n"]/g, (char) => ESCAPES[char] ?? char)}"`
  })
  return pairs.length === 0 ? '' : `{${pairs.join(',')}}`
}
