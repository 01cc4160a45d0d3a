// A websocket to one node. Anything that is not a valid reply ends the connection.

import { decode } from "./decode.js";
import { Writer, encode } from "./encode.js";
import { NotExecuted } from "./errors.js";
import { foreignOrigin } from "./platform.js";
import { connectionProblem, refusalIn } from "./refusal.js";
import { Wakeup, onAbort, waitAtMost } from "./waiting.js";

/**
 * @import { Failure } from "./errors.js"
 * @import { Token, Tokens } from "./tokens.js"
 */
/** @typedef {{ok?: any, error?: Failure, event?: any}} Result */
/** @typedef {[number, Result]} Reply */

/** How long a node may stay silent while a request waits for its answer. */
export const PATIENCE_MS = 2000;
/** Requests are sent together in messages of up to this size. */
const BATCH_BYTES = 1 << 20;
/** The most that an id and an acknowledgement add to an operation. */
const ENVELOPE_BYTES = 32;
const ARRAY_OF_TWO = 0x92;
const ARRAY_OF_THREE = 0x93;
const CLIENT_NAME = "quorate-js/0.10.0";
const NOT_A_NODE = "the answer is not Quorate's protocol: does another program use this port?";

/** Shared by all sockets, and empty between calls of `send`. */
const batch = new Writer();

/**
 * Connects to a node. The signal closes the socket, also after it has opened. A caller that delays
 * no other dial passes `isPatient`, and so waits even for an address that has never answered.
 * @typedef {(
 *   address: string, signal: AbortSignal, limitMs?: number, isPatient?: boolean
 * ) => Promise<Socket>} Dial
 */
/** @typedef {(signal: AbortSignal) => Promise<Dial>} Dialer */
/** @typedef {(socket: Socket, result: Result, isNewSession: boolean) => Promise<Result>} Judge */
/** @typedef {{id: number, address: string}} Leader */
/** @typedef {{relay?: "near" | "always", unreachable?: number, signs?: true}} Relay */

export class Socket {
  /** @type {Record<string, number>} The limits from the node's answer to `hello`. */
  limits = {};
  /** Whether the connection failed in a way that an HTTP status could explain. */
  mayBeRefused = false;
  /** When the last empty message arrived. A busy node sends these if `hello` asked for them. */
  lastSignOfLifeAt = -Infinity;
  /** How long the connection took to open, which is a measure of distance. */
  openingMs = 0;
  /** An upper bound of the time that a message needs to the node and back. */
  roundTripMs = 0;
  dialedAt = performance.now();
  /** @type {Relay | undefined} What `hello` has asked of the node. */
  relay;
  node = 0;
  store = 0;
  /** @type {Leader | undefined} The leader at the time of the welcome. */
  leader;
  /** @type {WebSocket & {terminate?: () => void}} */
  #socket;
  /** @type {number | undefined} When a request was sent, until the next message arrives. */
  #askedAt;
  /** @type {Token} */
  #token = null;
  #tokens;
  #judge;
  #stopListening = () => {};
  /** @type {Reply[]} */
  #received = [];
  #changed = new Wakeup();
  /** @type {Error | undefined} */
  #closeReason;

