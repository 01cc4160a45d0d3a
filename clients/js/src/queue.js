// Work queues, shared with the clients in other languages.
//
// `queue/NAME` counts the items, and `queue/NAME/NUMBER` is an item. A worker claims it with the
// key `queue/NAME/NUMBER/taker`, which belongs to the worker's lease.

import { dismiss } from "./calls.js";
import {
  Compacted, Lost, NotExecuted, checkOptions, hasCode, isTemporary, withoutDoubt,
} from "./errors.js";
import { RETRY_MS } from "./lease.js";
import { RangeReader } from "./list.js";
import { DEFAULT_HOLDER, JOIN_MS, Lock, checkWait, watchForLoss } from "./lock.js";
import { expectEnd, warnOfLoss } from "./loss.js";
import { Txn } from "./txn.js";
import { link, sleep, startTimer } from "./waiting.js";
import { Entry, asBytes } from "./wire.js";

/**
 * @import { Client } from "./client.js"
 * @import { Options } from "./store.js"
 * @import { Lease } from "./lease.js"
 * @import { Committed } from "./txn.js"
 * @import { Data } from "./wire.js"
 */
/** @typedef {Committed & {number: number | null}} Queued `number` is null if nothing was added. */

const NUMBER_DIGITS = 19;
const TAKER = "/taker";
/** Small pages keep the cost of `take` independent of the backlog. */
const PAGE_KEYS = 128;

/** An item that this program has taken. It returns to the queue unless it is acknowledged. */
export class Taken extends Lock {
  /**
   * @param {Lease} lease
   * @param {Entry} entry
   * @param {number} fence
   */
  constructor(lease, entry, fence) {
    super(lease, asBytes(entry.name + TAKER), fence);
    this.entry = entry;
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
  async acknowledge(txn = new Txn(), options) {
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
      await this.release();
      // The claim is gone because this call has deleted it.
      if (isDone) this.wasLost = false;
    }
  }
}

/** One worker at a time has an item. Items are taken in the order in which they were put. */
export class Queue {
  #client;
  #counter;
  #prefix;
  #ttl;
  #closed;

  /**
   * `Client.queue` calls this.
   * @param {Client} client
   * @param {string} name
   * @param {number | undefined} ttl
   * @param {AbortSignal} closed
   */
  constructor(client, name, ttl, closed) {
    this.#client = client;
    this.#counter = `queue/${name}`;
    this.#prefix = `queue/${name}/`;
    this.#ttl = ttl;
    this.#closed = closed;
  }

  /**
   * Appends an item, and returns its number.
   * @overload
   * @param {Data} value
   * @param {Options} [options]
   * @returns {Promise<number>}
   */
  /**
   * Appends an item together with the operations of a transaction, if its conditions hold.
   * @overload
   * @param {Data} value
   * @param {Txn} txn
   * @param {Options} [options]
   * @returns {Promise<Queued>}
   */
  /**
   * @param {Data} value
   * @param {Txn | Options} [txnOrOptions]
   * @param {Options} [options]
   * @returns {Promise<number | Queued>}
   */
  async put(value, txnOrOptions, options) {
    const bytes = asBytes(value);
    // Not `instanceof`: a `Txn` from another copy of this package must not pass for options.
    if (txnOrOptions instanceof Object && "given" in txnOrOptions) {
      return this.#putWith(bytes, txnOrOptions, options);
    }
    const { number, key } = await this.#nextItem(txnOrOptions ?? options);
    await this.#client.put(key, bytes, txnOrOptions ?? options);
    return number;
  }

