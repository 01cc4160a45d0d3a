// The client: a store with lists, watches, leases, locks, elections and queues.

import { deferErrors, prefixOf } from "./arguments.js";
import { CALL_OPTIONS, openSession } from "./caller.js";
import { closeWhenDropped } from "./dropped.js";
import { Election } from "./election.js";
import { checkNumbers, checkOptions, closedError } from "./errors.js";
import { Lease, leasesOf } from "./lease.js";
import { RangeReader, sessionOf } from "./list.js";
import { Contender, hold } from "./lock.js";
import { warnOfLoss, warnerOf } from "./loss.js";
import { payment } from "./payment.js";
import { addDisposeFallback } from "./platform.js";
import { Queue, endClaims } from "./queue.js";
import { Registration } from "./registration.js";
import { Renewals, renewalsOf } from "./renewals.js";
import { transact } from "./results.js";
import { Store } from "./store.js";
import { stream, withStart } from "./stream.js";
import { checkCount, refuseExtraArguments } from "./strict.js";
import { tracer } from "./tracer.js";
import { checkTtl } from "./ttl.js";
import { Txn, isTxn, optionsWithoutTxn } from "./txn.js";
import { View } from "./view.js";
import { Watch } from "./watch.js";
import { WatchPool } from "./watch-pool.js";
import { keysOf, nameOf, rangeOf } from "./wire.js";

/**
 * @import { Listing } from "./list.js"
 * @import { Lock, LockOptions } from "./lock.js"
 * @import { QueueOptions } from "./queue.js"
 * @import { RegisterOptions } from "./registration.js"
 * @import { Settings } from "./settings.js"
 * @import { Options } from "./store.js"
 * @import { Committed } from "./txn.js"
 * @import { Changes } from "./watch.js"
 * @import { Arguments, Data, Entry, Keys } from "./wire.js"
 */

/**
 * A session with the cluster. Each call survives lost connections and leaders until its deadline.
 * It returns its result, or throws `NotExecuted` or `Unknown`.
 */
export class Client extends Store {
  #session;
  #watches;
  #security;
  #isSessionless;
  #closed = new AbortController();
  /** @type {Promise<void> | undefined} */
  #closing;

  /**
   * Returns at once, and connects in the background. Unlike `connect`, this needs no cluster yet.
   * @param {string | Iterable<string>} [endpoints]
   * @param {Settings} [settings]
   */
  constructor(endpoints, settings = {}) {
    checkCount("new Client", arguments, 2);
    const opened = openSession(endpoints, settings);
    super(opened);
    this.#session = opened.session;
    this.#session.tracer = tracer;
    this.#security = opened.security;
    this.#isSessionless = opened.sessionless;
    const { route, session, dialNode, log, warn } = opened;
    this.#watches = new WatchPool(route, session, dialNode, this.#closed.signal, { log, warn });
    renewalsOf.set(this, new Renewals(opened.openSecond));
    warnerOf.set(this, warn);
    sessionOf.set(this, session);
    const isObserved = Boolean(settings.onState);
    const remains = { session, watches: this.#watches, closed: this.#closed, warn, isObserved };
    closeWhenDropped(this, remains);
  }

  /**
   * Sets a new token. The client moves to it within seconds, unless the cluster refuses it.
   * @param {Settings["token"]} token
   */
  setToken(token) {
    this.#security.setToken(token);
  }

  /**
   * Ends the session with its calls, watches, leases and locks. It is safe to call this twice.
   * A function that runs under a lock sees its signal aborted, and has up to five seconds to end.
   * If it does not, its lock is left to expire.
   */
  close() {
    this.#closing ??= this.#close();
    return this.#closing;
  }

  async #close() {
    const releaseAll = () => Promise.all([...leasesOf(this)].map((it) => it.releaseAfterWork()));
    this.#closed.abort(closedError());
    await Promise.all([releaseAll(), endClaims(this)]);
    await super.close();
    // Stops the timers of leases that were granted in the meantime.
    await releaseAll();
  }

  [Symbol.asyncDispose]() {
    return this.close();
  }

