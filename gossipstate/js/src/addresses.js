// Finds further nodes to sync with, from the addresses that members publish (section 15).

import { peerIdFromString } from '@libp2p/peer-id'
import { isLoopback } from '@libp2p/utils'
import { multiaddr } from '@multiformats/multiaddr'
import { decode } from './protobuf.js'
import { peerIdOf } from './view.js'
import { compare, compareBytes } from './wire.js'

/**
 * @import { Multiaddr } from '@multiformats/multiaddr'
 * @import { Schema } from './protobuf.js'
 * @import { Copy } from './state.js'
 * @import { View } from './view.js'
 */

const MAX_RECORD = 4 << 10
/** How many members one search examines, and how many addresses it returns. Guesses. */
const MAX_EXAMINED = 256, MAX_FOUND = 16

/** @type {Schema} */
const ENVELOPE = { 3: ['record', { 1: ['peer', 'bytes'], 3: ['addresses', { 1: ['bytes', 'bytes'] }, 256] }] }

/** @type {<T>(items: T[]) => T[]} */
const shuffled = (items) => items.map((item) => ({ item, rank: Math.random() })).sort((a, b) => a.rank - b.rank).map(({ item }) => item)

/**
 * Returns the addresses of a member. The owner's signed root covers the record, so the envelope's own signature adds nothing.
 *
 * @param {Copy} member
 * @returns {Multiaddr[]}
 */
function addressesOf({ digest, entries }) {
  const value = entries.get('node.addrs')?.value, id = peerIdOf(digest.owner)
  if (!value || value.length > MAX_RECORD) return []
  let record
  try {
    record = decode(ENVELOPE, value).record
  } catch { /* a malformed value is read as absent */ }
  if (!record || compareBytes(record.peer, peerIdFromString(id).toMultihash().bytes) !== 0) return []
  return record.addresses.flatMap((/** @type {{ bytes: Uint8Array }} */ { bytes }) => {
    try {
      return bytes.length > 0 ? [multiaddr(bytes).encapsulate(`/p2p/${id}`)] : []
    } catch {
      return [] // an unknown transport
    }
  })
}

/**
 * Reports whether a member lists the topic, or runs a release that lists none.
 *
 * @param {Copy} member
 * @param {string} topic
 */
function mayHold({ entries }, topic) {
  const list = entries.get('node.topics')
  if (!list || list.tombstone || list.version < (entries.get('node.agent')?.version ?? 0n)) return true
  return new TextDecoder().decode(list.value).split(' ').includes(topic)
}

/**
 * Returns addresses of members that hold the topic, in the order in which to try them. The choice is random, so that the clients of a
 * failed node spread out. Departed members come last; they may have returned while the client was disconnected.
 *
 * @param {View} view
 * @param {string} topic
 * @param {Multiaddr} source The address of the node that the view came from. Loopback addresses are used only if this is one.
 * @param {(address: Multiaddr) => Promise<boolean>} usable
 */
export async function memberAddresses(view, topic, source, usable) {
  const members = [...view.members.copies.values()].filter((member) => view.access.admits(member.digest) && mayHold(member, topic))
  const found = []
  for (const member of shuffled(members).slice(0, MAX_EXAMINED)) {
    const departed = view.hasDeparted(member.digest.owner)
    const addresses = await usableAddresses(shuffled(addressesOf(member)).slice(0, MAX_FOUND), source, usable)
    // One address of each member is tried before the second of any.
    found.push(...addresses.map((address, rank) => ({ address, departed, rank })))
  }
  return found.sort((a, b) => compare(a.departed, b.departed) || a.rank - b.rank).slice(0, MAX_FOUND).map(({ address }) => address)
}

/**
 * Returns those of addresses that the client can dial, in random order.
 *
 * @param {Multiaddr[]} addresses
 * @param {Multiaddr} source see memberAddresses
 * @param {(address: Multiaddr) => Promise<boolean>} usable
 */
export async function usableAddresses(addresses, source, usable) {
  const found = []
  for (const address of shuffled(addresses)) {
    if ((isLoopback(source) || !isLoopback(address)) && await usable(address)) found.push(address)
  }
  return found
}