  /**
   * @param {Uint8Array} value
   * @param {Txn} txn
   * @param {Options} [options]
   * @returns {Promise<Queued>}
   */
  async #putWith(value, txn, options) {
    const both = structuredClone(txn.given);
    const { number, key } = await this.#nextItem(options);
    both.success.push({ put: { key: asBytes(key), value } });
    const { succeeded, revision, results } = await this.#client.call("transaction", both, options);
    if (!succeeded) return { succeeded, revision, results, number: null };
    return { succeeded, revision, results: results.slice(0, -1), number };
  }

  /** @param {Options} [options] */
  async #nextItem(options) {
    const number = await this.#client.increment(this.#counter, 1, options).catch((error) => {
      throw withoutDoubt(dismiss(error), this.#client, "the item was not added");
    });
    if (number < 0) {
      throw new NotExecuted("bad_request", `the counter ${this.#counter} is negative`);
    }
    const key = this.#prefix + String(number).padStart(NUMBER_DIGITS, "0");
    return { number: Number(number), key };
  }

  /**
   * Takes the first free item. Waits for one, also through outages.
   * @overload
   * @param {Options & {wait?: undefined}} [options]
   * @returns {Promise<Taken>}
   */
  /**
   * Takes the first free item, or returns null if there is none within `wait` milliseconds.
   * @overload
   * @param {Options & {wait?: number}} options
   * @returns {Promise<Taken | null>}
   */
  /** @param {Options & {wait?: number}} [options] */
  async take(options = {}) {
    checkOptions(options, ["wait", "signal", "deadline"]);
    const { wait = Infinity, deadline = this.#client.deadline, signal } = options;
    checkWait(wait);
    if (wait === 0) return (await this.#takeFirstFree({ deadline, signal })).taken;
    const endsAt = performance.now() + wait;
    const stop = new AbortController();
    const unlink = link(stop, signal, this.#closed);
    const cancelTimer = startTimer(wait, () => stop.abort());
    try {
      do {
        const leftMs = Math.min(deadline, Math.max(endsAt - performance.now(), JOIN_MS));
        const taken = await this.#takeOrWait({ deadline: leftMs, signal }, stop.signal);
        if (taken) return taken;
      } while (!stop.signal.aborted);
      signal?.throwIfAborted();
      this.#closed.throwIfAborted();
      return null;
    } finally {
      cancelTimer();
      unlink();
    }
  }

  /**
   * How many items there are, and how many of them are taken.
   * @param {Options} [options]
   */
  async count(options) {
    const counts = { item: 0, taker: 0, other: 0 };
    const keys = this.#client.scan({ ...options, prefix: this.#prefix, keysOnly: true });
    for await (const { name } of keys) counts[this.#kindOf(name)] += 1;
    return { items: counts.item, taken: counts.taker };
  }

  /**
   * @param {Options} options
   * @param {AbortSignal} stop ends the waiting, but not a claim
   */
  async #takeOrWait(options, stop) {
    try {
      const { taken, revision } = await this.#takeFirstFree(options);
      if (taken) return taken;
      await this.#waitForItem(revision, stop);
    } catch (error) {
      this.#closed.throwIfAborted();
      if (error instanceof Compacted || hasCode(error, "not_found")) return null;
      // An outage must not look like an empty queue.
      if (stop.aborted || !isTemporary(error)) throw error;
      await sleep(RETRY_MS);
      if (stop.aborted) throw options.signal?.reason ?? error;
    }
    return null;
  }

  /**
   * @param {number} after a revision at which no item was free
   * @param {AbortSignal} signal
   */
  async #waitForItem(after, signal) {
    const changes = this.#client.watch({ prefix: this.#prefix, fromRevision: after + 1, signal });
    let previous = "";
    for await (const { kind, entry: { name } } of changes) {
      // An acknowledged item is deleted just before its claim.
      const isGivenBack = this.#kindOf(name) === "taker" && name !== previous + TAKER;
      if (kind === "put" ? this.#kindOf(name) === "item" : isGivenBack) return;
      previous = name;
    }
  }

  /** @param {Options} options */
  async #takeFirstFree(options) {
    const keys = { prefix: asBytes(this.#prefix) };
    const paging = { ...options, keysOnly: true, pageKeys: PAGE_KEYS };
    const reader = new RangeReader(this.#client, keys, paging);
    let lease;
    let taken = null;
    try {
      for await (const item of this.#freeItems(reader.scan(), options)) {
        lease ??= await this.#client.lease({ ...options, ttl: this.#ttl });
        taken = await this.#claim(item, lease, options);
        if (taken) break;
      }
      return { taken, revision: reader.firstRevision };
    } catch (error) {
      // The release below undoes a claim that may have been executed.
      throw withoutDoubt(dismiss(error), this.#client, "no item was taken");
    } finally {
      if (!taken) lease?.release();
    }
  }

  /**
   * Yields the keys of the items that are not followed by a claim.
   * @param {AsyncIterable<Entry>} entries
   * @param {Options} options
   */
  async *#freeItems(entries, options) {
    let free;
    for await (const entry of entries) {
      const { name } = entry;
      if (this.#kindOf(name) === "item") {
        if (free) yield free;
        free = name;
      } else if (name === free + TAKER) {
        // Older nodes accepted claims without a lease, which would never end.
        if (entry.lease === 0) await this.#client.deleteIf(name, entry, options);
        else free = undefined;
      }
    }
    if (free) yield free;
  }

  /**
   * @param {string} item
   * @param {Lease} lease
   * @param {Options} options
   */
  async #claim(item, lease, options) {
    const claim = new Txn().ifPresent(item).ifAbsent(item + TAKER).get(item);
    claim.put(item + TAKER, DEFAULT_HOLDER, { lease: lease.number });
    const { succeeded, revision, results } = await this.#client.transaction(claim, options);
    if (!succeeded) return null;
    if (lease.isLost) {
      throw new NotExecuted("timeout", "the lease ended while an item was being claimed");
    }
    warnOfLoss(lease, `the claim on ${item}`);
    return watchForLoss(new Taken(lease, new Entry(results[0].entry), revision));
  }

  /** @param {string} key may belong to a queue with a longer name, such as `a/b` below `a` */
  #kindOf(key) {
    const match = /^\d{19}(\/taker)?$/.exec(key.slice(this.#prefix.length));
    if (!match) return "other";
    return match[1] ? "taker" : "item";
  }
}
