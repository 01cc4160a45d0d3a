// Leases: keys that disappear when this program does.

import { CALL_OPTIONS } from "./caller.js";
import { dismiss } from "./calls.js";
import {
  Lost, NotExecuted, Unknown, checkOptions, hasCode, isTemporary, withoutDoubt,
} from "./errors.js";
import { reportLoss } from "./loss.js";
import { Stopwatch, addDisposeFallback } from "./platform.js";
import { Renewals, renewalsOf } from "./renewals.js";
import { refuseExtraArguments } from "./strict.js";
import { sleep, waitAtMost } from "./waiting.js";

/**
 * @import { Client } from "./client.js"
 * @import { Options } from "./store.js"
 * @import { Data } from "./wire.js"
 */

/** The share of its time to live for which a lease is trusted. The rest allows for clock drift. */
const TRUSTED_SHARE = 0.9;
/** The longest that `release` waits for the cluster. */
export const RELEASE_WAIT_MS = 5000;
/** The longest wait without reading the clock: timers stop while the machine sleeps. */
const CLOCK_MS = 500;
/** The pause before a failed request is made again. */
export const RETRY_MS = 100;
const RELEASED = Promise.resolve();

/** @type {WeakSet<Lease>} Leases that had no keys left when they were released in good time. */
export const foundEmpty = new WeakSet();
/** @type {WeakMap<Lease, Promise<unknown>>} The function that runs under a lock, until it ends. */
export const workOf = new WeakMap();
/** @type {WeakMap<Client, Set<Lease>>} */
const openLeases = new WeakMap();

/**
 * The leases that closing this client will release.
 * @param {Client} client
 */
export function leasesOf(client) {
  return openLeases.getOrInsertComputed(client, () => new Set());
}

/**
 * A lease that renews itself until it is released. Its keys are deleted when it ends.
 *
 * It counts as lost before the cluster can end it: after nine tenths of its time to live, from
 * when the last successful renewal was sent. Code that blocks the event loop that long loses it.
 *
 * An outage that lasts about as long as its `ttl` loses the lease for good. The client then aborts
 * `signal` and logs a warning, as it does for a lost lock, leadership or item.
 */
export class Lease {
  /** @type {AbortController | undefined} Made on first use: most items never need it. */
  #lost;
  #hasStopped = false;
  /** @type {ReturnType<typeof setTimeout> | undefined} Starts the renewals. */
  #timer;
  /** @type {Promise<void> | undefined} Ends with the renewals. */
  renewing;
  /** @type {Stopwatch | undefined} */
  #sinceRenewal;
  /** @type {Promise<void> | undefined} */
  #releasing;
  /** @type {Promise<void> | undefined} */
  #awaitingWork;
  #renewals;
  #number = 0;
  /** Its number was handed out, so any key may be on it. */
  #isShared = false;

  /**
   * @param {Client} client
   * @param {number} ttl the time to live in milliseconds
   */
  constructor(client, ttl) {
    this.client = client;
    this.ttl = ttl;
    this.#renewals = renewalsOf.getOrInsertComputed(client, () => new Renewals());
  }

