// One key: its whole value, its history and its editor.

import { age, bytes } from './format.js'
import { attempt } from './server.js'
import { currentTopic, nameOf, state, update } from './store.js'
import { fromEditor, toEditor } from './value.js'
import { Component } from './vendor/preact.module.js'
import { Badge, Copy, Dialog, field, html, Refusal, Table } from './widgets.js'

const PREVIEW = 256 // characters of a value in a table

/**
 * Reports whether the page may change an entry. The other keys belong to another node, or to p2pnode itself.
 * @param {Entry} entry
 */
export const writable = ({ key, shared, owner }) => Boolean(state.session?.write) &&
  (shared || owner === state.view?.status.node.id && key.startsWith('~/') && !key.startsWith('~/.p2pnode/'))

/** @param {Entry | Version} entry */
export const askToDelete = ({ key, version, owner, size }) => update({
  question: {
    title: 'Delete this key?', subject: key, verb: 'Delete key', action: 'delete', fields: { key, if_version: version },
    detail: `Version ${version} by ${nameOf(owner)}, ${bytes(size)}. It will be deleted on every node that holds the topic ${currentTopic()}.`,
  },
})

/** @param {Entry | Version} entry */
export const preview = ({ deleted, text, size }) => deleted ? html`<i class="dim">deleted</i>` : size === 0 ? html`<i class="dim">empty</i>`
  : text ? html`<code>${text.slice(0, PREVIEW)}</code>` : html`<i class="dim">binary, ${bytes(size)}</i>`

/** @param {Version} v */
const versionID = (v) => `${v.version} ${v.owner} ${v.deleted}`

/** @param {{version: Version}} props */
function WholeValue({ version: v }) {
  const now = state.view?.at ?? 0
  const facts = [
    `Version ${v.version} by ${nameOf(v.author ?? v.owner)}`, v.author && `kept by ${nameOf(v.owner)}`, v.written && `${age(v.written, now)} ago`,
    !v.deleted && bytes(v.size), v.content_type, v.value && v.text === undefined && 'shown as base64',
    v.expires && Date.parse(v.expires) > now && `expires in ${age(now, Date.parse(v.expires))}`,
  ]
  return html`<p class="dim">${!v.current && html`<${Badge} status="warn">not current<//> `}${facts.filter(Boolean).join(' · ')}</p>
    <pre id="whole-value" tabindex="0">${v.value ? v.text ?? v.value : preview(v)}</pre>`
}

/**
 * @typedef {object} Draft
 * @property {import('./value.js').Form} form
 * @property {string} text
 * @property {Version} source the version that was copied into the editor
 * @property {Version} [base] the key's value at that time, if it had one
 */

/** @extends {Component<{entry: Entry}, {picked?: string, draft?: Draft, failure?: Failure, busy?: boolean}>} */
class KeyDialog extends Component {
  get current() {
    return state.versions?.items?.find((v) => v.current && !v.deleted)
  }

  mayDiscard = () => {
    const { draft } = this.state
    return !draft || draft.text === toEditor(draft.source).text || confirm('Discard your changes?')
  }

  stopEditing() {
    this.setState({ draft: undefined, failure: undefined, picked: undefined, busy: false })
  }

  /** @param {MouseEvent} event */
  async save(event) {
    const { draft, busy } = this.state, overwrite = this.state.failure?.conflict
    if (!draft || busy || event.detail > 1) return // a double click must not override a conflict
    const data = fromEditor(draft)
    if (data === null) return this.setState({ failure: { detail: 'This is not base64.', hint: 'Use only letters, digits, + and /, with = at the end.' } })
    this.setState({ busy: true })
    const failure = await attempt('set', {
      key: this.props.entry.key, data, content_type: draft.source.content_type,
      expires: (overwrite ? this.current : draft.base)?.expires, if_version: overwrite ? undefined : draft.base?.version ?? '0',
    })
    if (failure) this.setState({ failure, busy: false })
    else this.stopEditing()
  }

  /** @param {HTMLElement | null} element */
  focus = (element) => queueMicrotask(() => element?.focus())

  /** @param {Draft} draft */
  editor(draft) {
    const { failure, busy } = this.state
    const form = { lf: '', crlf: ' Lines end with CRLF.', base64: ' It is shown as base64, so that every byte is kept.' }[draft.form]
    return html`<p class="dim">Editing the value of version ${draft.source.version}.${form}${draft.base?.expires && ' The key keeps its expiry time.'}</p>
      <textarea aria-label="New value" rows="12" spellcheck=${false} autocapitalize="off" ref=${this.focus} value=${draft.text}
        onInput=${(/** @type {Event} */ e) => this.setState({ draft: { ...draft, text: field(e).value } })} />
      <${Refusal} failure=${failure} />
      <p class="actions">
        <button type="button" class=${failure?.conflict ? 'danger' : 'primary'} aria-disabled=${busy} onClick=${this.save.bind(this)}>
          ${failure?.conflict ? 'Save anyway' : 'Save'}</button>
        <button type="button" onClick=${() => this.mayDiscard() && this.stopEditing()}>Cancel</button>
      </p>`
  }

  /** @param {Version} shown */
  buttons(shown) {
    const edit = () => this.setState({ draft: { ...toEditor(shown), source: shown, base: this.current }, picked: undefined })
    const allowed = writable(this.props.entry)
    return !shown.deleted && html`<p class="actions">
      ${allowed && html`<button type="button" class="primary" onClick=${edit}>${shown.current ? 'Edit' : 'Restore…'}</button>`}
      <${Copy} text=${shown.text ?? shown.value ?? ''} title="">Copy value<//>
      ${allowed && shown.current && html`<button type="button" onClick=${() => askToDelete(shown)}>Delete…</button>`}
    </p>`
  }

  render() {
    const { items = [], error, cause, cut } = state.versions ?? {}, { draft, picked, failure } = this.state
    const shown = items.find((v) => versionID(v) === picked) ?? items[0]
    return html`<${Dialog} title=${this.props.entry.key} kind="side key" mayClose=${this.mayDiscard} onClose=${() => update({ opened: null, versions: null })}>
      <${Refusal} failure=${error} />
      ${cause && html`<p class="notice warn">This key is gone. Cause: ${cause}.</p>`}
      ${draft && this.editor(draft)}
      ${shown && (!draft || picked || failure?.conflict) && html`<${WholeValue} version=${shown} />`}
      ${shown && !draft && this.buttons(shown)}
      <h3>History</h3>
      <${Table} label="History" head=${['Version', 'Value', 'Writer', 'Age*']} empty=${error ? 'Not available.' : 'Waiting for the node…'}>
        ${items.map((v) => html`<tr aria-current=${v === shown}>
          <td><button type="button" class="link" aria-label="Version ${v.version}" onClick=${() => this.setState({ picked: versionID(v) })}>
            v${v.version}</button> ${v.current && html`<span class="dim">current</span>`}</td>
          <td class="clip value">${preview(v)}</td><td class="clip">${nameOf(v.author ?? v.owner)}</td><td class="wide">${age(v.written, state.view?.at ?? 0)}</td>
        </tr>`)}<//>
      <p class="dim">${cut && 'Older versions were dropped. '}A node keeps replaced values only until it restarts.</p>
    <//>`
  }
}

export const KeyDetails = () => state.opened && html`<${KeyDialog} key=${state.opened} entry=${state.opened} />`
