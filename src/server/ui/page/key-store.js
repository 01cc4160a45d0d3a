// The Keys view's access to the cluster, through the ordinary JavaScript client.

import { Caller, openSession } from "./client/caller.js";
import { encode } from "./client/encode.js";
import { Compacted, errorFrom, hasCode } from "./client/errors.js";
import { sleep } from "./client/waiting.js";
import { after, entryOrNull, prefixEnd, sameBytes } from "./client/wire.js";
import { encoded } from "./key-address.js";

/** @typedef {import("./client/wire.js").Entry} Entry */
/** @typedef {Pick<Entry, "modRevision" | "value">} Seen A key as the user saw it. */
/**
 * @typedef {{key: Uint8Array, before: Entry | null, after: Entry | null, revision: number}} Change
 */

/** How long reads wait for their node to apply the page's own write. */
const CATCH_UP_MS = 2000;
const HISTORY_MS = 8000;
const LEASE_MS = 3000;

/** The key is not as the user saw it, so nothing was written. */
export class Conflict extends Error {
  /** @param {Entry | null} current @param {string} what a sentence on what has happened */
  constructor(current, what) {
    super(`${what} Nothing was changed.`);
    this.current = current;
    this.what = what;
  }
}

export class KeyStore {
  /** @type {{store: Caller, host: string, token: string | null} | undefined} */
  #reader;
  #written = { revision: 0, until: 0 };

  /** @param {import("./nodes.js").Nodes} nodes */
  constructor(nodes) {
    this.nodes = nodes;
  }

