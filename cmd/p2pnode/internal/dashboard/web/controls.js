// The toolbar that writes a key and injects faults.

import { act } from './server.js'
import { state, update } from './store.js'
import { html } from './widgets.js'

/** @param {SubmitEvent} event */
function formData(event) {
  event.preventDefault()
  return new FormData(/** @type {HTMLFormElement} */ (event.currentTarget))
}

function SetKey() {
  const submit = (/** @type {SubmitEvent} */ event) => {
    const data = formData(event)
    update({ pinned: '' })
    act('set', { key: data.get('key'), value: data.get('value') })
  }
  return html`<form class="group set" aria-label="Set a key" onSubmit=${submit}>
    <input name="key" aria-label="Key" placeholder="key" required autocomplete="off" autocapitalize="off" spellcheck=${false} />
    <input name="value" aria-label="Value" placeholder="value" autocomplete="off" autocapitalize="off" spellcheck=${false} />
    <button class="primary">Set${state.network && ` on ${state.query.node}`}</button>
  </form>`
}

export function Controls() {
  return state.session?.write && html`<div class="controls"><${SetKey} /></div>`
}
