// Converts between the bytes of a value, which travel as base64, and the text in the editor.

/** @typedef {'lf' | 'crlf' | 'base64'} Form */

/**
 * Returns a value in a form that a text area does not damage. A text area turns every line end into LF.
 * @param {{value: string | null, text?: string}} version
 * @returns {{form: Form, text: string}}
 */
export function toEditor({ value, text = value ? undefined : '' }) {
  if (text !== undefined && !text.includes('\r')) return { form: 'lf', text }
  if (text !== undefined && !/\r(?!\n)|(?<!\r)\n/.test(text)) return { form: 'crlf', text: text.replaceAll('\r\n', '\n') }
  return { form: 'base64', text: value ?? '' }
}

/**
 * Returns the edited value in base64, or null if the text should be base64 and is not.
 * @param {{form: Form, text: string}} draft
 */
export function fromEditor({ form, text }) {
  if (form !== 'base64') {
    const encoded = new TextEncoder().encode(form === 'crlf' ? text.replaceAll('\n', '\r\n') : text)
    return btoa(Array.from(encoded, (byte) => String.fromCharCode(byte)).join(''))
  }
  try {
    return btoa(atob(text))
  } catch {
    return null
  }
}
