// Keys that expire.

import { dismiss } from "./calls.js";
import { NotExecuted, Unknown, hasCode } from "./errors.js";

/**
 * @import { PutOptions, Store } from "./store.js"
 * @import { Arguments } from "./wire.js"
 */

const MIN_TTL_MS = 1000;

/** @param {number | undefined} ttl */
export function checkTtl(ttl) {
  if (ttl === undefined || (Number.isSafeInteger(ttl) && ttl >= MIN_TTL_MS)) return;
  const limit = ttl > Number.MAX_SAFE_INTEGER ? "below 2^53" : `at least ${MIN_TTL_MS}`;
  throw new RangeError(`ttl must be a whole number of milliseconds, ${limit}, not ${ttl}`);
}

/**
 * The time to live of a lease that stands for a delay, or 0 for no delay.
 * @param {number} delay
 */
export function ttlOfDelay(delay) {
  if (!(typeof delay === "number" && delay >= 0 && delay <= Number.MAX_SAFE_INTEGER)) {
    throw new RangeError(`a delay must be a number of milliseconds, 0 or more, not ${delay}`);
  }
  return delay === 0 ? 0 : Math.max(Math.ceil(delay), MIN_TTL_MS);
}

/**
 * Like `writeWithTtl`, for a transaction that uses the lease only if its conditions hold.
 * @param {Store} client
 * @param {PutOptions} options
 * @param {(lease: number) => Arguments} request
 */
export async function transactWithTtl(client, options, request) {
  /** @type {Arguments} */
  let ok = {};
  await writeWithTtl(client, options, async ({ lease = 0, ...rest }) => {
    ok = await client.call("transaction", request(lease), rest);
    return ok.succeeded;
  });
  return ok;
}

/**
 * Makes a write with a new lease that ends with its key. The client chooses the lease's number, so
 * the write need not wait for the grant, and keeps its place among the client's other writes.
 * @template T
 * @param {Store} client
 * @param {PutOptions} options
 * @param {(options: PutOptions) => Promise<T>} write returns false if it wrote nothing
 * @returns {Promise<T>}
 */
export async function writeWithTtl(client, { ttl, lease: given, ...options }, write) {
  checkTtl(ttl);
  if (given) throw new TypeError("`ttl` makes its own lease: pass either `ttl` or `lease`");
  const [high, low] = crypto.getRandomValues(new Uint32Array(2));
  const lease = 2 ** 52 + (high >>> 12) * 2 ** 32 + low;
  const granting = client.call("lease_grant", { lease, ttl_ms: ttl }, options);
  const grantError = granting.then(() => undefined, dismiss);
  const writing = write({ ...options, lease });
  // 0.8.0 refuses this on some upgraded stores. The lease then lasts for its whole time to live.
  const marking = client.call("lease_end_when_empty", { lease }, options);
  marking.catch(dismiss);
  const [, { status }] = await Promise.allSettled([writing, marking]);
  const revoke = () => {
    if (status === "fulfilled") return;
    // If this fails, the unused lease expires by itself.
    granting.then(() => client.call("lease_revoke", { lease })).catch(dismiss);
  };
  try {
    const result = await writing;
    if (result === false) revoke();
    return result;
  } catch (error) {
    if (!(error instanceof Unknown)) revoke();
    if (!hasCode(error, "not_found")) throw error;
    const cause = await grantError;
    if (cause instanceof NotExecuted) throw cause;
    throw new NotExecuted("timeout", "the ttl ran out before the key was written");
  }
}
