// The table of members, and the details of one.

import { age, clock, dateTime, duration, hostPort, naturally } from './format.js'
import { select } from './server.js'
import { failingOf, hasEnded, nameOf, state, update } from './store.js'
import { Action, Badge, Copy, Dialog, field, html, line, Panel, Table } from './widgets.js'

/** @typedef {import('./store.js').NodeRow} NodeRow */

const SEVERITY = ['dead', 'absent', 'killed', 'stopped', 'suspect', 'paused', 'unknown', 'alive', 'left']

/** @param {NodeRow} row */
const isFailing = (row) => failingOf(row).length > 0

/** @type {Record<string, (row: NodeRow) => number>} What each column sorts by. Equal rows stay sorted by name. */
const ORDERS = {
  Name: () => 0,
  Status: (row) => isFailing(row) ? -1 : SEVERITY.indexOf(row.status),
  Phi: (row) => -(row.member?.phi ?? 0),
  Heard: (row) => Date.parse(row.member?.last_heard ?? '') || Number.MAX_VALUE,
  RTT: (row) => row.peer?.rtt_seconds ?? Number.MAX_VALUE,
}

const DEFAULT_TAG = 'work=true' // every node has it unless its worker is off, so the table leaves it out

const ROWS = 8 // that fit the table without scrolling

const sort = { by: '', sign: 1 }
let search = '', expanded = false

/** Members that need attention come first, except in a testnet, where a row must not move while its buttons are in use. */
const sortedBy = () => sort.by || (state.session?.testnet ? 'Name' : 'Status')

/**
 * @param {string} name
 * @param {string} [kind]
 */
function sortable(name, kind) {
  const active = sortedBy() === name
  const pick = () => {
    Object.assign(sort, { by: name, sign: active ? -sort.sign : 1 })
    update()
  }
  return html`<th scope="col" class=${kind} aria-sort=${active ? (sort.sign > 0 ? 'ascending' : 'descending') : null}>
    <button type="button" class="link" onClick=${pick}>${name}</button></th>`
}

/** @param {{id: string}} props */
function Sparkline({ id }) {
  const values = state.phi.get(id) ?? [], top = Math.max(4, ...values)
  return html`<svg class="spark" width="48" height="16" aria-hidden="true">
    <path d=${line(values.map((phi, i) => [47 - (values.length - 1 - i) * 1.6, 15 - 14 * phi / top]))} /></svg>`
}

/**
 * @param {Member | undefined} member
 * @param {string} [except] a tag to leave out
 */
const tags = (member, except) => Object.entries(member?.tags ?? {}).map(([name, value]) => `${name}=${value}`).filter((tag) => tag !== except)
  .sort(naturally).map((tag) => html`<span class="tag">${tag}</span>`)

/** @param {Peer | undefined} peer */
const path = (peer) => !peer ? '–' : peer.path === 'relay' ? 'relay' : peer.transport.replace('-v1', '')

/** @param {Peer | undefined} peer */
const rtt = (peer) => duration(peer?.rtt_seconds ? 1000 * peer.rtt_seconds : null)

/**
 * Returns a member's distinct addresses as HOST:PORT. Direct ones that other machines can use come first.
 * @param {NodeRow} row
 */
function addresses({ member, peer }) {
  const known = member?.addrs?.length ? member.addrs : (member?.self ? state.view?.status.addrs : peer?.addr && [peer.addr]) || []
  const rank = (/** @type {string} */ addr) => /^(127\.|\[::1\])/.test(addr) ? 3 : addr.startsWith('via ') ? 2 : peer && addr === hostPort(peer.addr) ? 0 : 1
  return [...new Set(known.map(hostPort))].sort((a, b) => rank(a) - rank(b))
}

/** @param {string} id */
const topicsOf = (id) => (state.view?.topics ?? []).filter((t) => t.holders?.some((h) => h.id === id)).map((t) => t.topic).join(', ')

