// The Sessions view: locks, leases, watches and sessions.

import { counted, element } from "./draw.js";
import { lockSource } from "./locks.js";
import { PagedList } from "./paging.js";
import { table } from "./tables.js";
import { isLimited } from "./token.js";

/**
 * @typedef {{left_ms: number, ttl_ms: number}} Timed
 * @typedef {Timed & {lease: string, owner: string | null, keys: string[], more: number}} Lease
 * @typedef {Timed & {session: string, token: string}} Session
 * @typedef {[connection: number, keys: string, client?: string]} Watch
 */

const LIMITED =
  "Only a token for all keys can list leases, watches and sessions. Keys shows when a key expires.";

/** @param {Timed} timed */
const timeLeft = ({ left_ms: left, ttl_ms: ttl }) =>
  `${counted(Math.round(left / 1000))} s of ${counted(Math.round(ttl / 1000))} s`;

/** @param {Lease} lease */
function keysOf({ lease, keys, more }) {
  const command = element("code", {}, `quorate lease show ${lease}`);
  const rest = more > 0 ? [` and ${counted(more)} more: `, command] : [];
  return element("div", {}, keys.join(", ") || "–", ...rest);
}

const LEASES = {
  title: "Leases",
  note: "when a lease expires, its keys are deleted: locks, elections, services",
  search: "Search by number, owner or first key",
  draw: (/** @type {Lease[]} */ leases) =>
    table(
      ["lease", "as etcdctl writes it", "owner", "ends in", "its keys"],
      leases.map((it) => {
        const hex = BigInt(it.lease).toString(16).padStart(16, "0");
        return [it.lease, hex, it.owner || "–", timeLeft(it), keysOf(it)];
      }),
    ),
};

const WATCHES = {
  title: "Watches",
  note: "on the node that this page is connected to",
  draw: (/** @type {Watch[]} */ watches) =>
    table(
      ["client", "keys"],
      watches.map(([connection, keys, client]) => [client ?? String(connection), keys]),
    ),
};

const SESSIONS = {
  title: "Sessions",
  note: "a program that is connected, or was a moment ago",
  search: "Search by number or token",
  draw: (/** @type {Session[]} */ sessions) =>
    table(
      ["session", "token", "if silent, ends in"],
      sessions.map((it) => [it.session, it.token || "–", timeLeft(it)]),
    ),
};

export class Held {
  /** @param {import("./nodes.js").Nodes} nodes @param {() => void} redraw */
  constructor(nodes, redraw) {
    this.lists = [LEASES, WATCHES, SESSIONS].map((source) => {
      const list = source.title.toLowerCase();
      const load = (/** @type {import("./paging.js").Start} */ { skip, find }) =>
        nodes.json(`/ui/held?list=${list}&skip=${skip}&find=${encodeURIComponent(find)}`);
      return new PagedList(nodes, { ...source, load }, redraw);
    });
    const locks = lockSource(nodes, (lease) => this.#showLease(lease));
    this.locks = new PagedList(nodes, locks, redraw);
  }

  /** @param {string} lease */
  #showLease(lease) {
    this.lists[0].find(lease);
    document.querySelector(`[data-id=${LEASES.title}]`)?.scrollIntoView({ block: "nearest" });
  }

  update() {
    for (const list of [this.locks, ...(isLimited() ? [] : this.lists)]) list.update();
  }

  draw() {
    const others = isLimited()
      ? [element("p", { class: "soft none" }, LIMITED)]
      : this.lists.map((list) => list.draw());
    return element("div", { class: "held" }, this.locks.draw(), ...others);
  }
}
