// Closes the connections of a client that the program has dropped without `close`.
//
// Leases, locks, views, queues and elections refer to their client, so it is not collected while
// they are in use. Calls and watches may outlive it, and are waited for.

import { onAbort, sleep } from "./waiting.js";

/**
 * @import { Session } from "./session.js"
 * @import { WatchPool } from "./watch-pool.js"
 */
/**
 * @typedef {object} Remains The parts of a client. None of them may refer to the client itself.
 * @property {Session} session
 * @property {WatchPool} watches
 * @property {AbortController} closed
 * @property {(message: string) => void} warn
 * @property {boolean} isObserved whether the program still gets its state, through `onState`
 */

const CHECK_MS = 1000;

/** Some platforms for edge functions have no such registry. */
const registry = globalThis.FinalizationRegistry && new FinalizationRegistry(closeWhenIdle);

/**
 * @param {object} client
 * @param {Remains} remains
 */
export function closeWhenDropped(client, remains) {
  registry?.register(client, remains, remains);
  onAbort(remains.closed.signal, () => registry?.unregister(remains));
}

/** @param {Remains} remains */
async function closeWhenIdle({ session, watches, closed, warn, isObserved }) {
  while (session.hasCalls || watches.active.size > 0) await sleep(CHECK_MS);
  warn("a client was dropped without `close`: share one client, and close it at the end");
  if (isObserved) return;
  closed.abort();
  await session.close();
}
