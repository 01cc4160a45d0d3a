// What differs between Node.js and browsers: websockets, clocks and `await using`.

/** The longest message accepted from a node. The default of the package `ws` is too small. */
const MAX_MESSAGE_BYTES = 160 << 20;
/** A smaller difference between two clocks is drift, not sleep. */
const MIN_SLEEP_MS = 100;

/**
 * Opens websockets with the platform's own class, or else with the package `ws`.
 * @returns {Promise<(url: string) => WebSocket>}
 */
export async function webSocketOpener() {
  if (globalThis.WebSocket) return (url) => new WebSocket(url);
  try {
    // The name is in a variable so that bundlers for browsers leave the package out.
    const name = "ws";
    const ws = await import(name);
    return (url) => new ws.WebSocket(url, { maxPayload: MAX_MESSAGE_BYTES });
  } catch {
    const advice = "install the package `ws`, or use Node.js 22";
    throw new TypeError(`this platform has no WebSocket: ${advice}`);
  }
}

/** The system's uptime, which nobody can set. Without it, the time of day. */
function sleepAwareMs() {
  try {
    return /** @type {any} */ (globalThis).process.getBuiltinModule("node:os").uptime() * 1000;
  } catch {
    return Date.now();
  }
}

/** Measures time including the machine's sleep, during which `performance.now` may stop. */
export class Stopwatch {
  #monotonic = performance.now();
  #timeOfDay = Date.now();
  #sleepAware = sleepAwareMs();

  get elapsedMs() {
    const awakeMs = performance.now() - this.#monotonic;
    if (Date.now() - this.#timeOfDay < awakeMs + MIN_SLEEP_MS) return awakeMs;
    // The machine has slept, or its clock was set.
    return Math.max(awakeMs, sleepAwareMs() - this.#sleepAware);
  }
}

/**
 * Lets compiled `await using` find the method on platforms without `Symbol.asyncDispose`.
 * @param {object} prototype
 * @param {() => Promise<void>} dispose
 */
export function addDisposeFallback(prototype, dispose) {
  if (Symbol.asyncDispose) return;
  Object.defineProperty(prototype, Symbol.for("Symbol.asyncDispose"), { value: dispose });
}
