// One watch: delivers each change once and in order, and moves on when its node is lost.
//
// A shared connection cannot wait for a slow reader. So a watch whose buffer is full unsubscribes,
// and later continues from the history of the nodes.

import { encode } from "./encode.js";
import { Compacted, NotExecuted, SetupError, hasCode } from "./errors.js";
import { withoutCredentials } from "./route.js";
import { Wakeup, onAbort, sleep, startTimer } from "./waiting.js";
import { Entry, entryOrNull } from "./wire.js";

/**
 * @import { Result } from "./socket.js"
 * @import { WatchPool } from "./watch-pool.js"
 * @import { Arguments } from "./wire.js"
 */
/**
 * @typedef {object} Change A write or a deletion of one key.
 * @property {"put" | "delete"} kind
 * @property {Entry} entry the entry after the change; for a deletion, only key and revision
 * @property {number} revision
 * @property {Entry | null} previous the entry before the change, if that was requested
 */
/**
 * @typedef {AsyncGenerator<Change, void> & {readonly started: Promise<void>}} Changes
 * After `started`, no write of any client is missed.
 */

/** A watch pauses when its unread changes exceed this size, and continues at half of it. */
const BUFFER_BYTES = 16 << 20;
/** Roughly the memory that an entry needs besides its key and value. */
const ENTRY_OVERHEAD_BYTES = 512;
/** Refusals that pass with time. */
const TEMPORARY_CODES = ["overloaded", "no_leader", "not_leader", "timeout", "internal"];
/** How a node names the setting whose limit it has reached. */
const LIMIT = /\((limits|runtime)\.\w+\)/;

export class Watch {
  /** The first revision not yet received; 0 until a watch "from now" has started. */
  nextRevision = 0;
  /** @type {((change: Change) => void) | undefined} While set, takes changes unbuffered. */
  collector;
  /** When a node last reported changes or progress. */
  confirmedAt = 0;
  /** Whether its reader waits for progress. Otherwise progress matters only for resuming. */
  needsProgress = false;
  #pool;
  #route;
  #request;
  /** @type {number | undefined} */
  #store;
  /** @type {Change[]} */
  #buffer = [];
  #bufferedBytes = 0;
  #received = new Wakeup();
  /** Unlike `#received`, this ignores reports of progress. */
  #buffered = new Wakeup();
  #isAccepted = false;
  #hasWarnedOfLimit = false;
  #accepted = new Wakeup();
  #drained = new Wakeup();
  #ended = new AbortController();
  #subscription = new AbortController();
  /** @type {(() => void)[]} */
  #cleanups = [];
  /** @type {Map<string, Error>} How each node has failed since the watch last advanced. */
  #failures = new Map();
  #lastProblem = "the cluster is slow to answer";

  /**
   * Starts at once. The caller must call `end`.
   * @param {WatchPool} pool
   * @param {Arguments} request
   * @param {number | Promise<number>} fromRevision
   * @param {AbortSignal} [signal]
   */
  constructor(pool, request, fromRevision, signal) {
    this.#pool = pool;
    pool.active.add(this);
    this.#route = pool.route();
    this.#request = request;
    for (const source of [signal, pool.closed]) {
      this.#cleanups.push(onAbort(source, () => this.end(source?.reason)));
    }
    this.#run(fromRevision).catch((error) => this.end(error));
  }

