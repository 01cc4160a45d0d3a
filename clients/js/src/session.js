// A client's session, which makes each write happen at most once, however often it is sent.
//
// After a lost connection, unanswered writes are sent again with the same ids and in the same
// order (docs/protocol.md, sections 4 and 10).

import { Call } from "./call.js";
import { SharedDeadline } from "./deadlines.js";
import { NotExecuted, SetupError, Unknown, closedError, errorFrom, outcome } from "./errors.js";
import { Outbox } from "./outbox.js";
import { Refusal } from "./refusal.js";
import { withoutCredentials } from "./route.js";
import { PATIENCE_MS } from "./socket.js";
import { onAbort, sleep } from "./waiting.js";

/**
 * @import { Failure } from "./errors.js"
 * @import { Route } from "./route.js"
 * @import { Dial, Result, Socket } from "./socket.js"
 * @import { Arguments } from "./wire.js"
 */
/** @typedef {"connecting" | "connected" | "closed"} State */

/** Refusals of `hello` that every other node would repeat. */
const FINAL_CODES = ["unauthenticated", "permission_denied", "bad_request", "unsupported"];
const BYE_DEADLINE_MS = 1000;
const SLOW = "the cluster is slow to answer";

export class Session {
  /** @type {State} */
  state = "connecting";
  /** Aborted and replaced whenever the session leaves a node. */
  connection = new AbortController();
  /** @type {number | null} Null until the cluster has made the session; 0 if sessionless. */
  #number;
  #isSessionless;
  #relay;
  #route;
  #dial;
  #onState;
  #log;
  #isClosing = false;
  /** @type {SharedDeadline | undefined} */
  #latestDeadline;
  #running;
  #closed = new AbortController();
  #outbox = new Outbox();
  /** @type {Socket | undefined} */
  #socket;
  /** @type {string | undefined} The code of a temporary refusal that stops new requests. */
  #refusal;
  /** The reason given to a call that reaches its deadline. */
  #lastProblem = "no node has answered yet";
  /** @type {string | undefined} Why a node refused to connect. Followers' replies would hide it. */
  #turnedAway;
  #silentSince = 0;
  #lastWriteAt = 0;
  #pingIntervalMs = 0;
  #isFlushScheduled = false;

  /**
   * @param {Route} route
   * @param {Dial} dial
   * @param {object} options
   * @param {boolean} options.sessionless
   * @param {boolean} options.relay
   * @param {(state: State) => void} options.onState
   * @param {(text: string) => void} options.log
   */
  constructor(route, dial, { sessionless, relay, onState, log }) {
    this.#isSessionless = sessionless;
    this.#number = sessionless ? 0 : null;
    this.#relay = relay;
    this.#route = route;
    this.#dial = dial;
    this.#onState = onState;
    this.#log = log;
    this.#running = this.#run();
  }

