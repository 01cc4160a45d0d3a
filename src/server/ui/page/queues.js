// The Queues view: the depth of each queue, and at #queues/NAME the items of one.

import { counted, element, span } from "./draw.js";
import { decoded, encoded } from "./key-address.js";
import { PagedList, ROWS } from "./paging.js";
import { itemSource } from "./queue-items.js";
import { readableQueues } from "./queue-rights.js";
import { table } from "./tables.js";
import { knownRights } from "./token.js";
import { keyName } from "./values.js";

/**
 * @typedef {{name: string, ready: number, taken: number, delayed: number, dead: number,
 *   ready_since_ms: number | null}} Counts
 * @typedef {import("./paging.js").Start} Start
 */

const HEADS = ["queue", "ready", "taken", "delayed", "dead", "oldest ready item"];
const utf8 = new TextEncoder();

/** The queue that the page's address names, or nothing. */
const openName = () => new TextDecoder().decode(decoded(location.hash.slice("#queues/".length)));

export class Queues {
  /** The items of the queue that was opened last. @type {{name: string, list: PagedList}} */
  #open = { name: "", list: /** @type {any} */ (undefined) };

  /**
   * @param {import("./main.js").Scene} scene
   * @param {import("./nodes.js").Nodes} nodes
   * @param {() => void} redraw
   */
  constructor(scene, nodes, redraw) {
    this.nodes = nodes;
    this.redraw = redraw;
    // The node's clock, because the browser's may be wrong.
    this.now = () => scene.story?.now ?? Date.now();
    const source = {
      title: "Queues",
      note: "those that have items. After its last attempt, an item moves to a queue of dead ones",
      search: "Search by the start of a name",
      load: (/** @type {Start} */ start) => this.#load(start),
      draw: (/** @type {Counts[]} */ queues) => this.#drawCounts(queues),
    };
    this.all = new PagedList(nodes, source, redraw);
  }

  get #list() {
    const name = openName();
    if (!name) return this.all;
    if (name !== this.#open.name) {
      const source = itemSource(this.nodes, name, this.now, () => list.reload());
      const list = new PagedList(this.nodes, source, this.redraw);
      this.#open = { name, list };
    }
    return this.#open.list;
  }

  update() {
    this.#list.update();
  }

  draw() {
    const name = openName();
    const back = element("a", { href: "#queues" }, "All queues");
    const title = element("p", { class: "path" }, back, " / ", keyName(utf8.encode(name)));
    return element("div", { class: "queues", "data-id": name }, name && title, this.#list.draw());
  }

  /** A limited token cannot list all queues, so each of its parts is asked. @param {Start} at */
  async #load({ after, find }) {
    const { prefixes, names } = readableQueues(knownRights(), find);
    const from = after ? `&after=${encodeURIComponent(after.name)}` : "";
    const pages = await Promise.all(
      prefixes.map((it) => this.nodes.json(`/v1/queues?prefix=${encodeURIComponent(it)}${from}`)),
    );
    /** @type {Counts[]} */
    const named = await Promise.all(
      names.map((name) => this.nodes.json(`/v1/queues/${encodeURIComponent(name)}`)),
    );
    const isWanted = (/** @type {Counts} */ { name, ready, taken, delayed }) =>
      ready + taken + delayed > 0 && (!after || compare(name, after.name) > 0);
    /** @type {Counts[]} */
    const found = [...pages.flatMap((page) => page.queues), ...named.filter(isWanted)];
    // Beyond the end of an unfinished page, queues may be missing.
    const ends = pages.filter((page) => page.more).map((page) => page.queues.at(-1).name);
    const rows = [...new Map(found.map((it) => [it.name, it])).values()]
      .filter(({ name }) => ends.every((end) => compare(name, end) <= 0))
      .sort((a, b) => compare(a.name, b.name));
    const note = prefixes.includes(find) ? "" : "only those that your token covers";
    return { rows: rows.slice(0, ROWS), more: rows.length > ROWS || ends.length > 0, note };
  }

  /** @param {Counts[]} queues */
  #drawCounts(queues) {
    const rows = queues.map(({ name, ready, taken, delayed, dead, ready_since_ms: since }) => [
      element("a", { href: `#queues/${encoded(utf8.encode(name))}` }, keyName(utf8.encode(name))),
      ...[ready, taken, delayed].map(counted),
      element("span", { class: dead > 0 ? "bad" : "" }, counted(dead)),
      since ? span(this.now() - since) : "–",
    ]);
    const names = queues.map(({ name }) => name);
    return table(HEADS, rows, names);
  }
}

/** The nodes' order of names, which is that of their bytes. @param {string} a @param {string} b */
function compare(a, b) {
  const [x, y] = [a, b].map((name) => utf8.encode(name).toHex());
  return Number(x > y) - Number(x < y);
}
