// How the calls of a session end when they get no answer: as unknown, or as not executed.

import { OPERATOR_COMMANDS } from "./call.js";
import { NotExecuted, Unknown, errorFrom } from "./errors.js";
import { Outbox } from "./outbox.js";

/**
 * @import { Call } from "./call.js"
 * @import { Failure } from "./errors.js"
 */

export class Calls extends Outbox {
  /** @type {number | null} Null until the cluster has made the session; 0 if sessionless. */
  session;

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
    return this.all().some((call) => call.isWrite || call.name === "lease_keep_alive");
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
   * @param {Call} call
   * @param {unknown} cause the reason of the caller's signal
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
    return new Unknown(session ?? 0, call.id, reason);
  }

  /**
   * @param {Call} call
   * @param {unknown} error
   */
  fail(call, error) {
    const mayBeExecuted = this.mayBeExecuted(call);
    if (this.remove(call) && mayBeExecuted) this.unresolved.add(call.id);
    call.fail(error);
    this.onChange();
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

  /** The writes that the connection has not answered are now in doubt. */
  onDisconnect() {
    for (const call of this.inFlight) {
      call.inDoubt = call.isWrite;
      if (this.isSessionless && call.inDoubt) {
        this.abandon(call, "the connection was lost before the answer");
      }
    }
    this.inFlight.clear();
  }

  /** Writes in doubt stay unknown. All other calls move to the next session. */
  expire() {
    for (const call of this.numbered()) {
      if (call.inDoubt) this.abandon(call, "the session has expired");
    }
    this.requeue(this.numbered());
    this.unresolved.clear();
    this.session = this.isSessionless ? 0 : null;
  }
}
