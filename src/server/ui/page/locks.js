// The table of locks and elections, with who holds each and who waits for it.

import { sleep } from "./client/waiting.js";
import { counted, element } from "./draw.js";
import { notLoaded } from "./key-parts.js";
import { part } from "./tables.js";
import { keyName, valueText } from "./values.js";

/**
 * @typedef {{value_base64: string, lease: string, by: string | null, for_ms: number | null,
 *   is_exact: boolean}} Contender
 * @typedef {{kind: string, name_base64: string, holder: Contender, other_holders: Contender[],
 *   holding: number, waiters: Contender[], waiting: number}} Lock
 */

/** How long the view waits for the table. A later answer is part of the next drawing. */
const TIMEOUT_MS = 300;
/** The node scans its leases and history, so a slow answer is followed by a longer pause. */
const PAUSE_FACTOR = 20;
/** The most waiters, and further holders, that are named for one lock. */
const NAMED = 5;
const HEADS = ["name", "kind", "holder", "held for", "lease", "waiting"];
/** @type {[string, number][]} */
const UNITS = [
  ["d", 86_400_000],
  ["h", 3_600_000],
  ["min", 60_000],
];

/** @param {string} base64 */
const nameIn = (base64) => keyName(Uint8Array.fromBase64(base64));

export class Locks {
  /** Draws the last answer. */
  draw = () => element("section");
  #dueAt = 0;

  /** @param {import("./nodes.js").Nodes} nodes */
  constructor(nodes) {
    this.nodes = nodes;
  }

  async update() {
    if (performance.now() >= this.#dueAt) await Promise.race([this.#load(), sleep(TIMEOUT_MS)]);
  }

  async #load() {
    const began = performance.now();
    this.#dueAt = Infinity;
    try {
      const answer = await this.nodes.json("/v1/locks");
      this.draw = () => drawLocks(answer);
    } catch (error) {
      this.draw = () => notLoaded("the locks", error);
    }
    this.#dueAt = began + Math.min(10_000, PAUSE_FACTOR * (performance.now() - began));
  }
}

/** @param {{locks: Lock[], omitted: number}} answer */
function drawLocks({ locks, omitted }) {
  const more = omitted > 0 ? `; ${counted(omitted)} more are not listed` : "";
  const drawn = part("Locks and elections", `longest held first${more}`, HEADS, locks.map(row));
  drawn.className = "locks";
  return drawn;
}

/** @param {Lock} lock */
function row({ kind, name_base64: name, holder, other_holders, holding, waiters, waiting }) {
  const first = who(holder) ?? "–";
  return [
    nameIn(name),
    kind === "etcd" ? "etcd's API" : kind,
    holding > 1 ? element("div", {}, first, drawSome(other_holders, holding - 1)) : first,
    duration(holder) ?? "unknown",
    holder.lease,
    waiting > 0 ? drawSome(waiters, waiting) : "–",
  ];
}

/** @param {Contender[]} listed @param {number} all */
function drawSome(listed, all) {
  const named = listed.slice(0, NAMED).map(drawContender);
  const more = all > named.length ? `and ${counted(all - named.length)} more` : "";
  return element("div", {}, ...named, more);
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
  if (ms === null) return undefined;
  // Use the largest unit that fits at least twice, so that rounding loses little.
  const [unit, size] = UNITS.find(([, length]) => ms >= 2 * length) ?? ["s", 1000];
  return `${isExact ? "" : "about "}${counted(Math.round(ms / size))}\u00a0${unit}`;
}
