// What differs between Node.js and browsers: websockets, files, clocks and `await using`.

import { SetupError } from "./errors.js";

/** @import { Certificates } from "./settings.js" */

/** The longest message accepted from a node. The default of the package `ws` is too small. */
const MAX_MESSAGE_BYTES = 160 << 20;
/** A smaller difference between two clocks is drift, not sleep. */
const MIN_SLEEP_MS = 100;
/** How far two clocks may move apart before the uptime is read again. */
const MAX_DRIFT_MS = 5;

/**
 * Imports a module of Node.js in a way that bundlers for browsers leave alone.
 * @param {string} name
 */
function load(name) {
  return import(/* webpackIgnore: true */ /* @vite-ignore */ name);
}

/**
 * An empty variable counts as unset.
 * @param {string} name
 * @returns {string | undefined}
 */
export function environment(name) {
  return /** @type {any} */ (globalThis).process?.env?.[name] || undefined;
}

/** @type {Map<string, Promise<string>>} A pipe is read once, because a second read would block. */
const pipes = new Map();

/**
 * @param {string} path
 * @returns {Promise<string>}
 */
export async function readText(path) {
  const { readFile, stat } = await load("node:fs/promises");
  if (!(await stat(path).catch(() => undefined))?.isFIFO()) return readFile(path, "utf8");
  const text = pipes.get(path) ?? readFile(path, "utf8");
  pipes.set(path, text);
  return text;
}

/** A program that imports `index.js` by its path finds `ws` only while it runs. */
let loadWs = () => load("ws");

/** @param {() => Promise<any>} loader */
export function provideWs(loader) {
  loadWs = loader;
}

/**
 * Opens websockets with the package `ws` in Node.js and for certificates, and otherwise with the
 * platform's own class. That of Node.js cannot drop a silent peer, which keeps the process alive.
 * @param {Certificates} [certificates]
 * @returns {Promise<(url: string) => any>}
 */
export async function webSocketOpener(certificates) {
  const { node, bun, deno } = /** @type {any} */ (globalThis).process?.versions ?? {};
  const isOwnUsable = globalThis.WebSocket && !certificates;
  const openOwn = (/** @type {string} */ url) => new WebSocket(url);
  if (isOwnUsable && (!node || bun || deno)) return openOwn;
  try {
    const { WebSocket: Ws } = await loadWs();
    if (!Ws) throw new Error("it is the version for browsers");
    // Bun replaces `ws` with a class of its own, which reads the certificates from `tls`.
    const options = bun ? { tls: certificates } : certificates;
    return (url) => new Ws(url, { maxPayload: MAX_MESSAGE_BYTES, ...options });
  } catch (error) {
    if (isOwnUsable) return openOwn;
    const advice = "install it, and see the client's README on bundles";
    throw new SetupError(`the package "ws" cannot be loaded (${error}): ${advice}`);
  }
}

/**
 * The origin of the web page that runs this code, unless the node itself has served the page.
 * @param {string} address of a node
 */
export function foreignOrigin(address) {
  const { origin, host } = globalThis.location ?? {};
  return address.split("/")[0].replace(/:(80|443)$/, "") === host ? undefined : origin;
}

/** A point in time. Cheaper than `Stopwatch`, but setting the clock forward makes it older. */
export class Moment {
  #monotonic = performance.now();
  #timeOfDay = Date.now();

  /** Includes the machine's sleep. */
  get ageMs() {
    return Math.max(performance.now() - this.#monotonic, Date.now() - this.#timeOfDay);
  }

  /** @param {Moment} other */
  isAfter(other) {
    return this.#monotonic >= other.#monotonic;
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

/** The clocks at one moment. Reading the uptime is slow, so stopwatches share a reading. */
let reading = { monotonic: NaN, timeOfDay: NaN, sleepAware: NaN };

/**
 * What `sleepAwareMs` gives at a moment that the other two clocks describe.
 * @param {number} monotonic
 * @param {number} timeOfDay
 */
function sleepAwareMsAt(monotonic, timeOfDay) {
  const awakeMs = monotonic - reading.monotonic;
  if (Math.abs(timeOfDay - reading.timeOfDay - awakeMs) < MAX_DRIFT_MS) {
    return reading.sleepAware + awakeMs;
  }
  reading = { monotonic, timeOfDay, sleepAware: sleepAwareMs() };
  return reading.sleepAware;
}

/** Measures time including the machine's sleep, during which `performance.now` may stop. */
export class Stopwatch {
  #monotonic = performance.now();
  #timeOfDay = Date.now();
  #sleepAware = sleepAwareMsAt(this.#monotonic, this.#timeOfDay);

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
