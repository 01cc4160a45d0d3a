// A websocket to one node. Anything that is not a valid reply ends the connection.

import { NotExecuted } from "./errors.js";
import { decode, encode, joined } from "./msgpack.js";
import { webSocketOpener } from "./platform.js";
import { Wakeup, onAbort, waitAtMost } from "./waiting.js";

/** @import { Failure } from "./errors.js" */
/** @typedef {{ok?: any, error?: Failure, event?: any}} Result */
/** @typedef {[number, Result]} Reply */

/** How long a node may stay silent while it owes an answer. */
export const PATIENCE_MS = 2000;
/** Requests are sent together in messages of up to this size. */
const BATCH_BYTES = 1 << 20;
/** The most that an id and an acknowledgement add to an operation. */
const ENVELOPE_BYTES = 32;
/** The most of a refusal's text that an error quotes. */
const REFUSAL_CHARS = 300;
const CLIENT_NAME = "quorate-js/0.2.0";
const NOT_A_NODE = "the answer is not Quorate's protocol: does another program use this port?";

/**
 * Connects to a node.
 * @param {string} address
 * @param {{encrypted: boolean, token?: string}} security
 * @param {AbortSignal} signal closes the socket, also after it has opened
 */
export async function dial(address, { encrypted, token }, signal) {
  const open = await webSocketOpener();
  signal.throwIfAborted();
  const url = `${encrypted ? "wss" : "ws"}://${address}/v1/session`;
  const socket = new Socket(open(url), token, signal);
  try {
    await socket.opened();
  } catch (error) {
    const reason = socket.mayBeRefused ? await refusalAt(url, signal) : undefined;
    throw reason ? new Refusal(reason) : error;
  }
  return socket;
}

/** A node's own reason for refusing a connection. */
export class Refusal extends Error {}

/**
 * Asks again over plain HTTP, because WebSocket hides the body of a refusal. Sends no token.
 * @param {string} url
 * @param {AbortSignal} signal
 */
async function refusalAt(url, signal) {
  const request = new AbortController();
  const timer = setTimeout(() => request.abort(), PATIENCE_MS);
  const stopListening = onAbort(signal, () => request.abort());
  try {
    const response = await fetch(url.replace(/^ws/, "http"), {
      headers: { connection: "close" },
      redirect: "error",
      signal: request.signal,
    });
    const { message } = await response.json();
    const isRefusal = [403, 503].includes(response.status) && typeof message === "string";
    return isRefusal ? message.slice(0, REFUSAL_CHARS) : undefined;
  } catch {
    return undefined;
  } finally {
    clearTimeout(timer);
    stopListening();
  }
}

/** @typedef {(address: string, signal: AbortSignal) => Promise<Socket>} Dial */

export class Socket {
  /** @type {Record<string, number>} The limits from the node's answer to `hello`. */
  limits = {};
  /** Whether the connection failed in a way that an HTTP status could explain. */
  mayBeRefused = false;
  /** @type {WebSocket & {terminate?: () => void}} */
  #socket;
  #token;
  #stopListening;
  /** @type {Reply[]} */
  #received = [];
  #changed = new Wakeup();
  /** @type {Error | undefined} */
  #closeReason;

  /**
   * @param {WebSocket} socket
   * @param {string | undefined} token
   * @param {AbortSignal} signal
   */
  constructor(socket, token, signal) {
    this.#socket = socket;
    this.#token = token;
    this.#stopListening = onAbort(signal, () => this.close());
    socket.binaryType = "arraybuffer";
    socket.onopen = () => this.#changed.wake();
    socket.onclose = ({ reason }) => this.close(reason || "closed");
    socket.onmessage = ({ data }) => this.#receive(data);
    // Some platforms report a refused connection only here. Browsers give no reason.
    socket.onerror = (event) => {
      const { message, error } = /** @type {ErrorEvent} */ (event);
      // Errors of the network and of TLS have a code.
      this.mayBeRefused ||= !this.#closeReason && message !== undefined && !error?.code;
      this.close(message ? `no connection (${message})` : "no connection");
    };
  }