  /** @param {boolean} sessionless */
  #open(sessionless) {
    const tls = location.protocol === "https:";
    // A URL leaves out its scheme's own port, but the client needs one.
    const url = new URL(`${location.protocol}//${this.nodes.host}`);
    const here = `${url.hostname}:${url.port || (tls ? 443 : 80)}${url.pathname}`;
    // The client dials all its addresses if the first is slow. Stale reads must come from the
    // page's node, and a page that came through a proxy has an origin that the members refuse.
    const members = this.nodes.members.map((member) => member.client);
    const addresses = sessionless || !this.nodes.isMember(url.host) ? [here] : [here, ...members];
    return openSession(addresses, { sessionless, tls, token: this.nodes.token || undefined });
  }

  close() {
    this.#reader?.store.close();
    this.#reader = undefined;
  }

  /**
   * Reads from the page's node, which works without a leader.
   * @param {"get" | "range"} name
   * @param {import("./client/wire.js").Arguments} args
   */
  async read(name, args) {
    const { host, token } = this.nodes;
    if (this.#reader?.host !== host || this.#reader.token !== token) this.close();
    this.#reader ??= { store: new Caller(this.#open(true)), host, token };
    return this.#readFrom(this.#reader.store, name, args);
  }

  /**
   * @param {Caller} store
   * @param {"get" | "range"} name
   * @param {import("./client/wire.js").Arguments} args
   */
  async #readFrom(store, name, args) {
    for (;;) {
      const reply = await store.call(name, { ...args, consistency: "stale" });
      const { revision, until } = this.#written;
      if (reply.revision >= revision || performance.now() > until) return reply;
      await sleep(30);
    }
  }

  /** @param {Uint8Array} key @param {number} [revision] */
  async get(key, revision) {
    return entryOrNull((await this.read("get", { key, revision })).entry);
  }

  /**
   * Reads all keys with these prefixes at one revision, and returns that.
   * @param {Uint8Array[]} prefixes
   * @param {(entries: any[]) => void} onPage
   */
  async scan(prefixes, onPage) {
    // With a connection of its own, it goes on if the user leaves the view.
    const reader = new Caller(this.#open(true));
    const read = (/** @type {object} */ args) => this.#readFrom(reader, "range", args);
    let revision;
    try {
      for (const prefix of prefixes) {
        for (let start = prefix, more = true; more;) {
          const page = await readAt(read, { start, end: prefixEnd(prefix) }, revision);
          revision ??= page.revision;
          onPage(page.entries);
          more = page.more;
          if (more) start = after(page.entries.at(-1).key);
        }
      }
      return revision ?? 0;
    } finally {
      reader.close();
    }
  }

  /** @param {number} lease @returns {Promise<number>} */
  async leaseLeftMs(lease) {
    // Not the reader, which must stay at the page's node.
    const asker = new Caller(this.#open(true));
    try {
      return (await asker.call("lease_info", { lease }, { deadline: LEASE_MS })).left_ms;
    } finally {
      asker.close();
    }
  }

  /** Makes the next reads wait for the page's own write. @param {number} revision */
  awaitRevision(revision) {
    this.#written = { revision, until: performance.now() + CATCH_UP_MS };
  }

  /**
   * Writes or deletes a key, at most once. Throws `Conflict` unless the key is still as seen.
   * @param {Uint8Array} key
   * @param {Seen | null} seen
   * @param {{value: Uint8Array, lease?: number} | null} wanted an existing key keeps its own lease
   * @returns {Promise<Change>}
   */
  async change(key, seen, wanted) {
    // With a session of its own, the write finishes even if the user leaves the view.
    const writer = new Caller(this.#open(false));
    try {
      const read = await writer.call("get", { key });
      const before = entryOrNull(read.entry);
      this.awaitRevision(read.revision);
      if (!isAsSeen(before, seen)) throw await this.conflict(key, before);
      const { swapped, entry, revision } = await swap(writer, key, before, wanted);
      this.awaitRevision(revision);
      if (!swapped) throw await this.conflict(key, entryOrNull(entry));
      return { key, before, after: entryOrNull(entry), revision };
    } finally {
      writer.close();
    }
  }

  /**
   * Finds out why a key is not as the user saw it.
   * @param {Uint8Array} key
   * @param {Entry | null} current
   */
  async conflict(key, current) {
    if (current) return new Conflict(current, "Somebody else wrote it meanwhile.");
    const asking = this.get(key).then(() => this.deletion(key)); // The read waits for the node.
    const deletion = await asking.catch(() => undefined);
    if (!deletion) return new Conflict(null, "It was deleted meanwhile, or its lease ended.");
    const what = deletion.lease ? "Its lease ended" : "Somebody else deleted it";
    return new Conflict(null, `${what} meanwhile.`);
  }

  /**
   * The key's last change in the history, if that has deleted it.
   * @param {Uint8Array} key
   * @returns {Promise<import("./key-stamps.js").Stamp | undefined>}
   */
  async deletion(key) {
    const { changes } = await this.nodes.json(`/v1/history?key=${encoded(key)}&limit=1`);
    return changes[0]?.kind === "delete" ? changes[0] : undefined;
  }

  /**
   * The revisions that deleted a key, oldest first, as far as the history has them.
   * @param {Uint8Array} key
   * @param {number} from the first revision of interest
   */
  async deletions(key, from) {
    const opened = this.#open(true);
    const signal = AbortSignal.timeout(HISTORY_MS);
    try {
      const { revision } = await opened.session.call("get", { key }, HISTORY_MS);
      const socket = await opened.dialNode(String(opened.route.current), signal);
      return await readDeletions(socket, key, from, revision).finally(() => socket.close());
    } catch (error) {
      if (hasCode(error, "unsupported")) return []; // The cluster keeps no history.
      throw signal.aborted ? new Error("The key's deletions could not be read in time.") : error;
    } finally {
      opened.session.close();
    }
  }
}

/**
 * Reads a page at a revision. Without a history, that works while nobody writes.
 * @param {(args: object) => Promise<any>} read
 * @param {object} range
 * @param {number | undefined} revision
 */
async function readAt(read, range, revision) {
  try {
    return await read({ ...range, revision });
  } catch (cause) {
    if (!revision || !hasCode(cause, "compacted", "unsupported")) throw cause;
    const page = await read(range);
    if (page.revision === revision) return page;
    const message = "Keys changed meanwhile, and the history is too short. Use quorate export.";
    throw new Error(message, { cause });
  }
}

/**
 * Also compares the value, because a recreated cluster uses the same revisions again.
 * @param {Entry | null} entry
 * @param {Seen | null} seen
 */
function isAsSeen(entry, seen) {
  if (!entry || !seen) return entry === seen;
  return entry.modRevision === seen.modRevision && sameBytes(entry.value, seen.value);
}

/**
 * A compare-and-swap that keeps a deleted key's lease alive, so that an undo can reattach it.
 * @param {Caller} writer
 * @param {Uint8Array} key
 * @param {Entry | null} before
 * @param {{value: Uint8Array, lease?: number} | null} wanted
 */
async function swap(writer, key, before, wanted) {
  const expect = { mod_revision: before?.modRevision ?? 0 };
  if ((before && wanted) || !(before ?? wanted)?.lease) {
    return writer.call("compare_and_swap", { key, expect, value: wanted?.value ?? null });
  }
  // A lease may end with its last key. Only `delete_range` removes the key and keeps the lease.
  const write = wanted
    ? { put: { key, value: wanted.value, lease: wanted.lease } }
    : { delete_range: { start: key, end: after(key) } };
  try {
    const { succeeded, results, revision } = await writer.call("transaction", {
      compare: [{ key, target: "mod_revision", op: "=", ...expect }],
      success: [write, { get: { key } }],
      failure: [{ get: { key } }],
    });
    return { swapped: succeeded, entry: results.at(-1).entry, revision };
  } catch (cause) {
    if (!hasCode(cause, "not_found")) throw cause;
    const message = "The key's lease has ended. To keep the value, copy it into a new key.";
    throw new Error(message, { cause });
  }
}

/**
 * Finds a key's deletions by watching past revisions. A read cannot find a deleted key without
 * knowing its revision.
 * @param {import("./client/socket.js").Socket} socket
 * @param {Uint8Array} key
 * @param {number} from
 * @param {number} until
 */
async function readDeletions(socket, key, from, until) {
  const { error: refusal } = await socket.hello(0);
  if (refusal) throw errorFrom(refusal);
  /** @type {number[]} */
  const revisions = [];
  let id = 0;
  const watchFrom = (/** @type {number} */ revision) => {
    id += 1;
    const watch = { key, from_revision: revision, filters: ["delete"], progress_ms: 100 };
    socket.send([{ id, op: encode({ watch }) }]);
  };
  if (from > until) return revisions;
  watchFrom(from);
  for (;;) {
    for (const [, { error, event }] of await socket.replies(HISTORY_MS)) {
      if (event?.events.length > 0) revisions.push(event.revision);
      if (event?.revision >= until) return revisions;
      if (!error) continue;
      const failure = errorFrom(error);
      if (!(failure instanceof Compacted)) throw failure;
      // New writes move the start of the history, so each attempt starts further ahead of it.
      watchFrom(failure.revision + 4 ** (id - 1) - 1);
    }
  }
}
