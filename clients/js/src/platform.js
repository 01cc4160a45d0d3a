// What differs between Node.js and browsers: websockets, files, clocks and `await using`.

import { SetupError } from "./errors.js";

/** @import { Certificates } from "./settings.js" */

/** The longest message accepted from a node. The default of the package `ws` is too small. */
const MAX_MESSAGE_BYTES = 160 << 20;
/** A smaller difference between two clocks is drift, not sleep. */
const MIN_SLEEP_MS = 100;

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

/**
 * Opens websockets with the platform's own class if it can, or else with the package `ws`.
 * @param {Certificates} [certificates]
 * @returns {Promise<(url: string) => any>}
 */
export async function webSocketOpener(certificates) {
  if (globalThis.WebSocket && !certificates) return (url) => new WebSocket(url);
  const ws = await load("ws").catch(() => {
    const lack = certificates ? "WebSocket that takes certificates" : "WebSocket";
    throw new SetupError(`this platform has no ${lack}: install the package "ws"`);
  });
  return (url) => new ws.WebSocket(url, { maxPayload: MAX_MESSAGE_BYTES, ...certificates });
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
