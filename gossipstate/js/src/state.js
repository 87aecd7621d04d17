// The verified copies of all owners on one topic (section 8). This module has no I/O and reads no clock.

import { insert, remove, root } from './tree.js'
import { compareBytes, MAX_OWNERS, newer } from './wire.js'

/**
 * @import { Node } from './tree.js'
 * @import { Digest, Entry, Summary, Update } from './wire.js'
 * @typedef {{ digest: Digest, entries: Map<string, Entry>, tree: Node | undefined }} Copy
 */

/** A key of small order, for which anyone can sign (section 3). */
const WEAK_KEY = new RegExp('^(0[01]0{60}[08]0|e[cde]f{60}[7f]f|26e8958fc2b227b045c3f489f2ef98f0d5dfac05d3c63339b13802886d53fc[08]5|' +
  'c7176a703d4dd84fba3c0b760d10670f2a2053fa2c39ccc64ec7fd7792ac03[7f]a)$')

/** The memory that an entry takes besides its contents, in bytes (guess). */
const ENTRY_OVERHEAD = 1024

/** @type {(digest: Digest | undefined) => number} */
const cost = (digest) => (digest ? Number(digest.bytes) + ENTRY_OVERHEAD * (digest.entries + 1) : 0)

export class State {
  /** @type {Map<string, Copy>} by owner */
  copies = new Map()
  /** @type {Map<string, Set<string>>} the owners that have an entry under each key */
  holders = new Map()
  /** @type {Map<string, Set<string>>} the keys of each owner that have changed; the reader clears it */
  changed = new Map()
  #free

  /** @param {number} maxMemory in bytes */
  constructor(maxMemory) {
    this.#free = maxMemory
  }

  /**
   * Applies a complete update, or changes nothing.
   *
   * @param {Update} update
   * @returns {'applied' | 'stale' | 'gap' | 'refused' | 'mismatch'}
   */
  apply({ digest, previous, entries }) {
    const held = this.copies.get(digest.owner)
    if (!newer(digest, held?.digest) || WEAK_KEY.test(digest.owner)) return 'stale'
    if (previous > 0n && (!held || previous > held.digest.version || digest.floor > held.digest.version)) return 'gap'
    if (cost(digest) - cost(held?.digest) > this.#free || (!held && this.copies.size >= MAX_OWNERS)) return 'refused'

    const base = previous > 0n ? held : undefined
    /** @type {Map<string, Entry | undefined>} */
    const changes = new Map(entries.map((e) => [e.key, e]))
    const candidates = base && base.digest.floor !== digest.floor ? [...base.entries.values(), ...entries] : entries
    for (const e of candidates) {
      if (e.tombstone && e.version <= digest.floor && (changes.get(e.key) ?? e) === e) changes.set(e.key, undefined)
    }
    let tree = base?.tree, count = base?.digest.entries ?? 0, bytes = Number(base?.digest.bytes ?? 0)
    for (const [key, entry] of changes) {
      const old = base?.entries.get(key)
      tree = entry ? insert(tree, entry) : old ? remove(tree, old) : tree
      count += Number(Boolean(entry)) - Number(Boolean(old))
      bytes += (entry?.size ?? 0) - (old?.size ?? 0)
    }
    if (count !== digest.entries || bytes !== Number(digest.bytes) || compareBytes(root(tree), digest.root) !== 0) return 'mismatch'

    if (base) this.#free += cost(base.digest)
    else this.drop(digest.owner)
    this.#free -= cost(digest)
    const copy = { digest, tree, entries: base?.entries ?? new Map() }
    this.copies.set(digest.owner, copy)
    this.#write(copy, changes)
    return 'applied'
  }

  /** @param {string} owner */
  drop(owner) {
    const copy = this.copies.get(owner)
    if (!copy) return
    this.#write(copy, new Map([...copy.entries.keys()].map((key) => [key, undefined])))
    this.#free += cost(copy.digest)
    this.copies.delete(owner)
  }

  /** @returns {Summary[]} */
  summaries() {
    return [...this.copies.values()].map((copy) => copy.digest)
  }

  /**
   * @param {Copy} copy
   * @param {Map<string, Entry | undefined>} changes
   */
  #write({ digest: { owner }, entries }, changes) {
    const changed = this.changed.get(owner) ?? new Set()
    this.changed.set(owner, changed)
    for (const [key, entry] of changes) {
      const holders = this.holders.get(key) ?? new Set()
      changed.add(key)
      if (entry) {
        entries.set(key, entry)
        this.holders.set(key, holders.add(owner))
      } else {
        entries.delete(key)
        holders.delete(owner)
        if (holders.size === 0) this.holders.delete(key)
      }
    }
  }
}