/** @param {NodeRow} row */
const matches = (row) => !search || row.id === search || [row.name, row.status, ...addresses(row), topicsOf(row.id), row.member?.version,
  ...failingOf(row), ...Object.entries(row.member?.tags ?? {}).map((tag) => tag.join('='))]
  .some((text) => text?.toLowerCase().includes(search.toLowerCase()))

/** @param {NodeRow} row */
const failingBadges = (row) => isFailing(row) &&
  html`<span class="codes">${failingOf(row).map((code) => html`<${Badge} status="failing">${code}<//>`)}</span>`

/**
 * Says when an absent member was last seen. The viewed node may have joined after that.
 * @param {Member} member
 */
const lastSeen = ({ last_heard: at }) => at ? `last seen ${dateTime(at)}` : 'last seen at an unknown time'

/** @param {{row: NodeRow}} props */
function StatusCell({ row }) {
  const { status, member } = row, seen = state.unreachable ? undefined : member
  const note = member?.self ? 'this node' : seen && seen.status !== status ? `seen ${seen.status}` : ''
  return html`<td><${Badge} status=${status} /> ${failingBadges(row)} <span class="dim wide">${note}</span>
    ${seen?.status === 'absent' && html`<span class="dim">${lastSeen(seen)}</span>`}</td>`
}

/**
 * Each button has its own place, so a second click never lands on the action that undoes the first.
 * @param {{process: Process}} props
 */
function ProcessActions({ process }) {
  const { name } = process, paused = process.state === 'paused', ended = hasEnded(process)
  const button = (/** @type {string} */ text, /** @type {boolean} */ off) =>
    html`<${Action} action=${text.toLowerCase()} fields=${{ node: name }} label="${text} ${name}" off=${off}>${text}<//>`
  return html`<span class="actions">
    ${button('Pause', paused || ended)}${button('Kill', ended)}${button(paused ? 'Resume' : 'Restart', !paused && !ended)}</span>`
}

export function Members() {
  const { nodes, view, network, session } = state, order = ORDERS[sortedBy()], actions = network && session?.write
  const rows = nodes.filter(matches).sort((a, b) => sort.sign * (order(a) - order(b) || naturally(a.name, b.name)))
  const tally = SEVERITY.map((status) => [nodes.filter((n) => n.status === status).length, status]).filter(([n]) => n)
  const failing = nodes.filter(isFailing).length
  const note = `${tally.map((part) => part.join(' ')).join(', ')}${failing > 0 ? `; ${failing} with failing checks` : ''}`
  const tagged = nodes.some((n) => tags(n.member, DEFAULT_TAG).length > 0)
  // The buttons come before the columns whose widths change.
  const head = [sortable('Name', actions ? 'fit' : ''), actions && html`<th scope="col" class="fit"><span class="hidden">Actions</span></th>`,
    sortable('Status'), html`<th scope="col" class=${actions ? 'extra' : ''}>Address</th>`,
    ['Topics', 'Version'].map((name) => html`<th scope="col" class="extra">${name}</th>`),
    sortable('Phi', 'wide'), sortable('Heard', 'wide'), sortable('RTT', 'wide'), tagged && 'Tags*']
  const tools = html`<input type="search" aria-label="Find members" placeholder="name, address or tag" value=${search}
    onInput=${(/** @type {Event} */ e) => { search = field(e).value; update() }} />
    ${nodes.length > ROWS && html`<button type="button" aria-pressed=${expanded} onClick=${() => { expanded = !expanded; update() }}>Show all</button>`}`
  return html`<${Panel} id="members" title="Members" tools=${tools} note=${note}>
    <${Table} label="Members" head=${head} empty=${nodes.length ? 'No member matches.' : 'Waiting for the node…'}>${rows.map((row) => {
      const { id, name, member, peer, process } = row, addrs = addresses(row)
      const seen = member && !member.self && !state.unreachable ? member : null // what the viewed node reports of it now
      const live = seen && (seen.status === 'alive' || seen.status === 'suspect')
      return html`<tr key=${id} data-name=${name}>
        <th scope="row" class="whole"><button type="button" class="link" onClick=${() => update({ inspected: id })}>${name}</button></th>
        ${actions && html`<td>${process && html`<${ProcessActions} process=${process} />`}</td>`}
        <${StatusCell} row=${row} />
        <td class="clip address ${actions ? 'extra' : ''}" title=${addrs.join('\n')}>
          <code>${addrs[0] ?? '–'}</code>${addrs.length > 1 && html` <span class="dim wide">+${addrs.length - 1}</span>`}</td>
        <td class="extra clip">${topicsOf(id) || '–'}</td>
        <td class="extra clip" title=${member?.version}>${member?.version.split('-')[0] || '–'}</td>
        <td class="wide">${live ? html`<${Sparkline} id=${id} /> ${seen.phi.toFixed(1)}` : '–'}</td>
        <td class="wide">${age(seen ? seen.last_heard : null, view?.at ?? 0)}</td>
        <td class="wide">${peer && live ? html`${rtt(peer)} <span class="dim">${path(peer)}</span>` : '–'}</td>
        ${tagged && html`<td class="wide clip">${tags(member, DEFAULT_TAG)}</td>`}
      </tr>`
    })}<//>
  <//>`
}

