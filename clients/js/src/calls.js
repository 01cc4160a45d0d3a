// How the calls of a session end, and what is remembered of those that were cancelled.

import { OPERATOR_COMMANDS } from "./call.js";
import { NotExecuted, Unknown, closedError, errorFrom } from "./errors.js";
import { Outbox } from "./outbox.js";
import { Outcomes } from "./outcomes.js";
import { Waits } from "./waits.js";

/**
 * @import { Call } from "./call.js"
 * @import { Failure } from "./errors.js"
 * @import { Arguments } from "./wire.js"
 */

/** @type {WeakMap<Unknown, () => void>} */
const dismissals = new WeakMap();

/**
 * If the error is `Unknown`, notes that nobody will resolve its write. Returns the error.
 * @param {unknown} error
 */
export function dismiss(error) {
  if (error instanceof Unknown) dismissals.get(error)?.();
  return error;
}

export class Calls extends Outbox {
  /** @type {number | null} Null until the cluster has made the session; 0 if sessionless. */
  session;
  outcomes = new Outcomes();
  /** @type {Waits} */
  waits = new Waits(this);
  /** Without a session: a call that needs the leader has failed, and none has succeeded since. */
  missesLeader = false;
  /** The highest id of a write that this connection may expect again, but will never get. */
  #droppedId = 0;

  /**
   * @param {boolean} isSessionless
   * @param {() => void} onChange called when queued calls may have become ready to send
   */
  constructor(isSessionless, onChange) {
    super();
    this.isSessionless = isSessionless;
    this.session = isSessionless ? 0 : null;
    this.onChange = onChange;
  }

  /** Without a session any node answers reads, even if there is no leader. */
  get needsLeader() {
    if (!this.isSessionless) return true;
    const calls = this.all();
    if (calls.length === 0) return this.missesLeader;
    return calls.some((call) => call.isWrite || call.isRenewal);
  }

  /** Whether the node waits for a dropped write, which `acked` cannot cover before a `resolve`. */
  get isBlocked() {
    return [...this.unresolved].some((id) => id <= this.#droppedId);
  }

  /**
   * Gives up a call that has no answer.
   * @param {Call} call
   * @param {string} reason
   */
  abandon(call, reason) {
    if (this.mayBeExecuted(call)) this.fail(call, this.#unknown(call, reason));
    else this.fail(call, new NotExecuted("unreachable", reason));
  }

  /**
   * Ends a call because the client is closed.
   * @param {Call} call
   */
  close(call) {
    const isInDoubt = this.mayBeExecuted(call);
    this.fail(call, isInDoubt ? this.#unknown(call, "this client was closed") : closedError());
  }

  /**
   * @param {Call} call
   * @param {unknown} cause the reason of the caller's signal, or the loss of its lock
   */
  abort(call, cause) {
    if (!this.mayBeExecuted(call)) return this.fail(call, cause);
    const error = this.#unknown(call, "the call was aborted before the answer");
    error.cause = cause;
    this.fail(call, error);
  }

  /**
   * @param {Call} call
   * @param {string} reason
   */
  #unknown(call, reason) {
    const session = OPERATOR_COMMANDS.has(call.name) ? 0 : this.session;
    call.isResolvable = Boolean(session);
    const error = new Unknown(session ?? 0, call.id, reason);
    dismissals.set(error, () => {
      const inFlight = this.find(error.id);
      if (inFlight) inFlight.isResolvable = false;
      this.unresolved.delete(error.id);
    });
    return error;
  }

  /**
   * @param {Call} call
   * @param {unknown} error
   */
  fail(call, error) {
    call.fail(error);
    if (this.isSessionless && (call.isWrite || call.isRenewal)) this.missesLeader = true;
    this.#drop(call);
    this.onChange();
  }

  /** @param {Call} call one that has ended without a result */
  #drop(call) {
    this.withdraw(call);
    if (!call.isWrite || this.inFlight.has(call)) return;
    this.#droppedId = Math.max(this.#droppedId, call.id);
    for (const id of this.answeredLate) if (id < call.id) this.answeredLate.delete(id);
    if (!call.isResolvable || this.outcomes.get(this.session, call.id)) return;
    if (call.inDoubt) this.unresolved.add(call.id);
    else this.settle(call.id, { state: "not_executed" });
  }

  /**
   * Keeps the outcome of a write that was unknown, and lets the cluster forget it.
   * @param {number} id
   * @param {Arguments} outcome
   */
  settle(id, outcome) {
    this.unresolved.delete(id);
    this.answeredLate.delete(id);
    if (!this.outcomes.get(this.session, id)) this.outcomes.set(this.session, id, outcome);
  }

  /**
   * @param {Call} call
   * @param {Arguments} ok
   */
  onResult(call, ok) {
    this.remove(call);
    if (call.isWrite) this.raiseLimit(call);
    if (call.isWrite || call.isRenewal) this.missesLeader = false;
    if (call.isResolvable) this.#keepLate(call.id, { state: "executed", reply: { ok } });
  }

  /**
   * Keeps a late outcome. The cluster keeps it too, unless that would block later writes.
   * @param {number} id
   * @param {Arguments} outcome
   */
  #keepLate(id, outcome) {
    const isResolved = this.outcomes.get(this.session, id);
    this.settle(id, outcome);
    if (!isResolved && id > this.#droppedId) this.answeredLate.add(id);
  }

  /**
   * @param {Call} call
   * @param {Failure} failure
   */
  onFinalFailure(call, failure) {
    this.endFlight(call);
    if (call.inDoubt && call.hasEnded) return this.#drop(call);
    if (call.inDoubt) return this.abandon(call, `${failure.code}: ${failure.message}`);
    this.remove(call);
    const error = errorFrom(failure);
    call.fail(error);
    if (!call.isResolvable) return;
    // If `resolve` threw an error with `mayRetry`, the program would ask again for ever.
    const state = error.mayRetry ? "not_executed" : "executed";
    this.#keepLate(call.id, { state, reply: { error: failure } });
  }

  /**
   * Notes that an attempt was refused or lost. The call stays if it may be sent again.
   * @param {Call} call
   * @param {string} reason
   */
  onNoResult(call, reason) {
    this.endFlight(call);
    if (call.hasEnded) this.#drop(call);
    // Without a session, a retry could execute the write twice.
    else if (this.isSessionless && call.inDoubt) this.abandon(call, reason);
  }

  /** @param {Failure} failure */
  refuseAll(failure) {
    for (const call of this.all()) {
      if (!call.inDoubt) this.fail(call, errorFrom(failure));
    }
  }

  /** Notes the end of a connection. Returns whether any call also outlasted the previous one. */
  markInterrupted() {
    const calls = this.all();
    const isStuck = calls.some((call) => call.wasInterrupted);
    for (const call of calls) call.wasInterrupted = true;
    return isStuck;
  }

  onConnected() {
    this.#droppedId = 0;
    this.retryUnanswered();
  }

  /** The writes that the connection has not answered are now in doubt. */
  onDisconnect() {
    for (const call of this.inFlight) {
      call.inDoubt = call.isWrite;
      this.onNoResult(call, "the connection was lost before the answer");
    }
  }

  /** Writes in doubt stay unknown. All other calls move to the next session. */
  expire() {
    for (const call of this.numbered()) {
      if (call.inDoubt) this.abandon(call, "the session has expired");
    }
    this.requeue(this.numbered());
    this.unresolved.clear();
    this.answeredLate.clear();
    this.session = this.isSessionless ? 0 : null;
  }
}