  /**
   * Gets the lease from the cluster. `Client.lease` calls this.
   * @param {Options} [options]
   * @returns {Promise<this>}
   */
  async begin(options = {}) {
    checkOptions(options, CALL_OPTIONS);
    const { deadline = this.client.deadline, signal } = options;
    await this.#grant(options);
    const timeLeft = this.#countDown(deadline);
    try {
      while (!(await this.#confirm(timeLeft, signal))) {
        await this.#grant({ deadline: timeLeft(), signal });
      }
    } catch (error) {
      this.#renewals.forget(this);
      this.#revoke(this.number);
      throw error;
    }
    return this.#start();
  }

  /**
   * Takes over the lease that the cluster has granted with a claim. `Queue.take` calls this.
   * @param {Lease} lease one that has not begun
   * @param {number} number
   * @param {Stopwatch} sinceSent started before the claim was sent
   * @param {Options} options
   * @returns {Lease | Promise<Lease>} a promise only after a slow claim, which is renewed first
   */
  static adopt(lease, number, sinceSent, { deadline = lease.client.deadline, signal }) {
    lease.#number = number;
    lease.#sinceRenewal = sinceSent;
    if (lease.#ageMs() <= lease.ttl / 3) return lease.#start();
    const confirming = lease.#confirm(lease.#countDown(deadline), signal);
    return confirming.finally(() => lease.#renewals.forget(lease)).then((isAlive) => {
      if (isAlive) return lease.#start();
      throw new NotExecuted("timeout", "the lease ended while an item was being claimed");
    });
  }

  /**
   * Stops renewing the lease of a claim that ends. The cluster ends it too, unless it has other
   * keys. `Taken` calls this.
   * @param {Lease} lease
   */
  static endWithClaim(lease) {
    lease.#stop(false);
    if (lease.#isShared) lease.#releasing ??= lease.#revokeBriefly();
    lease.#releasing ??= RELEASED;
    leasesOf(lease.client).delete(lease);
  }

  /** The number to pass as `lease`. It throws before the lease is granted. */
  get number() {
    if (!this.#number) throw new TypeError("this lease has not been granted: use `db.lease()`");
    this.#isShared = true;
    return this.#number;
  }

  /** Aborted when the lease is lost or released. */
  get signal() {
    if (!this.#lost) {
      this.#lost = new AbortController();
      if (this.#hasStopped) this.#abort();
    }
    return this.#lost.signal;
  }

  /** Whether the lease has ended or may end at any moment. This sends no request. */
  get isLost() {
    return this.#hasStopped || this.#leftMs() <= 0;
  }

  /**
   * Sets a key that is deleted when the lease ends. Returns the revision.
   * Like `claim`, throws `NotExecuted` with the code `not_found` if the lease is lost or released.
   * @param {Data} key
   * @param {Data} value
   * @param {Options} [options]
   */
  async put(key, value, options = {}) {
    checkOptions(options, CALL_OPTIONS);
    this.#refuseIfLost();
    return this.client.put(key, value, { ...options, lease: this.number });
  }

  /**
   * Creates a key that is deleted when the lease ends. Returns false if the key exists.
   * @param {Data} key
   * @param {Data} value
   * @param {Options} [options]
   * @returns {Promise<boolean>}
   */
  async claim(key, value, options = {}) {
    checkOptions(options, CALL_OPTIONS);
    this.#refuseIfLost();
    return this.client.putIf(key, value, null, { ...options, lease: this.number });
  }

  /**
   * Ends the lease and deletes its keys. It is safe to call this twice.
   * During an outage this returns after five seconds at most, and keeps trying in the background.
   */
  async release() {
    this.#stop();
    this.#releasing ??= this.#revokeBriefly();
    await this.#releasing;
    leasesOf(this.client).delete(this);
  }

  /**
   * Aborts the signal, and releases the lease once the function of its lock has ended. If that
   * takes too long, the lease is left to expire. `Client.lock` and `Client.close` call this.
   */
  async releaseAfterWork() {
    const work = workOf.get(this);
    if (work && !this.#releasing) {
      const limitMs = this.isLost ? 0 : Math.min(this.#leftMs(), RELEASE_WAIT_MS);
      this.#awaitingWork ??= waitAtMost(limitMs, work);
      this.#stop();
      await this.#awaitingWork;
    }
    if (this.#releasing || !workOf.has(this)) await this.release();
    leasesOf(this.client).delete(this);
  }

  [Symbol.asyncDispose]() {
    return this.release();
  }

  #refuseIfLost() {
    if (this.isLost) throw new NotExecuted("not_found", `lease ${this.number} is lost or released`);
  }

  /** Many leases end before their first renewal, and then cost only this timer. */
  #start() {
    const delayMs = Math.min(CLOCK_MS, this.ttl / 3 - this.#ageMs());
    this.#timer = setTimeout(() => (this.renewing = this.#keepAlive()), Math.max(0, delayMs));
    leasesOf(this.client).add(this);
    return this;
  }

  /**
   * Returns a function that gives what is left of a deadline, and throws after it.
   * @param {number} deadline
   */
  #countDown(deadline) {
    const sinceGrant = new Stopwatch();
    return () => {
      const leftMs = deadline - sinceGrant.elapsedMs;
      if (leftMs > 0) return leftMs;
      const message = `the cluster answers too slowly to keep a lease of ${this.ttl} ms`;
      throw new NotExecuted("timeout", message);
    };
  }

  #ageMs() {
    return this.#sinceRenewal?.elapsedMs ?? Infinity;
  }

  #leftMs() {
    return TRUSTED_SHARE * this.ttl - this.#ageMs();
  }

  /** @param {Options} options */
  async #grant(options) {
    this.#sinceRenewal = new Stopwatch();
    try {
      this.#number = (await this.client.call("lease_grant", { ttl_ms: this.ttl }, options)).lease;
    } catch (error) {
      // If this fails, the unused lease expires by itself.
      if (error instanceof Unknown) this.#undoGrant(error).catch(() => dismiss(error));
      throw withoutDoubt(error, this.client, "no lease was taken");
    }
  }

  /** @param {Unknown} unknown */
  async #undoGrant(unknown) {
    const granted = await this.client.resolve(unknown, { deadline: this.ttl });
    if (granted) await this.#revoke(granted.lease);
  }

