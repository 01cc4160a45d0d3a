// Whether a connection and its session are certainly still alive.
//
// A program may be paused for so long that the node closes its socket and the session expires. The
// outcome of a write that is sent into that socket could never be found out.

/**
 * @import { Call } from "./call.js"
 * @import { Moment } from "./platform.js"
 */

/** A node closes a socket that was silent for 45 seconds. */
const MAX_TRUSTED_MS = 30_000;

/** Counts from when a request was sent, because its reply may have waited out the pause. */
export class Confirmation {
  /** @type {Call | undefined} The latest ping. */
  ping;
  #sentAt;
  #trustedMs;

  /**
   * @param {Moment} helloSentAt
   * @param {number} [sessionTtlMs]
   */
  constructor(helloSentAt, sessionTtlMs = Infinity) {
    this.#sentAt = helloSentAt;
    this.#trustedMs = Math.min(sessionTtlMs / 2, MAX_TRUSTED_MS);
  }

  get isValid() {
    return this.#sentAt.ageMs <= this.#trustedMs;
  }

  /** Whether a ping is on its way whose answer would confirm the session. */
  get isUnderWay() {
    const { hasEnded, sentAt } = this.ping ?? {};
    return !hasEnded && sentAt !== undefined && sentAt.ageMs <= this.#trustedMs;
  }

  /** @param {Call} call one that has succeeded */
  onResult({ keepsSessionAlive, sentAt }) {
    if (keepsSessionAlive && sentAt?.isAfter(this.#sentAt)) this.#sentAt = sentAt;
  }
}
