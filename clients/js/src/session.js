// A client's session, which makes each write happen at most once, however often it is sent.
//
// After a lost connection, unanswered writes are sent again with the same ids and in the same
// order (docs/protocol.md, sections 4 and 10).

import { Call } from "./call.js";
import { Calls } from "./calls.js";
import { SharedDeadline } from "./deadlines.js";
import { SetupError, closedError, errorFrom, outcome } from "./errors.js";
import { FINAL_CODES } from "./home.js";
import { CHECK_MS, Monitor, Silence } from "./monitor.js";
import { Probes } from "./probes.js";
import { Refusal } from "./refusal.js";
import { withoutCredentials } from "./route.js";
import { Scout } from "./scout.js";
import { Selector } from "./selector.js";
import { StaleReads } from "./stale.js";
import { Trouble } from "./trouble.js";
import { onAbort, sleep } from "./waiting.js";

/**
 * @import { Failure } from "./errors.js"
 * @import { Route } from "./route.js"
 * @import { Dial, Dialer, Result, Socket } from "./socket.js"
 * @import { Arguments } from "./wire.js"
 */
/** @typedef {"connecting" | "connected" | "closed"} State */

const BYE_DEADLINE_MS = 1000;
/** A value of `#refusal`: holds back new calls until all calls in flight are answered. */
const MOVING = "another node is faster";
/** How long a move may hold back new calls. */
const MOVE_MS = 1000;
const SLOW = "the cluster is slow to answer";

export class Session {
  /** @type {State} */
  state = "connecting";
  /** Aborted and replaced whenever the session leaves a node. */
  connection = new AbortController();
  #route;
  #selector;
  #dialer;
  #onState;
  #log;
  #isClosing = false;
  /** @type {SharedDeadline | undefined} */
  #latestDeadline;
  #running;
  #closed = new AbortController();
  #calls;
  #stale;
  #monitor = new Monitor();
  /** @type {Socket | undefined} */
  #socket;
  /** @type {string | undefined} The code of a temporary refusal that stops new requests. */
  #refusal;
  #trouble = new Trouble();
  #isFlushScheduled = false;

