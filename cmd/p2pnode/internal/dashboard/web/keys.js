// The table of keys.

import { age, bytes, count } from './format.js'
import { select } from './server.js'
import { writeID } from './spread.js'
import { agreeing, nameOf, state } from './store.js'
import { showWrite } from './timeline.js'
import { Action, Bar, field, html, Panel, Picker, Table } from './widgets.js'

let typing = 0

/** @param {Event} event */
function filter(event) {
  const prefix = field(event).value
  clearTimeout(typing)
  typing = setTimeout(() => select({ prefix }), 200)
}

/**
 * Shows how many live nodes are known to have a version: those that received it while the page was open, and those with the same
 * state as the viewed node.
 * @param {{entry: Entry}} props
 */
function Holders({ entry }) {
  const { agreement, view, spread } = state, write = spread.writes.get(writeID(entry)), { of } = agreeing()
  const same = agreement?.groups.find((group) => group.includes(view?.status.node.id ?? '')) ?? []
  if (of === 0) return '–'
  const known = spread.live.filter((id) => write ? write.arrivals.has(id) || write.complete && same.includes(id) : same.includes(id)).length
  const text = `${known < of && (!write || write.complete) ? '≥' : ''}${known}/${of}`
  return html`<span class="holders"><${Bar} parts=${[[known === of ? 'good' : 'warn', known / of]]} />
    ${write ? html`<button type="button" class="link" aria-label="${text} nodes have ${entry.key}; show its spread" onClick=${() => showWrite(write.id)}>${text}</button>` : text}</span>`
}

export function KeyList() {
  const { keys, query, view, nodes, session } = state, now = view?.at ?? 0
  const tools = html`
    <input type="search" aria-label="Key prefix" placeholder="prefix" maxlength="256" defaultValue=${query.prefix} onInput=${filter} />
    <${Picker} label="Owner" value=${query.owner} options=${[['', 'any owner'], ...nodes.map((n) => [n.id, n.name])]}
      onPick=${(/** @type {string} */ owner) => select({ owner })} />
    <label><input type="checkbox" checked=${query.tombstones} onChange=${(/** @type {Event} */ e) => select({ tombstones: field(e).checked })} /> deleted</label>`
  const empty = !keys ? 'Waiting for the node…' : keys.error?.detail ??
    (query.prefix || query.owner ? 'No key matches the filter.' : html`No keys yet. Try <code>p2pnode state set color teal</code>.`)
  const head = ['Key', 'Value', 'Owner*', 'Ver.*', 'Age*', 'Holders', session?.write && html`<th scope="col" class="wide"><span class="hidden">Actions</span></th>`]
  return html`<${Panel} id="keys" title="State" tools=${tools} note=${keys && `${keys.more ? 'over ' : ''}${count(keys.items.length, 'key')}`}>
    <${Table} label="Keys" head=${head} empty=${empty}>${keys?.items.map((entry) => html`<tr key=${`${entry.owner} ${entry.key}`}>
      <th scope="row" class="clip" title=${entry.key}><code>${entry.key}</code></th>
      <td class="clip value" title="${entry.text ?? ''} (${bytes(entry.size)})">
        ${entry.deleted ? html`<i class="dim">deleted</i>` : entry.text === null ? html`<i class="dim">binary, ${bytes(entry.size)}</i>` : html`<code>${entry.text}</code>`}
      </td>
      <td class="wide clip">${nameOf(entry.owner)}</td>
      <td class="wide">${entry.version}</td>
      <td class="wide">${age(entry.written, now)}${entry.expires && html` <span class="dim">(${age(now, Date.parse(entry.expires))} left)</span>`}</td>
      <td><${Holders} entry=${entry} /></td>
      ${session?.write && html`<td class="wide end">${!entry.deleted &&
        html`<${Action} action="delete" fields=${{ key: entry.key }} label="Delete ${entry.key}">Delete<//>`}</td>`}
    </tr>`) ?? []}<//>
    ${keys?.more && html`<p class="legend">These are the first ${keys.items.length} keys. Type a prefix to see others.</p>`}
  <//>`
}
