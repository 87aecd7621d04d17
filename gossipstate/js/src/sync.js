// The client's side of the sync stream (section 12). It asks a node for its digests and pulls the owners that are newer. It never
// offers its own copies, so a node has nothing to ask in return.

import { bytesToHex, concatBytes, hexToBytes, randomBytes, utf8ToBytes } from '@noble/hashes/utils.js'
import { reportsCurrent } from './contact.js'
import { decodeGreeting, NotServedError } from './feed.js'
import { Frames, IDLE_TIMEOUT } from './frames.js'
import { atMost, wellFormed } from './protobuf.js'
import { decodeReport, MAX_REPORT, REQUEST } from './review.js'
import {
  compareBytes, decodeFrame, encodeFrame, fingerprint, MAX_FRAME, MAX_FRAME_ITEMS, MAX_LARGE_BYTES, MAX_LARGE_ENTRIES, MAX_OWNERS, newer, text,
  verifyUpdate,
} from './wire.js'

/**
 * @import { Connection } from '@libp2p/interface'
 * @import { Report } from './review.js'
 * @import { State } from './state.js'
 * @import { Summary, Update } from './wire.js'
 *
 * @typedef {object} Topic What the client holds of one topic.
 * @property {string} name
 * @property {string} [signedAs] The topic in its signatures, if that is not name.
 * @property {State} state
 * @property {Set<string>} reset The owners whose last delta did not apply, and whose snapshot is needed.
 * @property {Map<string, number>} omitted When a node first omitted each owner.
 * @property {Map<string, Staged>} staged The incomplete updates, by owner. A large one takes several streams.
 *
 * @typedef {{ update: Update, floor: bigint, bytes: number }} Staged The parts so far as one update, the first one's floor, and their size.
 *
 * @typedef {object} Fetched
 * @property {Topic} topic
 * @property {Set<string>} owners The owners that the node holds.
 * @property {boolean} current Whether the node is current on the topic, by its own report.
 * @property {Update[]} updates Complete, verified updates.
 * @property {boolean} advanced Whether an incomplete update has begun or grown.
 * @property {Report} [report] The node's report, from before the updates.
 */

/** The bytes after which the client ends a stream and applies what it has. It bounds the memory of unapplied updates. */
const STREAM_BUDGET = 16 << 20
/** How many incomplete updates the client keeps on a topic. Each stream leaves at most one. Guess. */
const MAX_STAGED = 16

/** @type {WeakMap<Connection, Uint8Array>} A node expects the same salt for as long as it is connected. */
const salts = new WeakMap()

/**
 * Returns the cursor with which a node resumes an incomplete update (section 8).
 *
 * @param {Staged} staged
 */
function cursorOf({ update: { digest, previous, entries }, floor }) {
  const last = entries[entries.length - 1]
  return { generation: digest.generation, previous, floor, version: last.version, key: last.keyBytes, newest: digest.version }
}

/**
 * Adds a part to the incomplete update of its owner, or starts over if it does not continue that one.
 *
 * @param {Map<string, Staged>} staged
 * @param {Update} part
 * @returns {{ update: Update, restarted: boolean }} all parts so far
 */
function stage(staged, part) {
  const { digest, previous, entries } = part, earlier = staged.get(digest.owner), at = earlier && cursorOf(earlier), [first] = entries
  const continues = at?.generation === digest.generation && at.previous === previous && at.newest <= digest.version &&
    (digest.floor <= at.floor || digest.floor <= at.version) &&
    (!first || first.version > at.version || (first.version === at.version && compareBytes(first.keyBytes, at.key) > 0))
  const next = earlier && continues ? earlier : { update: { ...part, entries: [], more: false }, floor: digest.floor, bytes: 0 }
  next.update.digest = digest
  for (const entry of entries) {
    next.update.entries.push(entry)
    next.bytes += entry.size
  }
  staged.delete(digest.owner)
  if (part.more) staged.set(digest.owner, next)
  const all = [...staged.values()]
  try {
    atMost(all.length, MAX_STAGED, 'incomplete updates')
    atMost(all.reduce((sum, s) => sum + s.update.entries.length, 0), 2 * MAX_LARGE_ENTRIES, 'entries in incomplete updates')
    atMost(all.reduce((sum, s) => sum + s.bytes, 0), 2 * MAX_LARGE_BYTES, 'bytes in incomplete updates')
  } catch (error) {
    staged.clear()
    throw error
  }
  return { update: next.update, restarted: Boolean(earlier) && !continues }
}

class Session extends Frames {
  /** @param {object} frame */
  send(frame) {
    return this.write(encodeFrame(frame))
  }

  async receive() {
    return decodeFrame(await this.read())
  }

  /** @param {string} topic */
  async review(topic) {
    await this.send({ review: { topic: utf8ToBytes(topic), part: REQUEST } })
    const parts = []
    for (let more = true; more;) {
      const { review } = await this.receive()
      wellFormed(review, 'expected a report')
      atMost(parts.push(review.part), 2 * MAX_REPORT / MAX_FRAME, 'parts of a report')
      more = review.more
    }
    return decodeReport(concatBytes(...parts))
  }

