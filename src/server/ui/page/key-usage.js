// Finds out how much each folder of a list holds. The node scans for it, so it is asked rarely.

import { counted, countOf } from "./draw.js";
import { encoded } from "./key-address.js";

/** @typedef {{prefix_base64: string, keys: number, bytes: number, history_bytes: number}} Size */

/** Beyond this many folders, the smallest have no size. */
const FOLDERS = 1000;
const MIN_PAUSE_MS = 15_000;
/** A slow scan is followed by a pause that is this many times as long. */
const PAUSE_FACTOR = 100;
const UNITS = ["B", "KiB", "MiB", "GiB", "TiB"];

export class Usage {
  /** The words beside each folder, by its encoded name. @type {Map<string, string>} */
  sizes = new Map();
  /** The words beside the other folders, if the node has left some out. */
  rest = "";
  /** Undefined until sizes are requested for this list. @type {{revision: number} | undefined} */
  #asked;
  #dueAt = 0;
  #isPending = false;

  /** @param {import("./keys.js").Keys} keys @param {() => void} onChange */
  constructor(keys, onChange) {
    this.keys = keys;
    this.onChange = onChange;
  }

  /** Called for a new list, which does not wait for the pause. */
  reset() {
    this.sizes = new Map();
    this.rest = "";
    this.#asked = undefined;
  }

  async update() {
    const { revision, place, store } = this.keys;
    const isFresh = revision === this.#asked?.revision || performance.now() < this.#dueAt;
    if (this.#isPending || (this.#asked && isFresh)) return;
    const asked = { revision };
    const began = performance.now();
    this.#asked = asked;
    this.#isPending = true;
    const path = `/v1/usage?prefix=${encoded(place.folder)}&limit=${FOLDERS}`;
    // The list is of use without sizes, and it reports a node's trouble itself.
    const answer = await store.nodes.json(path).catch(() => void (asked.revision = NaN));
    const now = performance.now();
    this.#dueAt = now + Math.max(MIN_PAUSE_MS, PAUSE_FACTOR * (answer ? now - began : 0));
    this.#isPending = false;
    if (this.#asked !== asked) return;
    this.sizes = new Map(answer?.rows.map(described));
    this.rest = answer?.omitted ? `not among the ${counted(this.sizes.size)} largest` : "";
    this.onChange();
  }
}

/** @param {Size} size */
function described({ prefix_base64: prefix, keys, bytes, history_bytes: history }) {
  const count = countOf(keys, "key");
  const folder = encoded(Uint8Array.fromBase64(prefix));
  return [folder, `${count} · ${amount(bytes)} · history ${amount(history)}`];
}

/** @param {number} bytes */
function amount(bytes) {
  const power = UNITS.findLastIndex((_, at) => at === 0 || bytes >= 1024 ** at);
  const number = bytes / 1024 ** power;
  return `${number.toFixed(power > 0 && number < 10 ? 1 : 0)} ${UNITS[power]}`;
}
