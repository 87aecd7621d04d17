// The question before an action that removes something.

import { facts, preview, replacing } from './entry.js'
import { attempt, report } from './server.js'
import { state, update } from './store.js'
import { Component } from './vendor/preact.module.js'
import { Dialog, field, html, isRepeated, Refusal, Waiting } from './widgets.js'

/** @typedef {{question: Question}} ConfirmProps */
/** @typedef {{busy: boolean, failure?: Failure, replaced?: Entry | Version, warned: boolean}} ConfirmState */

/** @extends {Component<ConfirmProps, ConfirmState>} */
class Confirm extends Component {
  /** @type {ConfirmState} */
  state = { busy: false, replaced: this.props.question.replaced, warned: false }

  /** @param {MouseEvent} event */
  async confirm(event) {
    if (isRepeated(event) || this.state.busy) return
    const { action, fields, subject } = this.props.question, dialog = field(event).closest('dialog')
    this.setState({ busy: true })
    const { failure } = await attempt(action, { ...fields, ...replacing(this.state.replaced), anyway: this.state.warned })
    if (!failure) dialog?.close()
    else if (!dialog?.open) report(`${action} ${subject}`, failure)
    else if (failure.conflict) this.setState({ busy: false, failure, replaced: failure.current, warned: true })
    else this.setState({ busy: false, failure })
  }

  render() {
    const { title, subject, detail, verb, action } = this.props.question, { busy, failure, replaced, warned } = this.state
    const done = action === 'delete' && !replaced
    return html`<${Dialog} title=${title} kind="confirm" onClose=${() => update({ question: null })}>
      <pre>${subject}</pre>
      <${Refusal} failure=${failure} />
      ${replaced && html`<p class="dim">${facts(replaced)}</p><pre id="replaced">${preview(replaced)}</pre><p>${detail}</p>`}
      ${replaced && warned && html`<p>This also applies to any write that comes before your click.</p>`}
      ${!this.props.question.replaced && html`<p>${detail}</p>`}
      <form method="dialog" class="actions">
        <${Waiting} busy=${busy} />
        <button autofocus>${done ? 'Close' : busy ? 'Stop waiting' : 'Keep it'}</button>
        <button type="button" class="danger" disabled=${done} aria-disabled=${busy} onClick=${this.confirm.bind(this)}>${verb}${warned && ' anyway'}</button>
      </form>
    <//>`
  }
}

export const Confirmation = () => state.question && html`<${Confirm} key=${state.question} question=${state.question} />`
