// A key that exists for as long as a program runs, and comes back by itself after an outage.

import { dismiss } from "./calls.js";
import { checkOptions, hasCode, isTemporary } from "./errors.js";
import { Lease, RETRY_MS } from "./lease.js";
import { JOIN_MS, LEAVE_MS, checkWait } from "./lock.js";
import { warnOfLoss, warnerOf } from "./loss.js";
import { addDisposeFallback } from "./platform.js";
import { refuseExtraArguments } from "./strict.js";
import { checkTtl } from "./ttl.js";
import { link, onAbort, sleep, startTimer, waitAtMost } from "./waiting.js";
import { Entry, asBytes } from "./wire.js";

/**
 * @import { Client } from "./client.js"
 * @import { Data } from "./wire.js"
 */
/**
 * @typedef {object} RegisterOptions All times are in milliseconds.
 * @property {number} [ttl] how long the key outlives a program that died; 10,000 by default
 * @property {number} [wait] how long to wait for the first write; no limit by default
 * @property {AbortSignal} [signal] ends that waiting, but not the registration
 */

/** The pause after a refusal that an operator has to fix, such as a revoked token. */
const REFUSED_MS = 1000;

/** Keeps a key on a lease of its own until it is closed. */
export class Registration {
  #client;
  #key;
  #value;
  #ttl;
  #title;
  /** @type {Lease[]} The newest is last. Any of them may have the key. */
  #leases = [];
  #closed = new AbortController();
  /** @type {Promise<unknown> | undefined} */
  #running;

  /**
   * @param {Client} client
   * @param {Data} key
   * @param {Data} value
   * @param {number} ttl
   */
  constructor(client, key, value, ttl) {
    this.#client = client;
    this.#key = asBytes(key);
    this.#value = asBytes(value);
    this.#ttl = ttl;
    this.#title = `the registration of "${new Entry({ key: this.#key }).name}"`;
  }

  /**
   * `Client.register` calls this.
   * @param {Client} client
   * @param {Data} key
   * @param {Data} value
   * @param {RegisterOptions} options
   * @param {AbortSignal} clientClosed
   */
  static async open(client, key, value, options, clientClosed) {
    checkOptions(options, ["ttl", "wait", "signal"]);
    const { ttl = 10_000, wait = Infinity, signal } = options;
    checkTtl(ttl);
    checkWait(wait);
    const registration = new Registration(client, key, value, ttl);
    await registration.#enter(wait, signal, clientClosed);
    return registration;
  }

  /** Deletes the key. During an outage this returns early, as `Lease.release` does. */
  async close() {
    this.#closed.abort();
    await this.#running;
    await Promise.all(this.#leases.map((lease) => lease.release()));
  }

  [Symbol.asyncDispose]() {
    return this.close();
  }

  /**
   * @param {number} wait
   * @param {AbortSignal | undefined} signal
   * @param {AbortSignal} clientClosed
   */
  async #enter(wait, signal, clientClosed) {
    onAbort(this.#closed.signal, link(this.#closed, clientClosed));
    const unlink = link(this.#closed, signal);
    const cancelTimer = startTimer(Math.max(wait, JOIN_MS), () => {
      const message = `${this.#title} was not written within ${wait} ms`;
      this.#closed.abort(new DOMException(message, "TimeoutError"));
    });
    try {
      this.#running = this.#keep(await this.#write());
    } catch (error) {
      const leaving = this.close();
      if (this.#client.state === "connected") await waitAtMost(LEAVE_MS, leaving);
      throw error;
    } finally {
      cancelTimer();
      unlink();
    }
  }

  /** @param {Lease} lease the one that has the key */
  async #keep(lease) {
    const { signal } = this.#closed;
    let hasWarned = false;
    await this.#untilLost(lease);
    while (!signal.aborted) {
      try {
        await this.#untilLost(await this.#write());
        hasWarned = false;
      } catch (error) {
        if (signal.aborted) return;
        if (!hasWarned) warnerOf.get(this.#client)?.(`${this.#title} is refused: ${error}`);
        hasWarned = true;
        await sleep(REFUSED_MS, signal);
      }
    }
  }

  /** @param {Lease} lease */
  async #untilLost(lease) {
    const either = new AbortController();
    const unlink = link(either, lease.signal, this.#closed.signal);
    await sleep(Infinity, either.signal);
    unlink();
  }

  /** Writes the key, also through outages. Older leases end only then, so nobody sees a gap. */
  async #write() {
    const { signal } = this.#closed;
    for (;;) {
      try {
        const lease = await this.#liveLease(signal);
        await lease.put(this.#key, this.#value, { signal });
        signal.throwIfAborted();
        for (const older of this.#leases.splice(0, this.#leases.length - 1)) older.release();
        warnOfLoss(lease, `the lease of ${this.#title}`);
        return lease;
      } catch (error) {
        dismiss(error);
        signal.throwIfAborted();
        if (!isTemporary(error) && !hasCode(error, "not_found")) throw error;
      }
      await sleep(RETRY_MS, signal);
    }
  }

  /** @param {AbortSignal} signal */
  async #liveLease(signal) {
    const newest = this.#leases.at(-1);
    if (newest && !newest.isLost) return newest;
    const lease = await new Lease(this.#client, this.#ttl).begin({ signal });
    this.#leases.push(lease);
    return lease;
  }
}

refuseExtraArguments(Registration);
addDisposeFallback(Registration.prototype, Registration.prototype.close);
