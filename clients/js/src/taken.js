// An item of a queue, from its claim until it is acknowledged or given back.

import { CALL_OPTIONS } from "./caller.js";
import { dismiss } from "./calls.js";
import { ClaimGone, Unknown, checkOptions, hasCode, isTemporary } from "./errors.js";
import { Lease, RELEASE_WAIT_MS } from "./lease.js";
import { Lock } from "./lock.js";
import { expectEnd, postponeWarning, warnOfLoss, warnerOf } from "./loss.js";
import { addDisposeFallback } from "./platform.js";
import { itemLost, lostOr, transact } from "./results.js";
import { refuseExtraArguments } from "./strict.js";
import { delayMs } from "./ttl.js";
import { ACKNOWLEDGEMENT, ON_EXECUTED, ON_SENT } from "./txn.js";
import { waitAtMost } from "./waiting.js";
import { jsonOf, textOf } from "./wire.js";

/**
 * @import { Options } from "./store.js"
 * @import { Committed, Txn } from "./txn.js"
 * @import { Arguments } from "./wire.js"
 */

const NUMBER_DIGITS = 19;
/** Nodes keep no more of an error. */
const ERROR_CHARS = 512;

/**
 * An item that this program has taken. It returns to the queue unless it is acknowledged.
 *
 * `attempts` is 1 at the first take. Each claim counts, also if its worker died. `lastError` says
 * why an earlier attempt failed. If the claim is lost, `signal` is aborted at the claim's next
 * renewal, within a third of the queue's `ttl`.
 */
export class Taken extends Lock {
  /** The queue's name, the item's number and the fence. */
  #claim;
  #retries;
  /** @type {Promise<void> | true | undefined} Set once the program has let go of the item. */
  #ending;
  /** An acknowledgement may have been executed, so a claim that is gone need not be lost. */
  #isInDoubt = false;

  /**
   * @param {Lease} lease
   * @param {string} queue
   * @param {Arguments} row the item as the node sends it
   * @param {Arguments} retries the queue's options in the form of the protocol
   */
  constructor(lease, queue, { number, fence, value, attempts, error }, retries) {
    const key = `queue/${queue}/${String(number).padStart(NUMBER_DIGITS, "0")}`;
    super(lease, `${key}/taker`, fence);
    this.#claim = { queue, number, fence };
    this.#retries = retries;
    /** @type {number} The number that `Queue.put` returned. */
    this.number = number;
    /** @type {Uint8Array} */
    this.value = value ?? new Uint8Array();
    /** @type {number} How often the item has been taken, including this time. */
    this.attempts = attempts;
    /** @type {string | null} Why an earlier attempt failed. */
    this.lastError = error ?? null;
    warnOfLoss(lease, `the claim on ${key}`);
  }

  get text() {
    return textOf(this.value);
  }

  json() {
    return jsonOf(this.value);
  }

