// Distinguishes a slow link from a dead node.
//
// A dial fails at its time limit, so a dead node costs no more time than that. But the connection
// attempt continues in the background, and the next dial of that address takes it over. So the
// client still connects if all nodes are slow.

import { waitAtMost } from "./waiting.js";

/** @import { Socket } from "./socket.js" */

/** How long an attempt goes on. */
const LONGEST_MS = 16_000;
/** How many round trips a dial may take. With TLS it needs three. */
const ROUND_TRIPS = 5;

export class SlowDials {
  /** @type {Socket | undefined} */
  #latest;
  /** @type {Map<string, Socket>} The attempts that are out of time, and that nobody waits for. */
  #slow = new Map();

  /**
   * Waits for a new socket, or for an earlier one to the same address.
   * @param {Socket} fresh
   * @param {number} limitMs grows if the latest connection was slow
   * @param {AbortSignal} signal closes the socket, also after it has opened
   * @param {AbortSignal} stop ends an attempt that goes on
   */
  async opened(fresh, limitMs, signal, stop) {
    const earlier = this.#slow.get(fresh.address);
    this.#slow.delete(fresh.address);
    const attempts = earlier ? [earlier, fresh] : [fresh];
    for (const socket of attempts) socket.closeOn(signal);
    const slowMs = Math.min(ROUND_TRIPS * (this.#latest?.roundTripMs ?? 0), LONGEST_MS);
    await waitAtMost(Math.max(limitMs, slowMs), new Promise((resolve) => {
      fresh.settled.then(resolve);
      earlier?.settled.then(() => earlier.isOpen && resolve(true));
    }));
    const winner = [fresh, earlier].find((socket) => socket?.isOpen);
    const failure = fresh.closeReason;
    const mayGoOn = !winner && !failure && !this.#slow.has(fresh.address);
    const kept = mayGoOn ? attempts.find((socket) => !socket.closeReason) : undefined;
    for (const socket of attempts) {
      if (socket !== winner && socket !== kept) socket.close("no answer");
    }
    if (kept) this.#keep(kept, stop);
    if (!winner) throw failure ?? new Error("no answer");
    this.#latest = winner;
    return winner;
  }

  /**
   * @param {Socket} socket
   * @param {AbortSignal} stop
   */
  async #keep(socket, stop) {
    const latest = this.#latest;
    this.#slow.set(socket.address, socket);
    socket.closeOn(stop);
    await waitAtMost(socket.dialedAt + LONGEST_MS - performance.now(), socket.settled);
    if (this.#slow.get(socket.address) !== socket) return;
    this.#slow.delete(socket.address);
    // If another connection has opened meanwhile, only this node is slow.
    if (socket.isOpen && this.#latest === latest) this.#latest = socket;
    socket.close();
  }
}
