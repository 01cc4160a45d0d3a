// A local copy of the keys with a prefix, kept current in the background.

import { Compacted, NotExecuted, isTemporary } from "./errors.js";
import { apply, difference, idOf, inKeyOrder } from "./list.js";
import { addDisposeFallback } from "./platform.js";
import { link, sleep } from "./waiting.js";
import { asBytes } from "./wire.js";

/**
 * @import { Listing } from "./list.js"
 * @import { Change, Watch } from "./watch.js"
 * @import { Data, Entry } from "./wire.js"
 */
/** @typedef {(signal: AbortSignal) => Promise<{listing: Listing, watch: Watch}>} Load */

const RELOAD_PAUSE_MS = 200;

/** Holds the keys exactly as they were at `revision`. Reading it sends no request. */
export class View {
  /** The revision that the view shows. */
  revision = 0;
  /** @type {Map<string, Entry>} */
  #entries = new Map();
  #confirmedAt = 0;
  #hasUnseenChanges = false;
  /** @type {{resolve: (value: void) => void, reject: (error: unknown) => void}[]} */
  #waiters = [];
  #closed = new AbortController();

  /**
   * `Client.view` calls this.
   * @param {Load} load
   * @param {(AbortSignal | undefined)[]} signals close the view
   */
  static async open(load, ...signals) {
    const view = new View();
    const unlink = link(view.#closed, ...signals);
    try {
      const watch = await view.#load(load);
      view.#hasUnseenChanges = false;
      view.#keepCurrent(load, watch).finally(unlink);
      return view;
    } catch (error) {
      unlink();
      throw error;
    }
  }

  /** The number of keys. */
  get size() {
    return this.#entries.size;
  }

  /** Milliseconds since a node confirmed that the view is current. It grows during an outage. */
  get age() {
    return performance.now() - this.#confirmedAt;
  }

  /**
   * @param {Data} key the whole key, with its prefix
   * @returns {Entry | null}
   */
  get(key) {
    return this.#entries.get(idOf({ key: asBytes(key) })) ?? null;
  }

  /** All entries in the order of their keys. Later changes do not affect the array. */
  entries() {
    return inKeyOrder(this.#entries);
  }

  /**
   * Waits until entries have changed since this last returned, or since the view was opened.
   * Throws if the view is closed, or if the cluster refuses to update it.
   * @returns {Promise<void>}
   */
  async changed() {
    this.#closed.signal.throwIfAborted();
    if (!this.#hasUnseenChanges) {
      await new Promise((resolve, reject) => this.#waiters.push({ resolve, reject }));
    }
    this.#hasUnseenChanges = false;
  }

  /** Stops the updates. The last entries stay readable. */
  async close() {
    this.#closed.abort(new NotExecuted("closed", "this view was closed"));
  }

  [Symbol.asyncDispose]() {
    return this.close();
  }

  /** @param {Load} load */
  async #load(load) {
    const { listing, watch } = await load(this.#closed.signal);
    this.#advance([...difference(this.#entries, listing)], listing.revision, performance.now());
    return watch;
  }

  /**
   * @param {Load} load
   * @param {Watch | undefined} watch
   */
  async #keepCurrent(load, watch) {
    const { signal } = this.#closed;
    while (!signal.aborted) {
      try {
        watch ??= await this.#load(load);
        await watch.waitForNews();
        this.#advance(watch.takeAll(), watch.nextRevision - 1, watch.confirmedAt);
      } catch (error) {
        watch = undefined;
        if (!(error instanceof Compacted || isTemporary(error))) this.#failWaiters(error);
        await sleep(RELOAD_PAUSE_MS, signal);
      }
    }
    this.#failWaiters(signal.reason);
  }

  /**
   * @param {Change[]} changes of whole revisions
   * @param {number} revision
   * @param {number} confirmedAt
   */
  #advance(changes, revision, confirmedAt) {
    for (const change of changes) apply(this.#entries, change);
    this.revision = revision;
    this.#confirmedAt = Math.max(this.#confirmedAt, confirmedAt);
    if (changes.length === 0) return;
    this.#hasUnseenChanges = true;
    for (const { resolve } of this.#waiters.splice(0)) resolve();
  }

  /** @param {unknown} error */
  #failWaiters(error) {
    for (const { reject } of this.#waiters.splice(0)) reject(error);
  }
}

addDisposeFallback(View.prototype, View.prototype.close);