  /**
   * Sends a request and waits for its answer.
   * @param {string} name
   * @param {Arguments} args
   * @param {number} deadline in milliseconds
   * @param {AbortSignal} [signal]
   * @param {boolean} [isBarrier] whether later writes wait for the answer
   */
  call(name, args, deadline, signal, isBarrier = false) {
    signal?.throwIfAborted();
    if (!(deadline > 0)) {
      throw new RangeError(`a deadline is a positive number of milliseconds, not ${deadline}`);
    }
    if (this.state === "closed") throw closedError();
    const call = new Call(name, args);
    call.isBarrier = isBarrier;
    if (signal) call.stopListening = onAbort(signal, () => this.#abort(call, signal.reason));
    this.#outbox.add(call);
    this.#scheduleFlush();
    if (!this.#latestDeadline?.accepts(deadline)) {
      this.#latestDeadline = new SharedDeadline(deadline, (late) => {
        const reasons = new Set([this.#turnedAway ?? this.#lastProblem, this.#lastProblem]);
        this.#abandon(late, `no answer within ${deadline} ms: ${[...reasons].join("; ")}`);
      });
    }
    this.#latestDeadline.add(call);
    return call.answer;
  }

  /**
   * Lets the cluster forget a write whose outcome is now known.
   * @param {number} session
   * @param {number} id
   */
  forget(session, id) {
    if (session === this.#number) this.#outbox.unresolved.delete(id);
  }

  /** Ends the session and fails the calls that still wait. It is safe to call this twice. */
  async close() {
    this.#isClosing = true;
    if (this.state !== "closed") {
      const canSayBye = this.#number && this.#socket && !this.#refusal;
      // Without a `bye`, the session expires by itself.
      if (canSayBye) await this.call("bye", {}, BYE_DEADLINE_MS).catch(() => {});
      this.#setState("closed");
      this.#closed.abort();
      for (const call of this.#outbox.all()) this.#abandon(call, "this client was closed");
    }
    await this.#running;
  }

  /** @param {State} state */
  #setState(state) {
    if (state === this.state || this.state === "closed") return;
    this.state = state;
    this.#onState(state);
  }

  /**
   * Gives up a call that has no answer.
   * @param {Call} call
   * @param {string} reason
   */
  #abandon(call, reason) {
    if (this.#outbox.mayBeExecuted(call)) this.#fail(call, this.#unknown(call, reason));
    else this.#fail(call, new NotExecuted("unreachable", reason));
  }

  /**
   * @param {Call} call
   * @param {unknown} cause the reason of the caller's signal
   */
  #abort(call, cause) {
    if (!this.#outbox.mayBeExecuted(call)) return this.#fail(call, cause);
    const error = this.#unknown(call, "it was aborted before the answer");
    error.cause = cause;
    this.#fail(call, error);
  }

  /**
   * @param {Call} call
   * @param {string} reason
   */
  #unknown(call, reason) {
    return new Unknown(this.#number ?? 0, call.id, reason);
  }

  /**
   * @param {Call} call
   * @param {unknown} error
   */
  #fail(call, error) {
    const mayBeExecuted = this.#outbox.mayBeExecuted(call);
    if (this.#outbox.remove(call) && mayBeExecuted) this.#outbox.unresolved.add(call.id);
    call.fail(error);
    // The call may have held others back.
    this.#scheduleFlush();
  }

  async #run() {
    while (this.state !== "closed") {
      const address = this.#route.next();
      try {
        this.#socket = await this.#dial(address, this.#closed.signal);
        if (await this.#greet(this.#socket)) await this.#serve(this.#socket);
      } catch (error) {
        const message = error instanceof Error ? error.message : error;
        this.#lastProblem = withoutCredentials(`${address}: ${message}`);
        if (error instanceof Refusal) this.#turnedAway = this.#lastProblem;
        if (error instanceof SetupError) {
          this.#refuseAll({ code: "bad_request", message: error.message });
        }
      }
      const node = withoutCredentials(address);
      const reason = this.#lastProblem.replace(`${node}: `, "");
      if (!this.#isClosing) this.#log(`reconnecting: ${node}: ${this.#refusal ?? reason}`);
      const wasUnreachable = !this.#socket;
      this.#disconnect();
      await sleep(this.#route.pause(wasUnreachable), this.#closed.signal);
    }
  }

  /**
   * @param {Socket} socket
   * @returns {Promise<boolean>} whether the node serves this session
   */
  async #greet(socket) {
    const { ok, error } = await socket.hello(this.#number, this.#relay);
    if (!error) {
      this.#number = ok.session;
      this.#outbox.window = socket.limits.window ?? this.#outbox.window;
      this.#pingIntervalMs = (socket.limits.session_ttl_ms ?? 60_000) / 3;
      this.#lastProblem = SLOW;
      this.#turnedAway = undefined;
      return true;
    }
    this.#lastProblem = `${error.code}: ${error.message}`;
    if (error.code === "session_expired") this.#expire();
    if (FINAL_CODES.includes(error.code)) this.#refuseAll(error);
    this.#route.hint(error.leader?.address);
    return false;
  }

  /** @param {Failure} failure */
  #refuseAll(failure) {
    for (const call of this.#outbox.all()) {
      if (!call.inDoubt) this.#fail(call, errorFrom(failure));
    }
  }

  /**
   * Sends and receives until the connection ends or another node must be tried.
   * @param {Socket} socket
   */
  async #serve(socket) {
    this.#log(withoutCredentials(`connected to ${this.#route.current}`));
    this.#setState("connected");
    this.#lastWriteAt = performance.now();
    this.#resend();
    while (this.state !== "closed") {
      const replies = await socket.replies(Math.min(PATIENCE_MS / 2, this.#pingIntervalMs));
      if (replies.length > 0) this.#silentSince = performance.now();
      else this.#silentSince = Math.max(this.#silentSince, socket.lastSignOfLifeAt);
      for (const [id, result] of replies) this.#receive(id, result);
      if (this.#refusal && this.#outbox.inFlight.size === 0) {
        if (this.#refusal !== "overloaded") return;
        await sleep(this.#route.backOff(), this.#closed.signal);
        this.#resend();
      } else {
        this.#checkLiveness();
        this.#flush();
      }
    }
  }

  /** Leaves a silent node, and keeps the session alive while nothing is written. */
  #checkLiveness() {
    const now = performance.now();
    const silentMs = this.#outbox.inFlight.size > 0 ? now - this.#silentSince : 0;
    if (silentMs > PATIENCE_MS) throw new Error(`no answer for ${PATIENCE_MS} ms`);
    const needsPing = silentMs > PATIENCE_MS / 3 || now - this.#lastWriteAt > this.#pingIntervalMs;
    if (this.#refusal || !needsPing) return;
    const ping = new Call("ping", {});
    // Any reply shows that the node is alive.
    ping.answer.catch(() => {});
    this.#outbox.assignId(ping);
    this.#send([ping]);
  }

  /** Calls that are made without an `await` between them share a message. */
  #scheduleFlush() {
    if (this.#isFlushScheduled) return;
    this.#isFlushScheduled = true;
    Promise.resolve().then(() => {
      this.#isFlushScheduled = false;
      this.#flush();
    });
  }

  #flush() {
    if (this.state === "connected" && !this.#refusal) this.#send(this.#outbox.admit());
  }

  /** Sends the unanswered writes again, before anything new. */
  #resend() {
    this.#refusal = undefined;
    this.#outbox.requeueReads();
    this.#send(this.#outbox.numbered());
    this.#flush();
  }

  /** @param {Call[]} calls */
  #send(calls) {
    if (!this.#socket || calls.length === 0) return;
    const wasIdle = this.#outbox.inFlight.size === 0;
    const acked = this.#outbox.acked();
    const now = performance.now();
    const requests = [];
    for (const call of calls) {
      const tooLarge = !call.inDoubt && this.#socket.sizeError(call.name, call.op.length);
      if (tooLarge) {
        this.#fail(call, tooLarge);
        continue;
      }
      this.#outbox.inFlight.add(call);
      requests.push(call);
      if (call.isWrite || call.name === "ping") this.#lastWriteAt = now;
    }
    this.#socket.send(requests, acked);
    if (wasIdle) this.#silentSince = performance.now();
  }

  /**
   * @param {number} id
   * @param {Result} result
   */
  #receive(id, { ok, error }) {
    const call = this.#outbox.find(id);
    if (call && error) {
      this.#receiveFailure(call, error);
    } else if (call && ok) {
      this.#outbox.remove(call);
      this.#route.succeeded();
      this.#lastProblem = SLOW;
      call.succeed(ok);
    }
  }

  /**
   * @param {Call} call
   * @param {Failure} failure
   */
  #receiveFailure(call, failure) {
    this.#outbox.inFlight.delete(call);
    this.#lastProblem = `${failure.code}: ${failure.message}`;
    // The next connection presents the current token, which may be a new one.
    const needsNewToken = failure.code === "unauthenticated" && !call.wasUnauthenticated;
    call.wasUnauthenticated ||= needsNewToken;
    const meaning = needsNewToken ? "again" : outcome(failure.code);
    call.inDoubt ||= call.isWrite && (meaning === "again in doubt" || meaning === "unknown");
    if (meaning === "not executed" || meaning === "unknown") {
      this.#fail(call, call.inDoubt ? this.#unknown(call, this.#lastProblem) : errorFrom(failure));
      return;
    }
    // To keep the order of writes, nothing new is sent until all calls in flight are answered.
    if (!this.#refusal || this.#refusal === "overloaded") this.#refusal = failure.code;
    this.#route.hint(failure.leader?.address);
    // Without a session, a retry could execute the write twice.
    if (this.#isSessionless && call.inDoubt) this.#abandon(call, this.#lastProblem);
  }

  /** Drops the connection. The writes that it has not answered are now in doubt. */
  #disconnect() {
    this.#socket?.close();
    this.#socket = undefined;
    this.connection.abort();
    this.connection = new AbortController();
    for (const call of this.#outbox.inFlight) {
      call.inDoubt = call.isWrite;
      if (this.#isSessionless && call.inDoubt) {
        this.#abandon(call, "the connection was lost before the answer");
      }
    }
    this.#outbox.inFlight.clear();
    if (this.#refusal === "session_expired") this.#expire();
    this.#refusal = undefined;
    this.#setState("connecting");
  }

  /** Writes in doubt stay unknown. All other calls move to the next session. */
  #expire() {
    for (const call of this.#outbox.numbered()) {
      if (call.inDoubt) this.#abandon(call, "the session has expired");
    }
    this.#outbox.requeue(this.#outbox.numbered());
    this.#outbox.unresolved.clear();
    this.#number = this.#isSessionless ? 0 : null;
  }
}
