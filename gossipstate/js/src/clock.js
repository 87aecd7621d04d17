// The time by which the client expires keys. It is its node's, because a device's clock may be hours off.

/** Bounds the time in a hello, in Unix ms, as in Go. */
const MAX_TIME = 2 ** 43

export class Clock {
  /** @type {number | undefined} the node's time when performance.now() was 0 */
  #origin

  /** Returns the node's time in Unix ms, or this machine's until a node has sent its own. */
  now() {
    return this.#origin === undefined ? Date.now() : this.#origin + performance.now()
  }

  /**
   * Takes the time from a node's hello.
   *
   * @param {number} time Unix time in ms; 0 if the node has sent none
   */
  follow(time) {
    if (time > 0 && time <= MAX_TIME) this.#origin = time - performance.now()
  }
}
