// Writes and transactions, and the outcomes of those that were unknown.

import { expectation, onlyIf } from "./arguments.js";
import { CALL_OPTIONS, Caller } from "./caller.js";
import { NotExecuted, Unknown, checkOptions, errorFrom, hasCode } from "./errors.js";
import { resolved, transact, withForm } from "./results.js";
import { refuseExtraArguments } from "./strict.js";
import { lifetimeOf } from "./ttl.js";
import { keysToDelete } from "./txn.js";
import { asBytes, asField } from "./wire.js";

/**
 * @import { Session } from "./session.js"
 * @import { Committed, DeletedKeys, Txn } from "./txn.js"
 * @import { Arguments, Data, Entry } from "./wire.js"
 */
/** @typedef {"linearizable" | "lease" | "stale"} Consistency */
/**
 * @typedef {object} Options
 * @property {number} [deadline] how long the call may take, in milliseconds
 * @property {AbortSignal} [signal] ends the call
 */
/**
 * @typedef {object} Lifetime When a key is deleted; by default, never.
 * @property {number} [lease] when the lease with this number ends
 * @property {number} [ttl] after this many milliseconds, at least 1,000
 */
/** @typedef {Options & Lifetime} PutOptions */

const TTL_OPTIONS = [...CALL_OPTIONS, "ttl"];
const PUT_OPTIONS = [...CALL_OPTIONS, "lease", "ttl"];

/** Each method checks and copies its arguments before it returns. */
export class Store extends Caller {
  #session;

  /** @param {{session: Session, deadline: number}} opened */
  constructor(opened) {
    super(opened);
    this.#session = opened.session;
  }

