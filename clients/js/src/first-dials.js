// Keeps an address that has never answered from delaying the listed ones.
//
// A node may name an address to which a firewall drops packets, as behind a load balancer. So the
// dial of such an address fails after a moment. It goes on in the background, and if it succeeds
// there, later dials of that address get the usual time.

import { Refusal } from "./refusal.js";
import { waitAtMost } from "./waiting.js";

/** @import { Socket } from "./socket.js" */
/** @typedef {(signal: AbortSignal) => Promise<Socket>} Attempt */

const MOMENT_MS = 100;

export class FirstDials {
  /** The addresses that are listed or have answered. */
  #trusted;
  /** @type {Map<string, Promise<void>>} For each dial under way, the end of its first moment. */
  #moments = new Map();

  /** @param {string[]} listed */
  constructor(listed) {
    this.#trusted = new Set(listed);
  }

  /**
   * Waits for an attempt, but only for a moment if the address has never answered.
   * @param {string} address
   * @param {Attempt} attempt
   * @param {AbortSignal} signal closes the socket, also after it has opened
   * @param {AbortSignal} stop ends an attempt that goes on
   */
  async open(address, attempt, signal, stop) {
    if (this.#trusted.has(address)) return attempt(signal);
    if (!this.#moments.has(address)) return this.#tryBriefly(address, attempt, signal, stop);
    await this.#moments.get(address);
    if (!this.#trusted.has(address)) throw new Error("no answer");
    return attempt(signal);
  }

  /**
   * Waits for an attempt as long as it takes, and notes an answer.
   * @param {string} address
   * @param {Promise<Socket>} opening
   */
  async observe(address, opening) {
    try {
      const socket = await opening;
      this.#trusted.add(address);
      return socket;
    } catch (error) {
      if (error instanceof Refusal) this.#trusted.add(address);
      throw error;
    }
  }

  /**
   * @param {string} address
   * @param {Attempt} attempt
   * @param {AbortSignal} signal
   * @param {AbortSignal} stop
   */
  async #tryBriefly(address, attempt, signal, stop) {
    const opening = this.observe(address, attempt(stop));
    const ending = opening.catch(() => {}).then(() => this.#moments.delete(address));
    const moment = waitAtMost(MOMENT_MS, ending);
    this.#moments.set(address, moment);
    await moment;
    if (this.#moments.get(address) === moment) {
      opening.then((socket) => socket.close(), () => {});
      throw new Error("no answer");
    }
    const socket = await opening;
    socket.closeOn(signal);
    return socket;
  }
}
