// Rings, aggregates and locks. Each has a panel only while it is in use.

import { amount, count, naturally, percent, sentence } from './format.js'
import { partOf } from './lists.js'
import { nameOf, state } from './store.js'
import { Badge, Bar, html, Panel, Table } from './widgets.js'

export function Rings() {
  const rings = state.view?.rings, { note, tools } = partOf('ring', rings?.length ?? 0, state.view?.ring_count ?? 0, 'ring ls')
  return rings && html`<${Panel} id="rings" title="Rings" note=${note} tools=${tools}>
    <${Table} label="Rings" head=${['Ring', 'Member', 'State', `Share with ${count(rings[0].replicas, 'replica')}`]} empty="No members.">${rings.flatMap((ring) =>
      ring.members.toSorted((a, b) => naturally(nameOf(a.id), nameOf(b.id))).map((m) => html`<tr key=${`${ring.name} ${m.id}`}>
        <th scope="row" class="whole">${ring.name}</th>
        <td class="whole">${nameOf(m.id)} <span class="dim">${m.zone}</span></td>
        <td><${Badge} status=${m.health}>${m.health === 'up' ? m.state : m.health}<//></td>
        <td><span class="holders"><${Bar} parts=${[['info', m.partitions / ring.partitions]]} />${percent(m.partitions / ring.partitions)}</span></td>
      </tr>`))}<//>
  <//>`
}

export function Aggregates() {
  const all = state.view?.aggregates
  return all && html`<${Panel} id="aggregates" title="Aggregates" note="over the live members">
    <${Table} label="Aggregates" head=${['Gauge', 'Nodes', 'Sum', 'Mean', 'Min*', 'Max*']}>${all.map((a) => html`<tr key=${a.name}>
      <th scope="row" class="whole">${a.name} ${a.estimated && html`<span class="dim">estimate</span>`}</th>
      <td>${a.count}</td><td>${amount(a.sum)}</td><td>${amount(a.mean)}</td><td class="wide">${amount(a.min)}</td><td class="wide">${amount(a.max)}</td>
    </tr>`)}<//>
  <//>`
}

/**
 * Says why no lock is listed.
 * @param {boolean} stale
 */
function noLocks(stale) {
  const failure = state.view?.locks_error
  if (stale) return 'The holders are unknown until the voters have a leader.'
  return failure ? sentence(`The locks cannot be read: ${failure.detail}`) : 'No lock is held.'
}

export function Locks() {
  const group = state.view?.consensus, locks = state.view?.locks ?? []
  const stale = group?.state !== 'ready' // only a leader frees a lock whose time to live has passed
  return group && html`<${Panel} id="locks" title="Locks" tools=${html`<${Badge} status=${group.state} />`}
      note=${group.leader ? `Raft leader ${nameOf(group.leader)}, term ${group.term}` : 'no Raft leader'}>
    <p class="voters"><span class="dim">voters</span>${group.voters.map((v) =>
      html`<${Badge} status=${v.status}>${nameOf(v.id)} ${v.status === 'alive' ? v.role : v.status}<//>`)}</p>
    <${Table} label="Locks" head=${['Lock', 'Holder', 'Value', 'Token', 'Waiting']}
        empty=${noLocks(stale)}>${locks.map((lock) => html`<tr key=${lock.name + ':' + lock.token}>
      <th scope="row" class="whole">${lock.name}</th>
      <td class="whole">${stale && html`<${Badge} status="warn">stale<//> `}${lock.holder ? nameOf(lock.holder) : 'free'}</td>
      <td class="clip" title=${lock.text}>${lock.text ? html`<code>${lock.text}</code>` : lock.value ? html`<i class="dim">binary</i>` : '–'}</td>
      <td>${lock.token ?? '–'}</td><td>${lock.waiters}</td>
    </tr>`)}<//>
  <//>`
}
