// The way to the rest of a list of which the page shows only a part.

import { count } from './format.js'
import { select } from './server.js'
import { state, update } from './store.js'
import { html } from './widgets.js'

/**
 * Shows a command for the viewed node and topic.
 * @param {{words: string, topic?: string}} props
 */
export function Command({ words, topic = state.query.topic }) {
  const { query: { node }, network } = state
  return html`<code>p2pnode ${words}${network && ` --node ${network.name === 'default' ? '' : `${network.name}/`}${node}`}${topic && ` --topic ${topic}`}</code>`
}

/**
 * Returns the note and the button of a panel whose list the server cuts.
 * @param {string} noun
 * @param {number} shown
 * @param {number} total
 * @param {string} words the command that lists all
 */
export function partOf(noun, shown, total, words) {
  const list = `${noun}s`, whole = state.whole.includes(list), cut = shown < total
  const toggle = () => {
    update({ whole: whole ? state.whole.filter((other) => other !== list) : [...state.whole, list] })
    select({})
  }
  return {
    note: html`${cut && `${shown} of `}${count(total, noun)}${cut && whole && html`; <${Command} words=${words} /> lists all`}`,
    tools: (cut || whole) && html`<button type="button" aria-label="Show all ${list}" aria-pressed=${whole} onClick=${toggle}>Show all</button>`,
  }
}
