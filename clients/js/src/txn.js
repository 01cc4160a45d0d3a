// Transactions: several operations that are executed together or not at all.

import { checkOptions } from "./errors.js";
import { asBytes, keysOf } from "./wire.js";

/**
 * @import { Result } from "./results.js"
 * @import { Arguments, Data, Keys } from "./wire.js"
 */
/**
 * @typedef {object} Committed The result of a transaction.
 * @property {boolean} succeeded whether all conditions held
 * @property {number} revision
 * @property {Result[]} results the result of each operation that was executed
 */

/**
 * Not `instanceof`: a `Txn` from another copy of this package must not pass for options.
 * @param {unknown} value
 * @returns {value is Txn}
 */
export function isTxn(value) {
  return typeof value === "object" && value !== null && "given" in value;
}

/**
 * Conditions, the operations to execute if all of them hold, and those to execute `otherwise`.
 *
 *     new Txn().ifValue("ann", "100").put("ann", "70").increment("bob", 30)
 */
export class Txn {
  /** @type {Arguments[]} */
  #compare = [];
  /** @type {Arguments[]} */
  #success = [];
  /** @type {Arguments[]} */
  #failure = [];
  #branch = this.#success;

  /**
   * The arguments of the request.
   * @returns {Arguments}
   */
  get given() {
    return { compare: this.#compare, success: this.#success, failure: this.#failure };
  }

  /**
   * @param {Data} key
   * @param {string} target
   * @param {string} op
   * @param {Uint8Array | number} value
   */
  #require(key, target, op, value) {
    this.#compare.push({ key: asBytes(key), target, op, [target]: value });
    return this;
  }

  /**
   * @param {string} name
   * @param {Arguments} args
   */
  #add(name, args) {
    this.#branch.push({ [name]: args });
    return this;
  }

  /**
   * Only if the key has that value. Values compare as bytes, so "9" is greater than "50".
   * @param {Data} key
   * @param {Data} value
   * @param {"=" | "!=" | "<" | ">"} [op]
   */
  ifValue(key, value, op = "=") {
    return this.#require(key, "value", op, asBytes(value));
  }

  /**
   * Only if there is no such key.
   * @param {Data} key
   */
  ifAbsent(key) {
    return this.#require(key, "version", "=", 0);
  }

  /**
   * Only if there is such a key.
   * @param {Data} key
   */
  ifPresent(key) {
    return this.#require(key, "version", ">", 0);
  }

  /**
   * Only if the key was last written at that revision.
   * @param {Data} key
   * @param {number} modRevision
   */
  ifUnchanged(key, modRevision) {
    return this.#require(key, "mod_revision", "=", modRevision);
  }

  /**
   * Only if the key was created at that revision, and still exists.
   * @param {Data} key
   * @param {number} createRevision
   */
  ifCreatedAt(key, createRevision) {
    return this.#require(key, "create_revision", "=", createRevision);
  }

  /**
   * Only if that lock, leadership or item is still held.
   * @param {{key: Uint8Array, fence: number}} lock
   */
  ifHeld({ key, fence }) {
    return this.ifCreatedAt(key, fence);
  }

  /** The operations after this are executed if a condition does not hold. */
  otherwise() {
    this.#branch = this.#failure;
    return this;
  }

  /**
   * Sets a key.
   * @param {Data} key
   * @param {Data} value
   * @param {{lease?: number}} [options]
   */
  put(key, value, options = {}) {
    checkOptions(options, ["lease"]);
    const lease = options.lease || undefined;
    return this.#add("put", { key: asBytes(key), value: asBytes(value), lease });
  }

  /**
   * Adds bytes at the end of a value.
   * @param {Data} key
   * @param {Data} value
   */
  append(key, value) {
    return this.#add("append", { key: asBytes(key), value: asBytes(value) });
  }

  /**
   * Adds to a decimal number.
   * @param {Data} key
   * @param {number | bigint} [by]
   */
  increment(key, by = 1) {
    return this.#add("increment", { key: asBytes(key), by });
  }

  /**
   * Deletes a key.
   * @param {Data} key
   */
  delete(key) {
    return this.#add("delete", { key: asBytes(key) });
  }

  /**
   * Deletes a range of keys.
   * @param {Keys} keys
   */
  deleteRange(keys) {
    return this.#add("delete_range", keysOf(keys));
  }

  /**
   * Reads a key as the earlier operations left it.
   * @param {Data} key
   */
  get(key) {
    return this.#add("get", { key: asBytes(key) });
  }

  /**
   * Adds a nested transaction with its own conditions.
   * @param {Txn} txn
   */
  transaction(txn) {
    return this.#add("transaction", txn.given);
  }
}
