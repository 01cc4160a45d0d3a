// When a key's changes were made, and by whom.

import { sleep } from "./client/waiting.js";
import { element, morph } from "./draw.js";
import { encoded } from "./key-address.js";
import { valueText } from "./values.js";

/**
 * @typedef {{revision: number, kind: string, time_ms: number | null, by: string | null,
 *   lease?: string}} Stamp
 */

/** How long a pane waits for these, so that its lines do not jump. Later answers are filled in. */
const TIMEOUT_MS = 300;
/** Stands for the revision of the deletion that is the key's last change. */
export const LAST = 0;

const MOMENTS = new Intl.DateTimeFormat("en-GB", { dateStyle: "medium", timeStyle: "long" });

export class Stamps {
  /** By kind and revision: a transaction can write and delete a key. @type {Map<string, Stamp>} */
  #known = new Map();

  /**
   * @param {import("./nodes.js").Nodes} nodes
   * @param {Uint8Array} key
   * @param {HTMLElement} pane holds the lines
   */
  constructor(nodes, key, pane) {
    this.nodes = nodes;
    this.key = key;
    this.pane = pane;
  }

  /** Reads changes from a revision backwards. @param {number} newest @param {number} limit */
  async load(newest, limit) {
    const before = newest === LAST ? "" : `&before=${newest + 1}`;
    const path = `/v1/history?key=${encoded(this.key)}&limit=${limit}${before}`;
    const loading = this.nodes.json(path).then(
      (answer) => this.#keep(answer.changes, newest),
      () => {}, // The values are of use without their times.
    );
    await Promise.race([loading, sleep(TIMEOUT_MS)]);
  }

  /** @param {Stamp[]} stamps @param {number} newest */
  #keep(stamps, newest) {
    for (const stamp of stamps) this.#known.set(`${stamp.kind} ${stamp.revision}`, stamp);
    if (newest === LAST && stamps[0]?.kind === "delete") {
      this.#known.set(`delete ${LAST}`, stamps[0]);
    }
    for (const line of this.pane.querySelectorAll(".stamp:empty")) {
      morph(line, this.#draw(line.getAttribute("data-change") ?? ""));
    }
  }

  /** Empty while nothing is known. @param {"put" | "delete"} kind @param {number} revision */
  line(kind, revision) {
    return this.#draw(`${kind} ${revision}`);
  }

  /** @param {string} change */
  #draw(change) {
    const stamp = this.#known.get(change);
    return element("p", { class: "soft stamp", "data-change": change }, ...inWords(stamp));
  }
}

/** @param {Stamp} [stamp] */
function inWords(stamp) {
  if (!stamp) return [];
  const date = new Date(stamp.time_ms ?? NaN);
  const when = Number.isNaN(date.getTime()) ? [] : [` on ${MOMENTS.format(date)}`];
  const facts = [...when, ...author(stamp)];
  return facts.length > 0 ? [stamp.kind === "put" ? "Written" : "Deleted", ...facts, "."] : [];
}

/** @param {Stamp} stamp */
function author({ by, lease }) {
  if (lease) return [` when lease ${lease} ended`];
  if (by) return [" by ", element("b", {}, ...valueText(by))];
  return by === "" ? [" without a token"] : [];
}
