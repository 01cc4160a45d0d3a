// Checks that an address which the program did not list leads to the client's own store.
//
// From the client's network, a leader's or a member's address may lead to another cluster of the
// same name. So only a node at a listed address decides which store is the client's, also after a
// restore.

/**
 * A store's number, or 0 if the node knows none. Undefined for a refusal that names no store: nodes
 * up to 0.4.0 name their store only in a welcome.
 * @typedef {number | undefined} Told
 */

export const OTHER_STORE = "the node has another store than the nodes at the given addresses, " +
  "so this advertised address leads to another cluster from here";
const UNCONFIRMED =
  "no node at the given addresses confirms that this advertised address leads to its store";

export class KnownStore {
  #listed;
  /** @type {Told} */
  #own;
  /** @type {Map<string, number>} */
  #learned = new Map();

  /** @param {string[]} listed */
  constructor(listed) {
    this.#listed = listed;
  }

  /**
   * Records a node's store. For a listed node, the caller must first check the cluster's name.
   * @param {string} address
   * @param {Told} told
   */
  hear(address, told) {
    if (told === undefined) return;
    // A node that is still catching up reports 0, which must not replace a known store.
    if (this.#listed.includes(address)) this.#own = told || this.#own || 0;
    else this.#learned.set(address, told);
  }

  /**
   * The addresses to ask before a reply is judged.
   * @param {string} address
   * @param {Told} told
   */
  witnesses(address, told) {
    const isUnclear = told === undefined && this.#own !== 0 && !this.#listed.includes(address);
    return [...(this.isOwn(address, told) ? [] : this.#listed), ...(isUnclear ? [address] : [])];
  }

  /**
   * Whether the node is known to have the client's store, or is listed and so decides the store.
   * @param {string} address
   * @param {Told} told
   */
  isOwn(address, told) {
    return this.#listed.includes(address) || this.#own === this.#storeAt(address, told);
  }

  /**
   * Why a reply is not believed, or an empty string.
   * @param {string} address
   * @param {Told} [told] by default, the store that the address reported last
   */
  objection(address, told) {
    const theirs = this.#storeAt(address, told);
    // No node has a store while a member runs 0.1.0.
    if (this.#listed.includes(address) || theirs === (this.#own ?? 0)) return "";
    return theirs && this.#own ? OTHER_STORE : UNCONFIRMED;
  }

  /**
   * @param {string} address
   * @param {Told} told
   */
  #storeAt(address, told) {
    return told ?? this.#learned.get(address) ?? 0;
  }
}