  /**
   * Subtracts an amount from a decimal number and executes a transaction, both or neither, in one
   * request. If the key is missing or its number is too small, throws `NotExecuted` with the code
   * `insufficient_balance`. A condition that fails throws as in `transaction`.
   * @overload
   * @param {Data} key
   * @param {number | bigint} amount
   * @param {Txn} [txn]
   * @param {Options} [options]
   * @returns {Promise<Committed>}
   */
  /**
   * @overload
   * @param {Data} key
   * @param {number | bigint} amount
   * @param {Options} options
   * @returns {Promise<Committed>}
   */
  /**
   * @param {Data} key
   * @param {number | bigint} amount
   * @param {Txn | Options} [txnOrOptions]
   * @param {Options} [options]
   * @returns {Promise<Committed>}
   */
  async spend(key, amount, txnOrOptions, options) {
    if (!isTxn(txnOrOptions)) {
      return this.spend(key, amount, new Txn(), optionsWithoutTxn(txnOrOptions, options));
    }
    const request = payment(key, amount, txnOrOptions);
    const form = txnOrOptions.hasOtherwise ? "spend otherwise" : "spend";
    return transact(this, request, form, options);
  }

  /**
   * Reads a range of any size, page by page, at `revision` or else that of the first page.
   * Throws `Compacted` if it outlasts the nodes' history. `readAll` needs no history.
   * @param {Keys & Options & {revision?: number, limit?: number, keysOnly?: boolean}} options
   * @returns {AsyncGenerator<Entry, void>}
   */
  scan(options) {
    return deferErrors(() => {
      const keys = keysOf(options, [...CALL_OPTIONS, "revision", "limit", "keysOnly"]);
      checkNumbers(options, "revision");
      return new RangeReader(this, keys, options).scan(options.revision);
    });
  }

