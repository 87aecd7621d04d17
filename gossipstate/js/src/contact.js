// Decides whether the client's copy can stand for the network's. This module has no I/O and reads no clock.

import { InviteError } from './invite.js'

/**
 * - `syncing`: the client has not yet synced with a node that is current.
 * - `current`: it is connected to a node that reported itself current in the latest sync, no sync has failed since, and `asOf`
 *   is recent.
 * - `cut-off`: it was current, but may now be missing changes, for example because it cannot keep up.
 * - `not-admitted`: a node of a private network has refused it, and no sync has succeeded since.
 *
 * @typedef {'syncing' | 'current' | 'cut-off' | 'not-admitted'} ContactState
 */

// The values of contact in the hello of a node that is not current (section 12).
const SYNCING = 2, EMPTY = 3, CUT_OFF = 4, NOT_ADMITTED = 5

/**
 * Reports whether a node counts as current. An unknown value counts, as does 0.
 *
 * @param {number} contact from the node's hello
 */
export function reportsCurrent(contact) {
  return ![SYNCING, EMPTY, CUT_OFF, NOT_ADMITTED].includes(contact)
}

/** How long two consecutive syncs may take together while the client stays current, in ms. */
export const SYNC_ALLOWANCE = 15_000

/** A node of a private network has said that the client is not a member, and that its topic is not published. */
export class NotAdmittedError extends Error {
  name = 'NotAdmittedError'
}

export class Contact {
  /** @type {ContactState} */
  state = 'syncing'
  /** @type {number | undefined} when the latest complete sync with a current node began, as Unix time in ms */
  asOf
  #wasCurrent = false
  #onChange

  /** @param {(state: ContactState) => void} onChange */
  constructor(onChange) {
    this.#onChange = onChange
  }

  /**
   * Records a complete sync.
   *
   * @param {boolean} current Whether the node is current, and the sync was quick enough.
   */
  synced(current) {
    this.#wasCurrent ||= current
    if (current) this.#enter('current')
    else this.#enter(this.#wasCurrent ? 'cut-off' : 'syncing')
  }

  /**
   * Records a failed sync.
   *
   * @param {unknown} error
   */
  failed(error) {
    if (error instanceof NotAdmittedError || error instanceof InviteError) this.#enter('not-admitted')
    else this.lost()
  }

  /** Records that changes no longer arrive from the node. */
  lost() {
    if (this.state === 'current') this.#enter('cut-off')
  }

  /** @param {ContactState} state */
  #enter(state) {
    if (state === this.state) return
    this.state = state
    this.#onChange(state)
  }
}
