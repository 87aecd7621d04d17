// What the panels share. Preact renders every string as text, so data from other nodes cannot become markup.

import { sentence } from './format.js'
import { act } from './server.js'
import { state, update } from './store.js'
import htm from './vendor/htm.module.js'
import { Component, createRef, h } from './vendor/preact.module.js'

export const html = htm.bind(h)

/** @typedef {import('preact').ComponentChildren} Children */

/** @param {{id: string, title: string, note?: Children, tools?: Children, children: Children}} props */
export function Panel({ id, title, note, tools, children }) {
  return html`<section class="panel" id=${id} aria-labelledby=${`${id}-title`}>
    <header><h2 id=${`${id}-title`}>${title}</h2><span class="note">${note}</span><div class="tools">${tools}</div></header>
    ${children}
  </section>`
}

/** @type {Record<string, [tone: string, symbol: string]>} Each status has a symbol, so that colour is never the only signal. */
const STATUSES = {
  alive: ['good', '●'], ready: ['good', '●'], ok: ['good', '●'], up: ['good', '●'], joined: ['good', '+'], done: ['good', '✓'], reachable: ['good', '●'],
  running: ['info', '▸'], put: ['info', '+'], del: ['info', '−'], fault: ['bad', '!'],
  suspect: ['warn', '?'], warn: ['warn', '!'], lost: ['warn', '!'], paused: ['warn', '‖'], 'not ready': ['warn', '!'], 'no-leader': ['warn', '!'],
  dead: ['bad', '×'], killed: ['bad', '×'], failed: ['bad', '×'], fail: ['bad', '×'], error: ['bad', '×'], down: ['bad', '×'], unreachable: ['bad', '×'],
  healthy: ['good', '●'], pending: ['warn', '?'], maintenance: ['warn', '‖'], failing: ['bad', '×'], absent: ['bad', '×'],
}

/** @param {string} status */
export const look = (status) => Object.hasOwn(STATUSES, status) ? STATUSES[status] : ['plain', '○']

/** @param {{status: string, children?: Children}} props */
export function Badge({ status, children }) {
  const [tone, symbol] = look(status)
  return html`<span class="badge ${tone}"><span aria-hidden="true">${symbol}</span>${children ?? status}</span>`
}

/** @param {{parts: [tone: string, share: number][]}} props */
export function Bar({ parts }) {
  return html`<span class="bar" aria-hidden="true">${parts.map(([tone, share]) => html`<i class=${tone} style=${{ width: `${100 * share}%` }} />`)}</span>`
}

/**
 * A table that scrolls inside its panel, also by keyboard. A heading that ends in * is hidden on phones, like cells of the class wide.
 * @param {{label: string, head: Children[], empty?: Children, children: Children[]}} props
 */
export function Table({ label, head, empty, children }) {
  if (!children?.length) return html`<p class="empty">${empty}</p>`
  const heading = (/** @type {Children} */ c) => typeof c !== 'string' ? c
    : html`<th scope="col" class=${c.endsWith('*') ? 'wide' : ''}>${c.replace('*', '')}</th>`
  return html`<div class="scroll" tabindex="0" role="group" aria-label=${label}>
    <table><thead><tr>${head.map(heading)}</tr></thead><tbody>${children}</tbody></table>
  </div>`
}

/**
 * Reports whether a click is the second of a double click, which must neither repeat an action nor answer a question that the first raised.
 * @param {MouseEvent} event
 */
export const isRepeated = (event) => event.detail > 1

/**
 * A button that carries out an action. It keeps the focus while it is busy or off, which a disabled button would not.
 * @param {{action: string, fields?: {node?: string}, label?: string, off?: boolean, children: Children}} props
 */
export function Action({ action, fields, label, off = false, children }) {
  const busy = state.busy.has(`${action} ${fields?.node ?? ''}`.trim())
  return state.session?.write &&
    html`<button type="button" aria-label=${label} class=${off ? 'off' : ''} aria-disabled=${busy || off}
      onClick=${(/** @type {MouseEvent} */ e) => off || isRepeated(e) || act(action, fields)}>${children}</button>`
}

