/** Evaluates the conditional headers of a GET request against the validators of its response (RFC 9110, section 13). */

type HeaderOf = (name: string) => string | undefined

/** Captures an entity tag without its weakness prefix. A tag that lacks its quotes is matched too. */
const ENTITY_TAG = /(?:W\/)?("[^"]*"|[^,\s]+)/g

/** Whether the client's cached copy is still current, so that the response can be 304. */
export function isNotModified(requestHeader: HeaderOf, response: ReadonlyMap<string, string>): boolean {
  const noneMatch = requestHeader('if-none-match')
  if (noneMatch === undefined)
    return timeOf(response.get('last-modified')) <= timeOf(requestHeader('if-modified-since'))
  const [current] = tagsOf(response.get('etag') ?? '')
  return current !== undefined && (noneMatch === '*' || tagsOf(noneMatch).includes(current))
}

function tagsOf(list: string): string[] {
  return Array.from(list.matchAll(ENTITY_TAG), ([, tag = '']) => tag)
}

/** Returns `NaN` for anything but an HTTP date. `Date.parse` alone would find a date in almost any text. */
function timeOf(header: string | undefined): number {
  return header?.endsWith(' GMT') ? Date.parse(header) : Number.NaN
}