  /**
   * Sets a key.
   *
   * With `ttl`, the key gets a lease of its own, which ends when the key is overwritten or deleted.
   * Such a write is one request, also inside a transaction.
   * @param {Data} key
   * @param {Data} value
   * @param {PutOptions} [options]
   * @returns {Promise<number>} the revision of the write
   */
  async put(key, value, options = {}) {
    checkOptions(options, PUT_OPTIONS);
    const { deadline = this.deadline, signal } = options;
    const { lease, ttl_ms } = lifetimeOf(options);
    const args = { key: asField(key), value: asField(value), lease, ttl_ms };
    return (await this.#session.call("put", args, deadline, signal)).revision;
  }

  /**
   * Adds bytes to the end of a value.
   * @param {Data} key
   * @param {Data} value
   * @param {Options} [options]
   * @returns {Promise<number>} the new length
   */
  async append(key, value, options) {
    const args = { key: asField(key), value: asField(value) };
    return (await this.call("append", args, options)).length;
  }

  /**
   * Adds to a decimal number.
   *
   * The numbers are signed 64-bit integers. Later increments do not extend an expiry.
   * @param {Data} key
   * @param {number | bigint} [by]
   * @param {Options & {ttl?: number}} [options] if the key has no expiry yet, it is deleted
   *   after `ttl` milliseconds
   * @returns {Promise<number | bigint>} the sum; a `bigint` if a number would not be exact
   */
  async increment(key, by = 1, options = {}) {
    checkOptions(options, TTL_OPTIONS);
    const { deadline = this.deadline, signal } = options;
    const args = { key: asField(key), by, ttl_ms: lifetimeOf(options).ttl_ms };
    return (await this.#session.call("increment", args, deadline, signal)).number;
  }

  /**
   * The milliseconds until a key expires: `Infinity` if it never does, and null if it is absent.
   * @param {Data} key
   * @param {Options} [options]
   * @returns {Promise<number | null>}
   */
  async ttl(key, options) {
    const lease = await unlessAbsent(this.call("ttl", { key: asField(key) }, options));
    return lease && (lease.left_ms ?? Infinity);
  }

  /**
   * Starts a key's time to live again, and returns whether the key exists.
   *
   * Watches see a touch as a put.
   * @param {Data} key
   * @param {Options & {ttl?: number}} [options] by default, the key keeps the `ttl` that it has
   */
  async touch(key, options = {}) {
    checkOptions(options, TTL_OPTIONS);
    const { deadline, signal } = options;
    const args = { key: asField(key), ttl_ms: lifetimeOf(options).ttl_ms };
    return (await unlessAbsent(this.call("touch", args, { deadline, signal }))) !== null;
  }

  /**
   * Deletes a key, and returns whether it existed.
   * @param {Data} key
   * @param {Options} [options]
   */
  async delete(key, options) {
    return (await this.call("delete", { key: asField(key) }, options)).deleted === 1;
  }

  /**
   * Deletes a range of keys at one revision. No bound may be empty or undefined.
   * @param {DeletedKeys & Options} options
   * @returns {Promise<number>} the number of deleted keys
   */
  async deleteRange(options) {
    const keys = keysToDelete(options, CALL_OPTIONS);
    const { deadline, signal } = options;
    return (await this.call("delete_range", keys, { deadline, signal })).deleted;
  }

  /**
   * Sets a key if it is as expected, and returns whether it was.
   * @param {Data} key
   * @param {Data} value
   * @param {Data | Entry | null} expect a value, an entry that is still current, or null for absent
   * @param {PutOptions} [options]
   * @returns {Promise<boolean>}
   */
  async putIf(key, value, expect, options = {}) {
    checkOptions(options, PUT_OPTIONS);
    const { deadline, signal, ...lifetime } = options;
    const { lease, ttl_ms } = lifetimeOf(lifetime);
    const rest = { deadline, signal };
    if (!lease && !ttl_ms) return this.#swap(key, expect, asBytes(value), rest);
    const txn = onlyIf(key, expect).put(key, value, lifetime).otherwise();
    return (await this.transaction(txn, rest)).succeeded;
  }

  /**
   * Deletes a key if it is as expected, and returns whether it was.
   * @param {Data} key
   * @param {Data | Entry} expect a value, or an entry that is still current
   * @param {Options} [options]
   */
  async deleteIf(key, expect, options) {
    return this.#swap(key, expect, null, options);
  }

  /**
   * Executes all operations of a transaction, or none. If a condition fails, throws `NotExecuted`
   * with the code `condition_failed`, unless the transaction has `otherwise()`.
   * @param {Txn} txn
   * @param {Options} [options]
   * @returns {Promise<Committed>}
   */
  async transaction(txn, options) {
    return transact(this, txn.given, txn.hasOtherwise ? undefined : "transaction", options);
  }

  /**
   * Finds out the outcome of a write that threw `Unknown`.
   * Throws the write's own error if it failed, and `Unknown` if the cluster cannot or may not say.
   *
   * An error with `mayRetry` means that the outcome is still unknown: ask again, or pass
   * `{ deadline: Infinity }`. A false condition or a short balance counts as the write's own error.
   *
   * The result has `number` for `increment` and a queue's `put`, and `swapped` for `putIf`. It has
   * `succeeded` for a transaction, and for a `putIf` with `lease` or `ttl`. For `lock.transaction`,
   * `succeeded` says whether the lock was held, and `results[0]` is the result of your transaction.
   *
   * Prefer the client that made the write: it keeps the last 4,096 replies that came too late. To
   * resolve in another process, pass on the error's `session`, `id` and `form`.
   * @param {Unknown} unknown
   * @param {Options} [options]
   * @returns {Promise<Arguments | null>} its result, or null if it will never be executed
   */
  async resolve({ session, id, form }, options = {}) {
    checkOptions(options, CALL_OPTIONS);
    if (session === 0) throw new Unknown(0, id, "no session has recorded the outcome");
    const ask = () => this.call("resolve", { session, id }, options).catch((error) => {
      if (!(error instanceof NotExecuted) || error.mayRetry) throw error;
      // The caller would take this for the write's own refusal, and repeat the write.
      throw withForm(new Unknown(session, id, `cannot ask: ${error.message}`), form);
    });
    const { state, reply } = await this.#session.resolve(session, id, ask);
    if (state === "forgotten") {
      throw new Unknown(session, id, "the cluster has forgotten the write's outcome");
    }
    if (state === "not_executed") return null;
    if (reply.error) throw errorFrom(reply.error);
    return resolved(reply.ok, form);
  }

  /**
   * The members of the cluster, each with `id`, `peer`, `client` and `role`.
   * @param {Options} [options]
   * @returns {Promise<Arguments[]>}
   */
  async members(options) {
    return (await this.call("members", {}, options)).members;
  }

  /**
   * The status of the node that this client is connected to.
   * @param {Options} [options]
   */
  async status(options) {
    return this.call("status", {}, options);
  }

  /**
   * @param {Data} key
   * @param {Data | Entry | null} expected
   * @param {Uint8Array | null} value
   * @param {Options} [options]
   * @returns {Promise<boolean>}
   */
  async #swap(key, expected, value, options) {
    const args = { key: asField(key), expect: expectation(expected), value };
    return (await this.call("compare_and_swap", args, options)).swapped;
  }
}

/** @param {Promise<Arguments>} answer */
function unlessAbsent(answer) {
  return answer.catch((error) => (hasCode(error, "not_found") ? null : Promise.reject(error)));
}

refuseExtraArguments(Caller, { call: 3, get: 2 });
refuseExtraArguments(Store, { put: 3, increment: 3, touch: 2, putIf: 4, resolve: 2 });