  /**
   * @param {any} socket a WebSocket; programs for Node.js may not have that type
   * @param {string} address
   * @param {Tokens} tokens
   * @param {Judge} judge
   */
  constructor(socket, address, tokens, judge) {
    this.#socket = socket;
    this.address = address;
    this.#tokens = tokens;
    this.#judge = judge;
    // Bun's replacement for `ws` lacks this event. `ws` would copy each message to an array buffer.
    if (socket.on && !("Bun" in globalThis)) {
      socket.on("unexpected-response", this.#readRefusal.bind(this));
    } else {
      this.#socket.binaryType = "arraybuffer";
    }
    /** @type {Promise<unknown>} Resolves once the connection has opened or failed. */
    this.settled = this.#changed.wait();
    this.#socket.onopen = () => {
      this.openingMs = performance.now() - this.dialedAt;
      this.roundTripMs = this.openingMs;
      this.#changed.wake();
    };
    this.#socket.onclose = ({ reason }) => this.close(reason || "the connection was closed");
    this.#socket.onmessage = ({ data }) => this.#receive(data);
    // Some platforms report a refused connection only here. Browsers give no reason.
    this.#socket.onerror = (event) => {
      const { message, error } = /** @type {ErrorEvent} */ (event);
      // Errors of the network and of TLS have a code.
      this.mayBeRefused ||= !this.#closeReason && message !== undefined && !error?.code;
      // A browser hides whether the node has refused the page's origin.
      const origin = message === undefined && this.openingMs === 0 && foreignOrigin(address);
      const hint = origin ? `: the node is down, or its http.allowed_origins lacks ${origin}` : "";
      this.close(connectionProblem(message, error?.code) + hint);
    };
  }

  get isOpen() {
    return !this.#closeReason && this.#socket.readyState === this.#socket.OPEN;
  }

  /** The token of the latest `hello`. */
  get token() {
    return this.#token;
  }

  get closeReason() {
    return this.#closeReason;
  }

  /** How long the node may stay silent while a request waits for its answer. */
  get patienceMs() {
    return Math.max(PATIENCE_MS, Math.ceil(3 * this.roundTripMs));
  }

  /** Whether the welcome has named another node as the leader. */
  get isFollower() {
    return this.leader !== undefined && this.leader.id !== this.node;
  }

  /**
   * Whether the node has that store, as far as is known.
   * @param {number} store
   */
  hasStore(store) {
    return !store || !this.store || store === this.store;
  }

  /**
   * Replaces the signal that closes the connection.
   * @param {AbortSignal} signal
   */
  closeOn(signal) {
    this.#stopListening();
    if (!this.#closeReason) this.#stopListening = onAbort(signal, () => this.close());
  }

  /**
   * Sends `hello` and returns the answer. Throws `OtherCluster` if that cannot be believed.
   * @param {number | null} session the session to resume, null for a new one, or 0 for none
   * @param {Relay} [relay] when a follower should serve the connection
   * @param {Token} [token] if it is refused, a better one is tried
   * @returns {Promise<Result>}
   */
  async hello(session, relay, token = this.#tokens.best) {
    const answer = await this.greet(session, relay, token);
    const result = await this.#judge(this, answer, session === null);
    return this.#tokens.onAnswer(token, result) ? this.hello(session, relay) : result;
  }

  /**
   * Like `hello`, but returns the answer of any cluster.
   * @param {number | null} session
   * @param {Relay} [relay]
   * @param {Token} [token]
   * @returns {Promise<Result>}
   */
  async greet(session, relay, token = this.#tokens.best) {
    this.#token = token;
    this.relay = relay;
    const hello = { session, token, client: CLIENT_NAME, ...relay };
    this.send([{ id: 0, op: encode({ hello }) }]);
    const reply = await this.firstReply();
    if (!reply) return { error: { code: "timeout", message: "no answer to hello" } };
    const [, { ok, error }] = reply;
    if (error) return { error };
    if (!Number.isSafeInteger(ok?.session) || !isMap(ok.limits)) throw new Error(NOT_A_NODE);
    this.limits = ok.limits;
    this.node = ok.node ?? 0;
    this.store = ok.store ?? 0;
    if (ok.leader?.address && typeof ok.leader.address === "string") this.leader = ok.leader;
    return { ok };
  }

  /** Waits for a reply. Each keepalive extends the wait. */
  async firstReply() {
    this.#askedAt = performance.now();
    let leftMs = this.patienceMs;
    while (leftMs > 0) {
      const [reply] = await this.replies(leftMs);
      if (reply) return reply;
      leftMs = this.lastSignOfLifeAt + this.patienceMs - performance.now();
    }
    return undefined;
  }

  /**
   * Returns an error if an operation is so large that the node would close the connection.
   * @param {string} name
   * @param {number} bytes
   */
  sizeError(name, bytes) {
    const limit = this.limits.request_bytes ?? BATCH_BYTES;
    if (bytes + ENVELOPE_BYTES <= limit) return undefined;
    const message = `${name}: the request has ${bytes} bytes, the limit is ${limit}`;
    return new NotExecuted("too_large", message);
  }

  /**
   * @param {{id: number, op: Uint8Array}[]} requests
   * @param {number} [acked] the id up to which the node may forget its replies
   */
  send(requests, acked = 0) {
    if (this.#closeReason) return;
    const limit = Math.min(BATCH_BYTES, this.limits.request_bytes ?? BATCH_BYTES);
    for (const { id, op } of requests) {
      if (batch.length + op.length + ENVELOPE_BYTES > limit) this.#sendBatch();
      batch.byte(acked === 0 ? ARRAY_OF_TWO : ARRAY_OF_THREE);
      batch.integer(id);
      batch.raw(op);
      if (acked !== 0) batch.integer(acked);
    }
    this.#sendBatch();
  }

  #sendBatch() {
    if (batch.length > 0) this.#socket.send(/** @type {Uint8Array<ArrayBuffer>} */ (batch.take()));
  }

  /**
   * Waits for new replies. Returns none after the limit, and throws once the connection is closed.
   * @param {number} [limitMs]
   */
  async replies(limitMs) {
    if (this.#received.length === 0 && !this.#closeReason) {
      const changed = this.#changed.wait();
      await (limitMs === undefined ? changed : waitAtMost(limitMs, changed));
    }
    if (this.#received.length === 0 && this.#closeReason) throw this.#closeReason;
    return this.#received.splice(0);
  }

  /** Makes a waiting `replies` return now. */
  interrupt() {
    this.#changed.wake();
  }

  /**
   * Closes the connection. A second call does nothing.
   * @param {string | Error} [reason]
   */
  close(reason = "closed") {
    if (this.#closeReason) return;
    this.#closeReason = typeof reason === "string" ? new Error(this.#withoutToken(reason)) : reason;
    this.#stopListening();
    const socket = this.#socket;
    socket.onmessage = null;
    if (socket.terminate && socket.readyState !== socket.CLOSED) {
      // With `ws`, a silent peer would keep the process alive for 30 more seconds.
      const timer = /** @type {any} */ (setTimeout(() => socket.terminate?.(), PATIENCE_MS));
      timer.unref?.();
      socket.onclose = () => clearTimeout(timer);
    }
    socket.close();
    this.#changed.wake();
  }

  /**
   * @param {unknown} _request
   * @param {AsyncIterable<unknown> & {statusCode?: number}} response
   */
  async #readRefusal(_request, response) {
    try {
      let text = "";
      for await (const chunk of response) {
        text += chunk;
        if (text.length > BATCH_BYTES) break;
      }
      this.close(refusalIn(response.statusCode, JSON.parse(text)));
    } catch {
      this.close(refusalIn(response.statusCode, null));
    }
  }

  /** @param {ArrayBuffer | Uint8Array | string} data */
  #receive(data) {
    const replies = parseReplies(data);
    if (!replies) return this.close(NOT_A_NODE);
    if (this.#askedAt !== undefined) {
      this.roundTripMs = Math.min(this.roundTripMs, performance.now() - this.#askedAt);
      this.#askedAt = undefined;
    }
    for (const reply of replies) {
      const { error } = reply[1];
      if (error) error.message = this.#withoutToken(error.message);
      this.#received.push(reply);
    }
    if (replies.length > 0) this.#changed.wake();
    else if (this.relay) this.lastSignOfLifeAt = performance.now();
  }

  /**
   * Nodes never repeat a token, but another program may quote the request that it refuses.
   * @param {string} text
   */
  #withoutToken(text) {
    const token = this.#token ?? "";
    // A very short token would match ordinary words.
    return token.length < 8 ? text : text.replaceAll(token, "[hidden]");
  }
}

/**
 * @param {ArrayBuffer | Uint8Array | string} data
 * @returns {Reply[] | undefined}
 */
function parseReplies(data) {
  if (typeof data === "string") return undefined;
  try {
    // Not the `Buffer` itself: its slices would keep the whole message alive.
    const isView = ArrayBuffer.isView(data);
    const values = decode(
      isView ? new Uint8Array(data.buffer, data.byteOffset, data.length) : new Uint8Array(data),
    );
    return values.every(isReply) ? values : undefined;
  } catch {
    return undefined;
  }
}

/** @param {unknown} value */
function isReply(value) {
  if (!Array.isArray(value) || !Number.isSafeInteger(value[0]) || !isMap(value[1])) return false;
  const { ok, error, event } = value[1];
  if (error) {
    const texts = [error.code, error.message, error.leader?.address ?? ""];
    return texts.every((text) => typeof text === "string");
  }
  if (typeof event?.state === "string") return true;
  if (event) return Number.isSafeInteger(event.revision) && Array.isArray(event.events);
  return isMap(ok);
}

/** @param {unknown} value */
function isMap(value) {
  return typeof value === "object" && value !== null && Object.getPrototypeOf(value) === null;
}
