// The generators that watches and observers return.

import { link, onAbort } from "./waiting.js";

/**
 * Makes a stream that ends quietly at `return` or when the caller aborts it, and with an error when
 * the client is closed. A plain generator cannot be stopped before or during a `next`.
 * @template T
 * @param {(stopped: AbortSignal) => AsyncIterable<T>} start called at once
 * @param {AbortSignal} [signal]
 * @param {AbortSignal} [closed]
 * @returns {AsyncGenerator<T, void>}
 */
export function stream(start, signal, closed) {
  const stop = new AbortController();
  onAbort(stop.signal, link(stop, signal));
  const generator = untilStopped(start(stop.signal), stop, closed);
  const finish = generator.return.bind(generator);
  generator.return = (value) => {
    stop.abort();
    return finish(value);
  };
  return generator;
}

/**
 * @template T
 * @param {AsyncIterable<T>} items
 * @param {AbortController} stop
 * @param {AbortSignal} [closed]
 * @returns {AsyncGenerator<T, void>}
 */
async function* untilStopped(items, stop, closed) {
  try {
    for await (const item of items) {
      stop.signal.throwIfAborted();
      closed?.throwIfAborted();
      yield item;
    }
  } catch (error) {
    if (!stop.signal.aborted) throw closed?.aborted ? closed.reason : error;
  } finally {
    stop.abort();
  }
}

/**
 * Adds the promise `started`, which is made on first use.
 * @template {object} T
 * @param {T} changes
 * @param {() => Promise<unknown>} start
 */
export function withStart(changes, start) {
  /** @type {Promise<void> | undefined} */
  let started;
  const get = () => {
    started ??= start().then(() => {});
    // A debugger may read the property without awaiting it. `next` reports the error as well.
    started.catch(() => {});
    return started;
  };
  Object.defineProperty(changes, "started", { get });
  return /** @type {T & {readonly started: Promise<void>}} */ (changes);
}
