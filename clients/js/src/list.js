// Reading many keys: page by page, all at one revision, or followed by their changes.

import { Compacted, hasCode, isTemporary } from "./errors.js";
import { SortedEntries, idOf } from "./sorted-entries.js";
import { Watch } from "./watch.js";
import { Entry, after, rangeOf, sameBytes } from "./wire.js";

/**
 * @import { Client } from "./client.js"
 * @import { Session } from "./session.js"
 * @import { Options } from "./store.js"
 * @import { Change } from "./watch.js"
 * @import { WatchPool } from "./watch-pool.js"
 * @import { Arguments } from "./wire.js"
 */
/** @typedef {{entries: Entry[], revision: number}} Listing Keys in order, at one revision. */

/** The first revision of a store that can have changes. */
const FIRST_REVISION = 2;

/** @type {WeakMap<Client, Session>} Each client's session, which knows its store. */
export const sessionOf = new WeakMap();

/** Reads one range of keys. */
export class RangeReader {
  #client;
  #keys;
  #options;
  #keysOnly;
  #keysLeft;
  /** The store of the previous page, or 0. */
  #store = 0;
  /** @type {Promise<{listing: Listing, watch: Watch}> | undefined} */
  #following;

  /**
   * @param {Client} client
   * @param {Arguments} keys
   * @param {Options & {keysOnly?: boolean, limit?: number}} options
   */
  constructor(client, keys, options) {
    const { deadline = client.deadline, signal, limit = Infinity } = options;
    if (limit !== Infinity && !(Number.isSafeInteger(limit) && limit >= 0)) {
      throw new RangeError("`limit` must be a whole number, 0 or more and below 2^53");
    }
    this.#keysOnly = options.keysOnly || undefined;
    this.#keysLeft = limit;
    this.#client = client;
    this.#keys = keys;
    this.#options = { deadline, signal };
  }

