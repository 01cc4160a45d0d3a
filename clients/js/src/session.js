// A client's session, which makes each write happen at most once, however often it is sent.
//
// After a lost connection, unanswered writes are sent again with the same ids and in the same
// order (docs/reference/protocol.md, section 4, and clients/README.md).

import { Call } from "./call.js";
import { Calls } from "./calls.js";
import { Confirmation } from "./confirmation.js";
import { SharedDeadline } from "./deadlines.js";
import { SetupError, closedError } from "./errors.js";
import { Exchange } from "./exchange.js";
import { FINAL_CODES } from "./home.js";
import { Monitor, Silence } from "./monitor.js";
import { Moment } from "./platform.js";
import { Probes } from "./probes.js";
import { Refusal } from "./refusal.js";
import { Rotation } from "./rotation.js";
import { withoutCredentials } from "./route.js";
import { Scout } from "./scout.js";
import { Selector } from "./selector.js";
import { StaleReads } from "./stale.js";
import { SLOW, Trouble } from "./trouble.js";
import { onAbort, sleep } from "./waiting.js";

/**
 * @import { Blocks } from "./block.js"
 * @import { Route } from "./route.js"
 * @import { Dial, Dialer, Socket } from "./socket.js"
 * @import { Tokens } from "./tokens.js"
 * @import { Tracer } from "./tracer.js"
 * @import { Arguments } from "./wire.js"
 */
/** @typedef {"connecting" | "connected" | "closed"} State */

const BYE_DEADLINE_MS = 1000;
/** How long a move may hold back new calls. */
const MOVE_MS = 1000;

export class Session {
  /** @type {State} */
  state = "connecting";
  /** Aborted and replaced whenever the session leaves a node. */
  connection = new AbortController();
  /** @type {Blocks | undefined} */
  blocks;
  /** @type {Tracer | undefined} Unset in the nodes' web page. */
  tracer;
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
  #rotation;
  #stale;
  #monitor = new Monitor();
  /** @type {Socket | undefined} */
  #socket;
  /** @type {Exchange | undefined} Set while a node serves the session. */
  #exchange;
  /** @type {string | undefined} A faster node, while the session tries to move there. */
  #betterNode;
  #trouble = new Trouble();
  #isFlushScheduled = false;

  /**
   * @param {Route} route
   * @param {Dialer} dialer
   * @param {object} options
   * @param {boolean} options.sessionless
   * @param {boolean | undefined} options.relay
   * @param {Tokens} options.tokens
   * @param {(state: State) => void} options.onState
   * @param {(text: string) => void} options.log
   */
  constructor(route, dialer, { sessionless, relay, tokens, onState, log }) {
    this.#calls = new Calls(sessionless, () => this.#scheduleFlush());
    this.#rotation = new Rotation(tokens, this.#calls);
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

  get waits() {
    return this.#calls.waits;
  }

  /** Whether any caller waits for an answer. */
  get hasCalls() {
    return this.#calls.all().length > 0 || this.#stale.hasCalls;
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
    const { tracer } = this;
    if (!tracer?.covers(name)) return this.#add(name, args, deadline, signal, isBarrier).answer;
    // A closure would cost every call an allocation.
    const submit = this.#add.bind(this, name, args, deadline, signal, isBarrier);
    return tracer.trace(name, signal, submit).answer;
  }

  /**
   * Makes a call that is not traced.
   * @param {string} name
   * @param {Arguments} args
   * @param {number} deadline
   * @param {AbortSignal} [signal]
   */
  #add(name, args, deadline, signal, isBarrier = false) {
    signal?.throwIfAborted();
    if (!(deadline > 0)) {
      throw new RangeError(`a deadline must be a positive number of milliseconds, not ${deadline}`);
    }
    if (this.state === "closed") throw closedError();
    const call = new Call(name, args);
    call.isBarrier = isBarrier;
    if (call.isWrite) call.guard = this.blocks?.guard(name, args);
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
    return call;
  }

