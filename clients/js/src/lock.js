// Locks, shared with the clients in other languages and with the command line.

import { Block, Blocks } from "./block.js";
import { dismiss } from "./calls.js";
import { Lost, NotExecuted, hasCode, isTemporary, withoutDoubt } from "./errors.js";
import { Lease, RETRY_MS, foundEmpty, workOf } from "./lease.js";
import { placeKey } from "./wait-queue.js";
import { sessionOf } from "./list.js";
import { reportLoss, warnOfLoss, warnerOf } from "./loss.js";
import { addDisposeFallback } from "./platform.js";
import { resultOf, withForm } from "./results.js";
import { refuseExtraArguments } from "./strict.js";
import { Txn } from "./txn.js";
import { Wakeup, link, onAbort, sleep, startTimer, unlessAborted, waitAtMost } from "./waiting.js";
import { asBytes } from "./wire.js";

/**
 * @import { Client } from "./client.js"
 * @import { Options } from "./store.js"
 * @import { Session } from "./session.js"
 * @import { Committed } from "./txn.js"
 * @import { Wait } from "./waits.js"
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

/** The least time allowed for joining the wait queue, so that a short `wait` gets a free lock. */
export const JOIN_MS = 1000;
/** How long a contender that gives up waits for the cluster to confirm that it has left. */
export const LEAVE_MS = 1000;
const DEFAULT_HOLDER = "a program in JavaScript";

/** A lock, a leadership or an item of a queue, while this program holds it. */
export class Lock {
  /** After `release`: whether it had been lost before, even if nobody had noticed. */
  wasLost = false;
  /** @type {Promise<void> | undefined} */
  #releasing;
  #key;

  /**
   * @param {Lease} lease
   * @param {Data} key
   * @param {number} fence
   */
  constructor(lease, key, fence) {
    this.lease = lease;
    this.#key = key;
    /** The fencing token. It grows with each holder, so other systems can refuse a lower one. */
    this.fence = fence;
  }

  /** @returns {Uint8Array} */
  get key() {
    if (typeof this.#key === "string") this.#key = asBytes(this.#key);
    return this.#key;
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
   * Waits for the lock, also through outages. If this throws, it has left the wait queue.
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
      const lock = new Lock(lease, key, await unlessAborted(joining, signal));
      signal.throwIfAborted();
      await unlessAborted(this.#waitForTurn(lock, signal), signal);
      signal.throwIfAborted();
      if (lease.isLost) throw placeLost();
      warnOfLoss(lease, this.#title);
      return lock;
    } catch (error) {
      const leaving = granting.then(() => lease.release(), () => {});
      if (this.#client.state === "connected") await waitAtMost(LEAVE_MS, leaving);
      throw error;
    } finally {
      unlink();
    }
  }

  /**
   * Waits until the node says that the place holds the lock. The same wait reports a later loss.
   * @param {Lock} lock
   * @param {AbortSignal} signal aborted when the attempt is cancelled
   * @returns {Promise<void>}
   */
  #waitForTurn({ lease, key, fence }, signal) {
    const { promise, resolve, reject } = Promise.withResolvers();
    let isHeld = false;
    /** @type {Wait} */
    const wait = {
      args: { place: key, fence },
      onState: (state) => {
        if (state === "turn") {
          isHeld = true;
          resolve(undefined);
        } else if (state === "waiting") {
          if (!signal.aborted) this.#stopAfter(this.#wait);
        } else if (isHeld) {
          reportLoss(lease);
          lease.release();
        } else {
          reject(placeLost());
        }
      },
      onError: (error) => {
        if (!isHeld) reject(error);
        // The renewals and the release still notice a loss.
        else warnerOf.get(this.#client)?.(`a loss of ${this.#title} may show late: ${error}`);
      },
    };
    if (this.#wait === 0) this.#limitAnswer(reject);
    this.#session.waits.start(wait);
    onAbort(lease.signal, () => this.#session.waits.end(wait));
    return promise;
  }

  /** @param {(error: unknown) => void} fail called unless the attempt ends within the deadline */
  #limitAnswer(fail) {
    const deadline = this.#deadline ?? this.#client.deadline;
    this.#cancelTimer = startTimer(deadline, () => {
      fail(new NotExecuted("unreachable", `no answer within ${deadline} ms`));
    });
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
    // While the work blocks the event loop, no timer and no notice can report a loss.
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

function notHeld() {
  return new Lost("the lock is not held any more: nothing was done");
}

function placeLost() {
  return new Lost("this client lost its place in the wait queue");
}

function lockLost() {
  return new Lost("the lock was lost while it was held");
}
