// The calls of a session that have no final answer yet: their ids, their order and the window.

/** @import { Call } from "./call.js" */

export class Outbox {
  /** How many ids may follow that of the oldest unanswered write. */
  window = 1024;
  /** @type {Set<Call>} Calls that the current connection has yet to answer. */
  inFlight = new Set();
  /** @type {Set<number>} Ids of writes with an unknown outcome, kept for `resolve`. */
  unresolved = new Set();
  /** @type {Set<Call>} Calls without an id, oldest first. */
  #queued = new Set();
  /** @type {Map<number, Call>} Calls with an id, in the order of the ids. */
  #numbered = new Map();
  /** @type {Set<number>} The ids of the writes in `#numbered`. */
  #writeIds = new Set();
  /** @type {Set<Call>} The barrier reads in `#numbered`. */
  #barriers = new Set();
  #lastId = 0;

  /** @param {Call} call */
  add(call) {
    this.#queued.add(call);
  }

  /** @param {number} id */
  find(id) {
    return this.#numbered.get(id);
  }

  /** The calls that have an id, in order. */
  numbered() {
    return [...this.#numbered.values()];
  }

  all() {
    return [...this.#numbered.values(), ...this.#queued];
  }

  /** @param {Call} call */
  mayBeExecuted(call) {
    return call.isWrite && (call.inDoubt || this.inFlight.has(call));
  }

  /**
   * @param {Call} call
   * @returns {boolean} whether the call was still here
   */
  remove(call) {
    this.inFlight.delete(call);
    if (call.isWrite) this.#writeIds.delete(call.id);
    if (call.isBarrier) this.#barriers.delete(call);
    return this.#numbered.delete(call.id) || this.#queued.delete(call);
  }

  /** @param {Call} call */
  assignId(call) {
    this.#lastId += 1;
    call.id = this.#lastId;
    this.#numbered.set(call.id, call);
    if (call.isWrite) this.#writeIds.add(call.id);
    if (call.isBarrier) this.#barriers.add(call);
  }

  /** Gives ids to the queued calls that fit the window, and returns those calls. */
  admit() {
    const admitted = [];
    let [oldestWrite = Infinity] = this.#writeIds;
    for (const call of this.#queued) {
      if (this.#lastId + 1 - oldestWrite >= this.window) break;
      if (call.isWrite && this.#barriers.size > 0) break;
      this.#queued.delete(call);
      this.assignId(call);
      if (call.isWrite) oldestWrite = Math.min(oldestWrite, call.id);
      admitted.push(call);
    }
    return admitted;
  }

  /**
   * Puts calls back at the front of the queue. They will get new ids.
   * @param {Call[]} calls
   */
  requeue(calls) {
    if (calls.length === 0) return;
    for (const call of calls) {
      this.remove(call);
      call.id = 0;
    }
    this.#queued = new Set([...calls, ...this.#queued]);
  }

  /** A retried read takes a new id, while a retried write keeps its own. */
  requeueReads() {
    this.requeue(this.numbered().filter((call) => !call.isWrite));
  }

  /** The id up to which the cluster may forget its replies. */
  acked() {
    let [oldest = this.#lastId + 1] = this.#numbered.keys();
    for (const id of this.unresolved) {
      if (id <= this.#lastId - this.window / 2) this.unresolved.delete(id);
      else oldest = Math.min(oldest, id);
    }
    return oldest - 1;
  }
}
