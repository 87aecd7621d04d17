// One key: its whole value, its history and its editor.

import { facts, preview, replacing, writerName } from './entry.js'
import { age } from './format.js'
import { Outcome } from './outcome.js'
import { attempt, report } from './server.js'
import { currentTopic, state, update } from './store.js'
import { fromEditor, toEditor } from './value.js'
import { Component } from './vendor/preact.module.js'
import { Badge, Copy, Dialog, field, html, isRepeated, Refusal, Table, Waiting } from './widgets.js'

/**
 * Reports whether the page may change an entry. The other keys belong to another node, or to p2pnode itself.
 * @param {OpenKey} entry
 */
export const writable = ({ key, shared, owner }) => Boolean(state.session?.write) &&
  (shared || owner === state.view?.status.node.id && key.startsWith('~/') && !key.startsWith('~/.p2pnode/'))

/** @param {Entry | Version} entry */
export const askToDelete = (entry) => update({
  question: {
    title: 'Delete this key?', subject: entry.key, verb: 'Delete key', action: 'delete', fields: { key: entry.key }, replaced: entry,
    detail: `It will be deleted on every node that holds the topic ${currentTopic()}.`,
  },
})

/** @param {Version} v */
const versionID = (v) => `${v.etag ?? v.version} ${v.owner} ${v.deleted}`

/** Returns the open key's value, if it has one. */
const currentValue = () => state.versions?.items?.find((v) => v.current && !v.deleted)

