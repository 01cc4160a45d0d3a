// Work queues, shared with the clients in other languages.
//
// `queue/NAME` counts the items, and `queue/NAME/NUMBER` is an item. A worker claims it with the
// key `queue/NAME/NUMBER/taker`, which belongs to the worker's lease. Each claim also appends
// nothing to the item, whose version so counts the attempts. A delay is a claim on a lease that
// nobody renews.

import { nameOf } from "./arguments.js";
import { CALL_OPTIONS } from "./caller.js";
import { dismiss } from "./calls.js";
import {
  Compacted, NotExecuted, checkOptions, hasCode, isTemporary, withoutDoubt,
} from "./errors.js";
import { RETRY_MS } from "./lease.js";
import { RangeReader } from "./list.js";
import { DEFAULT_HOLDER, JOIN_MS, checkWait, watchForLoss } from "./lock.js";
import { warnOfLoss, warnerOf } from "./loss.js";
import { resultOf, withForm } from "./results.js";
import { refuseExtraArguments } from "./strict.js";
import { DELAYED, NUMBER_DIGITS, TAKER, Taken } from "./taken.js";
import { checkTtl, transactWithTtl, ttlOfDelay } from "./ttl.js";
import { Txn, isTxn, optionsWithoutTxn } from "./txn.js";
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
/** @typedef {Options & {delay?: number}} ItemOptions Nobody takes the item for `delay` ms. */
/**
 * @typedef {object} QueueOptions All times are in milliseconds.
 * @property {number} [ttl] how soon a dead worker's item returns; 10,000 by default
 * @property {number} [retryDelay] how long an item that was given back waits; 0 by default
 * @property {number} [maxAttempts] how often an item is taken before it moves to `dead`
 * @property {Data} [dead] the name of the queue for such items; `NAME/dead` by default
 */

/** Small pages keep the cost of `take` independent of the backlog. */
const PAGE_KEYS = 128;
const COUNT_ATTEMPTS = 5;

/** One worker at a time has an item. Items are taken in the order in which they were put. */
export class Queue {
  #client;
  #counter;
  #prefix;
  /** The range of the items and their claims. It leaves out nested queues, such as `NAME/dead`. */
  #keys;
  #options;
  #closed;

  /**
   * `Client.queue` calls this.
   * @param {Client} client
   * @param {string} name
   * @param {QueueOptions} options
   * @param {AbortSignal} closed
   */
  constructor(client, name, options, closed) {
    this.#client = client;
    this.#counter = `queue/${name}`;
    this.#prefix = `queue/${name}/`;
    this.#keys = { start: asBytes(`${this.#prefix}0`), end: asBytes(`${this.#prefix}:`) };
    this.#options = checkedOptions(name, options);
    this.#closed = closed;
  }