  /**
   * Reads all keys with a prefix at one revision. A watch from the next revision misses nothing.
   * @param {{prefix: Data} & Options} options
   * @returns {Promise<Listing>}
   */
  async readAll(options) {
    return new RangeReader(this, prefixOf(options), options).readAll(this.#watches);
  }

  /**
   * Yields each change once and in order, from `fromRevision` or from this call on.
   * Survives lost nodes. Throws `Compacted` if no reachable node still has the next change.
   * @param {Keys & {fromRevision?: number, previous?: boolean, signal?: AbortSignal}} options
   * @returns {Changes}
   */
  watch(options) {
    const keys = keysOf(options, ["fromRevision", "previous", "signal"]);
    checkNumbers(options, "fromRevision");
    const { fromRevision = 0, previous, signal } = options;
    const request = { ...keys, return_previous: previous ? true : undefined };
    /** @type {Watch} */
    let watch;
    const changes = stream((stopped) => {
      const start = fromRevision === 0 ? this.#nextRevision(keys, stopped) : fromRevision;
      watch = new Watch(this.#watches, request, start, stopped);
      return watch.changes();
    }, signal, this.#closed.signal);
    return withStart(changes, () => watch.started());
  }

  /**
   * Yields each existing key as a `put`, then each change.
   * If it falls behind the history, it reads the keys again and yields the difference.
   * Calls `onCurrent` each time the loop has handled all keys of such a listing.
   * @param {{prefix: Data, onCurrent?: (revision: number) => void} & Options} options
   * @returns {Changes}
   */
  follow(options) {
    /** @type {RangeReader | undefined} Unset if the options are wrong, which `next` reports. */
    let reader;
    const changes = deferErrors(() => {
      const keys = prefixOf(options, "onCurrent");
      return stream((signal) => {
        reader = new RangeReader(this, keys, { ...options, signal });
        return reader.follow(this.#watches, options.onCurrent);
      }, options.signal, this.#closed.signal);
    });
    return withStart(changes, () => reader?.startFollowing(this.#watches) ?? changes.next());
  }

  /**
   * Reads the keys with a prefix into a local copy, which stays current until it is closed.
   * @param {{prefix: Data} & Options} options whose `signal` closes the view
   * @returns {Promise<View>}
   */
  async view(options) {
    const keys = prefixOf(options);
    const { deadline } = options;
    return View.open(keys.prefix, (signal) => {
      return new RangeReader(this, keys, { deadline, signal }).listAndWatch(this.#watches);
    }, options.signal, this.#closed.signal);
  }

  /**
   * Gets a lease that renews itself until it is released.
   * @param {Options & {ttl?: number}} [options] `ttl` is in milliseconds; 10,000 by default
   */
  async lease(options = {}) {
    checkOptions(options, [...CALL_OPTIONS, "ttl"]);
    const { ttl = 10_000, deadline, signal } = options;
    this.#closed.signal.throwIfAborted();
    const lease = await new Lease(this, ttl).begin({ deadline, signal });
    warnOfLoss(lease, `lease ${lease.number}`);
    return lease;
  }

  /**
   * Keeps a key until the result is closed, and writes it again after an outage.
   * Waits for the first write, and throws an error named `TimeoutError` when `wait` is over.
   * @param {Data} key must be unique to this process
   * @param {Data} value
   * @param {RegisterOptions} [options]
   * @returns {Promise<Registration>}
   */
  async register(key, value, options = {}) {
    return Registration.open(this, key, value, options, this.#closed.signal);
  }

  /**
   * Waits for a lock, runs the work while holding it, and releases it.
   * Throws an error named `TimeoutError` when `wait` is over.
   * If the lock is lost, aborts `lock.signal` and throws `Lost` without waiting for the work,
   * whose further writes throw `Lost` too.
   * @template T
   * @param {Data} name
   * @param {(lock: Lock) => Promise<T> | T} work
   * @param {LockOptions} [options]
   * @returns {Promise<T>}
   */
  async lock(name, work, options = {}) {
    checkOptions(options, [...CALL_OPTIONS, "wait", "ttl", "holder"]);
    if (typeof work !== "function") throw new TypeError("`work` must be a function");
    const contender = new Contender(this, this.#session, "lock", nameOf(name), options);
    return hold(await contender.acquire(options.signal, this.#closed.signal), work);
  }

  /**
   * The election with this name, shared by all clients.
   * @param {Data} name
   * @param {{ttl?: number}} [options] how long others wait for a dead leader; 10,000 ms by default
   * @returns {Election}
   */
  election(name, options = {}) {
    const text = nameOf(name);
    checkOptions(options, ["ttl"]);
    const { ttl } = options;
    checkTtl(ttl);
    return new Election(this, `election/${text}/`, (waiting) => {
      const contender = new Contender(this, this.#session, "election", text, { ...waiting, ttl });
      return contender.acquire(waiting.signal, this.#closed.signal);
    });
  }

  /**
   * The work queue with this name, shared by all clients.
   * @param {Data} name
   * @param {QueueOptions} [options]
   * @returns {Queue}
   */
  queue(name, options = {}) {
    return new Queue(this, this.#session.waits, nameOf(name), options, this.#closed.signal);
  }

  /**
   * The revision at which a new watch starts. This client's later writes wait for the answer.
   * @param {Arguments} keys
   * @param {AbortSignal} signal
   * @returns {Promise<number>}
   */
  async #nextRevision(keys, signal) {
    // Any key that the token may read will do. A key cannot be empty.
    const { start } = rangeOf(keys);
    const key = start.length > 0 ? start : Uint8Array.of(0);
    const args = { key, consistency: this.#isSessionless ? "stale" : undefined };
    const reading = this.#session.call("get", args, Infinity, signal, true);
    // If this read is refused, start the watch anyway: its own error is more precise.
    return reading.then(({ revision }) => revision + 1, () => 0);
  }
}

refuseExtraArguments(Client, { lease: 1, register: 3, lock: 3, election: 2, queue: 2 });
addDisposeFallback(Client.prototype, Client.prototype.close);

// Keeps the token out of printed output: Node.js can be asked to print getters such as `token`.
Object.defineProperty(Client.prototype, Symbol.for("nodejs.util.inspect.custom"), {
  /** @this {Client} */
  value() {
    return `Client { state: '${this.state}', deadline: ${this.deadline} }`;
  },
});

/**
 * Connects to a cluster. The client learns the addresses of the nodes that are not listed.
 *
 *     const db = await connect("127.0.0.1:7101,127.0.0.1:7102");
 *     await db.put("config/limit", "10");
 *
 * @param {string | Iterable<string>} [endpoints] each as `host:port`; without them, the
 *   environment supplies addresses, CA and token, as it does for the command line
 * @param {Settings} [settings]
 */
export async function connect(endpoints, settings = {}) {
  checkCount("connect", arguments, 2);
  const client = new Client(endpoints, settings);
  try {
    // The first answer shows that there is a cluster, and that it accepts the token.
    await client.call("ping", {});
    return client;
  } catch (error) {
    await client.close();
    throw error;
  }
}
