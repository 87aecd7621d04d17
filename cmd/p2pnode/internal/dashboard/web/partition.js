// Which connections the partition of a testnet cuts. It applies only between the testnet's own nodes.

import { state } from './store.js'

/** Returns the index of each testnet node's group, by peer ID. It is empty while there is no partition. */
export function groupsByID() {
  const { nodes = [], faults } = state.network ?? {}, ids = new Map(nodes.map(({ name, id }) => [name, id]))
  return new Map(faults?.partition?.flatMap((names, i) => names.map((name) => [ids.get(name) ?? name, i])))
}

/**
 * @param {Map<string, number>} groups from groupsByID
 * @param {string} a
 * @param {string} b
 */
export const isCut = (groups, a, b) => groups.has(a) && groups.has(b) && groups.get(a) !== groups.get(b)

/** Returns the peer IDs of the live members from outside the testnet that are connected to more than one group. */
export function bridges() {
  const groups = groupsByID()
  if (groups.size === 0) return []
  const groupsConnectedTo = (/** @type {string} */ id) =>
    new Set(state.network?.nodes.filter((n) => n.links.some((link) => link.id === id)).map((n) => groups.get(n.id)))
  const outsiders = state.nodes.filter((row) => !row.process && row.status === 'alive')
  return outsiders.map((row) => row.id).filter((id) => groupsConnectedTo(id).size > 1)
}
