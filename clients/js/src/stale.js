// Stale reads, which use a second connection while the session's node is far, silent or lost.
//
// It goes to the nearest node and needs no leader. No read waits for it to open, and each read
// that it cannot answer goes to the session's connection.

import { dialNearest, isFar, isNearer, overdueMs } from "./dialing.js";
import { CHECK_MS } from "./monitor.js";
import { sleep } from "./waiting.js";

/**
 * @import { Call } from "./call.js"
 * @import { Calls } from "./calls.js"
 * @import { Selector } from "./selector.js"
 * @import { Dialer, Result, Socket } from "./socket.js"
 * @import { Arguments } from "./wire.js"
 */

/** How often a nearer node is looked for while the session's own node answers. */
const SEARCH_MS = 10_000;
/** The pause before a read is repeated at a follower that was too far behind. */
const CATCH_UP_MS = 20;
/** After this many retries a sessionless stale read accepts an old answer: it needs no leader. */
const SESSIONLESS_RETRIES = 25;

export class StaleReads {
  #calls;
  #selector;
  #dialer;
  #main;
  #closed;
  #store = 0;
  /** The newest revision of that store in any answer. Stale reads must not be older. */
  #revision = 0;
  /** @type {Map<number, Call>} */
  #pending = new Map();
  /** @type {Socket | undefined} */
  #socket;
  /** @type {Set<string>} */
  #avoided = new Set();
  #isRunning = false;
  /** How many reads wait for a follower to catch up. */
  #delayed = 0;
  #lastId = 0;
  #nextSearchAt = 0;

  /**
   * @param {Calls} calls
   * @param {Selector} selector
   * @param {Dialer} dialer
   * @param {() => Socket | undefined} main the session's connection, if it answers new calls
   * @param {AbortSignal} closed
   */
  constructor(calls, selector, dialer, main, closed) {
    this.#calls = calls;
    this.#selector = selector;
    this.#dialer = dialer;
    this.#main = main;
    this.#closed = closed;
  }

  /** The number of the session's store, or 0 if no node has reported it. */
  get store() {
    return this.#store;
  }

  get hasCalls() {
    return this.#pending.size + this.#delayed > 0;
  }