  /** @param {string} topic */
  async digests(topic) {
    await this.send({ wants: { topic: utf8ToBytes(topic), digests: true } })
    /** @type {Summary[]} */
    const all = []
    for (let more = true; more;) {
      const { items } = await this.receive()
      wellFormed(items && (!items.more || items.items.length > 0), 'expected a list of items')
      for (const item of items.items) all.push({ ...item, owner: bytesToHex(item.owner) })
      atMost(all.length, MAX_OWNERS, 'items')
      more = items.more
    }
    return all
  }

  /**
   * Adds the updates that lead to the given digests to fetched. It reports whether the node has sent them all.
   *
   * @param {string} network
   * @param {Fetched} fetched
   * @param {Summary[]} digests sorted by owner
   */
  async pull(network, fetched, digests) {
    const { topic, updates } = fetched
    const wants = digests.map(({ owner, generation, version }) => {
      // Across a restart the client asks for the snapshot: an owner does not answer a want that names a state which it has lost.
      const held = topic.state.copies.get(owner)?.digest
      const delta = held?.generation === generation && held.version < version && !topic.reset.has(owner)
      const want = { owner: hexToBytes(owner), generation: delta ? generation : 0n, version: delta ? held.version : 0n }
      const staged = topic.staged.get(owner)
      return staged ? { ...want, staged: cursorOf(staged) } : want
    })
    await this.send({ wants: { topic: utf8ToBytes(topic.name), wants } })
    const wanted = new Set(digests.map((d) => d.owner))
    while (this.received < STREAM_BUDGET) {
      const frame = await this.receive()
      if (frame.done) return !frame.done.more
      wellFormed(frame.update && text(frame.update.topic) === topic.name, 'expected an update')
      const domain = { network, topic: topic.signedAs ?? topic.name, large: true }
      const part = await verifyUpdate(domain, frame.update.update), { owner } = part.digest
      wellFormed(wanted.has(owner), 'an update was not requested')
      const { update, restarted } = stage(topic.staged, part)
      fetched.advanced ||= part.more && !restarted
      if (part.more) continue
      wanted.delete(owner)
      updates.push(update)
    }
    return false
  }
}

/**
 * Runs one sync. It adds what it fetches to results as it goes, so the caller can apply that even after an error. It reports whether
 * the node has sent everything.
 *
 * @param {Connection} connection
 * @param {string} network
 * @param {Topic[]} topics
 * @param {Fetched[]} results
 * @param {object} options
 * @param {AbortSignal} options.signal
 * @param {() => void} options.onProgress Called while data arrives.
 * @param {(time: number) => void} options.onTime Called with the time in the node's hello.
 * @param {string} [options.reviewed] The topic on which to request a report.
 * @param {(greeting: import('./feed.js').Greeting) => void} [options.onGreeting] Selects the feed stream.
 */
export async function sync(connection, network, topics, results, { signal, onProgress, onTime, reviewed, onGreeting }) {
  const protocol = `/p2pnode/${network}/${onGreeting ? 'feed' : 'sync'}/1.0.0`
  const stream = await connection.newStream(protocol, { signal: AbortSignal.timeout(IDLE_TIMEOUT), runOnLimitedConnection: true })
  const abort = () => stream.abort(new Error('the sync was stopped'))
  signal.addEventListener('abort', abort)
  try {
    signal.throwIfAborted()
    const session = new Session(stream, onProgress), salt = salts.get(connection) ?? randomBytes(16)
    salts.set(connection, salt)
    const summaries = topics.map((t) => ({ topic: utf8ToBytes(t.name), owners: t.state.copies.size }))
    await session.send({ hello: { salt, topics: summaries, paced: true } })
    if (onGreeting) {
      const greeting = decodeGreeting(await session.read())
      onGreeting(greeting)
      if (greeting.status !== 'reader') throw new NotServedError(greeting)
      if (greeting.timeLimits) reviewed = undefined
    }
    const { hello } = await session.receive()
    wellFormed(hello, 'expected a hello')
    onTime(Number(hello.time))
    if (hello.paced) session.pace()
    for (const topic of topics) {
      const theirs = hello.topics.find((/** @type {any} */ t) => text(t.topic) === topic.name)
      if (!theirs) throw new Error(`it does not replicate the topic ${topic.name}`)
      // The order of the salts depends on the two identities. Trying both works with any type of key.
      const held = topic.state.summaries()
      const equal = Number(theirs.owners) === held.length &&
        (theirs.fingerprint === fingerprint(held, salt, hello.salt) || theirs.fingerprint === fingerprint(held, hello.salt, salt))
      const report = topic.name === reviewed ? await session.review(topic.name) : undefined
      const digests = equal && !report ? held : await session.digests(topic.name)
      const owners = new Set(digests.map((d) => d.owner))
      const fetched = { topic, owners, current: reportsCurrent(theirs.contact), updates: [], advanced: false, report }
      results.push(fetched)
      const behind = digests.filter((d) => newer(d, topic.state.copies.get(d.owner)?.digest))
      for (const owner of topic.staged.keys()) if (!behind.some((d) => d.owner === owner)) topic.staged.delete(owner)
      for (let i = 0; i < behind.length; i += MAX_FRAME_ITEMS) {
        if (!await session.pull(network, fetched, behind.slice(i, i + MAX_FRAME_ITEMS))) {
          if (session.received < STREAM_BUDGET) await stream.close()
          else abort()
          return false
        }
      }
    }
    await stream.close()
    return true
  } catch (error) {
    abort()
    throw error
  } finally {
    signal.removeEventListener('abort', abort)
  }
}
