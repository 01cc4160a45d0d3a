// Work queues. Their rules are in the nodes, so each put, take and acknowledgement is one call.

import { CALL_OPTIONS } from "./caller.js";
import { dismiss } from "./calls.js";
import {
  Unknown, checkNumbers, checkOptions, hasCode, isOutOfSpace, isTemporary, withoutDoubt,
} from "./errors.js";
import { Lease, RETRY_MS } from "./lease.js";
import { JOIN_MS, LEAVE_MS, checkWait } from "./lock.js";
import { warnerOf } from "./loss.js";
import { Stopwatch } from "./platform.js";
import { transact } from "./results.js";
import { refuseExtraArguments } from "./strict.js";
import { Taken } from "./taken.js";
import { checkTtl, delayMs } from "./ttl.js";
import { Txn, isTxn, optionsWithoutTxn } from "./txn.js";
import { onAbort, sleep, startTimer, waitAtMost } from "./waiting.js";
import { asField, nameOf, textOf } from "./wire.js";

/**
 * @import { Client } from "./client.js"
 * @import { Options } from "./store.js"
 * @import { Committed } from "./txn.js"
 * @import { Wait, Waits } from "./waits.js"
 * @import { Arguments, Data } from "./wire.js"
 */
/** @typedef {Committed & {number: number | null}} Queued `number` is null if nothing was added. */
/** @typedef {Options & {delay?: number}} ItemOptions Nobody takes the item for `delay` ms. */
/**
 * @typedef {object} QueueOptions All times are in milliseconds.
 * @property {number} [ttl] how soon a dead worker's item returns; 10,000 by default
 * @property {number} [retryDelay] how long an item that was given back waits; by default one
 *   second, doubled with each attempt up to ten minutes
 * @property {number} [maxAttempts] how often an item is taken before it moves to `dead`
 * @property {Data} [dead] the dead-letter queue, an ordinary queue; `NAME/dead` by default. An
 *   item moves there with its last error, and a warning is logged
 */
/** @typedef {"ready" | "taken" | "delayed"} ItemState */
/**
 * @typedef {object} ListedItem An item as `Queue.items` saw it.
 * @property {number} number
 * @property {ItemState} state
 * @property {Uint8Array} value
 * @property {string} text
 * @property {number} attempts how often it has been taken
 * @property {string | null} lastError
 * @property {Date | null} due when a delayed item becomes ready
 */

const TAKE_OPTIONS = ["wait", "signal", "deadline"];
/** The pause before a take that a full store has refused is made again. */
const FULL_MS = 500;

/** @type {WeakMap<Client, Set<Promise<unknown>>>} Claims under way, and those being undone. */
const openClaims = new WeakMap();

/**
 * Gives the claims that are under way a moment to return their items. `Client.close` calls this.
 * @param {Client} client
 */
export async function endClaims(client) {
  const claims = openClaims.get(client);
  if (claims?.size && client.state === "connected") {
    await waitAtMost(LEAVE_MS, Promise.allSettled(claims));
  }
}

/** One worker at a time has an item. Items are taken in the order in which they were put. */
export class Queue {
  #client;
  #waits;
  #name;
  #retries;
  #take;
  #claims;
  #closed;

  /**
   * `Client.queue` calls this.
   * @param {Client} client
   * @param {Waits} waits
   * @param {string} name
   * @param {QueueOptions} options
   * @param {AbortSignal} closed
   */
  constructor(client, waits, name, options, closed) {
    this.#client = client;
    this.#waits = waits;
    this.#name = name;
    this.#retries = retriesOf(name, options);
    this.#take = { queue: name, ttl_ms: options.ttl ?? 10_000, ...this.#retries };
    this.#claims = openClaims.getOrInsertComputed(client, () => new Set());
    this.#closed = closed;
  }

