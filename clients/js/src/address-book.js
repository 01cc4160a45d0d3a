// The addresses that a client knows: listed by the program, named as the leader's, or learned.
//
// A learned address comes from the cluster's member list. From the client's network it may lead
// nowhere (behind a load balancer, for example) or to another cluster. So it is used only after
// `scout.js` has confirmed it. `home.js` checks the node at every address, on every connection.

/** @import { Socket } from "./socket.js" */

const MAX_ADDRESSES = 64;
/** How long a confirmation is valid. The next outage tries the listed addresses first again. */
const CONFIRMED_MS = 5000;
const HOST_AND_PORT = /^(\[[\da-f:.]+\]|[\w.-]+):\d{1,5}$/i;
/** These two match a host as `URL` writes it. */
const UNSPECIFIED = /^(0\.0\.0\.0|\[::\]|\[::ffff:0:0\])$/;
const LOOPBACK = /^(127(\.\d+){3}|\[::1\]|\[::ffff:7f\w\w:\w+\]|(.*\.)?localhost\.?)$/;

export class AddressBook {
  updatedAt = -Infinity;
  /** @type {string | undefined} Where the session is connected. */
  inUse;
  /** The listed addresses, then those of leaders that a node has named. */
  #trusted;
  /** @type {string[]} */
  #learned = [];
  /** @type {Map<string, number>} */
  #confirmedAt = new Map();

  /** @param {string[]} listed */
  constructor(listed, learns = true) {
    this.learns = learns;
    this.listed = [...listed];
    this.#trusted = [...listed];
  }

  /** The addresses that may be dialed now. */
  usable() {
    return [...this.#trusted, ...this.confirmed()];
  }

  /** The learned addresses that are neither listed nor named as a leader's. */
  spare() {
    return this.#learned.filter((address) => !this.#trusted.includes(address));
  }

  /** The learned addresses at which a member has just answered. */
  confirmed() {
    const since = performance.now() - CONFIRMED_MS;
    return this.spare().filter((address) => {
      return address === this.inUse || (this.#confirmedAt.get(address) ?? since) > since;
    });
  }

  /**
   * Remembers an address that a node has named.
   * @param {string} address
   */
  addLeader(address) {
    const isNew = !this.usable().includes(address);
    if (isNew && this.#trusted.length < MAX_ADDRESSES) this.#trusted.push(address);
  }

  /**
   * @param {string} address
   * @param {boolean} isMember whether a member has just answered there
   */
  confirm(address, isMember) {
    if (isMember) this.#confirmedAt.set(address, performance.now());
    else this.#confirmedAt.delete(address);
  }

  /**
   * Stores the members' client addresses, if a node of this client's cluster has sent any.
   * @param {Socket} socket
   * @param {unknown} members
   */
  update(socket, members) {
    if (!this.learns || !Array.isArray(members) || members.length === 0) return;
    this.updatedAt = performance.now();
    const given = members.slice(0, MAX_ADDRESSES).filter((member) => typeof member === "string");
    this.#learned = given.filter((member) => mayLeadTo(member, socket.address));
    const kept = new Set([...this.listed, ...given, socket.address, this.inUse]);
    this.#trusted = this.#trusted.filter((address) => kept.has(address));
    this.#confirmedAt = new Map([...this.#confirmedAt].filter(([address]) => kept.has(address)));
  }
}

/**
 * Whether a member's address may be usable by a client that connected through `reached`.
 * @param {string} member
 * @param {string} reached
 */
function mayLeadTo(member, reached) {
  const host = HOST_AND_PORT.test(member) && hostOf(member);
  if (!host || UNSPECIFIED.test(host)) return false;
  return !LOOPBACK.test(host) || LOOPBACK.test(hostOf(reached));
}

/** @param {string} address */
function hostOf(address) {
  try {
    return new URL(`ws://${address}`).hostname;
  } catch {
    return "";
  }
}
