/**
 * Checks whether the nodes of a test network have converged. Among nodes that can reach each other, each node must see
 * all others as alive and list exactly the services that they provide.
 */
import { isDeepStrictEqual } from 'node:util'
import type { ShoalNode } from '../node/shoal-node.ts'
import type { SimulatedLinks } from './simulated-links.ts'

/** A node and the address of its host. */
export interface AddressedNode {
  readonly node: ShoalNode
  readonly address: string
}

/** Describes the first difference, or returns undefined if the nodes agree. */
export function disagreement(nodes: readonly AddressedNode[], links: SimulatedLinks): string | undefined {
  for (const group of connectedComponents(nodes, links)) {
    const names = group.map(({ node }) => node.name).sort()
    const offered = group.flatMap(({ node }) => listed(node, true)).sort()
    for (const { node } of group) {
      const live = node.members().filter(({ state }) => state === 'alive' || state === 'suspect')
      const seen = live.map(({ name, state }) => (state === 'suspect' ? `${name} (suspect)` : name)).sort()
      if (!isDeepStrictEqual(seen, names)) return `'${node.name}' sees ${show(seen)} instead of ${show(names)}`
      const known = listed(node, false).sort()
      if (!isDeepStrictEqual(known, offered)) return `'${node.name}' lists ${show(known)} instead of ${show(offered)}`
    }
  }
  return undefined
}

/** Whether a node lacks a large meta that can arrive. Such a meta comes only from its provider, over a direct link. */
export function awaitsMeta(
  { node, address }: AddressedNode,
  nodes: readonly AddressedNode[],
  links: SimulatedLinks,
): boolean {
  const isReachable = (name: string): boolean =>
    nodes.some((other) => other.node.name === name && links.areConnected(address, other.address))
  return [...node.getServices().running.values()].flat().some((each) => each.metaPending && isReachable(each.node))
}

/**
 * Splits the nodes into connected components: nodes of one cluster that can reach each other, directly or through other
 * nodes.
 */
function connectedComponents(nodes: readonly AddressedNode[], links: SimulatedLinks): AddressedNode[][] {
  const unvisited = new Set(nodes)
  const groups: AddressedNode[][] = []
  for (const first of unvisited) {
    unvisited.delete(first)
    const group = [first]
    for (const { node, address } of group) {
      for (const other of unvisited) {
        if (!links.areConnected(address, other.address) || other.node.cluster !== node.cluster) continue
        unvisited.delete(other)
        group.push(other)
      }
    }
    groups.push(group)
  }
  return groups
}

/** Describes the instances that a node lists, either all of them or only its own. */
function listed(node: ShoalNode, onlyLocal: boolean): string[] {
  const all = [...node.getServices().running.values()].flat()
  return all
    .filter(({ local }) => local || !onlyLocal)
    .map(({ service, node: name, version, hash }) => `${service}@${name} ${version}/${hash}`)
}

function show(texts: readonly string[]): string {
  return texts.length === 0 ? 'nothing' : texts.join(', ')
}
