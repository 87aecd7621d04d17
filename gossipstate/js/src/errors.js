// Turns what libp2p and its transports throw into text.

/** How many levels of nested errors are described. It also ends cycles. */
const MAX_DEPTH = 4

/**
 * Describes a failure and its causes. Transports throw more than errors: a WebSocket fails with an event that has no message.
 *
 * @param {any} failure
 * @returns {string}
 */
export function describe(failure, depth = 1) {
  if (typeof failure !== 'object' || failure === null) return String(failure || 'the connection failed')
  const { name, message, code, errors, cause, error, target } = failure
  if (name === 'NoValidAddressesError') return 'libp2p has no transport for this address: add one to its transports, or use another address'
  if (name === 'DialDeniedError') return 'the connectionGater of libp2p denies this address (in browsers, the default denies private addresses and plain /ws)'
  const own = message || (target?.url ? `the WebSocket to ${target.url} failed: check that the node is running and listens there`
    : String(code || name || 'the connection failed'))
  const nested = depth >= MAX_DEPTH ? [] : Array.isArray(errors) ? errors : [cause ?? error].filter(Boolean)
  const causes = [...new Set(nested.map((inner) => describe(inner, depth + 1)))].filter((text) => !own.includes(text))
  return causes.length > 0 ? `${own} (${causes.join('; ')})` : own
}
