// The table of locks and elections, with who holds each and who waits for it.

import { counted, element, span } from "./draw.js";
import { addressOf, folderOf, placeOf } from "./key-address.js";
import { ROWS } from "./paging.js";
import { table } from "./tables.js";
import { isLimited } from "./token.js";
import { keyName, valueText } from "./values.js";

/**
 * @typedef {{value_base64: string, lease: string, by: string | null, for_ms: number | null,
 *   is_exact: boolean, key_base64: string, left_ms?: number}} Contender
 * @typedef {{kind: string, name_base64: string, holder: Contender, other_holders: Contender[],
 *   holding: number, waiters: Contender[], waiting: number}} Lock
 */

/** The most waiters, and further holders, that are named for one lock. */
const NAMED = 5;
const HEADS = ["name", "kind", "holder", "held for", "lease", "waiting"];

/** @param {string} base64 */
const nameIn = (base64) => keyName(Uint8Array.fromBase64(base64));

/**
 * @param {import("./nodes.js").Nodes} nodes
 * @param {(lease: string) => void} showLease
 * @returns {import("./paging.js").Source}
 */
export const lockSource = (nodes, showLease) => ({
  title: "Locks and elections",
  note: "longest held first",
  search: "Search by the start of a name",
  async load({ skip, find }) {
    const query = `limit=${ROWS}&skip=${skip}&prefix=${encodeURIComponent(find)}`;
    const { locks, omitted } = await nodes.json(`/v1/locks?${query}`);
    return { rows: locks, all: locks.length > 0 ? skip + locks.length + omitted : 0 };
  },
  draw(/** @type {Lock[]} */ locks) {
    const rows = locks.map((lock) => row(lock, showLease));
    const names = locks.map((lock) => `${lock.kind} ${lock.name_base64}`);
    return element("div", { class: "locks" }, table(HEADS, rows, names));
  },
});

/** @param {Lock} lock @param {(lease: string) => void} showLease */
function row(lock, showLease) {
  const { kind, name_base64: name, holder, other_holders, holding, waiters, waiting } = lock;
  const first = who(holder) ?? "–";
  return [
    nameIn(name),
    kind === "etcd" ? "etcd's API" : kind,
    holding > 1 ? element("div", {}, first, drawSome(other_holders, holding - 1, holder)) : first,
    duration(holder) ?? "unknown",
    drawLease(holder, showLease),
    waiting > 0 ? drawSome(waiters, waiting, holder) : "–",
  ];
}

/**
 * The list of leases may have this one on any page, so the lock says how long it lasts.
 * @param {Contender} holder
 * @param {(lease: string) => void} show
 */
function drawLease({ lease, left_ms: left }, show) {
  const name = isLimited() ? lease : element("button", { click: () => show(lease) }, lease);
  const end = typeof left === "number" ? `ends in ${span(left)}` : "";
  return element("div", {}, name, element("div", { class: "soft" }, end));
}

/** @param {Contender[]} listed @param {number} all @param {Contender} holder */
function drawSome(listed, all, holder) {
  const named = listed.slice(0, NAMED).map(drawContender);
  // Each contender has a key beside the holder's.
  const folder = folderOf(Uint8Array.fromBase64(holder.key_base64));
  const href = addressOf({ ...placeOf("#keys"), folder });
  const more = element("a", { href }, `and ${counted(all - named.length)} more`);
  return element("div", {}, ...named, all > named.length ? more : "");
}

/** @param {Contender} one */
function drawContender(one) {
  const time = duration(one);
  return element("div", {}, who(one) ?? `lease ${one.lease}`, time ? `, for ${time}` : "");
}

/** What a contender calls itself, and its token or user. @param {Contender} contender */
function who({ value_base64: value, by }) {
  if (!by) return value ? nameIn(value) : undefined;
  const user = valueText(by);
  return element("span", {}, ...(value ? [nameIn(value), " (", ...user, ")"] : user));
}

/** @param {Contender} contender */
function duration({ for_ms: ms, is_exact: isExact }) {
  return ms === null ? undefined : `${isExact ? "" : "about "}${span(ms)}`;
}
