// The topics and their holders.

import { bytes, count, naturally } from './format.js'
import { Command } from './lists.js'
import { report, request, select } from './server.js'
import { currentTopic, nameOf, state, update } from './store.js'
import { Badge, copy, field, html, Panel, Picker, Table } from './widgets.js'

/** @param {Topic} topic */
function holders(topic) {
  const all = topic.holders ?? [], alive = all.filter((h) => h.status === 'alive').length
  const names = all.map((h) => h.status === 'alive' ? nameOf(h.id) : `${nameOf(h.id)} (${h.status})`).sort(naturally)
  return all.length === 0 ? '–' : html`<details><summary><${Badge} status=${alive === all.length ? 'ok' : alive ? 'warn' : 'down'}>
    ${alive}/${all.length} alive<//></summary>${names.join(', ')}</details>`
}

/**
 * Copies what `p2pnode link` prints for a topic.
 * @param {HTMLElement} button
 * @param {string} topic
 */
async function copyLink(button, topic) {
  /** @type {{value?: {link?: string, warning?: Failure, error?: Failure}, failure?: Failure}} */
  const { value: { link = '', warning, error } = {}, failure = error } = await request(`link?${new URLSearchParams({ ...state.query, topic })}`)
  if (failure) return report(`copy the link to ${topic}`, failure)
  update({ failed: warning ? { ...warning, detail: `Warning about the link to ${topic}: ${warning.detail}` } : null })
  await copy(button, link, link)
}

/** Returns the topics that the viewed node has joined. */
const joined = () => state.view?.status.topics.filter((t) => t.topic !== 'members') ?? []

/** Selects a topic, if there is a choice. The selected one is listed even if the viewed node lacks it. */
export function TopicPicker() {
  const options = joined().map(({ topic }) => [topic, topic]), current = currentTopic()
  if (state.view?.topic_missing) options.push([current, `${current} (not joined)`])
  return options.length > 1 && html`<label><span class="dim">topic </span><${Picker} label="Topic" value=${current}
    options=${options} onPick=${(/** @type {string} */ topic) => select({ topic })} /></label>`
}

/** Explains why the page is empty while the viewed node lacks the selected topic. */
export function MissingTopic() {
  const { view, unreachable } = state, topic = currentTopic()
  if (!view?.topic_missing || unreachable) return null
  const first = view.status.state.topic
  return html`<p class="notice warn" id="missing-topic" role="status">
    <b>${view.status.node.name} has not joined the topic ${topic}.</b> <${Command} words="topics join ${topic}" topic="" /> joins it.${' '}
    <button type="button" onClick=${() => select({ topic: '' })}>Show topic ${first}</button></p>`
}

export function Topics() {
  const own = joined()
  const topics = state.view?.topics ?? own
  return html`<${Panel} id="topics" title="Topics" note=${state.view && `${count(topics.length, 'topic')}; the totals include p2pnode's internal keys`}>
    <${Table} label="Topics" head=${['Topic', 'Keys', 'Size*', 'Holders', 'Link']} empty="Waiting for the node…">${topics.map((t) => {
      const held = own.find(({ topic }) => topic === t.topic), shown = t.topic === currentTopic()
      return html`<tr key=${t.topic} aria-current=${shown}>
        <th scope="row" class="whole">${held ? html`<button type="button" class="link" onClick=${() => shown || select({ topic: t.topic })}>${t.topic}</button>` : t.topic}</th>
        <td>${held ? held.keys.toLocaleString('en') : html`<span class="dim">not joined</span>`}</td>
        <td class="wide">${held ? bytes(held.bytes) : '–'}</td>
        <td class="wrap">${holders(t)}</td>
        <td>${held && html`<button type="button" class="link" aria-label="Copy the link to ${t.topic}"
          onClick=${(/** @type {Event} */ e) => copyLink(field(e), t.topic)}>Copy</button>`}</td>
      </tr>`
    })}<//>
  <//>`
}