  /**
   * Renews after a slow grant, until an answer leaves time for another renewal that is as slow.
   * @param {() => number} timeLeft throws at the deadline
   * @param {AbortSignal} [signal]
   * @returns {Promise<boolean>} false if the lease has ended
   */
  async #confirm(timeLeft, signal) {
    if (this.#ageMs() <= this.ttl / 3) return true;
    try {
      do {
        this.#sinceRenewal = await this.#renewals.renew(this, timeLeft(), signal);
      } while (this.#ageMs() > this.#leftMs());
      return true;
    } catch (error) {
      if (hasCode(error, "not_found")) return false;
      throw error;
    }
  }

  async #keepAlive() {
    /** @type {Promise<unknown> | undefined} */
    let renewal;
    while (!this.isLost && this.client.state !== "closed") {
      const dueInMs = this.ttl / 3 - this.#ageMs();
      if (dueInMs <= 0) renewal ??= this.#renew().then(() => (renewal = undefined));
      if (renewal) await waitAtMost(Math.min(CLOCK_MS, this.#leftMs()), renewal);
      else await sleep(Math.min(CLOCK_MS, dueInMs), this.signal);
    }
    this.#stop();
  }

  /** Needs no deadline, because the loss of the lease aborts it. */
  async #renew() {
    try {
      const sinceSent = await this.#renewals.renew(this, Infinity, this.signal);
      // The program may already have seen `isLost`, which must not become false again.
      if (!this.isLost) this.#sinceRenewal = sinceSent;
    } catch (error) {
      if (hasCode(error, "not_found")) this.#stop(true);
      await sleep(Math.min(this.ttl / 30, CLOCK_MS), this.signal);
    }
  }

  /** Stops the renewals, and aborts the signal. */
  #stop(isLost = this.#leftMs() <= 0) {
    if (this.#hasStopped) return;
    this.#hasStopped = true;
    if (isLost) reportLoss(this);
    clearTimeout(this.#timer);
    this.#abort();
    this.#renewals.forget(this);
  }

  #abort() {
    const reason = "could not be renewed in time, or was ended by somebody else";
    this.#lost?.abort(new Lost(`lease ${this.#number} ${reason}`));
  }

  #revokeBriefly() {
    return waitAtMost(Math.min(this.ttl, RELEASE_WAIT_MS), this.#revoke(this.number));
  }

  /**
   * Retries without a deadline: a lease does not expire in an outage, and would block others.
   * @param {number} lease
   */
  async #revoke(lease) {
    for (let attempt = 1; this.client.state !== "closed"; attempt += 1) {
      const { deleted, error } = await this.client
        .call("lease_revoke", { lease }, { deadline: Infinity })
        .catch((reason) => ({ deleted: undefined, error: dismiss(reason) }));
      const wasEmpty = deleted === 0 || hasCode(error, "not_found");
      if (wasEmpty && attempt === 1 && this.#leftMs() > 0) foundEmpty.add(this);
      if (!isTemporary(error)) return;
      if (attempt > 1) await sleep(RETRY_MS);
    }
  }
}

refuseExtraArguments(Lease, { begin: 1, put: 3, claim: 3 });
addDisposeFallback(Lease.prototype, Lease.prototype.release);
