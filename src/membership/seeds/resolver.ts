/** Resolves host names and SRV records for seeds. */
import dns from 'node:dns'

/** A target of an SRV record. */
export interface SrvTarget {
  readonly name: string
  readonly port: number
}

/** Resolves names. The functions reject if the name does not exist or the lookup failed. */
export interface Resolver {
  /** Returns the IPv4 and IPv6 addresses of a host. */
  readonly lookup: (host: string) => Promise<readonly string[]>
  readonly lookupSrv: (name: string) => Promise<readonly SrvTarget[]>
  /** Returns the addresses of a host that an SRV record names. Default: `lookup`. */
  readonly lookupSrvTarget?: (host: string) => Promise<readonly string[]>
}

/**
 * `dns.setServers` updates the promise API only after `dns.promises` has been read, so it is read here. It replaces the
 * functions of this object, so they must be read on each call.
 */
const { promises } = dns

/**
 * Resolves host names through the OS, including `/etc/hosts`. SRV records are queried from the DNS servers, with the
 * same search domains.
 */
export const systemResolver: Resolver = { lookup, lookupSrv, lookupSrvTarget }

async function lookup(host: string): Promise<readonly string[]> {
  return (await promises.lookup(host, { all: true })).map(({ address }) => address)
}

async function lookupSrv(name: string): Promise<readonly SrvTarget[]> {
  const { readFile } = process.getBuiltinModule('node:fs/promises')
  const names = searchedNames(name, await readFile('/etc/resolv.conf', 'utf8').catch(() => ''))
  let failure: unknown
  for (const each of names) {
    try {
      return await promises.resolveSrv(each)
    } catch (error) {
      if (failure === undefined || each === name) failure = error
      if (NO_SERVER.has((error as NodeJS.ErrnoException).code ?? '')) break
    }
  }
  throw failure
}

/**
 * Asks the name server that answered the SRV query. The OS uses that server too, unless `dns.setServers` has chosen
 * another one, such as Consul. A target for which the chosen server has no address is left to the OS.
 */
async function lookupSrvTarget(host: string): Promise<readonly string[]> {
  const servers = (promises.getServers ?? dns.getServers)() // Bun has only the latter.
  if (servers.join() === new promises.Resolver().getServers().join()) return lookup(host)
  const answers = await Promise.allSettled([promises.resolve4(host), promises.resolve6(host)])
  const addresses = answers.flatMap((answer) => (answer.status === 'fulfilled' ? answer.value : []))
  return addresses.length > 0 ? addresses : lookup(host)
}

/**
 * The codes that end a search, because no name server has answered. Any other error concerns only one name: a Consul
 * agent, for example, refuses the names outside its own domain.
 */
const NO_SERVER: ReadonlySet<string> = new Set(['ECONNREFUSED', 'ETIMEOUT', 'ECANCELLED'])

/** The limit of glibc before 2.26. It keeps an unusual resolv.conf from causing many queries. */
const DOMAINS_MAX = 6

/**
 * Expands a name with the search domains of resolv.conf(5), in lookup order. A name with a trailing dot is not
 * expanded.
 */
export function searchedNames(name: string, resolvConf: string): readonly string[] {
  if (name.endsWith('.')) return [name]
  let domains: readonly string[] = []
  let dotsOfComplete = 1
  for (const line of resolvConf.split('\n')) {
    const [word, ...values] = line.trim().split(/\s+/)
    if (word === 'search' || word === 'domain') domains = values.slice(0, DOMAINS_MAX)
    const ndots = word === 'options' ? values.findLast((value) => /^ndots:\d+$/.test(value)) : undefined
    if (ndots !== undefined) dotsOfComplete = Number(ndots.slice('ndots:'.length))
  }
  const searched = domains.filter((domain) => domain !== '.').map((domain) => `${name}.${domain}`)
  return name.split('.').length > dotsOfComplete ? [name, ...searched] : [...searched, name]
}
