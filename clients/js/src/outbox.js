// The calls of a session that have no final answer yet: their ids, their order and the window.

/** @import { Call } from "./call.js" */

/** The lowest limit on the bytes of writes in flight. */
const MIN_LIMIT_BYTES = 1 << 20;

export class Outbox {
  /** How many ids may follow that of the oldest unanswered write, or be in flight. */
  window = 1024;
  /** @type {Set<Call>} Calls that the current connection has yet to answer, even if cancelled. */
  inFlight = new Set();
  /** @type {Set<number>} Ids of writes with an unknown outcome, kept for `resolve`. */
  unresolved = new Set();
  /** @type {Set<number>} Ids with a late result, which another client may still `resolve`. */
  answeredLate = new Set();
  /** @type {Set<Call>} Calls without an id, oldest first. */
  #queued = new Set();
  /** @type {Map<number, Call>} Calls with an id, in the order of the ids. */
  #numbered = new Map();
  /** @type {Set<number>} The ids of the writes in `#numbered`. */
  #writeIds = new Set();
  /** @type {Set<Call>} The barrier reads in `#numbered`. */
  #barriers = new Set();
  /** @type {Set<Call>} Renewals of leases without an id. They skip the queue. */
  #renewals = new Set();
  /** @type {Set<Call>} The writes in `#numbered` that wait to be sent again, in order. */
  #retries = new Set();
  #lastId = 0;
  /** How many calls in flight are not renewals. Many leases must not fill the window. */
  #ordinary = 0;
  /** The size of the writes in flight. It has no limit until a node reports overload. */
  #bytes = 0;
  #limitBytes = Infinity;
  /** Whether the limit was set since the last retry. Later refusals follow from the first. */
  #isLimitFresh = false;

  get hasWritesInFlight() {
    return this.#bytes > 0;
  }

  /** Whether a caller waits for a reply. Renewals do not count, because they never pause. */
  get awaitsReply() {
    for (const call of this.inFlight) if (!call.hasEnded && !call.isRenewal) return true;
    return false;
  }

  /** @param {Call} call */
  add(call) {
    (call.isRenewal ? this.#renewals : this.#queued).add(call);
  }

  /** @param {number} id */
  find(id) {
    return this.#numbered.get(id);
  }

  /** The calls that have an id, in order. */
  numbered() {
    return [...this.#numbered.values()];
  }

  /** The calls whose callers still wait. */
  all() {
    const numbered = this.numbered().filter((call) => !call.hasEnded);
    return [...numbered, ...this.#renewals, ...this.#queued];
  }

  /** @param {Call} call */
  mayBeExecuted(call) {
    return call.isWrite && (call.inDoubt || this.inFlight.has(call));
  }

  /**
   * Notes that the connection owes no more reply to a call.
   * @param {Call} call
   */
  endFlight(call) {
    if (!this.inFlight.delete(call)) return;
    if (!call.isRenewal) this.#ordinary -= 1;
    if (call.isWrite) this.#bytes -= call.op.length;
  }

  /** @param {Call} call */
  remove(call) {
    this.endFlight(call);
    if (call.isWrite) this.#writeIds.delete(call.id);
    if (call.isBarrier) this.#barriers.delete(call);
    if (this.#numbered.delete(call.id)) this.#retries.delete(call);
    else (call.isRenewal ? this.#renewals : this.#queued).delete(call);
  }

  /**
   * Ensures that a call is not sent any more. In flight, it keeps its slot until it is answered.
   * @param {Call} call
   */
  withdraw(call) {
    if (this.inFlight.has(call)) this.#barriers.delete(call);
    else this.remove(call);
  }

  /**
   * Counts a call as in flight, and gives it an id unless it is a retried write.
   * @param {Call} call
   */
  dispatch(call) {
    this.inFlight.add(call);
    call.attempts += 1;
    if (!call.isRenewal) this.#ordinary += 1;
    if (call.isWrite) this.#bytes += call.op.length;
    if (this.#retries.delete(call)) return call;
    this.#lastId += 1;
    call.id = this.#lastId;
    this.#numbered.set(call.id, call);
    if (call.isWrite) this.#writeIds.add(call.id);
    if (call.isBarrier) this.#barriers.add(call);
    return call;
  }

  /** Dispatches and returns all waiting renewals. */
  admitRenewals() {
    if (this.#renewals.size === 0) return [];
    const admitted = [...this.#renewals].map((call) => this.dispatch(call));
    this.#renewals.clear();
    return admitted;
  }

  /**
   * Dispatches and returns the calls that fit the limits: first retried writes, then new calls.
   * @param {boolean} takesNewCalls
   * @param {boolean} holdsWrites
   */
  admit(takesNewCalls, holdsWrites) {
    const admitted = [];
    for (const call of this.#retries) {
      if (holdsWrites || !this.#fitsWindow(call)) return admitted;
      admitted.push(this.dispatch(call));
    }
    if (!takesNewCalls) return admitted;
    let [oldestWrite = Infinity] = this.#writeIds;
    for (const call of this.#queued) {
      if (Math.max(this.#lastId + 1 - oldestWrite, this.#ordinary) >= this.window) break;
      if (call.isWrite && (holdsWrites || this.#barriers.size > 0)) break;
      if (call.isWrite && !this.#fitsWindow(call)) break;
      this.#queued.delete(call);
      admitted.push(this.dispatch(call));
      if (call.isWrite) oldestWrite = Math.min(oldestWrite, call.id);
    }
    return admitted;
  }

  /** @param {Call} write */
  #fitsWindow(write) {
    return this.#bytes === 0 || this.#bytes + write.op.length <= this.#limitBytes;
  }

  /**
   * Limits the writes in flight to the bytes that an overloaded node had accepted.
   * @param {Call} refused
   */
  limitBytes(refused) {
    if (this.#isLimitFresh) return;
    this.#isLimitFresh = true;
    const accepted = [...this.inFlight].filter((call) => call.isWrite && call.id < refused.id);
    const bytes = accepted.reduce((sum, call) => sum + call.op.length, 0);
    this.#limitBytes = Math.max(bytes, MIN_LIMIT_BYTES);
  }

  /** @param {Call} answered a write */
  raiseLimit(answered) {
    this.#limitBytes += answered.op.length / 8;
  }

  /**
   * Puts calls back at the front of the queue. They will get new ids.
   * @param {Call[]} calls
   */
  requeue(calls) {
    for (const call of calls) {
      this.remove(call);
      call.id = 0;
      if (call.isRenewal) this.add(call);
    }
    const others = calls.filter((call) => !call.isRenewal);
    if (others.length > 0) this.#queued = new Set([...others, ...this.#queued]);
  }

  /** A retried read takes a new id, while a retried write keeps its own. */
  retryUnanswered() {
    const calls = this.numbered().filter((call) => !this.inFlight.has(call));
    this.requeue(calls.filter((call) => !call.isWrite));
    this.#retries = new Set(calls.filter((call) => call.isWrite));
    this.#isLimitFresh = false;
  }

  /** The id up to which the cluster may forget its replies. */
  acked() {
    let [oldest = this.#lastId + 1] = this.#numbered.keys();
    for (const kept of [this.unresolved, this.answeredLate]) {
      for (const id of kept) {
        if (id <= this.#lastId - this.window / 2) kept.delete(id);
        else oldest = Math.min(oldest, id);
      }
    }
    return oldest - 1;
  }
}
