// Waits for an item of a queue, or for the turn at a lock, on the session's own connection.
//
// A node answers `wait` at once, and sends notices with the same id later. A wait ends with its
// connection, so it is sent again on the next one.

import { Call } from "./call.js";
import { closedError, errorFrom, outcome } from "./errors.js";

/**
 * @import { Calls } from "./calls.js"
 * @import { Result } from "./socket.js"
 * @import { Arguments } from "./wire.js"
 */
/** @typedef {"waiting" | "ready" | "turn" | "gone"} WaitState */
/**
 * @typedef {object} Wait
 * @property {Arguments} args
 * @property {(state: WaitState) => void} onState `waiting` and `turn` repeat after a reconnect
 * @property {(error: unknown) => void} onError
 * @property {Call} [call] the latest request; unset once the wait has ended
 */

export class Waits {
  #calls;
  /** @type {Map<number, Wait>} The waits that the node has accepted, by their requests' ids. */
  #open = new Map();

  /** @param {Calls} calls */
  constructor(calls) {
    this.#calls = calls;
  }

  get isEmpty() {
    return this.#open.size === 0;
  }

  /**
   * Starts a wait. It has no deadline.
   * @param {Wait} wait
   */
  start(wait) {
    const call = new Call("wait", wait.args);
    wait.call = call;
    // A notice may be next in the same message, so this cannot wait for the promise.
    call.onResult = ({ state }) => wait.call === call && this.#onState(wait, call.id, state);
    call.answer.catch((error) => wait.call === call && this.#fail(wait, error));
    this.#send(call);
  }

  /**
   * Gives up a wait. It is safe to call this twice.
   * @param {Wait} wait
   */
  end(wait) {
    const { call } = wait;
    if (!call) return;
    wait.call = undefined;
    const isAtNode = this.#open.delete(call.id) || this.#calls.inFlight.has(call);
    if (!call.hasEnded) this.#calls.fail(call, undefined);
    // The node ends the wait of a place when its key goes.
    if (!isAtNode || wait.args.place) return;
    const unwatch = new Call("unwatch", { watch: call.id });
    // The wait may have ended by itself.
    unwatch.answer.catch(() => {});
    this.#send(unwatch);
  }

  /**
   * @param {number} id
   * @param {Result} result
   */
  onNotice(id, { event, error }) {
    const wait = this.#open.get(id);
    if (!wait) return;
    this.#open.delete(id);
    if (!error) return this.#onState(wait, id, event.state);
    // The reply to a new request tells the session whether to change its node or its token.
    const mayPass = error.code === "unauthenticated" || outcome(error.code).startsWith("again");
    if (mayPass) this.start(wait);
    else this.#fail(wait, errorFrom(error));
  }

  /** @param {boolean} isClosed whether no further connection will follow */
  onDisconnect(isClosed) {
    const waits = [...this.#open.values()];
    this.#open.clear();
    for (const wait of waits) {
      if (isClosed) this.#fail(wait, closedError());
      else if (wait.call) this.start(wait);
    }
  }

  /**
   * @param {Wait} wait
   * @param {number} id
   * @param {WaitState} state
   */
  #onState(wait, id, state) {
    if (state === "waiting" || state === "turn") this.#open.set(id, wait);
    else wait.call = undefined;
    wait.onState(state);
  }

  /**
   * @param {Wait} wait
   * @param {unknown} error
   */
  #fail(wait, error) {
    wait.call = undefined;
    wait.onError(error);
  }

  /** @param {Call} call */
  #send(call) {
    this.#calls.add(call);
    this.#calls.onChange();
  }
}
