// Finds a peer's network from the protocols that it lists in libp2p's identify.

import { validName } from './wire.js'

/** @import { Connection, IdentifyResult, Libp2p } from '@libp2p/interface' */

/** How long to wait for identify, in ms. It starts with the connection, and takes two round trips. Guess. */
const IDENTIFY_TIMEOUT = 2_000

/** A peer is a node of another network. */
export class WrongNetworkError extends Error {
  name = 'WrongNetworkError'

  /**
   * @param {string} peer Its address or peer ID.
   * @param {string} network The client's network.
   * @param {string[]} peerNetworks The peer's networks. Only an application's host can have several.
   */
  constructor(peer, network, peerNetworks) {
    super(`can't sync with ${peer}: it is not a node of the network ${network}, but of ${peerNetworks.join(' and ')}: ` +
      'check the options network and peers')
    this.peer = peer
    this.network = network
    this.peerNetworks = peerNetworks
  }
}

/**
 * Returns the networks whose sync protocol is among protocols.
 *
 * @param {string[]} protocols
 */
export function networksOf(protocols) {
  return protocols.map((protocol) => protocol.match(/^\/p2pnode\/([^/]+)\/sync\/1\.0\.0$/)?.[1] ?? '').filter(validName)
}

/**
 * Returns the protocols of the peer on a connection, or none if it is not identified in time.
 *
 * @param {Libp2p} libp2p
 * @param {Connection} connection
 * @param {AbortSignal} signal
 * @returns {Promise<string[]>}
 */
export function protocolsOf(libp2p, connection, signal) {
  const identifies = libp2p.getProtocols().includes('/ipfs/id/1.0.0')
  if (!identifies || signal.aborted) return Promise.resolve([])

  return new Promise((resolve) => {
    const finish = (/** @type {string[]} */ protocols) => {
      clearTimeout(timer)
      signal.removeEventListener('abort', giveUp)
      libp2p.removeEventListener('peer:identify', identified)
      resolve(protocols)
    }
    const giveUp = () => finish([])
    const identified = (/** @type {CustomEvent<IdentifyResult>} */ { detail }) => {
      if (detail.peerId.equals(connection.remotePeer)) finish(detail.protocols)
    }
    const timer = setTimeout(giveUp, IDENTIFY_TIMEOUT)
    signal.addEventListener('abort', giveUp)
    libp2p.addEventListener('peer:identify', identified)
    libp2p.peerStore.get(connection.remotePeer).then((peer) => {
      if (peer.metadata.has('AgentVersion')) finish(peer.protocols) // identify has already run
    }, () => { /* the peer is not stored yet */ })
  })
}
