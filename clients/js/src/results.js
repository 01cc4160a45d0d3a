// The results of transactions, and of the calls that are made of one.

import { NotExecuted, Unknown } from "./errors.js";
import { Entry } from "./wire.js";

/**
 * @import { Form } from "./errors.js"
 * @import { Committed } from "./txn.js"
 * @import { Arguments } from "./wire.js"
 */
/**
 * @typedef {object} Fields The result of an operation has only the fields of its kind.
 * @property {ResultEntry} entry of `get`; null if the key does not exist
 * @property {number} number of `increment`; a `bigint` if a number would not be exact
 * @property {number} length of `append`
 * @property {number} deleted of `delete` and `deleteRange`
 * @property {boolean} succeeded of a nested transaction
 * @property {Result[]} results of a nested transaction
 * @property {number} revision
 */
/** @typedef {Fields & Arguments} Result */

/** An `Entry` that also has the field names of docs/reference/protocol.md. */
export class ResultEntry extends Entry {
  /** @param {Arguments} row */
  constructor(row) {
    super(row);
    this.create_revision = this.createRevision;
    this.mod_revision = this.modRevision;
  }
}

/**
 * @param {Arguments} ok a node's answer to a transaction
 * @returns {Committed}
 */
export function committed({ succeeded, revision, results }) {
  return { succeeded, revision, results: results?.map(withEntries) };
}

/**
 * @param {Arguments} result
 * @returns {Arguments}
 */
function withEntries(result) {
  if (result.results) return { ...result, results: result.results.map(withEntries) };
  return result.entry ? { ...result, entry: new ResultEntry(result.entry) } : result;
}

/**
 * @param {Committed} outer the result of the transaction that `payment` makes
 * @returns {Committed}
 */
function spent({ succeeded, revision, results }) {
  const inner = results[results.length - 1];
  if (!inner.succeeded) return { succeeded, revision, results: inner.results };
  const message = "the balance is too small or missing: nothing was paid";
  throw new NotExecuted("insufficient_balance", message);
}

/**
 * Makes `resolve` give the result of the call, and not that of the transaction inside it.
 * @param {unknown} error
 * @param {Form | undefined} form
 */
export function withForm(error, form) {
  if (form && error instanceof Unknown) error.form = form;
  return error;
}

/**
 * The result of a call that was sent as a transaction. Every object is true in an `if`, so a
 * failure that the caller has not prepared for is thrown.
 * @param {Arguments} ok
 * @param {Form | undefined} form
 * @returns {Committed}
 */
export function resultOf(ok, form) {
  const done = form?.startsWith("spend") ? spent(committed(ok)) : committed(ok);
  const hasHeld = done.succeeded && (form !== "lock" || done.results[0].succeeded);
  if (hasHeld || !form || form === "spend otherwise") return done;
  const advice = "end the `Txn` with `otherwise()` to get `succeeded: false` instead";
  throw new NotExecuted("condition_failed", `a condition is false, so nothing was done: ${advice}`);
}

/**
 * What `resolve` returns for a write that was executed.
 * @param {Arguments} ok
 * @param {Form | undefined} form
 * @returns {Arguments}
 */
export function resolved(ok, form) {
  if (form === "increment") return ok.results.at(-1);
  return ok.results ? resultOf(ok, form) : ok;
}
