// The part of a review (section 12) that a client needs: it asks a node whether any value may still be on its way.

import { viewOf, wellFormed } from './protobuf.js'

/**
 * @typedef {object} Report
 * @property {boolean} whole Whether the node has no gaps, and lists all its orphans.
 * @property {Set<bigint>} orphans The first 8 bytes of the hash of each key whose value waits for adoption.
 */

export const MAX_REPORT = 4 << 20
const FLAGS = 2
/** The bytes of a row in each list. */
const ROWS = { gaps: 48, objections: 64, copies: 48, marks: 58, undecided: 32, orphans: 32, lagging: 32 }

/** A request without gaps or objections. */
export const REQUEST = new Uint8Array(FLAGS + 4 * Object.keys(ROWS).length)

/**
 * @param {Uint8Array} bytes
 * @returns {Report}
 */
export function decodeReport(bytes) {
  const view = viewOf(bytes), report = { whole: bytes[1] === 0, orphans: new Set() }
  let at = FLAGS
  for (const [list, size] of Object.entries(ROWS)) {
    wellFormed(at + 4 <= bytes.length, 'a report is truncated')
    const end = at + 4 + view.getUint32(at) * size
    wellFormed(end <= bytes.length, 'a report is truncated')
    for (at += 4; at < end; at += size) {
      if (list === 'gaps') report.whole = false
      if (list === 'orphans') report.orphans.add(view.getBigUint64(at))
    }
  }
  return report
}
