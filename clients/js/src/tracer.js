// Publishes calls on a `TracingChannel` of Node.js.
//
// The channel's own `tracePromise` is not used, because it would publish each result and each
// error's message. Those can hold keys, values and personal data.

import { Lost, NotExecuted, QuorateError, Unknown } from "./errors.js";

/** @import { Call } from "./call.js" */
/**
 * In Node.js, each call is published on the `TracingChannel` named `quorate:call`, in its caller's
 * context. Every call has the events `start`, `end`, `asyncStart` and `asyncEnd`, and `error`
 * unless it is done. A write that its signal has `cancelled` may still be executed.
 *
 * No key, value, result, token or node's message is published. Locks and queues show the calls that
 * they make. A watch's events, waiting and renewals are left out. Without a subscriber, tracing
 * allocates nothing and reads no clock.
 *
 *     tracingChannel("quorate:call").asyncEnd.subscribe((call) => console.log(call.duration));
 * @typedef {object} CallTrace The message of all events of one call. Its end adds the last fields.
 * @property {string} operation its name in the protocol, such as `put`
 * @property {number} attempts how often it was sent to a node
 * @property {number} [duration] in milliseconds
 * @property {"done" | "refused" | "unknown" | "cancelled"} [outcome]
 * @property {string} [code] why it was refused
 * @property {Error} [error] unless it is done; it says no more than `outcome` and `code`
 */

/** Browsers have no such module, and bundlers leave this form alone. */
const channel = /** @type {any} */ (globalThis).process
  ?.getBuiltinModule?.("node:diagnostics_channel")?.tracingChannel?.("quorate:call");

/** @typedef {typeof tracer} Tracer */

export const tracer = {
  /**
   * Whether a call is published. Renewals would be added to the trace that took their lease.
   * @param {string} operation
   * @returns {boolean}
   */
  covers: (operation) => Boolean(channel?.hasSubscribers) && operation !== "lease_keep_alive",

  /**
   * Makes a call. It ends with `asyncEnd` even if `submit` throws.
   * @param {string} operation
   * @param {AbortSignal | undefined} signal
   * @param {() => Call} submit
   * @returns {Call}
   */
  trace(operation, signal, submit) {
    /** @type {CallTrace} */
    const trace = { operation, attempts: 0 };
    const startedAt = performance.now();
    /** @type {Call | undefined} */
    let call;
    /** @param {Pick<CallTrace, "outcome" | "code">} ending */
    const end = (ending) => {
      const duration = performance.now() - startedAt;
      publishEnd(Object.assign(trace, ending, { attempts: call?.attempts ?? 0, duration }));
    };
    const fail = (/** @type {unknown} */ error) => end(endingOf(error, signal));
    return channel.start.runStores(trace, () => {
      try {
        call = submit();
        call.answer.then(() => end({ outcome: "done" }), fail);
        return call;
      } catch (error) {
        Promise.reject(error).catch(fail);
        throw error;
      } finally {
        channel.end.publish(trace);
      }
    });
  },
};

/** @param {CallTrace} trace */
function publishEnd(trace) {
  if (trace.outcome !== "done") {
    trace.error = new QuorateError(`${trace.operation}: ${trace.code ?? trace.outcome}`);
    channel.error.publish(trace);
  }
  channel.asyncStart.runStores(trace, () => {});
  channel.asyncEnd.publish(trace);
}

/**
 * @param {unknown} error
 * @param {AbortSignal | undefined} signal
 * @returns {Pick<CallTrace, "outcome" | "code">}
 */
function endingOf(error, signal) {
  const cause = error instanceof Unknown ? error.cause : error;
  if (signal?.aborted && cause === signal.reason) return { outcome: "cancelled" };
  if (error instanceof Unknown) return { outcome: "unknown" };
  if (error instanceof NotExecuted) return { outcome: "refused", code: error.code };
  // Anything else was thrown for an argument.
  return { outcome: "refused", code: error instanceof Lost ? "lost" : "bad_request" };
}