  /**
   * Appends an item, and returns its number.
   * @overload
   * @param {Data} value
   * @param {ItemOptions} [options]
   * @returns {Promise<number>}
   */
  /**
   * Appends an item together with the operations of a transaction, if its conditions hold.
   * A condition that fails throws as in `Client.transaction`.
   * @overload
   * @param {Data} value
   * @param {Txn} txn
   * @param {ItemOptions} [options]
   * @returns {Promise<Queued>}
   */
  /**
   * @param {Data} value
   * @param {Txn | ItemOptions} [txnOrOptions]
   * @param {ItemOptions} [options]
   * @returns {Promise<number | Queued>}
   */
  async put(value, txnOrOptions, options) {
    const bytes = asBytes(value);
    if (isTxn(txnOrOptions)) return this.#putWith(bytes, txnOrOptions, options);
    const { delay = 0, ...rest } = checkedItemOptions(optionsWithoutTxn(txnOrOptions, options));
    if (delay !== 0) {
      return Number((await this.#putWith(bytes, new Txn(), { ...rest, delay })).number);
    }
    const { number, key } = await this.#nextItem(rest);
    await this.#client.put(key, bytes, rest);
    return number;
  }

  /**
   * @param {Uint8Array} value
   * @param {Txn} txn
   * @param {ItemOptions} [itemOptions]
   * @returns {Promise<Queued>}
   */
  async #putWith(value, txn, itemOptions) {
    const { delay = 0, ...options } = checkedItemOptions(itemOptions);
    const ttl = ttlOfDelay(delay);
    const given = structuredClone(txn.given);
    const form = txn.hasOtherwise ? undefined : "transaction";
    const { number, key } = await this.#nextItem(options);
    const request = (/** @type {number | undefined} */ lease) => {
      const adding = new Txn().put(key, value);
      if (lease) adding.put(key + TAKER, DELAYED, { lease });
      return { ...given, success: [...given.success, ...adding.given.success] };
    };
    const adding = ttl === 0
      ? this.#client.call("transaction", request(undefined), options)
      : transactWithTtl(this.#client, { ...options, ttl }, request);
    const ok = await adding.catch((error) => Promise.reject(withForm(error, form)));
    const { succeeded, revision, results } = resultOf(ok, form);
    if (!succeeded) return { succeeded, revision, results, number: null };
    return { succeeded, revision, results: results.slice(0, given.success.length), number };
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
   * How many items there are, and how many of them are taken or delayed.
   * @param {Options} [options]
   */
  async count(options = {}) {
    checkOptions(options, CALL_OPTIONS);
    for (let attempt = 1; ; attempt += 1) {
      try {
        return await this.#count(options);
      } catch (error) {
        if (!(error instanceof Compacted) || attempt === COUNT_ATTEMPTS) throw error;
      }
    }
  }

  /** @param {Options} options */
  async #count(options) {
    const counts = { item: 0, taker: 0, other: 0 };
    const keys = this.#client.scan({ ...options, ...this.#keys, keysOnly: true });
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
    const changes = this.#client.watch({ ...this.#keys, fromRevision: after + 1, signal });
    let deleted = "";
    for await (const { kind, entry: { name, version } } of changes) {
      // An acknowledged item is deleted just before its claim.
      const isGivenBack = this.#kindOf(name) === "taker" && name !== deleted + TAKER;
      // A claim writes its item too, which leaves a higher version.
      const isNew = this.#kindOf(name) === "item" && version === 1;
      if (kind === "put" ? isNew : isGivenBack) return;
      deleted = kind === "delete" ? name : "";
    }
  }

  /** @param {Options} options */
  async #takeFirstFree(options) {
    const paging = { ...options, keysOnly: true, pageKeys: PAGE_KEYS };
    const reader = new RangeReader(this.#client, this.#keys, paging);
    let lease;
    let taken = null;
    try {
      // The pages need not share a revision, because only a claim is certain.
      for await (const item of this.#freeItems(reader.entries({ atOneRevision: false }), options)) {
        if (item.version > this.#options.maxAttempts) {
          await this.#moveToDead(item.name, options);
          continue;
        }
        lease ??= await this.#client.lease({ ...options, ttl: this.#options.ttl });
        taken = await this.#claim(item.name, lease, options);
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
   * Yields the items that are not followed by a claim.
   * @param {AsyncIterable<Entry>} entries
   * @param {Options} options
   */
  async *#freeItems(entries, options) {
    let free;
    for await (const entry of entries) {
      const { name } = entry;
      if (this.#kindOf(name) === "item") {
        if (free) yield free;
        free = entry;
      } else if (name === free?.name + TAKER) {
        // Stored data needs this: a claim without a lease would never end.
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
    const { maxAttempts, retryDelay } = this.#options;
    const { given } = new Txn()
      .ifPresent(item)
      .ifAbsent(item + TAKER)
      .append(item, "")
      .get(item)
      .put(item + TAKER, DEFAULT_HOLDER, { lease: lease.number });
    if (maxAttempts < Infinity) {
      const version = maxAttempts + 1;
      given.compare.push({ key: asBytes(item), target: "version", op: "<", version });
    }
    const { succeeded, revision, results } = await this.#client.call("transaction", given, options);
    if (!succeeded) return null;
    if (lease.isLost) {
      throw new NotExecuted("timeout", "the lease ended while an item was being claimed");
    }
    warnOfLoss(lease, `the claim on ${item}`);
    const entry = new Entry(results[1].entry);
    const isLastAttempt = entry.version > maxAttempts;
    return watchForLoss(new Taken(lease, entry, revision, isLastAttempt ? 0 : retryDelay));
  }

  /**
   * Moves an item whose attempts are used up, unless another worker is quicker.
   * @param {string} item
   * @param {Options} options
   */
  async #moveToDead(item, options) {
    const entry = await this.#client.get(item, options);
    if (!entry) return;
    const { dead } = this.#options;
    const removal = new Txn().ifUnchanged(item, entry.modRevision).ifAbsent(item + TAKER);
    const queue = this.#client.queue(dead);
    const move = removal.delete(item).otherwise();
    if (!(await queue.put(entry.value, move, options)).succeeded) return;
    const message = `${item} moved to the queue "${dead}" after ${entry.version - 1} attempts`;
    warnerOf.get(this.#client)?.(message);
  }

  /** @param {string} key may belong to a queue with a longer name, such as `a/b` below `a` */
  #kindOf(key) {
    const match = /^\d{19}(\/taker)?$/.exec(key.slice(this.#prefix.length));
    if (!match) return "other";
    return match[1] ? "taker" : "item";
  }
}

refuseExtraArguments(Queue, { take: 1, count: 1 });

/**
 * @param {string} name
 * @param {QueueOptions} options
 */
function checkedOptions(name, options) {
  checkOptions(options, ["ttl", "retryDelay", "maxAttempts", "dead"]);
  const { ttl, retryDelay = 0, maxAttempts = Infinity } = options;
  const dead = nameOf(options.dead ?? `${name}/dead`);
  checkTtl(ttl);
  if (maxAttempts !== Infinity && !(Number.isSafeInteger(maxAttempts + 1) && maxAttempts >= 1)) {
    throw new RangeError(`maxAttempts must be a whole number, 1 or more, not ${maxAttempts}`);
  }
  if (options.dead !== undefined && options.maxAttempts === undefined) {
    throw new TypeError("`dead` needs `maxAttempts`");
  }
  if (dead === name) throw new TypeError("`dead` must name another queue");
  return { ttl, retryDelay: ttlOfDelay(retryDelay), maxAttempts, dead };
}

/** @param {ItemOptions} [options] */
function checkedItemOptions(options = {}) {
  checkOptions(options, ["deadline", "signal", "delay"]);
  return options;
}