  /** @param {Socket} socket the session's new connection */
  onWelcome(socket) {
    if (!socket.hasStore(this.#store)) this.#revision = 0;
    this.#store = socket.store || this.#store;
  }

  /**
   * Remembers the revision of an answer, or of the write that `resolve` has found.
   * @param {Arguments} ok
   */
  noteRevision(ok) {
    const revision = ok.revision ?? ok.reply?.ok?.revision;
    if (revision > this.#revision) this.#revision = revision;
  }

  /**
   * Marks a new call as a stale read.
   * @param {Call} call
   * @param {Arguments} args
   * @returns {boolean} whether it was sent on the second connection
   */
  take(call, args) {
    if (call.isWrite || call.isBarrier) return false;
    // If the read names a revision, every node gives the same answer.
    call.stale = { minRevision: args.revision ? 0 : this.#revision, retries: 0 };
    return this.#offer(call);
  }

  /** Sends the session's waiting stale reads on this connection too. The first answer wins. */
  rescue() {
    const sent = new Set(this.#pending.values());
    for (const call of this.#calls.all()) {
      if (call.stale && !sent.has(call)) this.#offer(call);
    }
  }

  /**
   * Repeats a stale read later if its answer is too old. The session's follower may lack a write
   * that was answered on an earlier connection.
   * @param {Call} call
   * @param {Arguments} ok
   * @returns {boolean} whether the read will be repeated
   */
  delayIfOld(call, ok) {
    if (!call.stale || this.#isRecent(call, ok)) return false;
    if (this.#calls.isSessionless && call.stale.retries >= SESSIONLESS_RETRIES) return false;
    call.stale.retries += 1;
    this.#delayed += 1;
    sleep(CATCH_UP_MS, this.#closed).then(() => {
      this.#delayed -= 1;
      this.#giveBack(call);
    });
    return true;
  }

  /**
   * @param {Call} call
   * @param {Arguments} ok
   */
  #isRecent(call, ok) {
    // The client's revision starts again when the store is replaced.
    return (ok.revision ?? 0) >= Math.min(call.stale?.minRevision ?? 0, this.#revision);
  }

  /** @param {Call} call */
  #giveBack(call) {
    if (call.hasEnded || this.#calls.find(call.id)) return;
    if (this.#closed.aborted) return this.#calls.close(call);
    this.#calls.add(call);
    this.#calls.onChange();
  }

  /** @param {Call} call */
  #offer(call) {
    const main = this.#main();
    if ((main && !isFar(main)) || this.#selector.relay === false) return false;
    if (!this.#socket) {
      if (!this.#isRunning && (!main || performance.now() >= this.#nextSearchAt)) this.#run();
      return false;
    }
    if (!this.#isBetter(this.#socket) || this.#pending.size >= this.#calls.window) return false;
    this.#lastId += 1;
    this.#pending.set(this.#lastId, call);
    call.attempts += 1;
    this.#socket.send([{ id: this.#lastId, op: call.op }]);
    return true;
  }

  /** @param {Socket} socket */
  #isBetter(socket) {
    const main = this.#main();
    return !main || isNearer(socket, main);
  }

  async #run() {
    this.#isRunning = true;
    this.#nextSearchAt = performance.now() + SEARCH_MS;
    do {
      // The session's connection reports what is wrong with the cluster.
      await this.#connect().catch(() => {});
      await sleep(CHECK_MS, this.#closed);
    } while (!this.#main() && this.#calls.all().some((call) => call.stale));
    this.#isRunning = false;
  }

  #candidates() {
    const { route } = this.#selector;
    const main = this.#main();
    if (main) return [main.address, ...route.others(main.address)];
    if (route.endpoints.every((address) => this.#avoided.has(address))) this.#avoided.clear();
    return route.endpoints.filter((address) => !this.#avoided.has(address));
  }

  async #connect() {
    const dial = await this.#dialer(this.#closed);
    const socket = await dialNearest(dial, this.#candidates(), this.#closed);
    if (!socket) return this.#avoided.clear();
    try {
      if (!this.#isBetter(socket)) return;
      this.#avoided.add(socket.address);
      if ((await socket.hello(0)).ok && socket.hasStore(this.#store)) await this.#serve(socket);
    } finally {
      socket.close();
      this.#socket = undefined;
      for (const call of this.#pending.values()) this.#giveBack(call);
      this.#pending.clear();
    }
  }

  /**
   * Returns when the connection is silent, outdated or no longer needed.
   * @param {Socket} socket
   */
  async #serve(socket) {
    this.#socket = socket;
    this.rescue();
    let silentMs = 0;
    let rescuedAt = performance.now();
    while (this.#isBetter(socket)) {
      const replies = await socket.replies(CHECK_MS);
      silentMs = replies.length === 0 && this.#pending.size > 0 ? silentMs + CHECK_MS : 0;
      if (silentMs > overdueMs(socket) || !socket.hasStore(this.#store)) return;
      for (const [id, result] of replies) this.#receive(id, result);
      if (!this.#main() && performance.now() - rescuedAt > CHECK_MS) {
        rescuedAt = performance.now();
        this.rescue();
      }
    }
    this.#avoided.clear();
    this.#nextSearchAt = 0;
  }

  /**
   * @param {number} id
   * @param {Result} result
   */
  #receive(id, { ok, error }) {
    // The next connection presents the current token.
    if (error?.code === "unauthenticated") this.#socket?.close();
    const call = this.#pending.get(id);
    if (!call) return;
    this.#pending.delete(id);
    if (!ok || !this.#isRecent(call, ok)) return this.#giveBack(call);
    this.noteRevision(ok);
    this.#calls.withdraw(call);
    call.succeed(ok);
  }
}
