// The client's public methods. Each checks and copies its arguments before it returns.

import { Unknown, checkOptions, closedError, errorFrom } from "./errors.js";
import { Lease } from "./lease.js";
import { RangeReader } from "./list.js";
import { Contender, hold } from "./lock.js";
import { addDisposeFallback } from "./platform.js";
import { Route, addresses } from "./route.js";
import { Session } from "./session.js";
import { dial } from "./socket.js";
import { untilStopped, watchChanges } from "./watch.js";
import { WatchPool } from "./watch-pool.js";
import { Entry, asBytes, entryOrNull, keysOf } from "./wire.js";

/**
 * @import { Listing } from "./list.js"
 * @import { Lock, LockOptions } from "./lock.js"
 * @import { State } from "./session.js"
 * @import { Dial } from "./socket.js"
 * @import { Committed, Txn } from "./txn.js"
 * @import { Change } from "./watch.js"
 * @import { Arguments, Data, Keys } from "./wire.js"
 */
/** @typedef {"linearizable" | "lease" | "stale"} Consistency */
/**
 * @typedef {object} Options
 * @property {number} [deadline] how long the call may take, in milliseconds
 * @property {AbortSignal} [signal] ends the call
 */
/**
 * @typedef {object} Settings
 * @property {string} [token] for clusters that require one
 * @property {number} [deadline] how long each call may take, in milliseconds; 10,000 by default
 * @property {boolean} [sessionless] use any node; a write whose answer is lost is `Unknown`
 * @property {boolean} [tls] encrypt connections, as addresses with `wss://` do
 * @property {(state: State) => void} [onState] called when `Client.state` changes
 */

const CALL_OPTIONS = ["deadline", "signal"];
const LOCAL_CLUSTER = "127.0.0.1:7101,127.0.0.1:7102,127.0.0.1:7103";

/**
 * A session with the cluster. Each call survives lost connections and leaders until its deadline.
 * It returns its result, or throws `NotExecuted` or `Unknown`.
 */
export class Client {
  #session;
  #watches;
  #security;
  #closed = new AbortController();
  /** @type {Set<Lease>} */
  #leases = new Set();