  /** @param {unknown} [reason] thrown to the reader after the buffered changes */
  end(reason) {
    this.#pool.active.delete(this);
    this.#ended.abort(reason);
    this.#subscription.abort(this.#ended.signal.reason);
    for (const cleanup of this.#cleanups) cleanup();
    this.#accepted.wake();
    this.#received.wake();
    this.#buffered.wake();
    this.#drained.wake();
  }

  /**
   * Waits until the watch has started and has received all changes up to a revision.
   * @param {number} revision
   * @param {number} deadline in milliseconds
   */
  async reach(revision, deadline) {
    const cancelTimer = startTimer(deadline, () => {
      const message = `no answer within ${deadline} ms: ${this.#lastProblem}`;
      this.end(new NotExecuted("unreachable", message));
    });
    const { signal } = this.#ended;
    while (this.nextRevision <= revision && !signal.aborted) await this.#received.wait();
    cancelTimer();
    signal.throwIfAborted();
  }

  /** @returns {AsyncGenerator<Change, void>} */
  async *changes() {
    for (;;) {
      if (this.#buffer.length === 0) {
        this.#ended.signal.throwIfAborted();
        await this.#buffered.wait();
      }
      // Taking from the end is cheap, and frees each change as soon as it has been read.
      const batch = this.#buffer.splice(0).reverse();
      for (let change = batch.pop(); change; change = batch.pop()) {
        this.#bufferedBytes -= sizeOf(change);
        if (this.#bufferedBytes <= BUFFER_BYTES / 2) this.#drained.wake();
        yield change;
      }
    }
  }

  /** Waits until a node has accepted the watch. */
  async started() {
    const { signal } = this.#ended;
    while (!this.#isAccepted && !signal.aborted) await this.#accepted.wait();
    if (!this.#isAccepted) throw signal.reason;
  }

  /** Waits for changes or progress. Throws once the watch has ended. */
  async waitForNews() {
    const { signal } = this.#ended;
    if (this.#buffer.length === 0 && !signal.aborted) await this.#received.wait();
    signal.throwIfAborted();
  }

  /** Takes all changes before `nextRevision`. Use either this or `changes`. */
  takeAll() {
    this.#bufferedBytes = 0;
    this.#drained.wake();
    return this.#buffer.splice(0);
  }

  /** @param {number | Promise<number>} fromRevision */
  async #run(fromRevision) {
    this.nextRevision = await fromRevision;
    // Throws here for a revision that cannot be sent. Later, that would look like a lost node.
    encode(this.nextRevision);
    this.#route = this.#pool.route();
    const { signal } = this.#ended;
    while (!signal.aborted) {
      const address = this.#route.next();
      const error = await this.#subscribe(address).catch((reason) => reason);
      if (this.#subscription.signal.aborted) {
        if (!signal.aborted && this.#bufferedBytes > BUFFER_BYTES / 2) await this.#drained.wait();
        this.#route.prefer(address);
      } else {
        this.#handleFailure(address, error);
        this.#route.postpone(address);
        if (!signal.aborted) await this.#considerLearnedMembers();
        await sleep(this.#route.pause(true), signal);
      }
    }
  }

  /** Tries confirmed members first, or their confirmation would expire while other dials hang. */
  async #considerLearnedMembers() {
    const isRoundOver = this.#failures.size === 0;
    if (isRoundOver) await this.#pool.scout.search();
    const confirmed = this.#route.book.confirmed();
    this.#route.prefer(confirmed.find((address) => !this.#failures.has(address)));
  }

  /** @param {string} address */
  #subscribe(address) {
    this.#subscription = new AbortController();
    const request = { ...this.#request, from_revision: this.nextRevision };
    const receive = (/** @type {Result} */ result) => this.#receive(result);
    const { signal } = this.#subscription;
    return this.#pool.subscribe(address, request, receive, signal, this.needsProgress);
  }

  /** @param {Result} result */
  #receive({ ok, event }) {
    const { store, revision } = event ?? ok;
    if (store && this.#store && store !== this.#store) {
      const message = "the cluster was recreated or restored: read the keys, and watch again";
      this.end(new Compacted(message, 0));
      return;
    }
    this.#store ||= store;
    this.#isAccepted = true;
    this.#accepted.wake();
    if (event) this.#advance(revision, event.events);
    else this.nextRevision ||= revision + 1;
    this.#received.wake();
    if (this.#buffer.length > 0) this.#buffered.wake();
  }

  /**
   * @param {number} revision
   * @param {Arguments[]} events
   */
  #advance(revision, events) {
    this.#route.succeeded();
    if (this.#failures.size > 0) this.#failures.clear();
    this.#hasWarnedOfLimit = false;
    if (revision + 1 >= this.nextRevision) this.confirmedAt = performance.now();
    if (revision < this.nextRevision) return;
    for (const { kind, entry, previous } of events) {
      const change = { kind, entry: new Entry(entry), revision, previous: entryOrNull(previous) };
      if (this.collector) {
        this.collector(change);
      } else {
        this.#bufferedBytes += sizeOf(change);
        this.#buffer.push(change);
      }
    }
    this.nextRevision = revision + 1;
    if (this.#bufferedBytes > BUFFER_BYTES) this.#subscription.abort();
  }

  /**
   * Ends the watch if no other node can do better.
   * @param {string} address
   * @param {Error} error
   */
  #handleFailure(address, error) {
    this.#lastProblem = withoutCredentials(`${address}: ${error.message}`);
    if (error instanceof SetupError && !this.#isAccepted) {
      return this.end(new NotExecuted("bad_request", error.message));
    }
    const dependsOnNode = hasCode(error, "compacted", "unsupported", ...TEMPORARY_CODES);
    if (error instanceof NotExecuted && !dependsOnNode) return this.end(error);
    // With revision 1, a node says that its events may have been wrong.
    if (error instanceof Compacted && error.revision === 1) return this.end(error);
    this.#pool.log(`a watch is reconnecting: ${this.#lastProblem}`);
    this.#failures.set(address, error);
    if (!this.#route.endpoints.every((other) => this.#failures.has(other))) return;
    const failures = [...this.#failures.values()];
    this.#failures.clear();
    // A node that is down is not waited for: it may never come back.
    const compacted = failures.filter((failure) => failure instanceof Compacted);
    if (compacted.length > 0) this.end(compacted.sort((a, b) => b.revision - a.revision)[0]);
    else if (failures.every((failure) => hasCode(failure, "unsupported"))) this.end(error);
    else this.#reportLimit(failures);
  }

  /**
   * A limit may last for good. So it ends a watch that has not begun, and one that has warns.
   * @param {Error[]} failures
   */
  #reportLimit(failures) {
    const limit = failures.find(({ message }) => LIMIT.test(message));
    if (!limit) return;
    if (!this.#isAccepted) this.end(new NotExecuted("too_large", `cannot watch: ${limit.message}`));
    else if (!this.#hasWarnedOfLimit) this.#pool.warn(`a watch cannot go on yet: ${limit.message}`);
    this.#hasWarnedOfLimit = true;
  }
}

/** @param {Change} change */
function sizeOf({ entry, previous }) {
  const perEntry = ENTRY_OVERHEAD_BYTES + entry.key.length;
  return perEntry + entry.value.length + (previous ? perEntry + previous.value.length : 0);
}
