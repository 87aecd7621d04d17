// The frames of a sync or feed stream, with their acknowledgements and compression (section 12).

import { byteStream } from '@libp2p/utils'
import { concatBytes } from '@noble/hashes/utils.js'
import { atMost, varint, wellFormed } from './protobuf.js'
import { MAX_FRAME } from './wire.js'

/** How long a node may send less than ACK_BYTES in the middle of an answer, in ms. */
export const IDLE_TIMEOUT = 20_000
/** The bytes that one acknowledgement stands for. */
const ACK_BYTES = 2048
/** The first byte of a compressed frame. */
const DEFLATED = 1
/** How much a node that waits for no acknowledgements may be ahead of the reader. */
const MAX_BUFFER = 32 << 20

/** @param {Uint8Array} deflated */
async function inflate(deflated) {
  const reader = new Blob([deflated.slice()]).stream().pipeThrough(new DecompressionStream('deflate-raw')).getReader()
  const chunks = []
  for (let size = 0; ;) {
    const { value } = await reader.read()
    if (!value) return concatBytes(...chunks)
    atMost(size += value.length, MAX_FRAME, 'bytes in a compressed frame')
    chunks.push(value)
  }
}

export class Frames {
  /** The bytes of all frames that were read, after decompression. */
  received = 0
  #bytes
  #onProgress
  /** @type {Uint8Array} what has arrived and is not read yet */
  #chunk = new Uint8Array()
  #paced = false
  /** The bytes that have arrived since the last multiple of ACK_BYTES. */
  #partial = 0
  #idle = AbortSignal.timeout(IDLE_TIMEOUT)

  /**
   * @param {import('@libp2p/interface').Stream} stream
   * @param {() => void} onProgress Called while a transfer advances.
   */
  constructor(stream, onProgress) {
    this.#bytes = byteStream(stream, { maxBufferSize: MAX_BUFFER })
    this.#onProgress = onProgress
  }

  /**
   * Starts to acknowledge what arrives. The node then sends no faster than the link allows, so that pings and rumors do not
   * wait behind megabytes. Call it after the node's hello.
   */
  pace() {
    this.#paced = true
    this.#partial = 0
  }

  /** @param {Uint8Array} frame */
  write(frame) {
    return this.#send(concatBytes(varint(frame.length), frame))
  }

  /** Returns the next frame. It waits for as long as the frame keeps arriving. */
  async read() {
    this.#idle = AbortSignal.timeout(IDLE_TIMEOUT)
    let length = await this.#readLength()
    while (this.#paced && length === 0) length = await this.#readLength() // the node's acknowledgements
    let frame = await this.#take(length)
    if (this.#paced && frame[0] === DEFLATED) frame = await inflate(frame.subarray(1))
    this.received += frame.length
    return frame
  }

  /** @param {Uint8Array} bytes */
  #send(bytes) {
    return this.#bytes.write(bytes, { signal: AbortSignal.timeout(IDLE_TIMEOUT) })
  }

  async #readLength() {
    for (let length = 0, shift = 0; ; shift += 7) {
      wellFormed(shift < 28, 'invalid length of a frame')
      const [byte] = await this.#take(1)
      length |= (byte & 0x7f) << shift
      atMost(length, MAX_FRAME, 'bytes in a frame')
      if (byte < 0x80) return length
    }
  }

  /**
   * @param {number} length
   * @returns {Promise<Uint8Array>}
   */
  async #take(length) {
    const taken = new Uint8Array(length)
    for (let filled = 0; filled < length;) {
      if (this.#chunk.length === 0) await this.#receive()
      const part = this.#chunk.subarray(0, length - filled)
      taken.set(part, filled)
      filled += part.length
      this.#chunk = this.#chunk.subarray(part.length)
    }
    return taken
  }

  /** Waits for more bytes, and acknowledges them. */
  async #receive() {
    const signal = this.#idle
    const list = await this.#bytes.read({ signal }).catch((cause) => {
      if (signal.aborted) throw new Error(`it sent nothing for ${IDLE_TIMEOUT / 1000} s`)
      if (cause?.name !== 'StreamResetError') throw cause
    })
    if (!list) throw new Error('it ended the sync early, and may be busy or stopping')
    this.#chunk = list.subarray()
    const units = Math.floor((this.#partial + this.#chunk.length) / ACK_BYTES)
    this.#partial = (this.#partial + this.#chunk.length) % ACK_BYTES
    if (units === 0) return
    this.#idle = AbortSignal.timeout(IDLE_TIMEOUT)
    this.#onProgress()
    if (this.#paced) await this.#send(new Uint8Array(units)).catch(() => { /* a broken stream fails the next read */ })
  }
}