  /**
   * Removes the item and executes the transaction, both or neither. Throws `Lost` if the claim has
   * ended. A false condition gives the item back, and ends as in `Client.transaction`.
   * After any error the item is either done or back in the queue.
   *
   * To keep the item and try again, use `db.transaction(txn.acknowledge(item))`.
   * @param {Txn} [txn]
   * @param {Options} [options]
   * @returns {Promise<Committed>}
   */
  async acknowledge(txn, options) {
    if (options !== undefined) checkOptions(options, CALL_OPTIONS);
    try {
      if (txn) {
        const { succeeded, revision, results } = await Taken.remove(this, txn, [], options);
        return { succeeded, revision, results: results.slice(0, -1) };
      }
      if (this.isLost) throw itemLost();
      const answer = this.lease.client.call("queue_acknowledge", this.#claim, options)
        .then(({ revision }) => (this.#onEnded(), revision));
      this.#onSent(answer);
      return { succeeded: true, revision: await answer, results: [] };
    } catch (error) {
      await this.release({ error });
      throw lostOr(error);
    }
  }

  /**
   * Sends the steps of a transaction, then the removal of an item, then further steps. After an
   * error, the program may still have the item. `Queue.work` calls this.
   * @param {Taken} item
   * @param {Txn} txn
   * @param {Arguments[]} further
   * @param {Options} [options]
   */
  static async remove(item, txn, further, options) {
    if (item.isLost) throw itemLost();
    const { compare, success, failure } = txn.given;
    // A step of the claim in each branch makes sure that neither runs after a loss.
    const givingBack = {
      queue_give_back: { ...item.#claim, ...item.#retries, error: "a condition is false" },
      [ON_EXECUTED]: (/** @type {Arguments} */ result) => item.#onGivenBack(result),
    };
    const request = {
      compare,
      success: [...success, item[ACKNOWLEDGEMENT](), ...further],
      failure: compare.length > 0 ? [...failure, givingBack] : [],
    };
    const form = txn.hasOtherwise ? undefined : "transaction";
    return transact(item.lease.client, request, form, options);
  }

  /**
   * Whether the program has acknowledged an item or given it back. `Queue.work` calls this.
   * @param {Taken} item
   */
  static hasEnded(item) {
    return item.#ending !== undefined;
  }

  /** @returns {Arguments} */
  [ACKNOWLEDGEMENT]() {
    return {
      queue_acknowledge: this.#claim,
      [ON_SENT]: (/** @type {Promise<unknown>} */ answer) => this.#onSent(answer),
      [ON_EXECUTED]: () => this.#onEnded(),
    };
  }

  /**
   * Gives the item back, unless it was acknowledged. It is safe to call this twice.
   * @param {{delay?: number, error?: unknown}} [options] `delay` is how many milliseconds pass
   *   before it can be taken again; by default, the queue's `retryDelay`. `error` is kept with it
   */
  async release(options = {}) {
    checkOptions(options, ["delay", "error"]);
    const delay = delayMs(options.delay) ?? this.#retries.retry_delay_ms;
    const error = options.error === undefined ? undefined : describe(options.error);
    this.#ending ??= this.#giveBack({ ...this.#retries, retry_delay_ms: delay, error });
    await this.#ending;
  }

  /** Gives the item back at once, and does not count this attempt. */
  async releaseUntried() {
    this.#ending ??= this.#giveBack({ untried: true });
    await this.#ending;
  }

  /** @param {Arguments} args */
  #giveBack(args) {
    const { lease } = this;
    const reportLoss = expectEnd(lease);
    const onLoss = () => {
      this.wasLost = !this.#isInDoubt;
      if (this.wasLost) reportLoss();
    };
    if (this.isLost) onLoss();
    // There is no deadline: a claim does not expire in an outage.
    const request = { ...this.#claim, ...args };
    const answer = lease.client.call("queue_give_back", request, { deadline: Infinity });
    Lease.endWithClaim(lease);
    const ending = answer.then((result) => this.#onGivenBack(result), (error) => {
      if (error instanceof ClaimGone) return this.wasLost ? undefined : onLoss();
      if (isTemporary(dismiss(error)) || hasCode(error, "closed")) return undefined;
      return this.#warn(`returns only after its ttl: ${error}`);
    });
    return waitAtMost(Math.min(lease.ttl, RELEASE_WAIT_MS), ending);
  }

  /** @param {Promise<unknown>} answer to an acknowledgement */
  #onSent(answer) {
    const resume = postponeWarning(this.lease);
    answer.then(resume, (error) => {
      this.#isInDoubt ||= error instanceof Unknown;
      if (this.#isInDoubt) expectEnd(this.lease);
      resume();
    });
  }

  /** @param {Arguments} result */
  #onGivenBack({ dead }) {
    this.#onEnded();
    if (dead) this.#warn(`moved to the queue for dead items after ${this.attempts} attempts`);
  }

  #onEnded() {
    this.#ending ??= true;
    expectEnd(this.lease);
    Lease.endWithClaim(this.lease);
  }

  /** @param {string} text */
  #warn(text) {
    const { queue, number } = this.#claim;
    warnerOf.get(this.lease.client)?.(`item ${number} of the queue "${queue}" ${text}`);
  }
}

/** @param {unknown} error */
function describe(error) {
  try {
    return String(error).slice(0, ERROR_CHARS).toWellFormed();
  } catch {
    return "an error without a text";
  }
}

refuseExtraArguments(Taken, { release: 1 });
addDisposeFallback(Taken.prototype, Taken.prototype.release);
