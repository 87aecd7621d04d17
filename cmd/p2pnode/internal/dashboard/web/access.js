// The access list.

import { age, naturally, shortID } from './format.js'
import { nameOf, state } from './store.js'
import { html, Panel, Table } from './widgets.js'

const ORDER = ['authority', 'publish', 'write', 'member', 'retired', 'forget']

/** @param {AccessRule} rule */
const kindOf = (rule) => rule.kind === 'member' ? rule.role : rule.kind

/** @param {AccessRule} rule */
function subjectOf(rule) {
  if (rule.topic) return `topic ${rule.topic}`
  return rule.kind === 'write' ? `${rule.prefix}*` : state.names.get(rule.peer) || rule.name || shortID(rule.peer)
}

/** @param {AccessRule} rule */
function effectOf(rule) {
  if (rule.kind === 'publish') return 'read by anyone'
  if (rule.kind === 'write') return `written only by ${rule.writers?.map(nameOf).join(', ') || 'nobody'}`
  if (rule.kind === 'member' && !state.names.has(rule.peer)) return `${rule.role}, not seen`
  return rule.kind === 'forget' ? 'forgotten' : kindOf(rule)
}

/** @param {AccessList} list */
const roleOf = (list) => `this node: ${list.role || 'not admitted'}${list.held ? '' : '; no list has arrived from an authority'}`

/** @param {AccessList} list */
const whoCanJoin = (list) => list.open_members?.length
  ? `anyone can join through ${list.open_members.map(nameOf).join(', ')}`
  : 'only peers with a printed address or a grant can join'

export function Access() {
  const { view } = state, list = view?.access
  const rules = (list?.rules ?? []).toSorted((a, b) => ORDER.indexOf(kindOf(a)) - ORDER.indexOf(kindOf(b)) || naturally(subjectOf(a), subjectOf(b)))
  const note = list && (list.mode === 'private' ? roleOf(list) : `${list.mode} network: ${whoCanJoin(list)}`)
  const empty = !view ? 'Waiting for the node…' : list && list.mode !== 'private' ? 'No peer has a grant.' : 'The list is not available.'
  return html`<${Panel} id="access" title="Access list" note=${note}>
    <${Table} label="Access list" head=${['Peer or keys', 'Rule', 'Set by*', 'Age*']} empty=${empty}>${rules.map((rule) => html`<tr>
      <th scope="row" class="whole" title=${rule.peer || rule.prefix}>${subjectOf(rule)}</th>
      <td class="wrap">${effectOf(rule)}</td>
      <td class="wide whole">${rule.by ? nameOf(rule.by) : 'configuration'}</td>
      <td class="wide">${age(rule.since, view?.at ?? 0)}</td>
    </tr>`)}<//>
  <//>`
}
