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
 *
 * Share one client in the whole program. It keeps the process alive until `close` or `await using`
 * closes it. A client that is garbage-collected without `close` warns once its calls and watches
 * have ended. It then closes itself, unless it has `onState`.
 *
 * Keys and values are bytes, and text is stored as UTF-8. Text with a lone surrogate is refused. A
 * `Buffer` is copied when you pass it, so you can reuse it at once. The name of a lock, an election
 * or a queue is text or its UTF-8 bytes. All times are in milliseconds.
 *
 * Each call takes its own `signal` and `deadline`. A write that is aborted after it was sent throws
 * `Unknown`, with the signal's reason as `cause`. An unknown option or an extra argument is a
 * `TypeError`. So is a `ttl`, a `lease` or a revision that is `undefined`, where that would drop an
 * expiry or read other data.
 *
 * A program may be paused for any time, as serverless functions are. After a silence of 30 s, or
 * half the session's time to live, the client confirms its session before the next write.
 *
 * # Features
 *
 * - reads and writes: `db.get(key)`, `db.put(key, value)`, `db.append(key, value)`,
 *   `db.increment(key, by)`, `db.delete(key)`, `db.deleteRange({ prefix })`
 * - conditional writes: `db.putIf(key, value, expect)`, `db.deleteIf(key, expect)`: expect a value,
 *   an entry, or null for absent
 * - transactions: `db.transaction(txn)`
 * - scans: `db.scan({ prefix })`, `db.scan({ start, end })`, `db.readAll({ prefix })`
 * - scans with a limit or keys only: `db.scan({ prefix, limit: 10, keysOnly: true })`
 * - keys that expire: `db.put(key, value, { ttl })`, `db.putIf(key, value, null, { ttl })`,
 *   `txn.put(key, value, { ttl })`
 * - time left: `db.ttl(key)`, `db.touch(key)`, `db.touch(key, { ttl })`
 * - counters that expire: `db.increment(key, by, { ttl })`
 * - payments: `db.spend(key, amount, txn)`
 * - starting without the cluster: `new Client(endpoints, settings)`
 * - failover: automatic, within each call's `deadline`
 * - unknown outcomes: `db.resolve(error)`
 * - watches: `db.watch({ key })`, `db.watch({ prefix, fromRevision, previous: true })`
 * - following a range: `db.follow({ prefix, onCurrent })`
 * - views: `db.view({ prefix })`
 * - leases: `db.lease({ ttl })`, `lease.put(key, value)`
 * - lost leases: `lease.isLost`, `lease.signal`, and a warning in the log
 * - claims on a lease: `lease.claim(key, value)`,
 *   `db.putIf(key, value, expect, { lease: lease.number })`
 * - locks: `db.lock(name, work)`
 * - trying a lock: `db.lock(name, work, { wait: 0 })`
 * - elections: `db.election(name)`
 * - queues: `db.queue(name)`, `queue.work(handler)`, `queue.take()`
 * - retries in queues: `db.queue(name, { retryDelay, maxAttempts, dead })`,
 *   `queue.put(value, { delay })`, `item.release({ delay, error })`, `item.releaseUntried()`,
 *   `item.attempts`, `item.lastError`
 * - pipelines: `item.acknowledge(txn)`, `txn.enqueue(name, value)`, `txn.acknowledge(item)`
 * - looking into a queue: `queue.counts()`, `queue.items()`, `queue.cancel(number)`
 * - registrations: `db.register(key, value, { ttl })`
 * - closing: `db.close()`
 * - settings from the environment: `connect()`
 * - changing the token: `tokenFile`, `db.setToken(token)`
 * - changing the CA: replace the file that `ca` names
 * - reasons for reconnects: `log`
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
   *
   * Each call waits for the cluster until its own deadline, and a wrong token fails the first call.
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
   *
   * Resolve `Unknown` writes within 10 seconds: the new token can ask about them only if it may
   * write all keys.
   * @param {Settings["token"]} token
   */
  setToken(token) {
    this.#security.setToken(token);
  }

  /**
   * Ends the session with its calls, watches, leases and locks. It is safe to call this twice.
   * A function that runs under a lock sees its signal aborted, and has up to five seconds to end.
   * If it does not, its lock is left to expire.
   *
   * Leaderships from `campaign` and items of a queue have no function, so they are released at
   * once. End their work first.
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
   *
   * A payment that is short still rewrites the balance, so watches see it.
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
   *
   * The watch sees every later write of this client. After `await changes.started`, it sees the
   * later writes of all clients. It waits through outages. To stop, leave the loop, abort the
   * `signal` or call `changes.return()`. As with every generator, a `changes.next()` that loses a
   * `Promise.race` still gets the next change: keep that promise, and await it again.
   *
   * Up to 128 watches share a connection. Each buffers about 16 MiB for a slow reader. When the
   * buffer is full, the watch pauses, and later continues from the nodes' history. If the nodes'
   * limit on watches or connections is reached, a new watch, view or `leaders()` throws
   * `NotExecuted` with the code `too_large` and the setting's name. One that has begun warns, and
   * keeps trying.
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
   *
   * It reads the existing keys when you first iterate or await its `started`. `onCurrent` is called
   * even if there are none.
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
   *
   * A `ttl` is at least 1,000. After a slow grant, this may take one more `deadline` to renew the
   * lease, and throws if it cannot. While renewals are slow, the client's leases share one more
   * connection.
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
   *
   * Without `wait`, it waits through an outage. If another program deletes the key, the key returns
   * only after the next loss of its lease.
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
   *
   * After a loss, the writes of work that the function has started throw as well, and a write that
   * is being retried is not sent again. Reads, and the rest of the program, go on. This needs
   * `AsyncLocalStorage`, so in a browser, use `lock.transaction`. The lock is also lost if the work
   * blocks the event loop, or the machine sleeps, for most of `ttl`. In browsers, setting the clock
   * forward counts as sleep.
   *
   * `wait: 0` takes the lock only if it is free. Any other `wait` allows the cluster at least one
   * second to answer whether the lock is free. Without `wait`, waiting continues through an outage.
   * A waiter whose lease runs out joins the end of the wait queue. A waiter that is aborted leaves
   * the wait queue at once, or as soon as the cluster is back.
   *
   * Waiting needs no further connection. Each waiter and holder counts towards the node's
   * `limits.watches`, beyond which this and `Queue.take` throw `NotExecuted` with the code
   * `too_large`. Taking a lock, a lease, a leadership or an item never throws `Unknown`. The lock
   * is not reentrant: a holder that takes it again waits for itself.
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
 * It keeps trying until its deadline. A learned address, or a leader's, may never answer, as behind
 * a load balancer. The client waits at most 0.1 s for such an address before it goes on.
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
