// The question before an action that removes something.

import { attempt } from './server.js'
import { state, update } from './store.js'
import { Component } from './vendor/preact.module.js'
import { Dialog, field, html, Refusal } from './widgets.js'

/** @extends {Component<{question: Question}, {busy: boolean, failure?: Failure}>} */
class Confirm extends Component {
  /** @param {MouseEvent} event */
  async confirm(event) {
    if (event.detail > 1 || this.state.busy) return // the double click that opened the dialog must not also confirm it
    const { action, fields } = this.props.question, dialog = field(event).closest('dialog')
    this.setState({ busy: true })
    const failure = await attempt(action, this.state.failure?.conflict ? { ...fields, if_version: undefined } : fields)
    if (!failure) dialog?.close()
    else if (dialog?.open) this.setState({ busy: false, failure })
    else update({ failed: failure })
  }

  render() {
    const { title, subject, detail, verb } = this.props.question, { busy, failure } = this.state
    return html`<${Dialog} title=${title} kind="confirm" onClose=${() => update({ question: null })}>
      <pre>${subject}</pre>
      <p>${detail}</p>
      <${Refusal} failure=${failure} />
      <form method="dialog" class="actions">
        <button autofocus>Keep it</button>
        <button type="button" class="danger" aria-disabled=${busy} onClick=${this.confirm.bind(this)}>${verb}${failure?.conflict && ' anyway'}</button>
      </form>
    <//>`
  }
}

export const Confirmation = () => state.question && html`<${Confirm} key=${state.question} question=${state.question} />`