/**
 * Returns what the viewed node reports of a member now.
 * @param {Member} m
 */
function measurements(m) {
  const now = state.view?.at ?? 0, offset = m.clock_offset_seconds
  if (m.status === 'absent') return [['Seen as', `absent, ${lastSeen(m)}`]]
  return [
    ['Seen as', `${m.status}${m.since ? ` for ${age(m.since, now)}` : ''}`],
    ['Phi', !m.self && m.phi.toFixed(1)],
    ['Suspected by', m.suspected_by?.map(nameOf).join(', ')],
    ['Last refuted', m.refuted_at && `${age(m.refuted_at, now)} ago${m.refuter ? `, through ${nameOf(m.refuter)}` : ''}`],
    ['Beats', !m.self && (m.neighbour ? `direct; its state ${m.agrees ? 'is the same' : 'differs'}` : 'not direct')],
    ['Clock', offset !== null && `${duration(1000 * Math.abs(offset))} ${offset < 0 ? 'behind' : 'ahead'}`],
    ['Reachability', m.reachability],
  ]
}

/** @param {Member} m */
function facts(m) {
  return [
    ...state.unreachable ? [['Last report', `${age(state.view?.at ?? null, Date.now())} ago`]] : measurements(m),
    ['Version', m.version],
    ['Generation', m.status !== 'absent' && m.generation],
    ['Topics', topicsOf(m.id)],
    ['Tags', tags(m).length > 0 && tags(m)],
    ['Addresses', m.addrs?.length && m.addrs.map((addr) => html`<code class="line">${addr}</code>`)],
  ]
}

export function MemberDetails() {
  const row = state.nodes.find((n) => n.id === state.inspected)
  if (!row) return null
  const { id, name, status, member, peer, process } = row, history = state.log.filter((entry) => entry.member === id)
  const all = [['Peer ID', html`<code>${id}</code>`], ['Status', status], ['Failing checks', failingBadges(row)],
    ['Process', state.agreement && process?.state], ['Connection', peer && `${path(peer)}, round trip ${rtt(peer)}`],
    ...(member ? facts(member) : [])]
  return html`<${Dialog} title=${name} kind="side" onClose=${() => update({ inspected: '' })}>
    <p class="actions">
      <${Copy} text=${id}>Copy ID<//>
      ${process && html`<button type="button" onClick=${() => select({ node: name })}>See the network from ${name}</button>`}
    </p>
    <dl class="facts-list">${all.filter(([, value]) => value).map(([term, value]) => html`<dt>${term}</dt><dd>${value}</dd>`)}</dl>
    ${history.length > 0 && html`<h3>History</h3>
      <ul class="log">${history.map((e) => html`<li key=${e.serial}><time>${clock(e.at)}</time><${Badge} status=${e.kind} /><span>${e.text}</span></li>`)}</ul>`}
  <//>`
}
