// An item of a queue, from its claim until it is acknowledged or given back.

import { CALL_OPTIONS } from "./caller.js";
import { dismiss } from "./calls.js";
import { Lost, checkOptions } from "./errors.js";
import { RELEASE_WAIT_MS } from "./lease.js";
import { sessionOf } from "./list.js";
import { Lock } from "./lock.js";
import { expectEnd } from "./loss.js";
import { addDisposeFallback } from "./platform.js";
import { refuseExtraArguments } from "./strict.js";
import { transactWithTtl, ttlOfDelay } from "./ttl.js";
import { Txn } from "./txn.js";
import { waitAtMost } from "./waiting.js";
import { asBytes } from "./wire.js";

/**
 * @import { Lease } from "./lease.js"
 * @import { Options } from "./store.js"
 * @import { Committed } from "./txn.js"
 * @import { Entry } from "./wire.js"
 */

export const NUMBER_DIGITS = 19;
export const TAKER = "/taker";
/** The value of a claim that only makes its item wait. */
export const DELAYED = "delayed";

/** An item that this program has taken. It returns to the queue unless it is acknowledged. */
export class Taken extends Lock {
  #retryDelay;
  /** @type {Promise<void> | undefined} */
  #ending;

  /**
   * @param {Lease} lease
   * @param {Entry} entry
   * @param {number} fence
   * @param {number} [retryDelay]
   */
  constructor(lease, entry, fence, retryDelay = 0) {
    super(lease, asBytes(entry.name + TAKER), fence);
    this.#retryDelay = retryDelay;
    this.entry = entry;
    /** How often the item has been taken, including this time. */
    this.attempts = entry.version - 1;
    /** The number that `Queue.put` returned. */
    this.number = Number(entry.name.slice(-NUMBER_DIGITS));
  }

  /** @returns {Uint8Array} */
  get value() {
    return this.entry.value;
  }

  get text() {
    return this.entry.text;
  }

  json() {
    return this.entry.json();
  }

  /**
   * Removes the item and executes the transaction, both or neither. Throws `Lost` if the claim has
   * ended. After any error the item is either done or back in the queue.
   * @param {Txn} [txn] the item is removed even if its conditions are false
   * @param {Options} [options]
   * @returns {Promise<Committed>}
   */
  async acknowledge(txn = new Txn(), options = {}) {
    checkOptions(options, CALL_OPTIONS);
    const reportLoss = expectEnd(this.lease);
    const wasReleased = this.signal.aborted;
    let isDone = false;
    try {
      const both = new Txn().delete(this.entry.key).delete(this.key).transaction(txn);
      const { revision, results: [, , inner] } = await this.transaction(both, options);
      isDone = true;
      return { succeeded: inner.succeeded, revision, results: inner.results };
    } catch (error) {
      if (error instanceof Lost && !wasReleased) reportLoss();
      throw error;
    } finally {
      await this.release(isDone ? { delay: 0 } : {});
      // The claim is gone because this call has deleted it.
      if (isDone) this.wasLost = false;
    }
  }

  /**
   * Gives the item back, unless it was acknowledged. It is safe to call this twice.
   * @param {{delay?: number}} [options] how many milliseconds pass before it can be taken again;
   *   by default, the queue's `retryDelay`
   */
  async release(options = {}) {
    checkOptions(options, ["delay"]);
    const ttl = ttlOfDelay(options.delay ?? this.#retryDelay);
    this.#ending ??= ttl === 0 || this.isLost ? super.release() : this.#releaseWithDelay(ttl);
    await this.#ending;
  }

  /** @param {number} ttl */
  async #releaseWithDelay(ttl) {
    const reportLoss = expectEnd(this.lease);
    // Overwriting the claim would keep its `createRevision`, and so this worker's fence, valid.
    const replaceClaim = (/** @type {number} */ lease) => {
      return new Txn().ifHeld(this).delete(this.key).put(this.key, DELAYED, { lease }).given;
    };
    /** @type {boolean | undefined} */
    let wasHeld;
    // Writes keep their order, so the release follows the delay, also after an outage.
    const { client } = this.lease;
    const delay = () => transactWithTtl(client, { ttl, deadline: Infinity }, replaceClaim);
    const delaying = (sessionOf.get(client)?.blocks?.outside(delay) ?? delay())
      .then(({ succeeded }) => (wasHeld = succeeded), dismiss);
    const limitMs = Math.min(this.lease.ttl, RELEASE_WAIT_MS);
    await Promise.all([waitAtMost(limitMs, delaying), super.release()]);
    this.wasLost = wasHeld === false;
    if (this.wasLost) reportLoss();
  }
}

refuseExtraArguments(Taken, { acknowledge: 2, release: 1 });
addDisposeFallback(Taken.prototype, Taken.prototype.release);