  /**
   * Appends an item, and returns its number.
   *
   * With a `Txn`, the item is added together with the transaction, and only if its conditions hold.
   * The call then ends as `Client.transaction` does, and the result also has the item's `number`.
   * With `otherwise()`, that is null if a condition fails.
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
    const hasTxn = isTxn(txnOrOptions);
    const itemOptions = (hasTxn ? options : optionsWithoutTxn(txnOrOptions, options)) ?? {};
    checkOptions(itemOptions, [...CALL_OPTIONS, "delay"]);
    const { delay, deadline, signal } = itemOptions;
    const args = { queue: this.#name, value: asField(value), delay_ms: delayMs(delay) };
    if (!hasTxn) {
      return (await this.#client.call("queue_put", args, { deadline, signal })).item.number;
    }
    const { given, hasOtherwise } = txnOrOptions;
    const request = { ...given, success: [...given.success, { queue_put: args }] };
    const form = hasOtherwise ? undefined : "transaction";
    const done = await transact(this.#client, request, form, { deadline, signal });
    return { ...done, number: (done.succeeded ? done.results.pop()?.number : null) ?? null };
  }

  /**
   * Takes the first ready item. Waits for one, also through outages.
   *
   * Returns null at the end of `wait`. While a full store refuses claims, this warns and tries
   * again. At the end of `wait` it then throws that refusal, as it throws the error of an outage. A
   * `take` that is aborted gives its item back without counting an attempt.
   * @overload
   * @param {Options & {wait?: undefined}} [options]
   * @returns {Promise<Taken>}
   */
  /**
   * Takes the first ready item, or returns null if there is none within `wait` milliseconds.
   * @overload
   * @param {Options & {wait?: number}} options
   * @returns {Promise<Taken | null>}
   */
  /** @param {Options & {wait?: number}} [options] */
  async take(options = {}) {
    checkOptions(options, TAKE_OPTIONS);
    const { wait = Infinity, deadline = this.#client.deadline, signal } = options;
    checkWait(wait);
    if (wait === 0) return await this.#takeReady({ deadline, signal });
    const endsAt = performance.now() + wait;
    let hasWarned = false;
    for (;;) {
      try {
        // A take that is under way at the end of `wait` gets the time to finish.
        const leftMs = Math.min(deadline, Math.max(endsAt - performance.now(), JOIN_MS));
        const item = await this.#takeReady({ deadline: leftMs, signal });
        if (item || !(await this.#waitForItem(endsAt, signal))) return item;
      } catch (error) {
        this.#closed.throwIfAborted();
        if (!isTemporary(error)) throw error;
        const isFull = isOutOfSpace(error);
        if (isFull && !hasWarned) this.#warn(`waits for space: ${error}`);
        hasWarned ||= isFull;
        await sleep(Math.min(isFull ? FULL_MS : RETRY_MS, endsAt - performance.now()), signal);
        // Neither an outage nor a full store must look like an empty queue.
        if (performance.now() >= endsAt) throw error;
      }
    }
  }

  /**
   * Handles one item after another, until the signal is aborted. Then it throws its reason.
   * An item is acknowledged when the handler returns, together with the `Txn` that it may return.
   * If the handler throws, the item is given back with that error, and a warning is logged.
   *
   * The acknowledgement and the next take are one request. This goes on through outages. For
   * several workers, call it several times.
   * @param {(item: Taken) => unknown} handler
   * @param {{signal?: AbortSignal}} [options] a handler that has begun runs to its end
   * @returns {Promise<never>}
   */
  async work(handler, options = {}) {
    checkOptions(options, ["signal"]);
    if (typeof handler !== "function") throw new TypeError("`handler` must be a function");
    const { signal } = options;
    /** @type {Taken | null} */
    let next = null;
    for (;;) {
      if (signal?.aborted) await next?.releaseUntried();
      signal?.throwIfAborted();
      /** @type {Taken} */
      const item = next ?? (await this.take({ signal }));
      next = null;
      try {
        const result = await handler(item);
        const txn = isTxn(result) ? result : new Txn();
        if (Taken.hasEnded(item)) continue;
        if (signal?.aborted) await item.acknowledge(txn);
        else next = await this.#acknowledgeAndTake(item, txn);
      } catch (error) {
        this.#warn(`failed at item ${item.number}, attempt ${item.attempts}: ${error}`);
        await item.release({ error });
      }
    }
  }

  /**
   * Removes an item that is ready or delayed. Returns false if it is taken or gone.
   * @param {number} number
   * @param {Options} [options]
   */
  async cancel(number, options) {
    checkNumbers({ number }, "number");
    const args = { queue: this.#name, number };
    return (await this.#client.call("queue_remove", args, options)).item?.state === "removed";
  }

  /**
   * How many items there are, and how many of them are taken or delayed.
   * @param {Options} [options]
   */
  async count(options) {
    const { ready, taken, delayed } = await this.counts(options);
    return { items: ready + taken + delayed, taken: taken + delayed };
  }

  /**
   * How many items are in each state.
   * @param {Options} [options]
   * @returns {Promise<Record<ItemState, number>>}
   */
  async counts(options) {
    const { queues } = await this.#client.call("queues", { queue: this.#name }, options);
    const [{ ready = 0, taken = 0, delayed = 0 }] = queues;
    return { ready, taken, delayed };
  }

  /**
   * Yields the items by number, and takes none. Each page shows the queue as it is then.
   * @param {Options & {state?: ItemState}} [options]
   * @returns {AsyncGenerator<ListedItem, void>}
   */
  async *items(options = {}) {
    checkOptions(options, [...CALL_OPTIONS, "state"]);
    const { state, ...rest } = options;
    const args = { queue: this.#name, state, values: true, after: 0 };
    for (;;) {
      const { items, more } = await this.#client.call("queue_items", args, rest);
      yield* items.map(listed);
      if (!more) return;
      args.after = items.at(-1).number;
    }
  }

  /** @param {Options} options */
  async #takeReady(options) {
    const send = () => this.#client.call("queue_take", this.#take, options);
    for (;;) {
      const { item, more } = await this.#claim(send, options);
      if (!more) return item;
    }
  }

  /**
   * @param {Taken} item
   * @param {Txn} txn
   */
  async #acknowledgeAndTake(item, txn) {
    const send = async () => {
      const { succeeded, results } = await Taken.remove(item, txn, [{ queue_take: this.#take }]);
      return succeeded ? results[results.length - 1] : {};
    };
    try {
      return (await this.#claim(send, {})).item;
    } catch (error) {
      const mayBeOfTake = isOutOfSpace(error) || hasCode(error, "permission_denied", "too_large");
      if (Taken.hasEnded(item) && !hasCode(error, "condition_failed")) return null;
      if (!mayBeOfTake) throw error;
      // A refusal of the next take must not cost the work that was done.
      await item.acknowledge(txn);
      return null;
    }
  }

  /**
   * @param {() => Promise<Arguments>} send makes a request, and returns the result of its take
   * @param {Options} options
   * @returns {Promise<{item: Taken | null, more?: boolean}>}
   */
  async #claim(send, options) {
    this.#closed.throwIfAborted();
    const { promise, resolve } = Promise.withResolvers();
    this.#claims.add(promise);
    const sinceSent = new Stopwatch();
    let row;
    try {
      const { item, dead, more } = await send();
      row = item;
      if (dead) this.#warn(`moved ${dead} items without attempts left to the queue for dead items`);
      this.#closed.throwIfAborted();
      const lease = new Lease(this.#client, this.#take.ttl_ms);
      const adopting = row && Lease.adopt(lease, row.lease, sinceSent, options);
      if (adopting instanceof Promise) await adopting;
      this.#claims.delete(promise);
      resolve(undefined);
      return { item: row ? new Taken(lease, this.#name, row, this.#retries) : null, more };
    } catch (error) {
      // If this fails, the claim expires by itself.
      this.#undo(row, error).catch(dismiss).then(() => resolve(this.#claims.delete(promise)));
      throw withoutDoubt(error, this.#client, "no item was taken");
    }
  }

  /**
   * Returns the item of a take that has failed, so that it loses neither time nor an attempt.
   * @param {Arguments | undefined} row the item, if the answer has arrived
   * @param {unknown} error
   */
  async #undo(row, error) {
    const options = { deadline: this.#take.ttl_ms };
    if (error instanceof Unknown) {
      const done = await this.#client.resolve(error, options).finally(() => dismiss(error));
      row = (done?.results?.at(-1) ?? done)?.item;
    }
    if (row?.state !== "taken") return;
    const args = { queue: this.#name, number: row.number, fence: row.fence, untried: true };
    await this.#client.call("queue_give_back", args, options);
  }

  /**
   * @param {number} endsAt
   * @param {AbortSignal | undefined} signal
   * @returns {Promise<boolean>} true if the node has woken this caller, and false at the end
   */
  async #waitForItem(endsAt, signal) {
    if (performance.now() >= endsAt) return false;
    this.#closed.throwIfAborted();
    const { promise, resolve, reject } = Promise.withResolvers();
    /** @type {Wait} */
    const wait = {
      args: { queue: this.#name },
      onState: (state) => state === "ready" && resolve(true),
      onError: reject,
    };
    this.#waits.start(wait);
    const cleanups = [signal, this.#closed].map((it) => onAbort(it, () => reject(it?.reason)));
    if (endsAt < Infinity) {
      cleanups.push(startTimer(endsAt - performance.now(), () => resolve(false)));
    }
    try {
      return await promise;
    } finally {
      for (const cleanup of cleanups) cleanup();
      this.#waits.end(wait);
    }
  }

  /** @param {string} text */
  #warn(text) {
    warnerOf.get(this.#client)?.(`a worker of the queue "${this.#name}" ${text}`);
  }
}

refuseExtraArguments(Queue, { take: 1, work: 2, items: 1 });

/**
 * Checks a queue's options, and returns those for failing items in the form of the protocol.
 * @param {string} name
 * @param {QueueOptions} options
 * @returns {Arguments}
 */
function retriesOf(name, options) {
  checkOptions(options, ["ttl", "retryDelay", "maxAttempts", "dead"]);
  const { ttl, retryDelay, maxAttempts = Infinity } = options;
  const dead = options.dead === undefined ? undefined : nameOf(options.dead);
  checkTtl(ttl);
  if (maxAttempts !== Infinity && !(Number.isSafeInteger(maxAttempts) && maxAttempts >= 1)) {
    throw new RangeError(`maxAttempts must be a whole number, 1 or more, not ${maxAttempts}`);
  }
  if (dead !== undefined && options.maxAttempts === undefined) {
    throw new TypeError("`dead` needs `maxAttempts`");
  }
  if (dead === name) throw new TypeError("`dead` must name another queue");
  const limit = maxAttempts < Infinity ? { max_attempts: maxAttempts, dead } : {};
  return { retry_delay_ms: delayMs(retryDelay), ...limit };
}

/**
 * @param {Arguments} row
 * @returns {ListedItem}
 */
function listed({ number, state, value = new Uint8Array(), attempts = 0, error, due_ms: dueMs }) {
  const due = dueMs ? new Date(dueMs) : null;
  return { number, state, value, text: textOf(value), attempts, lastError: error ?? null, due };
}
