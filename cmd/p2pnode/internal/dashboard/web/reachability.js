// How peers reach the viewed node.

import { count } from './format.js'
import { state } from './store.js'
import { Action, Badge, html, Panel } from './widgets.js'

/** @param {Netcheck} check */
function findings({ status, verdict, to_do: toDo, udp, tcp, router, hole_punching: punch }) {
  const mapping = { same: ', endpoint-independent', varies: ', endpoint-dependent' }[router.udp_mapping] ?? ''
  return [
    ['Last netcheck', html`<${Badge} status=${status} /> ${verdict}`],
    ['What to do', toDo],
    ['Outbound', [udp && `UDP ${udp}`, tcp && `TCP ${tcp}`].filter(Boolean).join(', ')],
    ['NAT', router.before ? `yes${mapping}; ${router.forwards ? 'supports' : 'no'} port mapping` : 'none found'],
    ['Hole punching', punch.tried > 0 && `${punch.worked} of ${punch.tried} succeeded`],
  ]
}

/** @param {View} view */
function facts({ status, members, peers, netcheck }) {
  const relayed = peers.filter((p) => p.path === 'relay').length
  const verdicts = new Map(netcheck?.addresses?.map((a) => [a.addr, a.verdict]))
  const addresses = status.addrs?.map((full) => full.replace(/\/p2p\/[^/]+$/, '')).map((addr) =>
    html`<span class="line"><code>${addr}</code> ${verdicts.has(addr) && html`<${Badge} status=${verdicts.get(addr)} />`}</span>`)
  const reach = members.find((m) => m.self)?.reachability
  return [
    ['Reachability', status.network.profile === 'local' ? 'this machine only (profile local)' : `${reach || 'unknown'} (profile ${status.network.profile})`],
    ['Connections', `${count(peers.length, 'peer')}: ${peers.length - relayed} direct, ${relayed} relayed`],
    ['Relay reservations', status.counters.find((c) => c.name === 'p2pnode_relay_places')?.value],
    ['Addresses', addresses],
    ...(netcheck ? findings(netcheck) : []),
  ]
}

export function Reachability() {
  const { view } = state
  return html`<${Panel} id="reachability" title="Reachability" note=${view && `of ${view.status.node.name}`} tools=${html`<${Action} action="netcheck">Run netcheck<//>`}>
    ${view && html`<dl class="facts-list">${facts(view).filter(([, value]) => value).map(([term, value]) => html`<dt>${term}</dt><dd>${value}</dd>`)}</dl>`}
  <//>`
}
