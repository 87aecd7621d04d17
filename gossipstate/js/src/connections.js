// Records which connections the followers have opened and use, so that none closes a connection that serves anything else.

/** @import { Connection, Libp2p } from '@libp2p/interface' */

/** The protocols that libp2p and a follower run on any connection to a node. */
const OWN_PROTOCOLS = ['/p2pnode/', '/meshsub/', '/ipfs/id/', '/ipfs/ping/']

/** No peer serves this protocol, so its refusal shows that the peer still answers. */
const UNSERVED_PROTOCOL = '/p2pnode/unserved'
/** How long hasEnded waits for that refusal, in ms. Guess. */
const ANSWER_TIMEOUT = 2_000

/** @type {WeakMap<Connection, Set<object>>} the users of each connection that a follower has opened */
const opened = new WeakMap()

/**
 * Returns a connection to target, which user then holds until release.
 *
 * @param {Libp2p} libp2p
 * @param {Parameters<Libp2p['dial']>[0]} target
 * @param {object} user
 * @param {AbortSignal} signal
 */
export async function acquire(libp2p, target, user, signal) {
  const before = libp2p.getConnections()
  const connection = await libp2p.dial(target, { signal })
  if (!before.includes(connection) && !opened.has(connection)) opened.set(connection, new Set())
  opened.get(connection)?.add(user)
  return connection
}

/**
 * Closes a connection that a follower has opened, unless another user or protocol needs it.
 *
 * @param {Connection} connection
 * @param {object} user
 * @param {(connection: Connection) => boolean} sharesTopic Reports whether it carries a gossipsub topic other than the user's.
 */
export function release(connection, user, sharesTopic) {
  const users = opened.get(connection)
  users?.delete(user)
  const isForeign = (/** @type {{ protocol?: string }} */ { protocol }) => protocol && !OWN_PROTOCOLS.some((own) => protocol.startsWith(own))
  if (users?.size !== 0 || connection.streams.some(isForeign) || sharesTopic(connection)) return
  connection.close().catch((error) => connection.abort(error))
}

/**
 * Reports whether a connection is known to have ended. Its status alone does not show that: it describes the transport, which
 * stays open for a moment after the peer has closed the multiplexer.
 *
 * @param {Connection} connection
 * @param {AbortSignal} signal
 */
export async function hasEnded(connection, signal) {
  const limit = AbortSignal.any([signal, AbortSignal.timeout(ANSWER_TIMEOUT)])
  try {
    await (await connection.newStream(UNSERVED_PROTOCOL, { signal: limit, runOnLimitedConnection: true })).close()
    return false
  } catch (error) {
    return !limit.aborted && /** @type {Error} */ (error).name !== 'UnsupportedProtocolError'
  }
}