  /**
   * @param {Route} route
   * @param {Dialer} dialer
   * @param {object} options
   * @param {boolean} options.sessionless
   * @param {boolean | undefined} options.relay
   * @param {(state: State) => void} options.onState
   * @param {(text: string) => void} options.log
   */
  constructor(route, dialer, { sessionless, relay, onState, log }) {
    this.#calls = new Calls(sessionless, () => this.#scheduleFlush());
    this.#route = route;
    this.#selector = new Selector(route, relay);
    this.#dialer = dialer;
    this.scout = new Scout(route.book, dialer, this.#closed.signal);
    const main = () => (this.#takesCalls && !this.#monitor.isOverdue ? this.#socket : undefined);
    this.#stale = new StaleReads(this.#calls, this.#selector, dialer, main, this.#closed.signal);
    this.#onState = onState;
    this.#log = log;
    this.#running = this.#run();
  }

  /** The number of the store that answers, or 0 if no node has reported it. */
  get store() {
    return this.#stale.store;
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
      throw new RangeError(`a deadline must be a positive number of milliseconds, not ${deadline}`);
    }
    if (this.state === "closed") throw closedError();
    const call = new Call(name, args);
    call.isBarrier = isBarrier;
    if (signal) call.stopListening = onAbort(signal, () => this.#calls.abort(call, signal.reason));
    if (args?.consistency !== "stale" || !this.#stale.take(call, args)) this.#calls.add(call);
    this.#scheduleFlush();
    if (!this.#latestDeadline?.accepts(deadline)) {
      this.#latestDeadline = new SharedDeadline(deadline, (late) => {
        const reasons = this.#trouble.summary(this.scout.refusal);
        this.#calls.abandon(late, `no answer within ${deadline} ms: ${reasons}`);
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
    if (session === this.#calls.session) this.#calls.unresolved.delete(id);
  }

  /** Ends the session and fails the calls that still wait. It is safe to call this twice. */
  async close() {
    this.#isClosing = true;
    if (this.state !== "closed") {
      const canSayBye = this.#calls.session && this.#socket && !this.#refusal;
      // Without a `bye`, the session expires by itself.
      if (canSayBye) await this.call("bye", {}, BYE_DEADLINE_MS).catch(() => {});
      this.#setState("closed");
      this.#closed.abort();
      for (const call of this.#calls.all()) this.#calls.abandon(call, "this client was closed");
    }
    await this.#running;
  }

  /** @param {State} state */
  #setState(state) {
    if (state === this.state || this.state === "closed") return;
    this.state = state;
    this.#onState(state);
  }

  get #takesCalls() {
    return this.state === "connected" && !this.#refusal;
  }

  async #run() {
    const { signal } = this.#closed;
    while (this.state !== "closed") {
      try {
        const dial = await this.#dialer(signal);
        this.#socket = await this.#selector.open(dial, signal, this.#report.bind(this));
        if (this.#socket) await this.#use(this.#socket, dial);
      } catch (error) {
        this.#report(this.#route.current ?? this.#route.endpoints[0], error);
        await sleep(this.#route.backOff(), signal);
      }
      const wasUnreachable = !this.#socket;
      this.#disconnect();
      if (this.#selector.haveAllFailed) await this.scout.search();
      await sleep(this.#route.pause(wasUnreachable), signal);
    }
  }

  /**
   * @param {Socket} socket
   * @param {Dial} dial
   */
  async #use(socket, dial) {
    let problem;
    try {
      if (await this.#greet(socket)) await this.#serve(socket, dial);
    } catch (error) {
      problem = error;
    }
    if (this.state === "connected" && !this.#calls.markInterrupted()) this.#selector.reset();
    else this.#selector.onRefused(socket.address, problem);
    if (problem instanceof Silence) this.#selector.onSilence(socket);
    this.#report(socket.address, problem);
  }

  /**
   * Records why a node is not used.
   * @param {string} address
   * @param {unknown} error nothing if the node has given its own reason
   */
  #report(address, error) {
    this.#trouble.note(address, error);
    if (error instanceof Refusal) this.#selector.onTurnedAway();
    if (error instanceof SetupError) {
      this.#calls.refuseAll({ code: "bad_request", message: error.message });
    }
    if (!this.#isClosing) this.#log(`reconnecting: ${this.#trouble.at(address, this.#refusal)}`);
  }

  /**
   * @param {Socket} socket
   * @returns {Promise<boolean>} whether the node serves this session
   */
  async #greet(socket) {
    const relay = this.#selector.relayArguments(this.#calls.needsLeader);
    const { ok, error } = await socket.hello(this.#calls.session, relay);
    if (!error) {
      this.#calls.session = ok.session;
      this.#calls.window = socket.limits.window ?? this.#calls.window;
      this.#selector.onWelcome(socket);
      this.#stale.onWelcome(socket);
      this.#trouble.latest = SLOW;
      this.#trouble.turnedAway = undefined;
      return true;
    }
    this.#trouble.latest = `${error.code}: ${error.message}`;
    if (error.code === "session_expired") this.#calls.expire();
    if (FINAL_CODES.includes(error.code)) this.#calls.refuseAll(error);
    this.#selector.onLeaderNamed(error.leader);
    return false;
  }

  /**
   * Sends and receives until the connection ends or another node must be tried.
   * @param {Socket} socket
   * @param {Dial} dial
   */
  async #serve(socket, dial) {
    this.#log(withoutCredentials(`connected to ${this.#route.current}`));
    this.#monitor.onConnected();
    this.#setState("connected");
    this.#resend();
    const { signal } = this.connection;
    const probes = new Probes(socket, this.#selector, this.scout, dial, signal);
    this.#moveToBetterNode(probes, signal);
    this.scout.refresh(socket, async () => this.call("members", {}, Infinity, signal), signal);
    while (this.state !== "closed") {
      const replies = await socket.replies(CHECK_MS);
      if (replies.length > 0) this.#monitor.onReplies();
      for (const [id, result] of replies) this.#receive(id, result);
      if (this.#refusal && this.#calls.inFlight.size === 0) {
        if (this.#refusal !== "overloaded") return;
        await sleep(this.#route.backOff(), this.#closed.signal);
        this.#resend();
      } else {
        if (this.#monitor.check(socket, this.#calls.inFlight)) this.#ping();
        if (this.#monitor.isOverdue) this.#askOtherNodes(socket, probes);
        this.#flush();
      }
    }
  }

  /**
   * @param {Socket} socket a connection whose answers are overdue
   * @param {Probes} probes
   */
  async #askOtherNodes(socket, probes) {
    this.#stale.rescue();
    const address = await probes.findNewLeader();
    if (!address || !this.#monitor.isOverdue) return;
    this.#route.hint(address);
    socket.close(new Silence("no answer, and another node has become the leader"));
  }

  /**
   * @param {Probes} probes
   * @param {AbortSignal} signal
   */
  async #moveToBetterNode(probes, signal) {
    for await (const address of probes.betterNodes()) {
      if (!this.#takesCalls) continue;
      this.#route.hint(address);
      this.#refusal = MOVING;
      await sleep(MOVE_MS, signal);
      if (this.#refusal === MOVING) this.#refusal = undefined;
    }
  }

  #ping() {
    if (this.#refusal) return;
    const ping = new Call("ping", {});
    // Any reply shows that the node is alive.
    ping.answer.catch(() => {});
    this.#calls.assignId(ping);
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
    if (this.#takesCalls) this.#send(this.#calls.admit());
  }

  /** Sends the unanswered writes again, before anything new. */
  #resend() {
    this.#refusal = undefined;
    this.#calls.requeueReads();
    this.#send(this.#calls.numbered());
    this.#flush();
  }

  /** @param {Call[]} calls */
  #send(calls) {
    if (!this.#socket || calls.length === 0) return;
    const wasIdle = this.#calls.inFlight.size === 0;
    const acked = this.#calls.acked();
    const now = performance.now();
    const requests = [];
    for (const call of calls) {
      const tooLarge = !call.inDoubt && this.#socket.sizeError(call.name, call.op.length);
      if (tooLarge) {
        this.#calls.fail(call, tooLarge);
        continue;
      }
      this.#calls.inFlight.add(call);
      requests.push(call);
      if (call.isWrite || call.name === "ping") this.#monitor.keptAliveAt = now;
    }
    this.#socket.send(requests, acked);
    if (wasIdle) this.#monitor.silentSince = performance.now();
  }

  /**
   * @param {number} id
   * @param {Result} result
   */
  #receive(id, { ok, error }) {
    const call = this.#calls.find(id);
    if (call && error) {
      this.#receiveFailure(call, error);
    } else if (call && ok) {
      this.#calls.remove(call);
      this.#route.succeeded();
      this.#trouble.latest = SLOW;
      this.#stale.noteRevision(ok);
      if (call.stale && this.#socket?.isFollower && this.#stale.delayIfOld(call, ok)) return;
      call.succeed(ok);
    }
  }

  /**
   * @param {Call} call
   * @param {Failure} failure
   */
  #receiveFailure(call, failure) {
    this.#calls.inFlight.delete(call);
    this.#trouble.latest = `${failure.code}: ${failure.message}`;
    // The next connection presents the current token, which may be a new one.
    const needsNewToken = failure.code === "unauthenticated" && !call.wasUnauthenticated;
    call.wasUnauthenticated ||= needsNewToken;
    const meaning = needsNewToken ? "again" : outcome(failure.code, failure.message);
    call.inDoubt ||= call.isWrite && (meaning === "again in doubt" || meaning === "unknown");
    if (meaning === "not executed" || meaning === "unknown") {
      if (call.inDoubt) this.#calls.abandon(call, this.#trouble.latest);
      else this.#calls.fail(call, errorFrom(failure));
      return;
    }
    // To keep the order of writes, nothing new is sent until all calls in flight are answered.
    if ([undefined, MOVING, "overloaded"].includes(this.#refusal)) this.#refusal = failure.code;
    this.#selector.onLeaderNamed(failure.leader);
    // Without a session, a retry could execute the write twice.
    if (this.#calls.isSessionless && call.inDoubt) this.#calls.abandon(call, this.#trouble.latest);
  }

  #disconnect() {
    this.#socket?.close();
    this.#socket = undefined;
    this.#route.book.inUse = undefined;
    this.connection.abort();
    this.connection = new AbortController();
    this.#calls.onDisconnect();
    if (this.#refusal === "session_expired") this.#calls.expire();
    this.#refusal = undefined;
    this.#setState("connecting");
    this.#stale.rescue();
  }
}