/** @param {{label: string, value: string, options: [value: string, text: string][], onPick: (value: string) => void}} props */
export function Picker({ label, value, options, onPick }) {
  return html`<select aria-label=${label} value=${value} onChange=${(/** @type {Event} */ e) => onPick(field(e).value)}>
    ${options.map(([v, text]) => html`<option key=${v} value=${v}>${text}</option>`)}
  </select>`
}

/**
 * Copies a text, and marks the button that asked for it.
 * @param {HTMLElement} button
 * @param {string} text
 * @param {string} instead what to show if the browser refuses
 */
export async function copy(button, text, instead) {
  try {
    await navigator.clipboard.writeText(text)
    button.classList.add('copied')
    setTimeout(() => button.classList.remove('copied'), 1500)
  } catch {
    update({ failed: { detail: 'The browser does not allow copying.', hint: instead } })
  }
}

/** @param {{text: string, title?: string, children: Children}} props */
export function Copy({ text, title = text, children }) {
  return html`<button type="button" title=${title} onClick=${(/** @type {Event} */ e) => copy(field(e), text, title)}>${children}</button>`
}

/** @param {{failure?: Failure}} props */
export const Refusal = ({ failure }) => failure &&
  html`<p class="notice bad" role="alert">
    <b>${sentence(failure.unknown ? `The outcome is unknown: ${failure.detail}` : failure.detail)}</b> ${sentence(failure.hint)}</p>`

/** @param {{busy?: boolean}} props */
export const Waiting = ({ busy }) => busy && html`<span class="dim waiting" role="status">Waiting for the node…</span>`

/** @param {Event} event */
export const field = (event) => /** @type {HTMLInputElement} */ (event.currentTarget)

/** @typedef {{title: string, kind?: string, mayClose?: () => boolean, onClose: () => void}} DialogProps */

/**
 * A modal dialog that is open while it is rendered. A form with method="dialog" or Escape closes it.
 * @extends {Component<DialogProps>}
 */
export class Dialog extends Component {
  dialog = createRef()

  get element() {
    return /** @type {HTMLDialogElement} */ (this.dialog.current)
  }

  componentDidMount() {
    this.element.showModal()
  }

  agreed = false

  mayClose() {
    return this.agreed ||= this.props.mayClose?.() ?? true
  }

  /** A browser lets a page refuse Escape only once in a row. After that the dialog closes, and has to be opened again. */
  render() {
    const { title, kind, onClose, children } = this.props
    return html`<dialog ref=${this.dialog} class=${kind} aria-label=${title} onClose=${() => this.mayClose() ? onClose() : this.element.showModal()}
        onCancel=${(/** @type {Event} */ e) => e.cancelable && !this.mayClose() && e.preventDefault()}>
      <header><h2>${title}</h2><button type="button" onClick=${() => this.mayClose() && this.element.close()}>Close</button></header>
      ${children}
    </dialog>`
  }
}

/** @typedef {{kind: string, label: string, draw: (width: number, height: number) => Children}} DrawingProps */
/** @typedef {{width: number, height: number}} Size */

/**
 * An SVG drawing in pixels, which fills its box.
 * @extends {Component<DrawingProps, Size>}
 */
export class Drawing extends Component {
  state = { width: 0, height: 0 }
  box = createRef()
  observer = new ResizeObserver(([{ contentRect }]) => this.setState({ width: contentRect.width, height: contentRect.height }))

  componentDidMount() {
    this.observer.observe(/** @type {Element} */ (this.box.current))
  }

  componentWillUnmount() {
    this.observer.disconnect()
  }

  render() {
    const { width, height } = this.state, { kind, label, draw } = this.props
    return html`<div ref=${this.box} class="drawing ${kind}">
      <svg width=${width} height=${height} role="group" aria-label=${label}>${width > 0 && draw(width, height)}</svg>
    </div>`
  }
}

/**
 * Returns the path data of a line through points.
 * @param {number[][]} points
 */
export const line = (points) => points.map(([x, y], i) => `${i ? 'L' : 'M'}${x.toFixed(1)} ${y.toFixed(1)}`).join('')
