// Finds the nearest node by dialing several, and keeping the connection that opens first.

import { link, waitAtMost } from "./waiting.js";

/** @import { Dial, Socket } from "./socket.js" */

/** A node is far if its connection takes longer than this to open. */
const NEAR_MS = 5;
/** The shortest silence that is suspicious. Busy nodes send a keepalive every 250 ms. */
const OVERDUE_MS = 400;

/** @param {Socket} socket */
export function isFar(socket) {
  return socket.openingMs > NEAR_MS;
}

/**
 * Whether the first connection leads to a clearly nearer node than the second.
 * @param {Socket} socket
 * @param {Socket} other
 */
export function isNearer(socket, other) {
  return isFar(other) && 2 * socket.openingMs < other.openingMs && socket.address !== other.address;
}

/**
 * How long a node may be silent before other nodes are asked.
 * @param {Socket} socket
 */
export function overdueMs(socket) {
  return Math.min(Math.max(OVERDUE_MS, 2 * socket.openingMs), socket.patienceMs / 2);
}

/**
 * Dials the first address. Unless it connects within `NEAR_MS`, also dials the others.
 * @param {Dial} dial
 * @param {string[]} addresses
 * @param {AbortSignal} signal closes the socket, also after it has opened
 * @param {object} [options]
 * @param {number} [options.limitMs]
 * @param {(address: string, error: unknown) => void} [options.onFailure]
 * @returns {Promise<Socket | undefined>} nothing if all have failed
 */
export async function dialNearest(dial, [first, ...rest], signal, { limitMs, onFailure } = {}) {
  const race = new AbortController();
  const unlink = link(race, signal);
  /** @type {Socket | undefined} */
  let winner;
  const attempt = async (/** @type {string} */ address) => {
    try {
      const socket = await dial(address, race.signal, limitMs);
      if (race.signal.aborted) return;
      winner = socket;
      socket.closeOn(signal);
      race.abort();
    } catch (error) {
      if (!race.signal.aborted) onFailure?.(address, error);
    }
  };
  const preferred = attempt(first);
  await waitAtMost(NEAR_MS, preferred);
  if (!race.signal.aborted) await Promise.all([preferred, ...rest.map(attempt)]);
  unlink();
  return winner;
}
