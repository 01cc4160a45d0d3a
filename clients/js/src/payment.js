// The one transaction that `Client.spend` sends.
//
// It compares bytes, which nodes of every version can. A negative number sorts before "0", so the
// transaction subtracts first, and undoes that if the result is negative.

import { Txn } from "./txn.js";
import { asBytes } from "./wire.js";

/** @import { Arguments, Data } from "./wire.js" */

/**
 * The arguments of the request. In both branches, the last operation is a transaction that succeeds
 * exactly if the balance is short.
 * @param {Data} key
 * @param {number | bigint} amount
 * @param {Txn} txn
 * @returns {Arguments}
 */
export function payment(key, amount, txn) {
  if (!(typeof amount === "bigint" || Number.isSafeInteger(amount)) || amount < 0) {
    throw new RangeError(`an amount must be a whole number, 0 or more, not ${amount}`);
  }
  const { compare, success, failure } = txn.given;
  const undo = new Txn().ifValue(key, asBytes("0"), "<").increment(key, amount).given;
  return {
    compare: [...compare, ...new Txn().ifPresent(key).given.compare],
    success: [
      { increment: { key: asBytes(key), by: -amount } },
      { transaction: { ...undo, failure: success } },
    ],
    failure: [{ transaction: { compare, success: [], failure } }],
  };
}
