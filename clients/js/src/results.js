// The results of transactions, and of the calls that are made of one.

import { ClaimGone, Lost, NotExecuted, Unknown } from "./errors.js";
import { ON_EXECUTED, ON_SENT } from "./txn.js";
import { Entry } from "./wire.js";

/**
 * @import { Form } from "./errors.js"
 * @import { Options, Store } from "./store.js"
 * @import { Committed } from "./txn.js"
 * @import { Arguments } from "./wire.js"
 */
/**
 * @typedef {object} Fields The result of an operation has only the fields of its kind.
 * @property {ResultEntry} entry of `get`; null if the key does not exist
 * @property {number} number of `enqueue`, and of `increment`, where it is a `bigint` if a number
 *   would not be exact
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
 * Sends a transaction, and returns the result of the call that it stands for.
 * @param {Store} client
 * @param {Arguments} request
 * @param {Form | undefined} form
 * @param {Options} [options]
 * @returns {Promise<Committed>}
 */
export async function transact(client, request, form, options) {
  const answer = client.call("transaction", request, options).then(
    (ok) => (notifySteps(request, ok), ok),
    (error) => Promise.reject(lostOr(withForm(error, form))),
  );
  announceSteps(request, answer);
  return resultOf(await answer, form);
}

/**
 * Tells the items whose claims a transaction may end.
 * @param {Arguments} request
 * @param {Promise<unknown>} answer
 */
function announceSteps({ success = [], failure = [] }, answer) {
  for (const step of [...success, ...failure]) {
    if (step.transaction) announceSteps(step.transaction, answer);
    else step[ON_SENT]?.(answer);
  }
}

/**
 * Turns the refusal of a claim that has ended into `Lost`.
 * @param {unknown} error
 */
export function lostOr(error) {
  return error instanceof ClaimGone ? itemLost() : error;
}

export function itemLost() {
  return new Lost("the item is not held any more: nothing was done");
}

/**
 * Tells the items whose claims a transaction has ended.
 * @param {Arguments} request
 * @param {Arguments} ok
 */
function notifySteps({ success, failure }, { succeeded, results = [] }) {
  for (const [index, result] of results.entries()) {
    const step = (succeeded ? success : failure)[index];
    if (step?.transaction) notifySteps(step.transaction, result);
    else step?.[ON_EXECUTED]?.(result);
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
  if (result.item) return { ...result, number: result.item.number };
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
  if (ok.item) return { ...ok, succeeded: true, number: ok.item.number };
  return ok.results ? resultOf(ok, form) : ok;
}
