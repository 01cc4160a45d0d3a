// Checks that an address which the program did not list leads to the client's own store.
//
// From the client's network, a leader's or a member's address may lead to another cluster of the
// same name. So only a node at a listed address decides which store is the client's, also after a
// restore.

export const OTHER_STORE = "the node has another store than the nodes at the given addresses, " +
  "so this advertised address leads to another cluster from here";
const UNCONFIRMED =
  "no node at the given addresses confirms that this advertised address leads to its store";

/** The stores that nodes have reported, or 0 for a node that has none. */
export class KnownStore {
  #listed;
  /** @type {number | undefined} */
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
   * @param {number} store
   */
  hear(address, store) {
    // A node that is still catching up reports 0, which must not replace a known store.
    if (this.#listed.includes(address)) this.#own = store || this.#own || 0;
    else this.#learned.set(address, store);
  }

  /**
   * The addresses to ask before a reply is judged.
   * @param {string} address
   * @param {number} store
   */
  witnesses(address, store) {
    return this.isOwn(address, store) ? [] : this.#listed;
  }

  /**
   * Whether the node is known to have the client's store, or is listed and so decides the store.
   * @param {string} address
   * @param {number} store
   */
  isOwn(address, store) {
    return this.#listed.includes(address) || this.#own === store;
  }

  /**
   * Whether the node that answered last at an address certainly has another store.
   * @param {string} address
   */
  isForeign(address) {
    return this.objection(address, this.#learned.get(address) ?? 0) === OTHER_STORE;
  }

  /**
   * Why a reply is not believed, or an empty string.
   * @param {string} address
   * @param {number} store
   */
  objection(address, store) {
    // Both may be 0: a store gets its number from the cluster's first leader.
    if (this.#listed.includes(address) || store === (this.#own ?? 0)) return "";
    return store && this.#own ? OTHER_STORE : UNCONFIRMED;
  }
}
