// Explains why a connection did not open.

import { onAbort } from "./waiting.js";

/** The most of a refusal's text that an error quotes. */
const REFUSAL_CHARS = 300;

/** A node's own reason for refusing a connection. */
export class Refusal extends Error {}

/**
 * Asks again over plain HTTP, because WebSocket hides the body of a refusal. Sends no token.
 * @param {string} url
 * @param {number} limitMs
 * @param {AbortSignal} signal
 */
export async function refusalAt(url, limitMs, signal) {
  const request = new AbortController();
  const timer = setTimeout(() => request.abort(), limitMs);
  const stopListening = onAbort(signal, () => request.abort());
  try {
    const response = await fetch(url.replace(/^ws/, "http"), {
      headers: { connection: "close" },
      redirect: "error",
      signal: request.signal,
    });
    return refusalIn(response.status, await response.json().catch(() => null));
  } catch (error) {
    // The WebSocket of Node.js also hides the errors of the network and of TLS.
    const { cause } = /** @type {any} */ (error);
    return cause?.code ? new Error(connectionProblem(cause.message, cause.code)) : undefined;
  } finally {
    clearTimeout(timer);
    stopListening();
  }
}

/**
 * @param {number | undefined} status
 * @param {any} body
 */
export function refusalIn(status, body) {
  if (status === 426 && /TLS|encrypt/.test(body?.message ?? "TLS")) {
    return new Refusal("the node takes encrypted connections only: set `ca` or `tls`");
  }
  if ((status === 403 || status === 503) && typeof body?.message === "string") {
    return new Refusal(body.message.slice(0, REFUSAL_CHARS));
  }
  return new Error(`no websocket (HTTP ${status}): does another program use this port?`);
}

/**
 * @param {string | undefined} message
 * @param {string} [code]
 */
export function connectionProblem(message, code = "") {
  const text = `${code} ${message}`;
  if (/wrong version number|packet length too long/.test(text)) return "the node speaks no TLS";
  if (/certificate required/.test(text)) return "the node asks for a certificate: set `cert`";
  if (/UNABLE_TO_(VERIFY|GET)|SELF_SIGNED|CERT_SIGNATURE/.test(text)) {
    return "its certificate is not signed by a CA that is trusted here: set `ca`";
  }
  return message || code ? `no connection (${message || code})` : "no connection";
}
