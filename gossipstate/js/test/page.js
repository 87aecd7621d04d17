// The script of the page in browser.test.js. It shows the key "color" of the node at ?peer=.

import { noise } from '@chainsafe/libp2p-noise'
import { yamux } from '@chainsafe/libp2p-yamux'
import { circuitRelayTransport } from '@libp2p/circuit-relay-v2'
import { gossipsub } from '@libp2p/gossipsub'
import { identify } from '@libp2p/identify'
import { webRTCDirect } from '@libp2p/webrtc'
import { webSockets } from '@libp2p/websockets'
import { webTransport } from '@libp2p/webtransport'
import { createLibp2p } from 'libp2p'
import { follow, messageId } from '../src/index.js'

const libp2p = await createLibp2p({
  transports: [webSockets(), webTransport(), webRTCDirect({ rtcConfiguration: { iceServers: [] } }), circuitRelayTransport()],
  connectionEncrypters: [noise()],
  streamMuxers: [yamux()],
  connectionGater: { denyDialMultiaddr: () => false },
  services: { identify: identify(), pubsub: gossipsub({ msgIdFn: messageId }) },
})
const peers = [new URLSearchParams(location.search).get('peer')]
const state = await follow(libp2p, { network: 'testnet-default', peers, timeout: Infinity, onError: (error) => console.error(error.message) })
for await (const { type, item } of state.watch('color')) document.body.textContent = type === 'set' ? item.text() : ''
