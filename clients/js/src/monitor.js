// Distinguishes a slow node from a dead one, and decides when the session needs a ping.

import { overdueMs } from "./dialing.js";
import { PATIENCE_MS } from "./socket.js";

/**
 * @import { Call } from "./call.js"
 * @import { Socket } from "./socket.js"
 */

/** How often a connection with calls or waits is checked for silence. */
export const CHECK_MS = 100;
/** Requests of this total size can hold up a ping on a narrow link. */
const LARGE_BYTES = 64 << 10;
const MAX_SILENCE_MS = 16_000;
/** A node owes a waiter nothing. After this silence, a ping shows whether it is still there. */
const WAITER_PING_MS = 1000;

/**
 * How often an idle session is checked: often enough for the ping that keeps it alive.
 * @param {Socket} socket
 */
export function idleCheckMs(socket) {
  return pingMs(socket) / 4;
}

/** @param {Socket} socket */
function pingMs(socket) {
  return (socket.limits.session_ttl_ms ?? 60_000) / 3;
}

/** Thrown when the session leaves a node because it does not answer. */
export class Silence extends Error {}

export class Monitor {
  isOverdue = false;
  /** When the last write or ping was sent. */
  keptAliveAt = 0;
  silentSince = 0;
  #limitMs = PATIENCE_MS;

  onConnected() {
    this.isOverdue = false;
    this.keptAliveAt = performance.now();
  }

  onReplies() {
    this.silentSince = performance.now();
    this.#limitMs = PATIENCE_MS;
  }

  /**
   * Throws `Silence` once the limit is reached.
   * @param {Socket} socket
   * @param {Set<Call>} inFlight
   * @param {boolean} hasWaits
   * @returns {boolean} whether a ping is due
   */
  check(socket, inFlight, hasWaits) {
    const now = performance.now();
    const heardAt = Math.max(this.silentSince, socket.lastSignOfLifeAt);
    const silentMs = inFlight.size > 0 ? now - heardAt : 0;
    const wasOverdue = this.isOverdue;
    this.isOverdue = silentMs > overdueMs(socket);
    if (this.isOverdue && !wasOverdue) return true;
    const limitMs = Math.max(this.#limitMs, socket.patienceMs);
    if (silentMs > limitMs) throw this.#giveUp(inFlight, limitMs);
    if (hasWaits && inFlight.size === 0 && now - this.silentSince > WAITER_PING_MS) return true;
    return now - this.keptAliveAt > pingMs(socket);
  }

  /**
   * Returns the error. Raises the next limit if large requests may still have been in transit.
   * @param {Set<Call>} inFlight
   * @param {number} limitMs
   */
  #giveUp(inFlight, limitMs) {
    const silence = new Silence(`no answer for ${limitMs} ms`);
    const bytes = [...inFlight].reduce((sum, call) => sum + call.op.length, 0);
    if (bytes >= LARGE_BYTES) this.#limitMs = Math.min(2 * this.#limitMs, MAX_SILENCE_MS);
    return silence;
  }
}