  /**
   * @param {string | Iterable<string>} endpoints
   * @param {Settings} [settings]
   */
  constructor(endpoints, settings = {}) {
    const { token, deadline = 10_000, sessionless = false, tls, onState, ...rest } = settings;
    const unknown = Object.keys(rest).join(", ");
    if (unknown) throw new TypeError(`nothing is known of the setting ${unknown}`);
    const { found, encrypted } = addresses(endpoints);
    this.#security = { encrypted: tls || encrypted, token: checkedToken(token) };
    /** The default deadline of each call, in milliseconds. */
    this.deadline = deadline;
    const route = new Route(found);
    /** @type {Dial} */
    const dialNode = (address, signal) => dial(address, this.#security, signal);
    this.#session = new Session(route, dialNode, { sessionless, onState });
    this.#watches = new WatchPool(route, dialNode, this.#closed.signal);
  }

  get state() {
    return this.#session.state;
  }

  /** @deprecated Keep the token yourself. It is left out when a client is printed or copied. */
  get token() {
    return this.#security.token;
  }

  set token(token) {
    this.#security.token = checkedToken(token);
  }

  /** @deprecated For the client's own use: the leases that `close` will release. */
  get leases() {
    return this.#leases;
  }

  /**
   * Sends any operation of docs/protocol.md, and returns the `ok` of its answer.
   * @param {string} name
   * @param {Arguments} args
   * @param {Options} [options]
   */
  async call(name, args, options = {}) {
    checkOptions(options, CALL_OPTIONS);
    const { deadline = this.deadline, signal } = options;
    return await this.#session.call(name, args, deadline, signal);
  }

  /** Ends the session with its calls, watches, leases and locks. It is safe to call this twice. */
  async close() {
    const releaseAll = () => Promise.all([...this.#leases].map((lease) => lease.release()));
    this.#closed.abort(closedError());
    await releaseAll();
    await this.#session.close();
    // Stops the timers of leases that were granted in the meantime.
    await releaseAll();
  }

  [Symbol.asyncDispose]() {
    return this.close();
  }

  /**
   * Reads a key, now or at an old revision. Returns null if it does not exist.
   * @param {Data} key
   * @param {Options & {consistency?: Consistency, revision?: number}} [options]
   */
  async get(key, options = {}) {
    checkOptions(options, [...CALL_OPTIONS, "consistency", "revision"]);
    const { consistency, revision, deadline, signal } = options;
    const args = { key: asBytes(key), consistency, revision };
    const { entry } = await this.call("get", args, { deadline, signal });
    return entryOrNull(entry);
  }

  /**
   * Sets a key.
   * @param {Data} key
   * @param {Data} value
   * @param {Options & {lease?: number}} [options]
   * @returns {Promise<number>} the revision of the write
   */
  async put(key, value, options = {}) {
    checkOptions(options, [...CALL_OPTIONS, "lease"]);
    const { lease, deadline, signal } = options;
    const args = { key: asBytes(key), value: asBytes(value), lease: lease || undefined };
    return (await this.call("put", args, { deadline, signal })).revision;
  }

  /**
   * Adds bytes to the end of a value.
   * @param {Data} key
   * @param {Data} value
   * @param {Options} [options]
   * @returns {Promise<number>} the new length
   */
  async append(key, value, options) {
    const args = { key: asBytes(key), value: asBytes(value) };
    return (await this.call("append", args, options)).length;
  }

  /**
   * Adds to a decimal number.
   * @param {Data} key
   * @param {number | bigint} [by]
   * @param {Options} [options]
   * @returns {Promise<number | bigint>} the sum; a `bigint` if a number would not be exact
   */
  async increment(key, by = 1, options) {
    return (await this.call("increment", { key: asBytes(key), by }, options)).number;
  }

  /**
   * Deletes a key, and returns whether it existed.
   * @param {Data} key
   * @param {Options} [options]
   */
  async delete(key, options) {
    return (await this.call("delete", { key: asBytes(key) }, options)).deleted === 1;
  }

  /**
   * Deletes a range of keys at one revision.
   * @param {Keys & Options} options
   * @returns {Promise<number>} the number of deleted keys
   */
  async deleteRange(options) {
    const keys = keysOf(options, CALL_OPTIONS);
    const { deadline, signal } = options;
    return (await this.call("delete_range", keys, { deadline, signal })).deleted;
  }

  /**
   * Sets a key if it is as expected, and returns whether it was.
   * @param {Data} key
   * @param {Data} value
   * @param {Data | Entry | null} expect a value, an entry that is still current, or null for absent
   * @param {Options} [options]
   */
  putIf(key, value, expect, options) {
    return this.#swap(key, expect, asBytes(value), options);
  }

  /**
   * Deletes a key if it is as expected, and returns whether it was.
   * @param {Data} key
   * @param {Data | Entry} expect a value, or an entry that is still current
   * @param {Options} [options]
   */
  deleteIf(key, expect, options) {
    return this.#swap(key, expect, null, options);
  }

  /**
   * Reads a range of any size, page by page, at the revision of the first page.
   * If that revision is compacted meanwhile, the scan continues at the current one.
   * With `revision`, it reads at exactly that revision or throws `Compacted`.
   * @param {Keys & Options & {revision?: number}} options
   * @returns {AsyncGenerator<Entry, void>}
   */
  scan(options) {
    return deferErrors(() => {
      const keys = keysOf(options, [...CALL_OPTIONS, "revision"]);
      return new RangeReader(this, keys, options).scan(options.revision);
    });
  }

  /**
   * Reads all keys with a prefix at one revision. A watch from the next revision misses nothing.
   * @param {{prefix: Data} & Options} options
   * @returns {Promise<Listing>}
   */
  async readAll(options) {
    return this.#prefixReader(options).readAll(this.#watches);
  }

  /**
   * Executes all operations of a transaction, or none.
   * @param {Txn} txn
   * @param {Options} [options]
   * @returns {Promise<Committed>}
   */
  async transaction(txn, options) {
    const { succeeded, revision, results } = await this.call("transaction", txn.given, options);
    return { succeeded, revision, results };
  }

  /**
   * Finds out the outcome of a write that threw `Unknown`.
   * Throws the write's own error if it failed, and `Unknown` if the cluster has forgotten it.
   * @param {Unknown} unknown
   * @param {Options} [options]
   * @returns {Promise<Arguments | null>} its result, or null if it will never be executed
   */
  async resolve({ session, id }, options) {
    const { state, reply } = await this.call("resolve", { session, id }, options);
    if (state === "forgotten") {
      throw new Unknown(session, id, "the cluster has forgotten what became of it");
    }
    this.#session.forget(session, id);
    if (state === "not_executed") return null;
    if (reply.error) throw errorFrom(reply.error);
    return reply.ok;
  }

  /**
   * Yields each change once and in order, from `fromRevision` or from when iteration starts.
   * Survives lost nodes. Throws `Compacted` if no reachable node still has the next change.
   * @param {Keys & {fromRevision?: number, previous?: boolean, signal?: AbortSignal}} options
   * @returns {AsyncGenerator<Change, void>}
   */
  watch(options) {
    const keys = keysOf(options, ["fromRevision", "previous", "signal"]);
    const { fromRevision = 0, previous, signal } = options;
    const request = { ...keys, return_previous: previous ? true : undefined };
    const changes = watchChanges(this.#watches, request, fromRevision, signal);
    return untilStopped(changes, this.#closed.signal, signal);
  }

  /**
   * Yields each existing key as a `put`, then each change.
   * If it falls behind the history, it reads the keys again and yields the difference.
   * @param {{prefix: Data} & Options} options
   * @returns {AsyncGenerator<Change, void>}
   */
  follow(options) {
    return deferErrors(() => {
      const changes = this.#prefixReader(options).follow(this.#watches);
      return untilStopped(changes, this.#closed.signal, options.signal);
    });
  }

  /**
   * Gets a lease that renews itself until it is released.
   * @param {Options & {ttl?: number}} [options] `ttl` is in milliseconds; 10,000 by default
   */
  async lease(options = {}) {
    checkOptions(options, [...CALL_OPTIONS, "ttl"]);
    const { ttl = 10_000, deadline, signal } = options;
    return new Lease(this, ttl).begin({ deadline, signal });
  }

  /**
   * Waits for a lock, runs the work while holding it, and releases it.
   * Throws an error named `TimeoutError` when `wait` is over.
   * If the lock is lost, aborts `lock.signal` and throws `Lost` without waiting for the work.
   * @template T
   * @param {string} name
   * @param {(lock: Lock) => Promise<T> | T} work
   * @param {LockOptions} [options]
   * @returns {Promise<T>}
   */
  async lock(name, work, options = {}) {
    checkOptions(options, [...CALL_OPTIONS, "wait", "ttl", "holder"]);
    if (typeof work !== "function") throw new TypeError("the work of a lock is not a function");
    const contender = new Contender(this, this.#session, name, options);
    return hold(await contender.acquire(options.signal, this.#closed.signal), work);
  }

  /**
   * The members of the cluster, each with `id`, `peer`, `client` and `role`.
   * @param {Options} [options]
   * @returns {Promise<Arguments[]>}
   */
  async members(options) {
    return (await this.call("members", {}, options)).members;
  }

  /**
   * The status of the node that this client is connected to.
   * @param {Options} [options]
   */
  status(options) {
    return this.call("status", {}, options);
  }

  /**
   * @param {Data} key
   * @param {Data | Entry | null} expected
   * @param {Uint8Array | null} value
   * @param {Options} [options]
   * @returns {Promise<boolean>}
   */
  async #swap(key, expected, value, options) {
    const args = { key: asBytes(key), expect: expectation(expected), value };
    return (await this.call("compare_and_swap", args, options)).swapped;
  }

  /** @param {{prefix: Data} & Options} options */
  #prefixReader(options) {
    checkOptions(options, ["prefix", ...CALL_OPTIONS]);
    return new RangeReader(this, { prefix: asBytes(options.prefix) }, options);
  }
}

addDisposeFallback(Client.prototype, Client.prototype.close);

// Node.js can be asked to print getters, and `token` is one.
Object.defineProperty(Client.prototype, Symbol.for("nodejs.util.inspect.custom"), {
  /** @this {Client} */
  value() {
    return `Client { state: '${this.state}', deadline: ${this.deadline} }`;
  },
});

/**
 * Connects to a cluster. The addresses of some of its nodes are enough.
 *
 *     const db = await connect("127.0.0.1:7101,127.0.0.1:7102");
 *     await db.put("config/limit", "10");
 *
 * @param {string | Iterable<string>} [endpoints] each as `host:port`
 * @param {Settings} [settings]
 */
export async function connect(endpoints = LOCAL_CLUSTER, settings = {}) {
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

/** @param {string | undefined} token */
function checkedToken(token) {
  if (token === undefined || typeof token === "string") return token;
  throw new TypeError(`a token is text, not ${typeof token}`);
}

/** @param {Data | Entry | null} expected */
function expectation(expected) {
  if (expected instanceof Entry) return { mod_revision: expected.modRevision };
  return expected === null ? null : { value: asBytes(expected) };
}

/**
 * Lets a method copy its arguments at once, yet report mistakes at the first `next`.
 * @template T
 * @param {() => AsyncGenerator<T, void>} start
 * @returns {AsyncGenerator<T, void>}
 */
function deferErrors(start) {
  try {
    return start();
  } catch (error) {
    return (async function* () {
      yield await Promise.reject(error);
    })();
  }
}
