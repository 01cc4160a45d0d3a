// Transactions: several operations that are executed together or not at all.

import { checkNumbers, checkOptions } from "./errors.js";
import { checkCount, refuseExtraArguments } from "./strict.js";
import { delayMs, lifetimeOf } from "./ttl.js";
import { asBytes, nameOf } from "./wire.js";

/** The key of a step's callback, which gets the step's result. It is not sent. */
export const ON_EXECUTED = Symbol.for("quorate.onExecuted");
/** The key of a step's callback, which gets the promise of its request's answer. */
export const ON_SENT = Symbol.for("quorate.onSent");
/** The key of the method with which an item makes the step that removes it. */
export const ACKNOWLEDGEMENT = Symbol.for("quorate.acknowledgement");

/** Texts such as `$1,000`, for which nobody expects byte order. An empty one is an unset amount. */
const LIKE_A_NUMBER = /^[^\p{L}\d]*(\d[\d .,_']*(e[+-]?\d+)?[^\p{L}\d]*)?$/iu;

/**
 * @import { Result } from "./results.js"
 * @import { Lifetime } from "./store.js"
 * @import { Taken } from "./taken.js"
 * @import { Arguments, Data, Keys } from "./wire.js"
 */
/**
 * @typedef {object} Committed The result of a transaction.
 * @property {boolean} succeeded whether all conditions held
 * @property {number} revision
 * @property {Result[]} results the result of each operation that was executed
 */
/**
 * @typedef {Keys & {toEnd?: boolean, all?: boolean}} DeletedKeys `toEnd: true` stands for `end`,
 *   and `all: true` selects every key.
 */

const BOUNDS = /** @type {const} */ (["key", "prefix", "start", "end"]);
const DELETE_FORMS = ["key", "prefix", "start,end", "start,toEnd", "all"];

/**
 * Checks and copies the keys of a delete. An empty or missing bound is more often a mistake than
 * a wish.
 * @param {DeletedKeys} keys
 * @param {string[]} [otherOptions] what else the object may contain
 * @returns {Arguments}
 */
export function keysToDelete(keys, otherOptions = []) {
  checkOptions(keys, [...BOUNDS, "toEnd", "all", ...otherOptions]);
  const names = BOUNDS.filter((name) => name in keys);
  const bounds = names.map((name) => /** @type {const} */ ([name, asBytes(keys[name] ?? "")]));
  const words = /** @type {const} */ (["toEnd", "all"]).filter((word) => keys[word] === true);
  const hasEmptyBound = bounds.some(([, bytes]) => bytes.length === 0);
  if (hasEmptyBound || !DELETE_FORMS.includes([...names, ...words].join())) {
    const forms = "{ prefix }, { start, end }, { start, toEnd: true } or { all: true }";
    throw new TypeError(`a delete needs bounds that are not empty or undefined: pass ${forms}`);
  }
  return keys.all === true ? { prefix: asBytes("") } : Object.fromEntries(bounds);
}

/**
 * Not `instanceof`: a `Txn` from another copy of this package must not pass for options.
 * @param {unknown} value
 * @returns {value is Txn}
 */
export function isTxn(value) {
  return typeof value === "object" && value !== null && "given" in value;
}

/**
 * The options of a call whose transaction was left out.
 * @template T
 * @param {T | undefined} inItsPlace
 * @param {T | undefined} last
 */
export function optionsWithoutTxn(inItsPlace, last) {
  if (inItsPlace && last) throw new TypeError("the argument before the options must be a `Txn`");
  return inItsPlace ?? last;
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

  constructor() {
    checkCount("new Txn", arguments, 0);
  }

  /** Whether the program expects that a condition may fail. */
  get hasOtherwise() {
    return this.#branch === this.#failure;
  }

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
   * @param {Uint8Array | number | bigint} value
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
   * Only if the key has that value. `<` and `>` compare numbers if `value` is an integer, and
   * bytes otherwise.
   *
   * Text such as `"50"` could mean either, and is refused.
   * @param {Data} key
   * @param {Data | number | bigint} value
   * @param {"=" | "!=" | "<" | ">"} [op]
   */
  ifValue(key, value, op = "=") {
    const isOrdering = op === "<" || op === ">";
    if (typeof value === "number" || typeof value === "bigint") {
      checkNumbers({ value }, "value");
      if (isOrdering) return this.#require(key, "number", op, value);
      return this.#require(key, "value", op, asBytes(String(BigInt(value))));
    }
    if (isOrdering && typeof value === "string" && LIKE_A_NUMBER.test(value)) {
      const text = JSON.stringify(value);
      const bytes = `new TextEncoder().encode(${text})`;
      const forms = `pass an integer to compare numbers, or ${bytes} to compare bytes`;
      throw new TypeError(`${text} with ${op} is ambiguous: ${forms}`);
    }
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
    checkNumbers({ modRevision }, "modRevision");
    return this.#require(key, "mod_revision", "=", modRevision);
  }

  /**
   * Only if the key was created at that revision, and still exists.
   * @param {Data} key
   * @param {number} createRevision
   */
  ifCreatedAt(key, createRevision) {
    checkNumbers({ createRevision }, "createRevision");
    return this.#require(key, "create_revision", "=", createRevision);
  }

  /**
   * Only if that lock, leadership or item is still held.
   * @param {{key: Uint8Array, fence: number}} lock
   */
  ifHeld({ key, fence }) {
    return this.ifCreatedAt(key, fence);
  }

  /** The operations after this run if a condition fails, which then does not throw. */
  otherwise() {
    this.#branch = this.#failure;
    return this;
  }

  /**
   * Sets a key.
   * @param {Data} key
   * @param {Data} value
   * @param {Lifetime} [options]
   */
  put(key, value, options = {}) {
    checkOptions(options, ["lease", "ttl"]);
    return this.#add("put", { key: asBytes(key), value: asBytes(value), ...lifetimeOf(options) });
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
   * @param {{ttl?: number}} [options] if the key has no expiry yet, it is deleted after `ttl` ms
   */
  increment(key, by = 1, options = {}) {
    checkOptions(options, ["ttl"]);
    return this.#add("increment", { key: asBytes(key), by, ttl_ms: lifetimeOf(options).ttl_ms });
  }

  /**
   * Appends an item to a queue.
   * @param {Data} queue its name
   * @param {Data} value
   * @param {{delay?: number}} [options] nobody takes the item for `delay` milliseconds
   */
  enqueue(queue, value, options = {}) {
    checkOptions(options, ["delay"]);
    const args = { queue: nameOf(queue), value: asBytes(value), delay_ms: delayMs(options.delay) };
    return this.#add("queue_put", args);
  }

  /**
   * Removes an item that this program has taken. If its claim has ended, the whole transaction
   * throws `Lost`. If this step does not run, the program still has the item.
   * @param {Taken} item
   */
  acknowledge(item) {
    this.#branch.push(item[ACKNOWLEDGEMENT]());
    return this;
  }

  /**
   * Deletes a key.
   * @param {Data} key
   */
  delete(key) {
    return this.#add("delete", { key: asBytes(key) });
  }

  /**
   * Deletes a range of keys. No bound may be empty or undefined.
   * @param {DeletedKeys} keys
   */
  deleteRange(keys) {
    return this.#add("delete_range", keysToDelete(keys));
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

refuseExtraArguments(Txn, { ifValue: 3, put: 3, increment: 3, enqueue: 3 });
