// The deadlines of calls. Calls of the same millisecond share a timer, which is much cheaper.

import { startTimer } from "./waiting.js";

/** @import { Call } from "./call.js" */

export class SharedDeadline {
  /** @type {(Call | undefined)[]} */
  #calls = [];
  #waiting = 0;
  #cancelTimer;

  /**
   * @param {number} limitMs
   * @param {(call: Call) => void} expire
   */
  constructor(limitMs, expire) {
    this.limitMs = limitMs;
    this.startedAt = performance.now();
    this.#cancelTimer = startTimer(limitMs, () => {
      for (const call of this.#calls) if (call) expire(call);
    });
  }

  /** @param {number} limitMs */
  accepts(limitMs) {
    return this.#waiting > 0 && limitMs === this.limitMs && performance.now() - this.startedAt < 1;
  }

  /** @param {Call} call */
  add(call) {
    call.deadline = this;
    call.deadlineIndex = this.#calls.push(call) - 1;
    this.#waiting += 1;
  }

  /** @param {Call} call */
  remove(call) {
    call.deadline = undefined;
    this.#calls[call.deadlineIndex] = undefined;
    this.#waiting -= 1;
    if (this.#waiting === 0) this.#cancelTimer();
  }
}
