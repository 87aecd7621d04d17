// Tells the user when a change that they made on this page is no longer the value of its key.

import { writeID } from './spread.js'
import { editID, nameOf, state } from './store.js'
import { html } from './widgets.js'

/** @param {Version} v */
const writerOf = (v) => v.author ?? v.owner

/**
 * Says why an edit is no longer current. The node that made it cannot tell whether a later version was written on top of it.
 * @param {Version} edit
 * @param {Version} current
 */
function cause(edit, current) {
  const write = state.spread.writes.get(writeID(edit))
  if (write?.successor?.lost || edit.version === current.version) return 'lost a conflict with a write on another node'
  if (write?.successor && write.arrivals.get(write.successor.entry.owner)?.exact) return 'was replaced by a later write'
  return 'has lost a conflict or was replaced'
}

/** @param {{entry: OpenKey}} props */
export function Outcome({ entry }) {
  const edit = state.edits.get(editID(state.query.node, entry.key)), current = state.versions?.items?.find((v) => v.current)
  if (!edit || !current) return null
  if (!entry.shared) return null // only its owner writes it
  if (BigInt(current.version) < BigInt(edit.version)) return null // the history was read before the edit
  if (current.version === edit.version && writerOf(current) === edit.owner) return null
  return html`<p class="notice warn" id="outcome" role="status">
    <b>Your ${edit.deleted ? 'deletion' : 'edit'}, version ${edit.version}, ${cause(edit, current)}.</b>
    ${` The key is now at version ${current.version} by ${nameOf(writerOf(current))}.`}</p>`
}
