// The connections that the watches of a client share.
//
// A node limits both the connections of an address and the watches of a connection. So a second
// connection to a node is opened only when the first is full. The session's connection is not
// used: a flood of events must not delay the renewal of a lease.

import { encode } from "./encode.js";
import { errorFrom } from "./errors.js";
import { Route } from "./route.js";
import { onAbort, sleep, unlessAborted } from "./waiting.js";

/**
 * @import { Session } from "./session.js"
 * @import { Dial, Result, Socket } from "./socket.js"
 * @import { Arguments } from "./wire.js"
 */
/**
 * @typedef {object} Subscriber
 * @property {(result: Result) => void} receive
 * @property {(error: unknown) => void} fail
 * @property {number} reportsBefore how many shared reports came before its latest reply
 */

/** How often a healthy node reports progress on each watch. */
const PROGRESS_MS = 1000;
/** The longest wait between checks for silence. A report usually arrives before it ends. */
const CHECK_MS = 1250;
/** The default of `limits.watches_per_session`. A node names a lower limit when it refuses. */
const DEFAULT_CAPACITY = 128;
const CONNECTION_FULL = /this connection has \d+ watches, the limit is ([1-9]\d*)/;
/** How long a failure to connect is reused, so that 500 watches do not each dial a dead node. */
const REDIAL_MS = 100;

export class WatchPool {
  /** @type {Set<object>} The watches that have not ended. */
  active = new Set();
  /** @type {Set<Connection>} */
  #connections = new Set();
  /** @type {Map<string, number>} */
  #capacities = new Map();
  #session;
  #sessionRoute;
  #dial;

  /**
   * @param {Route} sessionRoute
   * @param {Session} session
   * @param {Dial} dial
   * @param {AbortSignal} closed aborted when the client is closed
   * @param {Record<"log" | "warn", (message: string) => void>} logger
   */
  constructor(sessionRoute, session, dial, closed, { log, warn }) {
    this.scout = session.scout;
    this.#session = session;
    this.log = log;
    this.warn = warn;
    this.#sessionRoute = sessionRoute;
    this.#dial = dial;
    this.closed = closed;
  }

