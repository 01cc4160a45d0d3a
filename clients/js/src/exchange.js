// The requests and replies of a session on one connection, and when that connection should end.

import { Call } from "./call.js";
import { outcome } from "./errors.js";
import { CHECK_MS, idleCheckMs } from "./monitor.js";
import { Moment } from "./platform.js";
import { SLOW } from "./trouble.js";
import { Alarm, sleep } from "./waiting.js";

/**
 * @import { Calls } from "./calls.js"
 * @import { Confirmation } from "./confirmation.js"
 * @import { Failure } from "./errors.js"
 * @import { Monitor } from "./monitor.js"
 * @import { Selector } from "./selector.js"
 * @import { Socket } from "./socket.js"
 * @import { StaleReads } from "./stale.js"
 * @import { Trouble } from "./trouble.js"
 * @import { Arguments } from "./wire.js"
 */

export class Exchange {
  /** @type {string | undefined} The code of a temporary refusal that stops new requests. */
  refusal;
  /** Holds back new calls, because the session wants another connection. */
  isDraining = false;
  /** Whether the next connection needs a new session. */
  hasSessionEnded = false;
  /** When the pause after an overload ends. */
  #resendAt = Infinity;
  #socket;
  #alarm;
  #confirmation;
  #calls;
  #monitor;
  #selector;
  #stale;
  #trouble;

  /**
   * @param {Socket} socket
   * @param {Confirmation} confirmation
   * @param {Calls} calls
   * @param {Monitor} monitor
   * @param {Selector} selector
   * @param {StaleReads} stale
   * @param {Trouble} trouble
   */
  constructor(socket, confirmation, calls, monitor, selector, stale, trouble) {
    this.#socket = socket;
    this.#alarm = new Alarm(() => socket.interrupt());
    this.#confirmation = confirmation;
    this.#calls = calls;
    this.#monitor = monitor;
    this.#selector = selector;
    this.#stale = stale;
    this.#trouble = trouble;
    monitor.onConnected();
    calls.onConnected();
  }

  get takesCalls() {
    return !this.refusal && !this.isDraining;
  }

  /** Whether the node has refused a request that a retry on this connection would not help. */
  get mustLeave() {
    return this.refusal !== undefined && this.refusal !== "overloaded";
  }