  /** Waits until the connection is open. */
  async opened() {
    await waitAtMost(PATIENCE_MS, this.#changed.wait());
    if (this.#socket.readyState === this.#socket.CONNECTING) this.close("no answer");
    if (this.#closeReason) throw this.#closeReason;
  }

  /**
   * Sends `hello` and returns the answer.
   * @param {number | null} session the session to resume, null for a new one, or 0 for none
   * @returns {Promise<Result>}
   */
  async hello(session) {
    const hello = { session, token: this.#token ?? null, client: CLIENT_NAME };
    this.send([encode([0, { hello }])]);
    const [reply] = await this.replies(PATIENCE_MS);
    if (!reply) return { error: { code: "timeout", message: "no answer to hello" } };
    const [, { ok, error }] = reply;
    if (error) return { error };
    if (!Number.isSafeInteger(ok?.session) || !isMap(ok.limits)) throw new Error(NOT_A_NODE);
    this.limits = ok.limits;
    return { ok };
  }

  /**
   * The error for an operation so large that the node would close the connection, if it is.
   * @param {string} name
   * @param {number} bytes
   */
  sizeError(name, bytes) {
    const limit = this.limits.request_bytes ?? BATCH_BYTES;
    if (bytes + ENVELOPE_BYTES <= limit) return undefined;
    const message = `${name}: the request has ${bytes} bytes, the limit is ${limit}`;
    return new NotExecuted("too_large", message);
  }

  /** @param {Uint8Array[]} requests */
  send(requests) {
    if (this.#closeReason) return;
    const batch = [];
    let bytes = 0;
    for (const request of requests) {
      if (bytes > 0 && bytes + request.length > BATCH_BYTES) {
        this.#socket.send(joined(batch.splice(0)));
        bytes = 0;
      }
      batch.push(request);
      bytes += request.length;
    }
    if (bytes > 0) this.#socket.send(joined(batch));
  }

  /**
   * Waits for new replies. Returns none after the limit, and throws once the connection is closed.
   * @param {number} limitMs
   */
  async replies(limitMs) {
    if (this.#received.length === 0 && !this.#closeReason) {
      await waitAtMost(limitMs, this.#changed.wait());
    }
    if (this.#received.length === 0 && this.#closeReason) throw this.#closeReason;
    return this.#received.splice(0);
  }

  /** Closes the connection. A second call does nothing. */
  close(reason = "closed") {
    if (this.#closeReason) return;
    this.#closeReason = new Error(this.#withoutToken(reason));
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

  /** @param {ArrayBuffer | string} data */
  #receive(data) {
    const replies = parseReplies(data);
    if (!replies) return this.close(NOT_A_NODE);
    for (const reply of replies) {
      const [, { error }] = reply;
      if (error) error.message = this.#withoutToken(error.message);
      this.#received.push(reply);
    }
    if (replies.length > 0) this.#changed.wake();
  }

  /**
   * Nodes never repeat a token, but another program may quote the request that it refuses.
   * @param {string} text
   */
  #withoutToken(text) {
    const token = this.#token?.trim() ?? "";
    // A very short token would match ordinary words.
    return token.length < 8 ? text : text.replaceAll(token, "[hidden]");
  }
}

/**
 * @param {ArrayBuffer | string} data
 * @returns {Reply[] | undefined}
 */
function parseReplies(data) {
  if (typeof data === "string") return undefined;
  try {
    const values = decode(new Uint8Array(data));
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
  if (event) return Number.isSafeInteger(event.revision) && Array.isArray(event.events);
  return isMap(ok);
}

/** @param {unknown} value */
function isMap(value) {
  return typeof value === "object" && value !== null && Object.getPrototypeOf(value) === null;
}
