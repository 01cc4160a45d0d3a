// The outcomes of writes that were reported as unknown, and have become known since.

/** @import { Arguments } from "./wire.js" */

/** How many outcomes are kept. The oldest is dropped first. */
const CAPACITY = 4096;

/** Each outcome has the form of an answer to `resolve`, and outlasts its session. */
export class Outcomes {
  /** @type {Map<string, Arguments>} */
  #known = new Map();

  /**
   * @param {number | null} session
   * @param {number} id
   */
  get(session, id) {
    return this.#known.get(`${session}/${id}`);
  }

  /**
   * @param {number | null} session
   * @param {number} id
   * @param {Arguments} outcome
   */
  set(session, id, outcome) {
    this.#known.set(`${session}/${id}`, outcome);
    if (this.#known.size <= CAPACITY) return;
    const [oldest] = this.#known.keys();
    this.#known.delete(oldest);
  }
}
