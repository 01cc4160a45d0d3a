// Sends the renewals of a client's leases.
//
// A renewal skips the session's queue, but cannot overtake bytes that are already in the socket.
// So a slow one is also sent on a second connection, and the first answer wins.

import { hasCode } from "./errors.js";
import { Stopwatch } from "./platform.js";
import { link, startTimer } from "./waiting.js";

/**
 * @import { Client } from "./client.js"
 * @import { Lease } from "./lease.js"
 * @import { Session } from "./session.js"
 */

/** @type {WeakMap<Client, Renewals>} */
export const renewalsOf = new WeakMap();

export class Renewals {
  #open;
  /** @type {Session | undefined} */
  #second;
  /** @type {Set<Lease>} The leases whose latest renewal was slow. */
  #users = new Set();

  /** @param {() => Session} [open] opens the second connection */
  constructor(open) {
    this.#open = open;
  }

  /**
   * @param {Lease} lease
   * @param {number} deadline in milliseconds
   * @param {AbortSignal} [stop]
   * @returns {Promise<Stopwatch>} started when the successful request was made
   */
  async renew(lease, deadline, stop) {
    const args = { lease: lease.number };
    const done = new AbortController();
    const { signal } = done;
    const unlink = link(done, stop);
    let cancelTimer = () => {};
    let isSlow = false;
    try {
      const sinceSent = await new Promise((resolve, reject) => {
        const first = () => lease.client.call("lease_keep_alive", args, { deadline, signal });
        timed(first).then(resolve, reject);
        cancelTimer = startTimer(lease.ttl / 6, () => {
          const session = this.#secondFor(lease);
          if (!session) return;
          isSlow = true;
          timed(() => session.call("lease_keep_alive", args, Infinity, signal))
            .then(resolve, (error) => hasCode(error, "not_found") && reject(error));
        });
      });
      if (!isSlow) this.forget(lease);
      return sinceSent;
    } finally {
      cancelTimer();
      unlink();
      done.abort();
    }
  }

  /**
   * Closes the second connection unless another lease needs it.
   * @param {Lease} lease
   */
  forget(lease) {
    this.#users.delete(lease);
    if (this.#users.size > 0) return;
    this.#second?.close();
    this.#second = undefined;
  }

  /** @param {Lease} lease */
  #secondFor(lease) {
    this.#users.add(lease);
    this.#second ??= this.#open?.();
    return this.#second;
  }
}

/** @param {() => Promise<unknown>} request */
async function timed(request) {
  const sinceSent = new Stopwatch();
  await request();
  return sinceSent;
}
