// Checks and converts the arguments of the client's methods.

import { CALL_OPTIONS } from "./caller.js";
import { checkOptions } from "./errors.js";
import { Txn } from "./txn.js";
import { Entry, asBytes } from "./wire.js";

/** @import { Arguments, Data } from "./wire.js" */

/**
 * @param {{prefix: Data}} options
 * @param {string[]} others
 * @returns {Arguments}
 */
export function prefixOf(options, ...others) {
  checkOptions(options, ["prefix", ...CALL_OPTIONS, ...others]);
  return { prefix: asBytes(options.prefix) };
}

/**
 * @param {Data} key
 * @param {Data | Entry | null} expected
 */
export function onlyIf(key, expected) {
  if (expected instanceof Entry) return new Txn().ifUnchanged(key, expected.modRevision);
  return expected === null ? new Txn().ifAbsent(key) : new Txn().ifValue(key, expected);
}

/**
 * @param {Data | Entry | null} expected
 * @returns {Arguments | null}
 */
export function expectation(expected) {
  if (expected instanceof Entry) return { mod_revision: expected.modRevision };
  return expected === null ? null : { value: asBytes(expected) };
}

/**
 * Lets a method copy its arguments at once, yet report mistakes at the first `next`.
 * @template T
 * @param {() => AsyncGenerator<T, void>} start
 * @returns {AsyncGenerator<T, void>}
 */
export function deferErrors(start) {
  try {
    return start();
  } catch (error) {
    return (async function* () {
      yield await Promise.reject(error);
    })();
  }
}