/** @param {{version: Version}} props */
function WholeValue({ version: v }) {
  return html`<p class="dim">${!v.current && html`<${Badge} status="warn">not current<//> `}${facts(v)}
      ${v.value && v.text === undefined && ' · shown as base64'}</p>
    <pre id="whole-value" tabindex="0">${v.value ? v.text ?? v.value : preview(v)}</pre>`
}

/**
 * @typedef {object} Draft
 * @property {import('./value.js').Form} form
 * @property {string} text
 * @property {string} saved the text that the node has
 * @property {Version} source the version that was copied into the editor
 * @property {boolean} restore source was not the current version
 * @property {Version} [base] the write that saving replaces, if the key had a value when the edit began
 * @property {boolean} [warned] someone else has written the key during the edit, so saving replaces whatever it holds then
 */

/** @typedef {{entry: OpenKey}} KeyProps */
/** @typedef {{picked?: string, draft?: Draft, failure?: Failure, busy?: boolean}} KeyState */

/** @extends {Component<KeyProps, KeyState>} */
class KeyDialog extends Component {
  closed = false

  get changed() {
    return this.state.draft?.text !== this.state.draft?.saved
  }

  mayDiscard = () => !this.changed || confirm('Discard your changes?')

  /** @param {Event} event */
  askBeforeLeaving = (event) => {
    if (this.changed) event.preventDefault()
  }

  componentDidMount() {
    addEventListener('beforeunload', this.askBeforeLeaving)
  }

  componentWillUnmount() {
    this.closed = true
    removeEventListener('beforeunload', this.askBeforeLeaving)
  }

  stopEditing() {
    this.setState({ draft: undefined, failure: undefined, picked: undefined, busy: false })
  }

  /** @param {MouseEvent} event */
  async save(event) {
    const { draft: sent, busy } = this.state, { key } = this.props.entry
    if (!sent || busy || isRepeated(event)) return
    const data = fromEditor(sent)
    if (data === null) return this.setState({ failure: { detail: 'This is not base64.', hint: 'Use only letters, digits, + and /, with = at the end.' } })
    this.setState({ busy: true })
    const { value, failure } = await attempt('set', {
      ...replacing(sent.base), key, data, content_type: sent.source.content_type, anyway: sent.warned, restore: sent.restore,
    })
    if (this.closed) return failure && report(`set ${key}`, failure)

    const draft = this.state.draft ?? sent // the user may have typed since
    this.setState({ busy: false, failure })
    if (failure?.conflict) this.setState({ draft: { ...draft, warned: true }, picked: undefined })
    if (!value) return
    if (draft.text === sent.text) this.stopEditing()
    else this.setState({ draft: { ...draft, saved: sent.text, source: value, base: value, restore: false, warned: false } })
  }

  /** @param {HTMLElement | null} element */
  focus = (element) => queueMicrotask(() => element?.focus())

  /** @param {Draft} draft */
  editor(draft) {
    const { failure, busy } = this.state
    const form = { lf: '', crlf: ' Lines end with CRLF.', base64: ' It is shown as base64, so that every byte is kept.' }[draft.form]
    const replaced = draft.warned ? currentValue() : draft.base
    const kept = draft.restore ? 'expiry time' : 'expiry time and content type'
    const expiry = replaced?.expires ? 'The key keeps its expiry time.' : 'The key will not expire.'
    return html`<p class="dim" id="editing">Editing the value of version ${draft.source.version}.${form} ${expiry}</p>
      <textarea aria-label="New value" rows="12" spellcheck=${false} autocapitalize="off" autofocus ref=${this.focus} value=${draft.text}
        onInput=${(/** @type {Event} */ e) => this.setState({ draft: { ...draft, text: field(e).value } })} />
      <${Refusal} failure=${failure} />
      ${draft.warned && html`<p class="dim">“Save anyway” replaces the value that the key has when you click, and keeps its ${kept}.</p>`}
      <p class="actions">
        <button type="button" class=${draft.warned ? 'danger' : 'primary'} aria-disabled=${busy} onClick=${this.save.bind(this)}>
          ${draft.warned ? 'Save anyway' : 'Save'}</button>
        <button type="button" disabled=${busy} onClick=${() => this.mayDiscard() && this.stopEditing()}>Cancel</button>
        <${Waiting} busy=${busy} />
      </p>`
  }

  /** @param {Version} source */
  edit(source) {
    const { form, text } = toEditor(source)
    this.setState({ draft: { form, text, saved: text, source, restore: !source.current, base: currentValue() }, picked: undefined })
  }

  /**
   * Offers the value that a deletion has removed.
   * @param {Version} deletion
   */
  undelete(deletion) {
    const items = state.versions?.items ?? [], source = items.slice(items.indexOf(deletion)).find((v) => !v.deleted)
    if (!source) return html`<p class="dim">This node has no earlier value to restore.</p>`
    return html`<p class="actions"><button type="button" class="primary" onClick=${() => this.edit(source)}>Restore…</button>
      <span class="dim">the value of version ${source.version}</span></p>`
  }

  /** @param {Version} shown */
  buttons(shown) {
    const allowed = writable(this.props.entry), edit = () => this.edit(shown)
    if (shown.deleted) return allowed && this.undelete(shown)
    return html`<p class="actions">
      ${allowed && html`<button type="button" class="primary" onClick=${edit}>${shown.current ? 'Edit' : 'Restore…'}</button>`}
      <${Copy} text=${shown.text ?? shown.value ?? ''} title="">Copy value<//>
      ${allowed && shown.current && html`<button type="button" onClick=${() => askToDelete(shown)}>Delete…</button>`}
    </p>`
  }

  render() {
    const { items = [], error, cause, cut, gaps } = state.versions ?? {}, { draft, picked } = this.state
    const newest = !draft || draft.warned ? items[0] : undefined // beside the editor, only a value that someone else has written
    const shown = items.find((v) => versionID(v) === picked) ?? newest
    return html`<${Dialog} title=${this.props.entry.key} kind="side key" mayClose=${this.mayDiscard} onClose=${() => update({ opened: null, versions: null })}>
      <${Refusal} failure=${error} />
      ${cause && html`<p class="notice warn">This key is gone. Cause: ${cause}.</p>`}
      ${draft ? this.editor(draft) : html`<${Outcome} entry=${this.props.entry} />`}
      ${shown && html`<${WholeValue} version=${shown} />`}
      ${shown && !draft && this.buttons(shown)}
      <h3>History</h3>
      <${Table} label="History" head=${['Version', 'Value', 'Writer', 'Age*']} empty=${error ? 'Not available.' : 'Waiting for the node…'}>
        ${items.map((v) => html`<tr aria-current=${v === shown}>
          <td><button type="button" class="link" aria-label="Version ${v.version}" onClick=${() => this.setState({ picked: versionID(v) })}>
            v${v.version}</button> ${v.current && html`<span class="dim">current</span>`}</td>
          <td class="clip value">${preview(v)}</td><td class="whole">${writerName(v)}</td>
          <td class="wide">${age(v.written, state.view?.at ?? 0)}</td>
        </tr>`)}<//>
      <p class="dim">These are the versions that this node has recorded.${cut && ' Older ones are left out.'}</p>
      ${gaps && html`<p class="dim" id="gaps">Its history has gaps, so some versions may be missing.</p>`}
    <//>`
  }
}

export const KeyDetails = () => state.opened && html`<${KeyDialog} key=${state.opened} entry=${state.opened} />`
