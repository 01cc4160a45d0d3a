// Waiting with timers and abort signals, without leaving a timer or a listener behind.

/** The longest delay of a timer. Platforms fire a longer one at once. */
const MAX_DELAY_MS = 2 ** 31 - 1;

/**
 * Callbacks share one listener per signal, because Node.js warns of a leak from the eleventh on.
 * @type {WeakMap<AbortSignal, {callbacks: Set<() => void>, listener: () => void}>}
 */
const listeners = new WeakMap();

/**
 * Calls back when the signal is aborted, or at once if it already is.
 * @param {AbortSignal | undefined} signal
 * @param {() => void} callback
 * @returns {() => void} removes the callback
 */
export function onAbort(signal, callback) {
  if (signal?.aborted) callback();
  if (!signal || signal.aborted) return () => {};
  const { callbacks, listener } = listeners.get(signal) ?? listen(signal);
  callbacks.add(callback);
  return () => {
    if (!callbacks.delete(callback) || callbacks.size > 0) return;
    listeners.delete(signal);
    signal.removeEventListener("abort", listener);
  };
}

/** @param {AbortSignal} signal */
function listen(signal) {
  /** @type {Set<() => void>} */
  const callbacks = new Set();
  const listener = () => callbacks.forEach((callback) => callback());
  signal.addEventListener("abort", listener, { once: true });
  listeners.set(signal, { callbacks, listener });
  return { callbacks, listener };
}

/**
 * Aborts the controller as soon as one of the signals is aborted, with the same reason.
 * @param {AbortController} controller
 * @param {(AbortSignal | undefined)[]} signals
 * @returns {() => void} removes the link
 */
export function link(controller, ...signals) {
  const removers = signals.map((signal) => onAbort(signal, () => controller.abort(signal?.reason)));
  return () => removers.forEach((remove) => remove());
}

/**
 * Calls back after a delay, which may be longer than a platform's timer allows.
 * @param {number} delayMs
 * @param {() => void} callback
 * @returns {() => void} cancels the timer
 */
export function startTimer(delayMs, callback) {
  /** @type {ReturnType<typeof setTimeout>} */
  let timer;
  const arm = (/** @type {number} */ leftMs) => {
    if (leftMs > MAX_DELAY_MS) timer = setTimeout(arm, MAX_DELAY_MS, leftMs - MAX_DELAY_MS);
    else timer = setTimeout(callback, Math.max(0, leftMs));
  };
  arm(delayMs);
  return () => clearTimeout(timer);
}

/**
 * Waits for a promise, but no longer than the limit.
 * @param {number} limitMs
 * @param {Promise<unknown>} promise
 * @returns {Promise<void>}
 */
export function waitAtMost(limitMs, promise) {
  return new Promise((resolve, reject) => {
    const cancel = startTimer(limitMs, resolve);
    promise.finally(cancel).then(() => resolve(), reject);
  });
}

/**
 * Waits for a time, or until the signal is aborted.
 * @param {number} delayMs
 * @param {AbortSignal} [signal]
 */
export async function sleep(delayMs, signal) {
  if (delayMs <= 0) return;
  const aborted = Promise.withResolvers();
  const remove = onAbort(signal, () => aborted.resolve(undefined));
  await waitAtMost(delayMs, aborted.promise);
  remove();
}

/**
 * Waits for a promise, or throws the signal's reason. The work of the promise goes on.
 * @template T
 * @param {Promise<T>} promise
 * @param {AbortSignal} signal
 * @returns {Promise<T>}
 */
export function unlessAborted(promise, signal) {
  return new Promise((resolve, reject) => {
    const remove = onAbort(signal, () => reject(signal.reason));
    promise.finally(remove).then(resolve, reject);
  });
}

/** One timer for many waits. It rings at the earliest time that was asked for. */
export class Alarm {
  #ring;
  #ringsAt = Infinity;
  #cancelTimer = () => {};

  /** @param {() => void} ring */
  constructor(ring) {
    this.#ring = ring;
  }

  /** @param {number} delayMs */
  ringWithin(delayMs) {
    const at = performance.now() + delayMs;
    if (at >= this.#ringsAt) return;
    this.#cancelTimer();
    this.#ringsAt = at;
    this.#cancelTimer = startTimer(delayMs, () => {
      this.#ringsAt = Infinity;
      this.#ring();
    });
  }

  /** It never rings again. */
  stop() {
    this.#cancelTimer();
    this.#ringsAt = -Infinity;
  }
}

/** Wakes the one task that waits for something to change. */
export class Wakeup {
  wake = () => {};

  /** @returns {Promise<void>} */
  wait() {
    return new Promise((resolve) => {
      this.wake = resolve;
    });
  }
}
