// Leader election among programs: a lock whose holder has a value that others can observe.

import { checkOptions } from "./errors.js";
import { placesIn } from "./wait-queue.js";
import { hold } from "./lock.js";
import { stream } from "./stream.js";
import { refuseExtraArguments } from "./strict.js";
import { asBytes } from "./wire.js";

/**
 * @import { Client } from "./client.js"
 * @import { Options } from "./store.js"
 * @import { Lock, LockOptions } from "./lock.js"
 * @import { Data, Entry } from "./wire.js"
 */
/** @typedef {Pick<LockOptions, "wait" | "signal" | "deadline">} WaitOptions */

/** Candidates lead in the order of their arrival. A failover of the cluster changes nothing. */
export class Election {
  #client;
  #prefix;
  #acquire;

  /**
   * `Client.election` calls this.
   * @param {Client} client
   * @param {string} prefix
   * @param {(options: LockOptions) => Promise<Lock>} acquire
   */
  constructor(client, prefix, acquire) {
    this.#client = client;
    this.#prefix = prefix;
    this.#acquire = acquire;
  }

  /**
   * Waits until this program leads. Release the result to resign.
   *
   * `release` never throws; afterwards, `wasLost` says whether the leadership had been lost before.
   * The client cannot tell which writes belong to the result, so make them with its `transaction`,
   * or with `Txn.ifHeld`.
   * @param {Data} value what others see, typically an address
   * @param {WaitOptions} [options]
   */
  async campaign(value, options = {}) {
    checkOptions(options, ["wait", "signal", "deadline"]);
    return this.#acquire({ ...options, holder: asBytes(value) });
  }

  /**
   * Waits until this program leads, runs the work and resigns. Throws `Lost` as `Client.lock` does.
   * @template T
   * @param {Data} value
   * @param {(leading: Lock) => Promise<T> | T} work
   * @param {WaitOptions} [options]
   * @returns {Promise<T>}
   */
  async run(value, work, options) {
    if (typeof work !== "function") throw new TypeError("`work` must be a function");
    return hold(await this.campaign(value, options), work);
  }

  /**
   * The leader, then the waiting candidates. The `createRevision` of each is its fence.
   * @param {Options} [options]
   */
  async candidates(options = {}) {
    checkOptions(options, ["signal", "deadline"]);
    const { entries } = await this.#client.readAll({ ...options, prefix: this.#prefix });
    return placesIn(this.#prefix, entries);
  }

  /**
   * @param {Options} [options]
   * @returns {Promise<Entry | null>}
   */
  async leader(options) {
    return (await this.candidates(options))[0] ?? null;
  }

  /**
   * Yields the leader or null, now and after each change. It may skip a short-lived leader.
   * @param {Options} [options]
   * @returns {AsyncGenerator<Entry | null, void>}
   */
  leaders(options = {}) {
    checkOptions(options, ["signal", "deadline"]);
    return stream((signal) => this.#observe({ ...options, signal }), options.signal);
  }

  /** @param {Options} options whose signal closes the view */
  async *#observe(options) {
    const view = await this.#client.view({ ...options, prefix: this.#prefix });
    let lastRevision;
    for (;;) {
      const [leader = null] = placesIn(this.#prefix, view.entries());
      const revision = leader?.modRevision ?? 0;
      if (revision !== lastRevision) yield leader;
      lastRevision = revision;
      await view.changed();
    }
  }
}

refuseExtraArguments(Election, { campaign: 2, candidates: 1, leaders: 1 });
