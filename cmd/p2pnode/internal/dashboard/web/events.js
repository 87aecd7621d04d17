// The log of events.

import { clock, count } from './format.js'
import { state, update } from './store.js'
import { Badge, field, html, Panel } from './widgets.js'

let search = ''
/** @type {typeof state.log | null} the log at the time when it was paused */
let paused = null

export function Events() {
  const kept = paused ?? state.log, total = (kept[0]?.serial ?? -1) + 1
  const cut = kept.length < total ? `; the latest ${kept.length} of ${count(total, 'event')} are kept` : ''
  const lines = kept.filter((e) => `${e.kind} ${e.text}`.toLowerCase().includes(search.toLowerCase()))
  const tools = html`
    <input type="search" aria-label="Filter events" placeholder="filter" value=${search}
      onInput=${(/** @type {Event} */ e) => { search = field(e).value; update() }} />
    <button type="button" aria-label="Pause events" aria-pressed=${paused !== null} onClick=${() => { paused = paused ? null : state.log; update() }}>Pause</button>`
  return html`<${Panel} id="events" title="Events" note="${paused ? 'paused' : 'live'}${cut}" tools=${tools}>
    ${lines.length === 0 ? html`<p class="empty">${search ? 'No event matches the filter.' : 'Writes and changes of members appear here.'}</p>`
      : html`<ul class="log scroll" tabindex="0" aria-label="Events">${lines.map((e) =>
        html`<li key=${e.serial}><time>${clock(e.at)}</time><${Badge} status=${e.kind} /><span>${e.text}</span></li>`)}</ul>`}
  <//>`
}