  /** Sends what may be sent now. Nothing holds back the renewal of a lease. */
  flush() {
    this.#send(this.#calls.admitRenewals());
    if (this.refusal) return;
    const { isValid } = this.#confirmation;
    if (!isValid && !this.#confirmation.isUnderWay) this.ping();
    this.#send(this.#calls.admit(!this.isDraining, !isValid));
  }

  ping() {
    if (this.refusal) return;
    const ping = new Call("ping", {});
    // Any reply shows that the node is alive.
    ping.answer.catch(() => {});
    this.#confirmation.ping = ping;
    this.#send([this.#calls.dispatch(ping)]);
  }

  /** Gives up the session. If it has unknown writes, the cluster keeps it until it expires. */
  endSession() {
    this.hasSessionEnded = true;
    const calls = this.#calls;
    const mayBeAskedFor = calls.unresolved.size + calls.answeredLate.size > 0;
    if (!calls.session || mayBeAskedFor || calls.hasWritesInFlight) return;
    const bye = new Call("bye", {});
    // Nobody waits for the reply.
    bye.succeed({});
    this.#send([calls.dispatch(bye)]);
  }

  /** Stops the timer, once the connection has ended. */
  end() {
    this.#alarm.stop();
  }

  /** Waits for replies until the next check is due, and passes them to their calls. */
  async receive() {
    const isIdle = this.takesCalls && this.#calls.inFlight.size === 0 && this.#calls.waits.isEmpty;
    const checkMs = isIdle ? idleCheckMs(this.#socket) : CHECK_MS;
    this.#alarm.ringWithin(Math.min(checkMs, this.#resendAt - performance.now()));
    const replies = await this.#socket.replies();
    if (replies.length > 0) this.#monitor.onReplies();
    for (const [id, result] of replies) {
      const call = this.#calls.find(id);
      if (!call) this.#calls.waits.onNotice(id, result);
      else if (result.error) this.#receiveFailure(call, result.error);
      else if (result.ok) this.#receiveResult(call, result.ok);
    }
  }

  /** Pauses after an overload, once all writes are answered. Returns true when the pause ends. */
  recoverFromOverload() {
    if (this.refusal !== "overloaded" || this.#calls.hasWritesInFlight) {
      this.#resendAt = Infinity;
      return false;
    }
    const now = performance.now();
    if (this.#resendAt === Infinity) this.#resendAt = now + this.#selector.route.backOff();
    if (now < this.#resendAt) return false;
    this.#resendAt = Infinity;
    this.refusal = undefined;
    this.#calls.retryUnanswered();
    return true;
  }

  /** @param {Call[]} calls */
  #send(calls) {
    if (calls.length === 0) return;
    const wasIdle = this.#calls.inFlight.size === calls.length;
    const now = performance.now();
    const sentAt = new Moment();
    const requests = [];
    for (const call of calls) {
      const lost = call.guard?.();
      if (lost) {
        this.#calls.endFlight(call);
        this.#calls.abort(call, lost);
        continue;
      }
      const tooLarge = !call.inDoubt && this.#socket.sizeError(call.name, call.op.length);
      if (tooLarge) {
        this.#calls.remove(call);
        this.#calls.fail(call, tooLarge);
        continue;
      }
      requests.push(call);
      call.sentAt = sentAt;
      if (call.keepsSessionAlive) this.#monitor.keptAliveAt = now;
    }
    this.#socket.send(requests, this.#calls.acked());
    if (!wasIdle) return;
    this.#monitor.silentSince = performance.now();
    this.#alarm.ringWithin(CHECK_MS);
  }

  /**
   * @param {Call} call
   * @param {Arguments} ok
   */
  #receiveResult(call, ok) {
    this.#calls.onResult(call, ok);
    this.#confirmation.onResult(call);
    if (!call.isRenewal || !this.refusal) this.#selector.route.succeeded();
    this.#trouble.latest = SLOW;
    this.#stale.noteRevision(ok);
    if (call.stale && this.#socket.isFollower && this.#stale.delayIfOld(call, ok)) return;
    call.succeed(ok);
  }

  /**
   * @param {Call} call
   * @param {Failure} failure
   */
  #receiveFailure(call, failure) {
    this.#trouble.latest = `${failure.code}: ${failure.message}`;
    // The next connection presents the current token, which may be a new one.
    const needsNewToken = failure.code === "unauthenticated" && !call.wasUnauthenticated;
    call.wasUnauthenticated ||= needsNewToken;
    const meaning = needsNewToken ? "again" : outcome(failure.code, failure.message);
    call.inDoubt ||= call.isWrite && (meaning === "again in doubt" || meaning === "unknown");
    if (meaning === "not executed" || meaning === "unknown") {
      this.#calls.onFinalFailure(call, failure);
      return;
    }
    this.#calls.onNoResult(call, this.#trouble.latest);
    if (failure.code === "overloaded") this.#onOverload(call);
    // To keep the order of writes, nothing new is sent until the writes in flight are answered.
    if (!this.mustLeave) this.refusal = failure.code;
    this.hasSessionEnded ||= this.refusal === "session_expired";
    this.#selector.onLeaderNamed(failure.leader);
  }

  /** @param {Call} call */
  async #onOverload(call) {
    if (call.isWrite) this.#calls.limitBytes(call);
    if (!call.isRenewal) return;
    const { id } = call;
    await sleep(CHECK_MS / 3);
    if (!this.#calls.find(id)) return;
    this.#calls.requeue([call]);
    this.#calls.onChange();
  }
}
