// A local copy of the keys with a prefix, kept current in the background.

import { Compacted, NotExecuted, checkOptions, isTemporary } from "./errors.js";
import { difference } from "./list.js";
import { addDisposeFallback } from "./platform.js";
import { SortedEntries, idOf } from "./sorted-entries.js";
import { refuseExtraArguments } from "./strict.js";
import { link, onAbort, sleep } from "./waiting.js";
import { Entry, asBytes, sameBytes } from "./wire.js";

/**
 * @import { Listing } from "./list.js"
 * @import { Watch } from "./watch.js"
 * @import { Data } from "./wire.js"
 */
/** @typedef {(signal: AbortSignal) => Promise<{listing: Listing, watch: Watch}>} Load */

const RELOAD_PAUSE_MS = 200;
/** How many promises may lie between `changed` and the code that awaits it. */
const MAX_PROMISE_DEPTH = 32;

/**
 * Holds the keys exactly as they were at `revision`. Reading it sends no request.
 *
 * It never shows a part of a transaction, and a write appears in it a moment later. During an
 * outage it keeps its contents. `get` costs one binary search, and `entries` copies an array.
 */
export class View {
  /** The revision that the view shows. */
  revision = 0;
  #entries = new SortedEntries();
  #confirmedAt = 0;
  #hasUnseenChanges = false;
  /** Waiters have just been woken, so code that uses the view now has seen its changes. */
  #isWaking = false;
  /** @type {Set<{resolve: (value: void) => void, reject: (error: unknown) => void}>} */
  #waiters = new Set();
  #closed = new AbortController();
  /** @type {Uint8Array} */
  #prefix = new Uint8Array();

  /**
   * `Client.view` calls this.
   * @param {Uint8Array} prefix
   * @param {Load} load
   * @param {(AbortSignal | undefined)[]} signals close the view
   */
  static async open(prefix, load, ...signals) {
    const view = new View();
    view.#prefix = prefix;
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
    this.#noteUse();
    return this.#entries.size;
  }

  /** Milliseconds since a node confirmed that the view is current. It grows during an outage. */
  get age() {
    return performance.now() - this.#confirmedAt;
  }

  /**
   * @param {Data} key the whole key, which must begin with the prefix
   * @returns {Entry | null}
   */
  get(key) {
    const bytes = asBytes(key);
    if (!sameBytes(bytes.subarray(0, this.#prefix.length), this.#prefix)) {
      const [name, prefix] = [bytes, this.#prefix].map((part) => new Entry({ key: part }).name);
      throw new RangeError(`"${name}" is outside this view: its keys begin with "${prefix}"`);
    }
    this.#noteUse();
    return this.#entries.get(idOf({ key: bytes }));
  }

  /** All entries in the order of their keys. Later changes do not affect the array. */
  entries() {
    this.#noteUse();
    return this.#entries.toArray();
  }

  /**
   * Waits until entries have changed since this last returned, or since the view was opened.
   * Throws if the view is closed, or if the cluster refuses to update it.
   * A wait that is cancelled swallows no change: the next call reports it.
   *
   * The same holds for a wait that loses a `Promise.race`. For that, a change counts as seen only
   * if you read the view before you await anything else. Otherwise the next call returns at once.
   * All callers share what was seen, so each loop that calls this needs its own view.
   * @param {{signal?: AbortSignal}} [options] the signal ends this wait, but not the view
   * @returns {Promise<void>}
   */
  async changed(options = {}) {
    checkOptions(options, ["signal"]);
    const { signal } = options;
    signal?.throwIfAborted();
    this.#closed.signal.throwIfAborted();
    this.#noteUse();
    if (this.#hasUnseenChanges) {
      this.#hasUnseenChanges = false;
      return;
    }
    const waiter = Promise.withResolvers();
    this.#waiters.add(waiter);
    const stopListening = onAbort(signal, () => {
      this.#waiters.delete(waiter);
      waiter.reject(signal?.reason);
    });
    await waiter.promise.finally(stopListening);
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
    const hasChanged = !difference(this.#entries, listing).next().done;
    this.#entries = new SortedEntries(listing.entries);
    this.#advance(hasChanged, listing.revision, performance.now());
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
        const changes = watch.takeAll();
        for (const change of changes) this.#entries.apply(change);
        this.#advance(changes.length > 0, watch.nextRevision - 1, watch.confirmedAt);
      } catch (error) {
        watch = undefined;
        if (!(error instanceof Compacted || isTemporary(error))) this.#failWaiters(error);
        await sleep(RELOAD_PAUSE_MS, signal);
      }
    }
    this.#failWaiters(signal.reason);
  }

  /**
   * @param {boolean} hasChanged
   * @param {number} revision
   * @param {number} confirmedAt
   */
  #advance(hasChanged, revision, confirmedAt) {
    this.revision = revision;
    this.#confirmedAt = Math.max(this.#confirmedAt, confirmedAt);
    if (!hasChanged) return;
    this.#hasUnseenChanges = true;
    this.#isWaking = false;
    if (this.#waiters.size > 0) this.#wakeWaiters();
  }

  /**
   * A wait that has lost a `Promise.race` looks like any other. So the changes count as seen only
   * if the woken code reads the view or waits again, before the event loop runs anything else.
   */
  async #wakeWaiters() {
    for (const { resolve } of this.#waiters) resolve();
    this.#waiters.clear();
    this.#isWaking = true;
    for (let depth = 0; depth < MAX_PROMISE_DEPTH; depth += 1) await undefined;
    this.#isWaking = false;
  }

  #noteUse() {
    if (this.#isWaking) this.#hasUnseenChanges = false;
  }

  /** @param {unknown} error */
  #failWaiters(error) {
    for (const { reject } of this.#waiters) reject(error);
    this.#waiters.clear();
  }
}

refuseExtraArguments(View, { changed: 1 });
addDisposeFallback(View.prototype, View.prototype.close);
