/** The only differences that the simulation accepts. Apart from shoal's own headers, an entry needs an upgrade step. */
import { HINT_HEADER } from '../../../src/base/names.ts'
import type { Finding } from './compare.ts'

interface Exclusion {
  readonly name: string
  readonly matches: (finding: Finding) => boolean
}

export const EXCLUSIONS: readonly Exclusion[] = [
  {
    // Their values are clock times and revisions, which differ even between builds that behave alike.
    name: "new values of shoal's own headers, whose names begin with shoal-",
    matches: ({ kind, subject, isRemoved }) =>
      kind === 'header' && !isRemoved && subject?.startsWith('shoal-') === true,
  },
  {
    // A node adds these headers for 10 s after it has subscribed, so a call that starts a little later lacks them.
    name: 'the absence of the headers that announce a new subscription',
    matches: ({ kind, subject }) => kind === 'header' && (subject === HINT_HEADER || subject === 'shoal-subscribed'),
  },
]
