// The table of keys, by folder and by page.

import { browse, keysPath } from './browse.js'
import { preview } from './entry.js'
import { age } from './format.js'
import { askToDelete, writable } from './key.js'
import { hasReached, isCurrent, knowsAllArrivals, writeID } from './spread.js'
import { agreeing, currentTopic, nameOf, state, update } from './store.js'
import { showWrite } from './timeline.js'
import { Badge, Bar, field, html, Panel, Picker, Table } from './widgets.js'

/**
 * Reports whether a node is known to have a listed entry.
 * @param {string} id
 * @param {import('./spread.js').Write} [write] that made the entry, if the page has seen it
 */
function holds(id, write) {
  const agreed = state.keys?.alike?.includes(id)
  if (!write || write.gaps) return agreed
  return hasReached(write, id) && (isCurrent(write) || agreed) // a node that differs may have replaced it
}

/**
 * Shows how many live nodes are known to have a version.
 * @param {{entry: Entry}} props
 */
function Holders({ entry }) {
  const { spread } = state, write = spread.writes.get(writeID(entry)), { of } = agreeing()
  const known = spread.live.filter((id) => holds(id, write)).length
  const spreading = write && isCurrent(write) && !write.complete, exact = spreading && knowsAllArrivals(write)
  if (known === 0) return '–' // the nodes have not been compared yet
  const text = `${known < of && !exact ? '≥' : ''}${known}/${of}`
  return html`<span class="holders"><${Bar} parts=${[[known === of ? 'good' : 'warn', known / of]]} />
    ${write ? html`<button type="button" class="link" aria-label="${text} nodes have ${entry.key}; show its spread" onClick=${() => showWrite(write.id)}>${text}</button>` : text}</span>`
}

/** Shows the folders that lead to the prefix. */
function Path() {
  const names = state.filter.prefix.match(/[^/]*\//g) ?? []
  return html`<span class="path" role="group" aria-label="Folder">${['All keys', ...names].map((name, i) =>
    html`${i > 0 && html`<span class="dim" aria-hidden="true">›</span>`}
      <button type="button" class="link" onClick=${() => browse({ prefix: names.slice(0, i).join('') })}>${name}</button>`)}</span>`
}

function Pager() {
  const { keys, pages } = state, last = keys?.more && keys.items?.at(-1)
  const next = () => last && keys.path === keysPath() && update({ pages: [...pages, last] }) // not while another page is loading
  return (last || pages.length > 0) && html`<span class="tools" role="group" aria-label="Pages">
    <span class="dim">page ${pages.length + 1}</span>
    <button type="button" disabled=${pages.length === 0} onClick=${() => update({ pages: [] })}>First</button>
    <button type="button" disabled=${pages.length === 0} onClick=${() => update({ pages: pages.slice(0, -1) })}>Previous</button>
    <button type="button" disabled=${!last} onClick=${next}>Next</button>
  </span>`
}

/** @param {{entry: Entry}} props */
function Row({ entry }) {
  const { filter: { prefix, folders }, view, session } = state, { key } = entry, now = view?.at ?? 0
  const name = folders && key.startsWith(prefix) && key.slice(prefix.lastIndexOf('/') + 1) || key
  const open = () => entry.folder ? browse({ prefix: key }) : update({ opened: { ...entry } })
  const winner = entry.replaced_by
  return html`<tr class=${winner ? 'replaced' : ''}>
    <th scope="row" class="name"><button type="button" class="link ${entry.folder ? 'folder' : ''}" aria-label="Open ${key}" onClick=${open}><code>${name}</code></button></th>
    ${entry.folder ? html`<td colspan="6" class="dim">folder</td>` : html`
      <td class="clip value">${preview(entry)}</td>
      <td class="wide whole">${nameOf(entry.owner)}</td>
      <td class="wide">${entry.version}</td>
      <td class="wide">${age(entry.written, now)}${entry.expires && html` <span class="dim">(${age(now, Date.parse(entry.expires))} left)</span>`}</td>
      <td>${winner ? html`<${Badge} status="lost">${winner.deleted ? 'deleted' : 'replaced'} by ${nameOf(winner.owner)}<//>`
        : html`<${Holders} entry=${entry} />`}</td>
      ${session?.write && html`<td class="wide end">${!entry.deleted && !winner && writable(entry) &&
        html`<button type="button" aria-label="Delete ${key}" onClick=${() => askToDelete(entry)}>Delete…</button>`}</td>`}`}
  </tr>`
}

export function KeyList() {
  const { keys, filter, pages, view, nodes, session } = state
  const tools = html`
    <input type="search" aria-label="Key prefix" placeholder="prefix" maxlength="256" value=${filter.prefix}
      onInput=${(/** @type {Event} */ e) => browse({ prefix: field(e).value })} />
    <${Picker} label="Owner" value=${filter.owner} options=${[['', 'any owner'], ...nodes.map((n) => [n.id, n.name])]}
      onPick=${(/** @type {string} */ owner) => browse({ owner })} />
    <label><input type="checkbox" checked=${filter.folders} onChange=${(/** @type {Event} */ e) => browse({ folders: field(e).checked })} /> folders</label>
    <label><input type="checkbox" checked=${filter.tombstones} onChange=${(/** @type {Event} */ e) => browse({ tombstones: field(e).checked })} /> deleted</label>`
  const empty = !keys ? 'Waiting for the node…' : keys.error?.detail ?? (pages.length > 0 ? 'No more keys.'
    : filter.prefix || filter.owner ? 'No key matches the filter.' : html`No keys yet. Try <code>p2pnode state set color teal</code>.`)
  const head = ['Key', 'Value', 'Owner*', 'Version*', 'Age*', 'Holders', session?.write && html`<th scope="col" class="wide"><span class="hidden">Actions</span></th>`]
  return html`<${Panel} id="keys" title="State" tools=${tools} note=${view && `topic ${currentTopic()}`}>
    <div class="place"><${Path} /><${Pager} /></div>
    <${Table} key=${keys?.path} label="Keys" head=${head} empty=${empty}>
      ${keys?.items?.map((entry) => html`<${Row} key=${entry.shared ? entry.key : `${entry.key} ${entry.owner}`} entry=${entry} />`) ?? []}<//>
  <//>`
}
