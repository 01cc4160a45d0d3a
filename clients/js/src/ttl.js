// Checks of times to live and of delays.

import { checkNumbers } from "./errors.js";

const MIN_TTL_MS = 1000;

/** @param {number | undefined} ttl */
export function checkTtl(ttl) {
  if (ttl === undefined || (Number.isSafeInteger(ttl) && ttl >= MIN_TTL_MS)) return;
  const limit = ttl > Number.MAX_SAFE_INTEGER ? "below 2^53" : `at least ${MIN_TTL_MS}`;
  throw new RangeError(`ttl must be a whole number of milliseconds, ${limit}, not ${ttl}`);
}

/**
 * The fields of a write that say when its key is deleted.
 * @param {{lease?: number, ttl?: number}} options
 */
export function lifetimeOf(options) {
  checkNumbers(options, "lease", "ttl");
  const { lease, ttl } = options;
  checkTtl(ttl);
  if (lease && ttl) throw new TypeError("`ttl` makes its own lease: pass either `ttl` or `lease`");
  return { lease: lease || undefined, ttl_ms: ttl };
}

/**
 * A delay in whole milliseconds.
 * @param {number | undefined} delay
 */
export function delayMs(delay) {
  if (delay === undefined) return undefined;
  if (typeof delay === "number" && delay >= 0 && delay <= Number.MAX_SAFE_INTEGER) {
    return Math.ceil(delay);
  }
  throw new RangeError(`a delay must be a number of milliseconds, 0 or more, not ${delay}`);
}
