// Locks, shared with the clients in other languages and with the command line.

import { Block, Blocks } from "./block.js";
import { dismiss } from "./calls.js";
import { Compacted, Lost, hasCode, isTemporary, withoutDoubt } from "./errors.js";
import { Lease, RETRY_MS, foundEmpty, workOf } from "./lease.js";
import { placeKey, readLine, repairPlace } from "./line.js";
import { sessionOf } from "./list.js";
import { reportLoss, warnOfLoss } from "./loss.js";
import { addDisposeFallback } from "./platform.js";
import { resultOf, withForm } from "./results.js";
import { refuseExtraArguments } from "./strict.js";
import { Txn } from "./txn.js";
import { Wakeup, link, onAbort, sleep, startTimer, unlessAborted, waitAtMost } from "./waiting.js";
import { asBytes, sameBytes } from "./wire.js";

/**
 * @import { Client } from "./client.js"
 * @import { Options } from "./store.js"
 * @import { Session } from "./session.js"
 * @import { Committed } from "./txn.js"
 * @import { Data } from "./wire.js"
 */
/**
 * @typedef {object} LockOptions All times are in milliseconds.
 * @property {number} [wait] how long to wait; 0 takes only a free lock; no limit by default
 * @property {AbortSignal} [signal] ends the waiting, but not the work
 * @property {number} [ttl] how long others wait for a holder that died; 10,000 by default
 * @property {Data} [holder] how this program appears in `quorate lock --list`
 * @property {number} [deadline] the limit of each single request
 */

/** The least time allowed for joining the line, so that a short `wait` still gets a free lock. */
export const JOIN_MS = 1000;
/** How long a contender that gives up waits for the cluster to confirm that it has left. */
export const LEAVE_MS = 1000;
export const DEFAULT_HOLDER = "a program in JavaScript";

/** A lock, a leadership or an item of a queue, while this program holds it. */
export class Lock {
  /** After `release`: whether it had been lost before, even if nobody had noticed. */
  wasLost = false;
  /** @type {Promise<void> | undefined} */
  #releasing;

  /**
   * @param {Lease} lease
   * @param {Uint8Array} key
   * @param {number} fence
   */
  constructor(lease, key, fence) {
    this.lease = lease;
    /** @type {Uint8Array} */
    this.key = key;
    /** Higher than that of every earlier holder, so other systems can refuse an outdated one. */
    this.fence = fence;
  }

  /** Aborted when the lock is lost. */
  get signal() {
    return this.lease.signal;
  }

  /** Whether it has ended or may end at any moment. This sends no request. */
  get isLost() {
    return this.lease.isLost;
  }

  /** Lets the next program have it. `Client.lock` and `Election.run` do this themselves. */
  release() {
    this.#releasing ??= this.#release();
    return this.#releasing;
  }

  async #release() {
    const { isLost } = this;
    await this.lease.release();
    this.wasLost = isLost || foundEmpty.has(this.lease);
    if (foundEmpty.has(this.lease)) reportLoss(this.lease);
  }

  [Symbol.asyncDispose]() {
    return this.release();
  }

  /**
   * Executes a transaction only if the lock is still held when it arrives. Throws `Lost` if not.
   * A condition that fails throws as in `Client.transaction`.
   * @param {Txn} txn
   * @param {Options} [options]
   * @returns {Promise<Committed>}
   */
  async transaction(txn, options) {
    if (this.isLost) throw notHeld();
    const guarded = new Txn().ifHeld(this).transaction(txn).otherwise();
    const form = txn.hasOtherwise ? undefined : "lock";
    const outer = await this.lease.client.transaction(guarded, options)
      .catch((error) => Promise.reject(withForm(error, form)));
    if (!outer.succeeded) throw notHeld();
    const { succeeded, results } = resultOf(outer, form).results[0];
    return { succeeded, revision: outer.revision, results };
  }
}

refuseExtraArguments(Lock);
addDisposeFallback(Lock.prototype, Lock.prototype.release);

/** @param {number} wait */
export function checkWait(wait) {
  if (typeof wait === "number" && wait >= 0) return;
  throw new RangeError("`wait` must be a number of milliseconds, 0 or more");
}

