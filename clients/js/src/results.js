// The results of transactions, and of the calls that are made of one.

import { Unknown } from "./errors.js";
import { Entry } from "./wire.js";

/**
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
/**
 * @typedef {Committed & {isShort: boolean}} Spent `succeeded` means paid. `isShort` means that the
 *   conditions held, but the balance did not suffice.
 */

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
 * @returns {Spent}
 */
export function spent({ succeeded: wasTried, revision, results }) {
  const inner = results[results.length - 1];
  const isShort = inner.succeeded;
  const succeeded = wasTried && !isShort;
  return { succeeded, isShort, revision, results: isShort ? [] : inner.results };
}

/**
 * Makes `resolve` give the result of the call, and not that of the transaction inside it.
 * @param {unknown} error
 * @param {Unknown["form"]} form
 */
export function withForm(error, form) {
  if (form && error instanceof Unknown) error.form = form;
  return error;
}

/**
 * What `resolve` returns for a write that was executed.
 * @param {Arguments} ok
 * @param {Unknown["form"]} form
 * @returns {Arguments}
 */
export function resolved(ok, form) {
  if (form === "increment") return ok.results.at(-1);
  if (form === "spend") return spent(committed(ok));
  return ok.results ? withEntries(ok) : ok;
}
