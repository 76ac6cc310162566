/** Parses the Prometheus text format for tests, using an independent third-party parser. */
import parse from 'parse-prometheus-text-format'

export type Labels = Readonly<Record<string, string>>

export interface Sample {
  readonly labels: Labels
  readonly value: number
}

/** All series by metric name. The names of histogram series end in `_bucket`, `_sum` and `_count`. */
export type Families = ReadonlyMap<string, readonly Sample[]>

export function parseMetrics(text: string): Families {
  // The TYPE lines of histograms are removed, because the parser would otherwise merge their series.
  const untyped = text.replace(/^# TYPE .* histogram$/gm, '')
  const families = new Map<string, Sample[]>()
  for (const { name, metrics } of parse(untyped)) {
    const samples = metrics.map(({ labels = {}, value }) => ({ labels, value: Number(value) }))
    if (samples.length > 0) families.set(name, [...(families.get(name) ?? []), ...samples])
  }
  return families
}

/** Returns the value of the series with these labels. Throws if several series match. */
export function sampleValue(families: Families, name: string, labels: Labels = {}): number | undefined {
  const found = (families.get(name) ?? []).filter((sample) =>
    Object.entries(labels).every(([label, value]) => sample.labels[label] === value),
  )
  if (found.length > 1) throw new Error(`${found.length} series of ${name} match`)
  return found[0]?.value
}