/** One attempt to get a lock. */
export class Contender {
  #client;
  #session;
  #prefix;
  #title;
  #ttl;
  #holder;
  #wait;
  #deadline;
  #startedAt = performance.now();
  #stopped = new AbortController();
  #cancelTimer = () => {};

  /**
   * @param {Client} client
   * @param {Session} session
   * @param {"lock" | "election"} kind
   * @param {string} name
   * @param {LockOptions} options
   */
  constructor(client, session, kind, name, options) {
    const { ttl = 10_000, holder = DEFAULT_HOLDER, wait = Infinity } = options;
    checkWait(wait);
    this.#client = client;
    this.#session = session;
    this.#prefix = `${kind}/${name}/`;
    this.#title = `${kind} "${name}"`;
    this.#ttl = ttl;
    this.#holder = asBytes(holder);
    this.#wait = wait;
    this.#deadline = options.deadline;
  }

  /**
   * Waits for the lock, also through outages. If this throws, it has left the line.
   * @param {(AbortSignal | undefined)[]} signals end the waiting
   */
  async acquire(...signals) {
    const { signal } = this.#stopped;
    const unlink = link(this.#stopped, ...signals);
    if (this.#wait > 0) this.#stopAfter(Math.max(this.#wait, JOIN_MS));
    try {
      for (;;) {
        signal.throwIfAborted();
        try {
          return await this.#joinAndWait();
        } catch (error) {
          signal.throwIfAborted();
          // The loss of an outer lock must not pass for that of a place.
          this.#session.blocks?.check();
          const lostPlace = error instanceof Lost || hasCode(error, "not_found");
          if (this.#wait === 0 || !(lostPlace || isTemporary(error))) {
            throw withoutDoubt(error, this.#client, `${this.#title} was not acquired`);
          }
        }
        await sleep(RETRY_MS, signal);
      }
    } finally {
      this.#cancelTimer();
      unlink();
    }
  }

  /** @param {number} limitMs counted from the start of the attempt */
  #stopAfter(limitMs) {
    const stop = () => {
      const isCutOff = this.#client.state !== "connected";
      const cause = isCutOff ? ": the cluster does not answer" : "";
      const message = `${this.#title} was not acquired within ${this.#wait} ms${cause}`;
      this.#stopped.abort(new DOMException(message, "TimeoutError"));
    };
    this.#cancelTimer();
    const leftMs = this.#startedAt + limitMs - performance.now();
    if (leftMs > 0) this.#cancelTimer = startTimer(leftMs, stop);
    else stop();
  }

  async #joinAndWait() {
    const lease = new Lease(this.#client, this.#ttl);
    const interrupted = new AbortController();
    const { signal } = interrupted;
    const unlink = link(interrupted, this.#stopped.signal, lease.signal);
    const options = { deadline: this.#deadline, signal };
    const granting = lease.begin(options);
    try {
      await unlessAborted(granting, signal);
      const key = placeKey(this.#prefix, lease.number);
      const joining = lease.put(key, this.#holder, options);
      joining.catch(dismiss);
      const fence = await unlessAborted(joining, signal);
      await this.#waitForTurn(key, fence, signal);
      signal.throwIfAborted();
      if (lease.isLost) throw placeLost();
      warnOfLoss(lease, this.#title);
      return new Lock(lease, key, fence);
    } catch (error) {
      const leaving = granting.then(() => lease.release(), () => {});
      if (this.#client.state === "connected") await waitAtMost(LEAVE_MS, leaving);
      throw error;
    } finally {
      unlink();
    }
  }

  /**
   * Watches only the place directly ahead, so that each release wakes one contender.
   * @param {Uint8Array} key
   * @param {number} fence the revision that created the key
   * @param {AbortSignal} signal
   */
  async #waitForTurn(key, fence, signal) {
    for (;;) {
      try {
        const reading = readLine(this.#client, this.#prefix, this.#deadline);
        const { places, revision } = await unlessAborted(reading, signal);
        // A read shared with other contenders may have begun before this place was written.
        if (revision < fence) continue;
        const position = places.findIndex((place) => sameBytes(place.key, key));
        if (position < 0) throw placeLost();
        if (position === 0) return;
        const ahead = places[position - 1];
        if (ahead.lease === 0) {
          await unlessAborted(repairPlace(this.#client, ahead), signal);
        } else {
          this.#stopAfter(this.#wait);
          await this.#watchPlace(ahead.key, revision, signal);
        }
      } catch (error) {
        if (signal.aborted || this.#wait === 0 || !isTemporary(error)) throw error;
        await sleep(RETRY_MS, signal);
      }
    }
  }

  /**
   * Waits for a place to be deleted. Also returns when the leader changes, so that the next watch
   * is on the new leader. On a follower, each handover of the lock would wait for a heartbeat.
   * @param {Uint8Array} key
   * @param {number} revision
   * @param {AbortSignal} signal
   */
  async #watchPlace(key, revision, signal) {
    const stop = new AbortController();
    const unlink = link(stop, signal, this.#session.connection.signal);
    await waitForDeletion(this.#client, key, revision, stop.signal).finally(unlink);
    signal.throwIfAborted();
  }
}

/**
 * Runs the work, then releases the lock. Throws `Lost` unless the lock was held all the time.
 * @template T
 * @param {Lock} lock
 * @param {(lock: Lock) => Promise<T> | T} work
 * @returns {Promise<T>}
 */
export async function hold(lock, work) {
  const { lease } = lock;
  let stopListening = () => {};
  let result;
  try {
    result = await new Promise((resolve, reject) => {
      stopListening = onAbort(lease.signal, () => reject(lockLost()));
      if (!lease.signal.aborted) startWork(lock, work).then(resolve, reject);
    });
    // While the work blocks the event loop, no timer and no watch can report a loss.
    if (lease.isLost) throw lockLost();
  } finally {
    stopListening();
    if (workOf.has(lease)) {
      workOf.get(lease)?.then(() => lock.release());
      await lease.releaseAfterWork();
    }
    if (!workOf.has(lease)) await lock.release();
  }
  if (foundEmpty.has(lease)) throw lockLost();
  return result;
}

/**
 * Records the work before it starts, because its first statement may close the client.
 * @template T
 * @param {Lock} lock
 * @param {(lock: Lock) => Promise<T> | T} work
 */
async function startWork(lock, work) {
  const ended = new Wakeup();
  workOf.set(lock.lease, ended.wait());
  const session = /** @type {Session} */ (sessionOf.get(lock.lease.client));
  const block = new Block(lock.lease);
  session.blocks ??= new Blocks();
  try {
    return await session.blocks.inside(block, () => work(lock));
  } finally {
    block.end();
    workOf.delete(lock.lease);
    ended.wake();
  }
}

/**
 * Aborts the lock's signal as soon as its key is deleted.
 * @template {Lock} T
 * @param {T} lock
 */
export function watchForLoss(lock) {
  // If the key cannot be watched, the renewals and the release still notice a loss.
  releaseWhenDeleted(lock).catch(() => {});
  return lock;
}

/** @param {Lock} lock */
async function releaseWhenDeleted({ lease, key, fence, signal }) {
  const { client } = lease;
  let heldAt = fence;
  while (!(await waitForDeletion(client, key, heldAt, signal))) {
    const { entry, revision } = await client.call("get", { key }, { deadline: Infinity, signal });
    if (entry?.create_revision !== fence) break;
    heldAt = revision;
  }
  if (!signal.aborted) reportLoss(lease);
  await lease.release();
}

/**
 * @param {Client} client
 * @param {Uint8Array} key
 * @param {number} revision a revision at which the key existed
 * @param {AbortSignal} signal
 * @returns {Promise<boolean>} true if it was deleted; false if the caller must read it again
 */
async function waitForDeletion(client, key, revision, signal) {
  try {
    // A write counts as well: it may have taken the key off its lease.
    for await (const { kind } of client.watch({ key, fromRevision: revision + 1, signal })) {
      return kind === "delete";
    }
  } catch (error) {
    if (!(error instanceof Compacted)) throw error;
  }
  return false;
}

function notHeld() {
  return new Lost("the lock is not held any more: nothing was done");
}

function placeLost() {
  return new Lost("this client lost its place in line while it was waiting");
}

function lockLost() {
  return new Lost("the lock was lost while it was held");
}
