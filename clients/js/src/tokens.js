// Chooses the token that a connection presents: the newest, unless the cluster refuses it.

import { startTimer, unlessAborted } from "./waiting.js";

/**
 * @import { Security } from "./settings.js"
 * @import { Result } from "./socket.js"
 */
/** @typedef {string | null} Token Null if the client has none. */

const READ_MS = 10_000;
/** The pause before a refused token is tried again. It may be created after its file. */
const RETRY_MS = 3000;

export class Tokens {
  /** @type {Token} What the program has given last. */
  newest = null;
  /** When that token was first seen. */
  changedAt = 0;
  /** @type {Token | undefined} The newest token that the cluster accepts, if one is known. */
  working;
  /** @type {number | undefined} When the cluster last refused the newest token. */
  #refusedAt;
  #security;
  #warn;

  /**
   * @param {Security} security
   * @param {(message: string) => void} warn
   */
  constructor(security, warn) {
    this.#security = security;
    this.#warn = warn;
  }

  get best() {
    return this.#refusedAt === undefined || this.working === undefined ? this.newest : this.working;
  }

  /** Whether it is time to ask a node about the newest token. */
  get needsTrial() {
    const isDue = performance.now() - (this.#refusedAt ?? -Infinity) >= RETRY_MS;
    return isDue && this.newest !== this.working;
  }

  /**
   * A token function that never returns must not stop the client from trying again.
   * @param {AbortSignal} signal
   */
  async read(signal) {
    const token = (await new Promise((resolve, reject) => {
      const giveUp = () => reject(new Error("the token function or file did not respond in time"));
      const cancel = startTimer(READ_MS, giveUp);
      unlessAborted(this.#security.token(), signal).finally(cancel).then(resolve, reject);
    })) ?? null;
    if (token === this.newest) return;
    this.newest = token;
    this.changedAt = performance.now();
    this.#refusedAt = undefined;
  }

  /**
   * Like `read`, but only a file is read again. A function may be costly.
   * @param {AbortSignal} signal
   */
  async poll(signal) {
    if (!this.#security.hasReadToken) await this.read(signal);
  }

  /**
   * Learns from the answer to a `hello`.
   * @param {Token} token
   * @param {Result} result
   * @returns {boolean} whether it was refused, and another token is worth a try
   */
  onAnswer(token, { ok, error }) {
    if (ok && (token === this.newest || this.working === undefined)) this.working = token;
    if (error?.code !== "unauthenticated") return false;
    if (token === this.working) {
      this.working = undefined;
    } else if (token === this.newest) {
      const isNews = this.#refusedAt === undefined && this.working !== undefined;
      if (isNews) this.#warn(`the new token was refused, so the old one stays: ${error.message}`);
      this.#refusedAt = performance.now();
    }
    return this.best !== token;
  }
}
