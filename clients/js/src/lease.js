// Leases: keys that disappear when this program does.

import { Lost, NotExecuted, Unknown, hasCode, isTemporary } from "./errors.js";
import { Stopwatch, addDisposeFallback } from "./platform.js";
import { sleep, waitAtMost } from "./waiting.js";

/**
 * @import { Client } from "./client.js"
 * @import { Options, PutOptions, Store } from "./store.js"
 * @import { Data } from "./wire.js"
 */

/** The share of its time to live for which a lease is trusted. The rest allows for clock drift. */
const TRUSTED_SHARE = 0.9;
/** The longest that `release` waits for the cluster. */
const RELEASE_WAIT_MS = 5000;
const MIN_TTL_MS = 1000;
/** The pause before a failed request is made again. */
export const RETRY_MS = 100;

/** @type {WeakSet<Lease>} Leases that had no keys left when they were released in good time. */
export const foundEmpty = new WeakSet();

/**
 * A lease that renews itself until it is released. Its keys are deleted when it ends.
 *
 * It counts as lost before the cluster can end it: after nine tenths of its time to live, from
 * when the last successful renewal was sent. Code that blocks the event loop that long loses it.
 */
export class Lease {
  #lost = new AbortController();
  /** @type {Stopwatch | undefined} */
  #sinceRenewal;
  /** @type {Promise<void> | undefined} */
  #releasing;

  /**
   * @param {Client} client
   * @param {number} ttl the time to live in milliseconds
   */
  constructor(client, ttl) {
    this.client = client;
    this.ttl = ttl;
    this.number = 0;
  }

  /**
   * Gets the lease from the cluster. `Client.lease` calls this.
   * @param {Options} [options]
   * @returns {Promise<this>}
   */
  async begin(options) {
    this.#sinceRenewal = new Stopwatch();
    const granted = await this.client.call("lease_grant", { ttl_ms: this.ttl }, options);
    this.number = granted.lease;
    if (this.#leftMs() < this.ttl / 3) {
      // The grant has waited for a leader, and has used up most of its time.
      this.#sinceRenewal = new Stopwatch();
      await this.client.call("lease_keep_alive", { lease: this.number }, options);
    }
    this.renewing = this.#keepAlive();
    this.client.leases.add(this);
    return this;
  }

  /** Aborted when the lease is lost or released. */
  get signal() {
    return this.#lost.signal;
  }

  /** Whether the lease has ended or may end at any moment. This sends no request. */
  get isLost() {
    return this.signal.aborted || this.#leftMs() <= 0;
  }

  /**
   * Sets a key that is deleted when the lease ends. Returns the revision.
   * @param {Data} key
   * @param {Data} value
   * @param {Options} [options]
   */
  put(key, value, options) {
    return this.client.put(key, value, { ...options, lease: this.number });
  }

  /**
   * Creates a key that is deleted when the lease ends. Returns false if the key exists.
   * @param {Data} key
   * @param {Data} value
   * @param {Options} [options]
   * @returns {Promise<boolean>}
   */
  claim(key, value, options) {
    return this.client.putIf(key, value, null, { ...options, lease: this.number });
  }

  /**
   * Ends the lease and deletes its keys. It is safe to call this twice.
   * During an outage this returns after five seconds at most, and keeps trying in the background.
   */
  async release() {
    this.#markLost();
    this.#releasing ??= waitAtMost(Math.min(this.ttl, RELEASE_WAIT_MS), this.#revoke());
    await this.#releasing;
    this.client.leases.delete(this);
  }

  [Symbol.asyncDispose]() {
    return this.release();
  }

  #leftMs() {
    return TRUSTED_SHARE * this.ttl - (this.#sinceRenewal?.elapsedMs ?? Infinity);
  }

  async #keepAlive() {
    while (this.client.state !== "closed") {
      const dueInMs = this.ttl / 3 - (this.#sinceRenewal?.elapsedMs ?? 0);
      await sleep(Math.min(Math.max(dueInMs, RETRY_MS), this.#leftMs()), this.signal);
      if (this.isLost) break;
      const sinceSent = new Stopwatch();
      try {
        const options = { deadline: this.#leftMs(), signal: this.signal };
        await this.client.call("lease_keep_alive", { lease: this.number }, options);
        // The program may already have seen `isLost`, which must not become false again.
        if (!this.isLost) this.#sinceRenewal = sinceSent;
      } catch (error) {
        if (hasCode(error, "not_found")) break;
      }
    }
    this.#markLost();
  }

  #markLost() {
    const reason = "could not be renewed in time, or was ended by somebody else";
    this.#lost.abort(new Lost(`lease ${this.number} ${reason}`));
  }

  /** Retries without a deadline: a lease does not expire in an outage, and would block others. */
  async #revoke() {
    const request = { lease: this.number };
    for (let attempt = 1; this.client.state !== "closed"; attempt += 1) {
      const { deleted, error } = await this.client
        .call("lease_revoke", request, { deadline: Infinity })
        .catch((reason) => ({ deleted: undefined, error: reason }));
      const wasEmpty = deleted === 0 || hasCode(error, "not_found");
      if (wasEmpty && attempt === 1 && this.#leftMs() > 0) foundEmpty.add(this);
      if (!isTemporary(error)) return;
      if (attempt > 1) await sleep(RETRY_MS);
    }
  }
}

addDisposeFallback(Lease.prototype, Lease.prototype.release);

/** @param {number | undefined} ttl */
export function checkTtl(ttl) {
  if (ttl === undefined || (Number.isSafeInteger(ttl) && ttl >= MIN_TTL_MS)) return;
  const limit = ttl > Number.MAX_SAFE_INTEGER ? "below 2^53" : `at least ${MIN_TTL_MS}`;
  throw new RangeError(`ttl must be a whole number of milliseconds, ${limit}, not ${ttl}`);
}

/**
 * Makes a write with a new lease that ends with its key. The client chooses the lease's number, so
 * the write need not wait for the grant, and keeps its place among the client's other writes.
 * @template T
 * @param {Store} client
 * @param {PutOptions} options
 * @param {(options: PutOptions) => Promise<T>} write returns false if it wrote nothing
 * @returns {Promise<T>}
 */
export async function writeWithTtl(client, { ttl, lease: given, ...options }, write) {
  checkTtl(ttl);
  if (given) throw new TypeError("`ttl` makes its own lease: pass either `ttl` or `lease`");
  const [high, low] = crypto.getRandomValues(new Uint32Array(2));
  const lease = 2 ** 52 + (high >>> 12) * 2 ** 32 + low;
  const granting = client.call("lease_grant", { lease, ttl_ms: ttl }, options);
  const grantError = granting.then(() => undefined, (error) => error);
  const writing = write({ ...options, lease });
  // Nodes up to 0.3.0 refuse this. The lease then lasts for its whole time to live.
  const marking = client.call("lease_end_when_empty", { lease }, options);
  const [, { status }] = await Promise.allSettled([writing, marking]);
  const revoke = () => {
    if (status === "fulfilled") return;
    // If this fails, the unused lease expires by itself.
    granting.then(() => client.call("lease_revoke", { lease })).catch(() => {});
  };
  try {
    const result = await writing;
    if (result === false) revoke();
    return result;
  } catch (error) {
    if (!(error instanceof Unknown)) revoke();
    if (!hasCode(error, "not_found")) throw error;
    const cause = await grantError;
    if (cause instanceof NotExecuted) throw cause;
    throw new NotExecuted("timeout", "the ttl ran out before the key was written");
  }
}