  /** The nodes that a watch tries. The leader is first, as followers can lag by a heartbeat. */
  route() {
    const route = new Route(this.#sessionRoute.book);
    route.prefer(this.#sessionRoute.current);
    return route;
  }

  /**
   * Watches on one node. Always ends by throwing: a refusal, a lost connection, or an abort.
   * @param {string} address
   * @param {Arguments} request
   * @param {(result: Result) => void} receive
   * @param {AbortSignal} signal
   * @param {boolean} isEager whether it gets each shared report, or only the last before a failure
   */
  async subscribe(address, request, receive, signal, isEager) {
    for (;;) {
      const connection = this.#connectionTo(address);
      try {
        await connection.subscribe(request, receive, signal, isEager);
      } catch (error) {
        // The next watch starts at the session's node, which an idle session would not leave.
        if (connection.isInDoubt) this.#session.checkNode();
        const [, limit] = CONNECTION_FULL.exec(String(error)) ?? [];
        if (!limit) throw error;
        this.#capacities.set(address, Number(limit));
      }
    }
  }

  /** @param {string} address */
  #connectionTo(address) {
    const capacity = this.#capacities.get(address) ?? DEFAULT_CAPACITY;
    for (const connection of this.#connections) {
      if (connection.address === address && connection.users < capacity) return connection;
    }
    const connection = new Connection(address, this.#open(address));
    this.#connections.add(connection);
    connection.run()
      .catch(() => sleep(REDIAL_MS, this.closed))
      .then(() => this.#connections.delete(connection));
    return connection;
  }

  /** @param {string} address */
  async #open(address) {
    const socket = await this.#dial(address, this.closed);
    try {
      const { error } = await socket.hello(0);
      if (error) throw errorFrom(error);
      return socket;
    } catch (error) {
      socket.close();
      throw error;
    }
  }
}

/** One connection, which passes each reply to the watch that it belongs to. */
class Connection {
  /** The number of watches that use this connection or wait for it to open. */
  users = 0;
  /** @type {Map<number, Subscriber>} */
  #subscribers = new Map();
  /** @type {Set<number>} The ids of those that need each report. Idle others cost nothing. */
  #eager = new Set();
  /** @type {Result} The latest report on all watches. */
  #report = {};
  #reports = 0;
  #opening;
  /** @type {unknown} */
  #endReason;
  #lastId = 0;
  #silentMs = 0;
  /** A watch was requested, and nothing has arrived since. It may have been cancelled. */
  isInDoubt = false;

  /**
   * @param {string} address
   * @param {Promise<Socket>} opening
   */
  constructor(address, opening) {
    this.address = address;
    this.#opening = opening;
  }

  /**
   * @param {Arguments} request
   * @param {(result: Result) => void} receive
   * @param {AbortSignal} signal
   * @param {boolean} isEager
   */
  async subscribe(request, receive, signal, isEager) {
    if (this.users === 0 && !this.isInDoubt) this.#silentMs = 0;
    this.isInDoubt = true;
    this.users += 1;
    let stopListening = () => {};
    let id = 0;
    try {
      const socket = await unlessAborted(this.#opening, signal);
      if (this.#endReason) throw this.#endReason;
      const progress = { progress_ms: PROGRESS_MS, shared_progress: true };
      id = this.#send(socket, "watch", { ...request, ...progress });
      await new Promise((_, fail) => {
        this.#subscribers.set(id, { receive, fail, reportsBefore: Infinity });
        if (isEager) this.#eager.add(id);
        stopListening = onAbort(signal, () => {
          if (this.#subscribers.delete(id)) this.#send(socket, "unwatch", { watch: id });
          fail(signal.reason);
        });
      });
    } finally {
      stopListening();
      this.#eager.delete(id);
      this.users -= 1;
    }
  }

  /** Serves the connection until it is lost, silent or unused. Throws if it does not open. */
  async run() {
    const socket = await this.#opening;
    try {
      for (;;) await this.#receive(socket);
    } catch (error) {
      this.#endReason = error;
      socket.close();
      for (const id of this.#subscribers.keys()) this.#fail(id, error);
    }
  }

  /** @param {Socket} socket */
  async #receive(socket) {
    const start = performance.now();
    const limitMs = PROGRESS_MS + socket.patienceMs;
    const replies = await socket.replies(Math.min(CHECK_MS, limitMs - this.#silentMs));
    if (replies.length > 0) this.isInDoubt = false;
    // Time beyond the limit means that this program was busy, so it does not count as silence.
    this.#silentMs += Math.min(performance.now() - start, CHECK_MS);
    for (const [id, result] of replies) {
      // Only events count: a node that is cut off from its leader still accepts watches.
      if (result.event) this.#silentMs = 0;
      // The next connection presents the current token. If that is refused too, the watches end.
      if (result.error?.code === "unauthenticated") throw new Error(result.error.message);
      if (result.event?.all) this.#onSharedReport(result);
      else this.#deliver(id, result);
    }
    if (replies.length === 0 && this.users === 0) throw new Error("the connection is unused");
    if (this.#silentMs >= limitMs) throw new Error("the node is silent");
  }

  /**
   * @param {number} id
   * @param {Result} result
   */
  #deliver(id, result) {
    const subscriber = this.#subscribers.get(id);
    if (!subscriber) return;
    if (result.error) return this.#fail(id, errorFrom(result.error));
    subscriber.reportsBefore = this.#reports;
    subscriber.receive(result);
  }

  /** @param {Result} report */
  #onSharedReport(report) {
    this.#report = report;
    this.#reports += 1;
    for (const id of this.#eager) this.#passOnReport(id);
  }

  /**
   * A report holds for the watches that the node had answered before it.
   * @param {number} id
   */
  #passOnReport(id) {
    const reportsBefore = this.#subscribers.get(id)?.reportsBefore ?? Infinity;
    if (reportsBefore < this.#reports) this.#deliver(id, this.#report);
  }

  /**
   * @param {number} id
   * @param {unknown} error
   */
  #fail(id, error) {
    this.#passOnReport(id);
    this.#subscribers.get(id)?.fail(error);
    this.#subscribers.delete(id);
  }

  /**
   * @param {Socket} socket
   * @param {string} name
   * @param {Arguments} args
   * @returns {number} the id of the request
   */
  #send(socket, name, args) {
    this.#lastId += 1;
    const op = encode(args, name);
    const tooLarge = socket.sizeError(name, op.length);
    if (tooLarge) throw tooLarge;
    socket.send([{ id: this.#lastId, op }]);
    return this.#lastId;
  }
}
