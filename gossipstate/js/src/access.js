// The access list of a network with authorities (section 20).

import { bytesToHex, utf8ToBytes } from '@noble/hashes/utils.js'
import { viewOf } from './protobuf.js'
import { compare, compareBytes } from './wire.js'

/** @typedef {Pick<import('./wire.js').Entry, 'key' | 'value' | 'clock' | 'tombstone'>} Entry */

const AUTHORITY = utf8ToBytes('authority'), READ_ONLY = utf8ToBytes('read-only'), KEEP = utf8ToBytes('keep')
/** The prefix of the keys that the nodes' layers write. The write rule for LAYERS + 'topic/' + a name restricts that whole topic. */
const LAYERS = '~/.p2pnode/'

/** @type {(a: Entry, b: Entry | undefined) => boolean} */
const outweighs = (a, b) => !b || (compare(a.clock, b.clock) || compare(a.tombstone, b.tombstone) || compareBytes(a.value, b.value)) > 0

/** @type {(value: Uint8Array | undefined) => boolean} whether an entry under access/keep/ keeps values */
const keeps = (value) => value !== undefined && compareBytes(value, KEEP) === 0

export class Access {
  /** @type {Set<string>} */
  authorities = new Set()
  /** @type {Set<string>} */
  granted = new Set()
  /** @type {Set<string>} the members whose keys and accusations do not count */
  readOnly = new Set()
  /** @type {Map<string, bigint>} the last forgotten generation of each owner */
  forgotten = new Map()
  /** @type {Map<string, Set<string>>} the writers of each prefix */
  writers = new Map()
  /** @type {Map<string, Uint8Array>} whether the changes of each prefix's write rule keep values */
  #keep
  /** @type {(name: string) => boolean} whether the list has a live entry of that name */
  #lists
  /** @type {string | undefined} the prefix of the topic's own write rule */
  #topicRule

  /**
   * @param {string[]} configured The authorities that the application trusts; none in a non-private network.
   * @param {(owner: string) => Iterable<Entry>} entriesOf An owner's entries on the topic members.
   * @param {string} [topic] The topic whose keys are judged.
   */
  constructor(configured, entriesOf, topic) {
    this.#topicRule = topic && `${LAYERS}topic/${topic}`
    /** @type {Map<string, Entry>} */
    const list = new Map()
    /** @type {(kind: string) => [string, Uint8Array][]} */
    const rules = (kind) => [...list.values()].filter((e) => !e.tombstone && e.key.startsWith(`access/${kind}/`))
      .map((e) => [e.key.slice(`access/${kind}/`.length), e.value])
    /** @type {(kind: string) => [string, Uint8Array][]} */
    const ownerRules = (kind) => rules(kind).filter(([owner]) => /^[0-9a-f]{64}$/.test(owner))

    for (let next = configured; next.length > 0;) {
      for (const owner of next) {
        this.authorities.add(owner)
        for (const e of entriesOf(owner)) if (outweighs(e, list.get(e.key))) list.set(e.key, e)
      }
      next = ownerRules('member').filter(([owner, role]) => compareBytes(role, AUTHORITY) === 0 && !this.authorities.has(owner)).map(([owner]) => owner)
    }
    this.#keep = new Map(rules('keep'))
    this.#lists = (name) => list.get(`access/${name}`)?.tombstone === false
    for (const [owner, role] of ownerRules('member')) {
      this.granted.add(owner)
      if (compareBytes(role, READ_ONLY) === 0 && !this.authorities.has(owner)) this.readOnly.add(owner)
    }
    for (const [owner, value] of ownerRules('forget')) if (value.length === 8) this.forgotten.set(owner, viewOf(value).getBigUint64(0))
    for (const [prefix, value] of rules('write')) {
      const owners = bytesToHex(value).match(/.{64}/g) ?? []
      const valid = value.length % 32 === 0 && owners.every((owner, i) => i === 0 || owners[i - 1] < owner)
      this.writers.set(prefix, new Set(valid ? owners : []))
    }
  }

  /** @type {(digest: { owner: string, generation: bigint }) => boolean} whether the state under a digest counts */
  admits = ({ owner, generation }) => this.isMember(owner) && generation > (this.forgotten.get(owner) ?? -1n)

  /** @type {(owner: string) => boolean} */
  isMember = (owner) => this.authorities.size === 0 || this.authorities.has(owner) || this.granted.has(owner)

  /** @type {(owner: string, key: string) => boolean} whether the rule with the longest prefix lets owner write a shared key */
  #ruleAllows = (owner, key) => longestMatch(this.writers, key)?.has(owner) ?? true

  /** @type {(owner: string) => boolean} whether the topic has a write rule of its own that does not name owner */
  excludes = (owner) => this.#topicRule !== undefined && this.writers.get(this.#topicRule)?.has(owner) === false

  /** @type {(owner: string, key: string) => boolean} */
  mayWrite = (owner, key) => !this.readOnly.has(owner) && !this.excludes(owner) && this.#ruleAllows(owner, key)

  /** @type {(owner: string, key: string) => boolean} whether readers see an owned key */
  showsOwned = (owner, key) => {
    if (this.readOnly.has(owner)) return false
    return !this.excludes(owner) || key.startsWith(LAYERS) || key.startsWith('work/')
  }

  /** @type {(owner: string, key: string) => boolean} whether a value of owner is to stay, if need be as an adopted copy */
  honors = (owner, key) => {
    if (this.isMember(owner)) {
      if (this.excludes(owner) && !keeps(this.#keep.get(this.#topicRule ?? ''))) return false
      return this.#ruleAllows(owner, key) || keeps(longestMatch(this.#keep, key))
    }
    if (this.#lists(`dropped/${owner}`) || this.#lists(`revoked/${owner}`)) return false
    return this.#lists(`retired/${owner}`) || this.#lists('compact')
  }
}

/**
 * @template T
 * @param {Map<string, T>} byPrefix
 * @param {string} key
 */
function longestMatch(byPrefix, key) {
  for (let length = key.length; length >= 0 && byPrefix.size > 0; length--) {
    const value = byPrefix.get(key.slice(0, length))
    if (value) return value
  }
}
