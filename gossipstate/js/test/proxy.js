// A TCP proxy that stands for a slow or failing path to a node.

import { Buffer } from 'node:buffer'
import { once } from 'node:events'
import { connect, createServer } from 'node:net'
import { setTimeout as sleep } from 'node:timers/promises'

/**
 * Forwards a port to the port target on loopback, and returns the path, whose fields a test may change:
 *
 * - bytes, pause: that many bytes pass towards the client once in each pause, in ms. There is no limit on what waits.
 * - silent: connections stay open, but pass nothing.
 *
 * The path also has its port, the most bytes that have waited as backlog, and close, after which it refuses new connections.
 */
export async function startProxy(defer, target, { host = '127.0.0.1', port = 0, bytes = Infinity, pause = 1 } = {}) {
  const path = { bytes, pause, silent: false, backlog: 0, close: () => server.close() }
  const server = createServer(async (client) => {
    const node = connect(target, '127.0.0.1')
    for (const [one, other] of [[client, node], [node, client]]) {
      one.on('error', () => {}) // go-libp2p ends each connection with a reset
      one.on('close', () => path.silent || other.destroy())
      defer(() => one.destroy())
    }
    let waiting = Buffer.alloc(0)
    client.on('data', (data) => path.silent || node.write(data))
    node.on('data', (data) => {
      waiting = Buffer.concat([waiting, data])
      path.backlog = Math.max(path.backlog, waiting.length)
    })
    while (!client.destroyed && !path.silent) {
      const passing = waiting.subarray(0, path.bytes)
      waiting = waiting.subarray(passing.length)
      await sleep(path.pause)
      if (passing.length > 0 && !path.silent) client.write(passing)
    }
  })
  await once(server.listen(port, host), 'listening')
  defer(path.close)
  return Object.assign(path, { port: server.address().port })
}
