// The toolbar that writes a key and injects faults.

import { duration, percent } from './format.js'
import { act, attemptVisibly, report } from './server.js'
import { state, update } from './store.js'
import { fromEditor } from './value.js'
import { Action, Dialog, html, isRepeated, Picker } from './widgets.js'

const DELAYS = [0, 10, 50, 100, 250, 500] // milliseconds
const LOSSES = [0, 1, 5, 10, 25, 50] // percent

let partitioning = false
/** @type {{label: string, text: string} | null} the form's write, while it is in progress */
let setting = null

/** @param {SubmitEvent} event */
function formData(event) {
  event.preventDefault()
  return new FormData(/** @type {HTMLFormElement} */ (event.currentTarget))
}

/**
 * Creates a key, or asks before it replaces the value of an existing one.
 * @param {string} key
 * @param {string} text
 */
async function setKey(key, text) {
  const { node } = state.query, label = `set ${key}${node && ` on ${node}`}`
  if (setting?.label === label && setting.text === text) return // the same write is on its way
  // Requests that wait for a paused node would soon use up the browser's connections, and then Resume would wait too.
  if (setting) return report(`set ${key}`, { detail: `it was not sent, because the page is still waiting to ${setting.label}.`, hint: 'Try again afterwards.' })
  setting = { label, text }
  const fields = { ...state.query, key, data: fromEditor({ form: 'lf', text }) }
  update({ pinned: '' })
  const failure = await attemptVisibly(label, 'set', fields)
  setting = null
  if (!failure) return
  if (!failure.current) return report(label, failure)
  if (document.querySelector('dialog')) return report(label, { detail: 'the key exists.' }) // a late question must not get another one's click
  update({
    question: {
      title: 'Replace this value?', subject: key, verb: 'Replace value', action: 'set', fields, replaced: failure.current,
      detail: 'The key keeps its content type and expiry time.',
    },
  })
}

function SetKey() {
  const submit = (/** @type {SubmitEvent} */ event) => {
    const data = formData(event)
    setKey(String(data.get('key')), String(data.get('value')))
  }
  return html`<form class="group set" aria-label="Set a key" onSubmit=${submit}>
    <input name="key" aria-label="Key" placeholder="key" required autocomplete="off" autocapitalize="off" spellcheck=${false} />
    <input name="value" aria-label="Value" placeholder="value" autocomplete="off" autocapitalize="off" spellcheck=${false} />
    <button class="primary" onClick=${(/** @type {MouseEvent} */ e) => isRepeated(e) && e.preventDefault()}>
      Set${state.network && ` on ${state.query.node}`}</button>
  </form>`
}

/** @param {{names: string[]}} props */
function PartitionDialog({ names }) {
  const submit = (/** @type {SubmitEvent} */ event) => {
    const apart = formData(event).getAll('apart'), first = /** @type {HTMLFormElement} */ (event.currentTarget).querySelector('input')
    if (apart.length === 0 || apart.length === names.length) {
      first?.setCustomValidity('Choose at least one node, and leave at least one.')
      first?.reportValidity()
      first?.setCustomValidity('')
      return
    }
    first?.closest('dialog')?.close()
    act('partition', { groups: [names.filter((name) => !apart.includes(name)), apart] })
  }
  return html`<${Dialog} title="Partition the network" onClose=${() => { partitioning = false; update() }}>
    <form onSubmit=${submit}>
      <fieldset>
        <legend>Cut these nodes off from the others. Packets between the two sides are dropped silently.</legend>
        ${names.map((name, i) => html`<label key=${name}>
          <input type="checkbox" name="apart" value=${name} defaultChecked=${i >= names.length / 2} /> ${name}</label>`)}
      </fieldset>
      <button class="primary">Partition</button>
    </form>
  <//>`
}

/**
 * Returns a picker's options, including the current value if a command has set another one.
 * @param {number[]} values
 * @param {number} current
 * @param {(value: number) => string} text
 */
const choices = (values, current, text) => [...new Set([...values, current])].sort((a, b) => a - b).map((v) => [String(v), v ? text(v) : 'none'])

/** @param {{network: Network}} props */
function FaultControls({ network: { nodes, faults } }) {
  return html`<div class="group" role="group" aria-label="Faults">
    <button type="button" disabled=${nodes.length < 2} onClick=${() => { partitioning = true; update() }}>Partition…</button>
    <${Action} action="heal">Heal<//>
    <label><span class="dim">delay </span><${Picker} label="Delay" value=${String(faults.delay_ms)} options=${choices(DELAYS, faults.delay_ms, duration)}
      onPick=${(/** @type {string} */ ms) => act('delay', { amount: Number(ms) })} /></label>
    <label><span class="dim">loss </span><${Picker} label="Loss" value=${String(faults.loss_percent)}
      options=${choices(LOSSES, faults.loss_percent, (v) => percent(v / 100))}
      onPick=${(/** @type {string} */ share) => act('loss', { amount: Number(share) })} /></label>
    <${Action} action="add">Add node<//>
    ${partitioning && html`<${PartitionDialog} names=${nodes.map((n) => n.name)} />`}
  </div>`
}

export function Controls() {
  return state.session?.write && html`<div class="controls"><${SetKey} />${state.network && html`<${FaultControls} network=${state.network} />`}</div>`
}