  /**
   * Yields the entries at one revision, and throws `Compacted` once that is gone.
   * @param {number} [revision] by default, the current one
   * @returns {AsyncGenerator<Entry, void>}
   */
  async *scan(revision) {
    if (this.#keysLeft === 0) return;
    let page = await this.#page(undefined, revision);
    for (;;) {
      // `yield*` would wrap each entry in further promises.
      for (const entry of page.entries) yield entry;
      if (!page.next) return;
      page = await this.#page(page.next, page.revision);
    }
  }

  /**
   * Reads all entries at one revision, however short the history is.
   * @param {WatchPool} pool
   * @returns {Promise<Listing>}
   */
  async readAll(pool) {
    try {
      const { entries, firstRevision } = await this.pages({ atOneRevision: true });
      return { entries, revision: firstRevision };
    } catch (error) {
      if (!hasCode(error, "compacted", "unsupported")) throw error;
    }
    const { listing, watch } = await this.listAndWatch(pool);
    watch.end();
    return listing;
  }

  /**
   * Reads all entries, and returns them with a watch that continues after them.
   * @param {WatchPool} pool
   * @param {Arguments} [request] of the watch
   */
  async listAndWatch(pool, request = this.#keys) {
    for (;;) {
      const watch = new Watch(pool, request, 0, this.#options.signal);
      watch.needsProgress = true;
      try {
        return { listing: await this.#listBeside(watch), watch };
      } catch (error) {
        watch.end();
        if (!(error instanceof Compacted)) throw error;
      }
    }
  }

  /**
   * Starts reading the listing that `follow` yields, unless that has already started.
   * @param {WatchPool} pool
   */
  startFollowing(pool) {
    this.#following ??= this.listAndWatch(pool, { ...this.#keys, return_previous: true });
    return this.#following;
  }

  /**
   * Yields the entries, then their changes. After a gap, lists again and yields the difference.
   * The caller must abort the signal when it stops reading.
   * @param {WatchPool} pool
   * @param {(revision: number) => void} [onCurrent]
   * @returns {AsyncGenerator<Change, void>}
   */
  async *follow(pool, onCurrent) {
    const known = new SortedEntries();
    let hasStarted = false;
    for (;;) {
      this.#options.signal?.throwIfAborted();
      try {
        const { listing, watch } = await this.startFollowing(pool);
        yield* track(known, difference(known, listing));
        // Frees the values that later changes replace.
        listing.entries = [];
        onCurrent?.(listing.revision);
        hasStarted = true;
        yield* track(known, watch.changes());
      } catch (error) {
        const goesOn = error instanceof Compacted || (hasStarted && isTemporary(error));
        if (!goesOn) throw error;
        await this.#following?.then(({ watch }) => watch.end(), () => {});
        this.#following = undefined;
      }
    }
  }

  /**
   * Reads all pages, either at the revision of the first or each at the current revision.
   * @param {{atOneRevision: boolean}} options
   */
  async pages({ atOneRevision }) {
    let page = await this.#page();
    const { entries, revision: firstRevision } = page;
    while (page.next) {
      page = await this.#page(page.next, atOneRevision ? firstRevision : undefined);
      for (const entry of page.entries) entries.push(entry);
    }
    return { entries, firstRevision, lastRevision: page.revision };
  }

  /**
   * Lists the range without reading old revisions. The watch starts before the first page and runs
   * past the last, so either a key did not change meanwhile, or the watch has its latest change.
   * @param {Watch} watch a new watch; it continues right after the revision of the listing
   * @returns {Promise<Listing>}
   */
  async #listBeside(watch) {
    /** @type {Map<string, Change>} */
    const latest = new Map();
    watch.collector = (change) => latest.set(idOf(change.entry), change);
    await watch.reach(0, this.#options.deadline);
    const { entries, firstRevision, lastRevision } = await this.pages({ atOneRevision: false });
    if (firstRevision === lastRevision && watch.nextRevision <= lastRevision) {
      // All pages share a revision that the watch has not passed, so there is nothing to wait for.
      latest.clear();
      watch.nextRevision = lastRevision + 1;
    }
    await watch.reach(lastRevision, this.#options.deadline);
    watch.collector = undefined;
    return { entries: merge(entries, latest), revision: watch.nextRevision - 1 };
  }

  /**
   * @param {Uint8Array} [start] by default, the start of the range
   * @param {number} [revision] by default, the current one
   * @returns {Promise<Listing & {next?: Uint8Array}>}
   */
  async #page(start, revision) {
    const range = rangeOf(this.#keys);
    const limit = this.#keysLeft < 2 ** 32 ? this.#keysLeft : undefined;
    const paging = { limit, keys_only: this.#keysOnly };
    const request = { ...range, ...paging, start: start ?? range.start, revision };
    const page = await this.#client.call("range", request, this.#options);
    const store = sessionOf.get(this.#client)?.store ?? 0;
    if (revision && this.#store && this.#store !== store) {
      const message = `revision ${revision} belongs to a store that was replaced`;
      throw new Compacted(message, FIRST_REVISION);
    }
    this.#store = store;
    this.#keysLeft -= page.entries.length;
    return {
      entries: page.entries.map((/** @type {Arguments} */ row) => new Entry(row)),
      revision: revision || page.revision,
      next: page.more && this.#keysLeft > 0 ? after(page.entries.at(-1).key) : undefined,
    };
  }
}

/**
 * @param {Entry[]} entries
 * @param {Map<string, Change>} changes
 */
function merge(entries, changes) {
  if (changes.size === 0) return entries;
  const merged = new SortedEntries(entries);
  for (const change of changes.values()) merged.apply(change);
  return merged.toArray();
}

/**
 * Passes changes on, and applies each to the known entries.
 * @param {SortedEntries} known
 * @param {Iterable<Change> | AsyncIterable<Change>} changes
 */
async function* track(known, changes) {
  for await (const change of changes) {
    known.apply(change);
    yield change;
  }
}

/**
 * The changes that turn the known entries into the listing.
 * @param {SortedEntries} known
 * @param {Listing} listing
 * @returns {Generator<Change, void>}
 */
export function* difference(known, { entries, revision }) {
  const missing = known.toMap();
  for (const entry of entries) {
    const id = idOf(entry);
    const previous = missing.get(id) ?? null;
    missing.delete(id);
    // A restored store can have another value under the same revision.
    const sameRevision = previous?.modRevision === entry.modRevision;
    if (sameRevision && sameBytes(previous.value, entry.value)) continue;
    yield { kind: "put", entry, revision: entry.modRevision, previous };
  }
  for (const [id, previous] of missing) {
    const entry = new Entry({
      key: Uint8Array.from(id, (character) => character.charCodeAt(0)),
      value: new Uint8Array(),
      create_revision: 0,
      mod_revision: revision,
      version: 0,
    });
    yield { kind: "delete", entry, revision, previous };
  }
}
