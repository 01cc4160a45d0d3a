// Decides when a session is replaced by one of a new token.
//
// A session belongs to its token, and revoking that token would leave the writes in flight unknown.

import { OPERATOR_COMMANDS } from "./call.js";
import { sleep } from "./waiting.js";

/**
 * @import { Calls } from "./calls.js"
 * @import { Dial, Socket } from "./socket.js"
 * @import { Token, Tokens } from "./tokens.js"
 */

const POLL_MS = 1000;
/** How long unknown writes may delay the change. The new token may be unable to resolve them. */
const RESOLVE_MS = 10_000;

export class Rotation {
  /** @type {Token | undefined} The token of the session. */
  token;
  #tokens;
  #calls;

  /**
   * @param {Tokens} tokens
   * @param {Calls} calls
   */
  constructor(tokens, calls) {
    this.#tokens = tokens;
    this.#calls = calls;
  }

  /** Whether new calls should be held back for the change. */
  get isDue() {
    const { working = this.token, changedAt } = this.#tokens;
    if (working === this.token) return false;
    const calls = this.#calls.numbered();
    // Such a command may take minutes.
    if (calls.some((call) => !call.hasEnded && OPERATOR_COMMANDS.has(call.name))) return false;
    return this.#calls.unresolved.size === 0 || performance.now() - changedAt > RESOLVE_MS;
  }

  /** Whether no write needs the old session any more. */
  get isDrained() {
    const mayWait = performance.now() - this.#tokens.changedAt <= RESOLVE_MS;
    const writes = this.#calls.numbered().filter((call) => call.isWrite);
    return writes.every((call) => call.hasEnded && !(mayWait && call.isResolvable));
  }

  /**
   * Looks for a new token, and tries it on a connection of its own.
   * @param {Dial} dial
   * @param {Socket} current the session's connection
   * @param {AbortSignal} signal aborted when the session leaves that node
   */
  async follow(dial, current, signal) {
    while (!signal.aborted) {
      try {
        await this.#tokens.poll(signal);
        if (this.#tokens.needsTrial) {
          const socket = await dial(current.address, signal);
          await socket.hello(0, undefined, this.#tokens.newest).finally(() => socket.close());
        }
      } catch {
        // The next round tries again.
      }
      // An idle session would notice the change only at its next check.
      if (this.isDue) current.interrupt();
      await sleep(POLL_MS, signal);
    }
  }
}