  /**
   * Finds out the outcome of a write, from its late reply or else from the cluster.
   * @param {number} session
   * @param {number} id
   * @param {() => Promise<Arguments>} ask sends `resolve`
   */
  async resolve(session, id, ask) {
    // The reply may also arrive, and be acknowledged, while the question is on its way.
    const known = () => this.#calls.outcomes.get(session, id);
    const outcome = known() ?? (await ask().catch((error) => {
      const late = known();
      if (!late) throw error;
      return late;
    }));
    if (outcome.state === "forgotten") return known() ?? outcome;
    if (session === this.#calls.session) this.#calls.settle(id, outcome);
    return outcome;
  }

  /** Makes the node owe a reply, so that the session leaves it if it is silent. */
  checkNode() {
    if (this.#calls.inFlight.size === 0) this.#exchange?.ping();
  }

  /** Ends the session and fails the calls that still wait. It is safe to call this twice. */
  async close() {
    this.#isClosing = true;
    if (this.state !== "closed") {
      if (this.#calls.session && this.#socket && !this.#exchange?.mustLeave) await this.#sayBye();
      this.#setState("closed");
      this.#closed.abort();
      for (const call of this.#calls.all()) this.#calls.close(call);
    }
    await this.#running;
  }

  /** Without a `bye`, the session expires by itself. */
  async #sayBye() {
    const bye = () => this.#add("bye", {}, BYE_DEADLINE_MS).answer.catch(() => {});
    if (await bye()) return;
    // A backlog must keep neither the session nor its locks alive.
    const backlog = this.#calls.all().filter(({ id, name }) => !id && name !== "lease_revoke");
    for (const call of backlog) this.#calls.close(call);
    if (backlog.length > 0) await bye();
  }

  /** @param {State} state */
  #setState(state) {
    if (state === this.state || this.state === "closed") return;
    this.state = state;
    this.#onState(state);
  }

  get #takesCalls() {
    return this.state === "connected" && Boolean(this.#exchange?.takesCalls);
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
      const greetedAt = new Moment();
      const move = (await this.#greet(socket)) && (await this.#serve(socket, dial, greetedAt));
      if (move) {
        this.#selector.onMove(move.address);
        return this.#report(socket.address, move.reason);
      }
    } catch (error) {
      problem = error;
    }
    const hasServed = this.state === "connected" && !this.#calls.markInterrupted();
    if (hasServed) this.#selector.reset();
    // Calls with short deadlines never outlast two connections, but need the leader all the same.
    const isRedirected = this.#calls.missesLeader && this.#exchange?.mustLeave;
    if (!hasServed || isRedirected) this.#selector.onRefused(socket.address, problem);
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
    if (this.#isClosing) return;
    this.#log(`reconnecting: ${this.#trouble.at(address, this.#exchange?.refusal)}`);
  }

  /**
   * @param {Socket} socket
   * @returns {Promise<boolean>} whether the node serves this session
   */
  async #greet(socket) {
    const relay = this.#selector.relayArguments(this.#calls.needsLeader);
    const token = this.#calls.session ? this.#rotation.token : undefined;
    const { ok, error } = await socket.hello(this.#calls.session, relay, token);
    if (!error) {
      this.#rotation.token = socket.token;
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
   * @param {Moment} greetedAt
   * @returns {Promise<{address: string, reason: string} | undefined>} set for a planned move
   */
  async #serve(socket, dial, greetedAt) {
    this.#log(withoutCredentials(`connected to ${this.#route.current}`));
    const calls = this.#calls;
    const monitor = this.#monitor;
    const alive = new Confirmation(greetedAt, socket.limits.session_ttl_ms);
    const exchange =
      new Exchange(socket, alive, calls, monitor, this.#selector, this.#stale, this.#trouble);
    this.#exchange = exchange;
    this.#setState("connected");
    const { signal } = this.connection;
    const probes = new Probes(socket, this.#selector, this.scout, dial, signal);
    this.#moveToBetterNode(probes, signal);
    this.#rotation.follow(dial, socket, signal);
    const listMembers = async () => this.#add("members", {}, Infinity, signal).answer;
    this.scout.refresh(socket, listMembers, signal);
    while (this.state !== "closed") {
      exchange.flush();
      await exchange.receive();
      if (exchange.mustLeave && !calls.awaitsReply) break;
      const move = this.#planMove(exchange, socket);
      if (move) return move;
      if (monitor.check(socket, calls.inFlight, !calls.waits.isEmpty)) exchange.ping();
      if (monitor.isOverdue) this.#askOtherNodes(socket, probes);
    }
    return undefined;
  }

  /**
   * Holds back new calls if another connection would be better. Returns the move once it is due.
   * @param {Exchange} exchange
   * @param {Socket} socket
   */
  #planMove(exchange, { address }) {
    if (exchange.recoverFromOverload() && this.#calls.isBlocked) {
      return { address, reason: "the node waits for a write that was cancelled" };
    }
    exchange.isDraining = !this.#isClosing && (Boolean(this.#betterNode) || this.#rotation.isDue);
    if (!exchange.isDraining || exchange.refusal || this.#calls.awaitsReply) return undefined;
    if (this.#betterNode) return { address: this.#betterNode, reason: "another node is faster" };
    if (!this.#rotation.isDrained) return undefined;
    exchange.endSession();
    return { address, reason: "the token has changed" };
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
      this.#betterNode = address;
      this.#socket?.interrupt();
      await sleep(MOVE_MS, signal);
      this.#betterNode = undefined;
    }
  }

  /** Calls that are made without an `await` between them share a message. */
  #scheduleFlush() {
    if (this.#isFlushScheduled) return;
    this.#isFlushScheduled = true;
    Promise.resolve().then(() => {
      this.#isFlushScheduled = false;
      this.#exchange?.flush();
    });
  }

  #disconnect() {
    this.#socket?.close();
    this.#socket = undefined;
    this.#route.book.inUse = undefined;
    this.connection.abort();
    this.connection = new AbortController();
    this.#calls.onDisconnect();
    this.#calls.waits.onDisconnect(this.state === "closed");
    if (this.#exchange?.hasSessionEnded) this.#calls.expire();
    this.#exchange?.end();
    this.#exchange = undefined;
    this.#setState("connecting");
    this.#stale.rescue();
  }
}
