// A list that shows one page of its rows, says how many there are, and leads to the others.

import { counted, element } from "./draw.js";
import { notLoaded } from "./key-parts.js";

/**
 * @typedef {{skip: number, after: any, find: string}} Start Where a page begins: after so many
 *   rows, of which `after` is the last one, if the user came from there.
 * @typedef {{rows: any[], all?: number, more?: boolean, note?: string}} Page It has `all` if the
 *   node counts the rows, and otherwise `more`.
 * @typedef {object} Source
 * @property {string} title
 * @property {string} note
 * @property {(start: Start) => Promise<Page>} load
 * @property {(rows: any[]) => Element} draw
 * @property {string} [search] what the list can be searched for
 * @property {number} [size] the rows of a full page
 * @property {number} [pauseMs] the least time between two requests
 */

export const ROWS = 25;
/** The node may scan all it has for a page, so a slow answer is followed by a longer pause. */
const PAUSE_FACTOR = 20;
const LONGEST_PAUSE_MS = 10_000;
/** How long typing must pause before a search starts. */
const TYPING_MS = 200;

/**
 * A field that reports its text once typing pauses.
 * @param {string} label
 * @param {string} value
 * @param {(text: string) => void} onChange
 */
export function searchField(label, value, onChange) {
  let timer = 0;
  const input = (/** @type {{target: HTMLInputElement}} */ { target }) => {
    clearTimeout(timer);
    timer = setTimeout(() => onChange(target.value.trim()), TYPING_MS);
  };
  const words = { placeholder: label, "aria-label": label, autocapitalize: "off" };
  return element("input", { type: "search", maxlength: 64, ...words, value, input });
}

export class PagedList {
  /** @type {Start} */
  #start = { skip: 0, after: undefined, find: "" };
  /** The starts of the pages before this one. @type {Start[]} */
  #earlier = [];
  /** The last answer, and what it was asked for. @type {Page & Start | Error | undefined} */
  #page;
  /** The request whose answer the list waits for. @type {{host: string} | undefined} */
  #asked;
  #dueAt = 0;
  /** Counts the searches that the user did not type, each of which needs a new field. */
  #searches = 0;

  /** @param {import("./nodes.js").Nodes} nodes @param {Source} source @param {() => void} redraw */
  constructor(nodes, source, redraw) {
    this.nodes = nodes;
    this.source = source;
    this.redraw = redraw;
  }

  /** Loads the page if that is due. It does not wait for a node that the page has left. */
  update() {
    const isDue = this.#asked ? this.#asked.host !== this.nodes.host : true;
    if (isDue && performance.now() >= this.#dueAt) this.reload();
  }

  async reload() {
    const asked = { host: this.nodes.host };
    const start = this.#start;
    const began = performance.now();
    this.#asked = asked;
    const page = await this.source.load(start).then(
      (loaded) => ({ ...loaded, ...start }),
      (/** @type {Error} */ error) => error,
    );
    if (this.#asked !== asked) return;
    this.#asked = undefined;
    const pause = Math.max(this.source.pauseMs ?? 0, PAUSE_FACTOR * (performance.now() - began));
    this.#dueAt = page instanceof Error ? 0 : began + Math.min(LONGEST_PAUSE_MS, pause);
    this.#page = page;
    // The list has become shorter, and this page is past its end.
    if (!(page instanceof Error) && page.rows.length === 0 && start.skip > 0) this.#back(page);
    else this.redraw();
  }

  /** Searches as if the user had typed the text. @param {string} text */
  find(text) {
    this.#searches += 1;
    this.#first(text);
  }

  /** @param {string} find */
  #first(find) {
    this.#earlier = [];
    this.#goTo({ skip: 0, after: undefined, find });
  }

  /** @param {Start} start */
  #goTo(start) {
    this.#start = start;
    this.reload();
  }

  /** @param {number} all */
  #lastSkip(all) {
    const { size = ROWS } = this.source;
    return Math.floor(Math.max(0, all - 1) / size) * size;
  }

  /** @param {Page & Start} page */
  #back({ skip, find, all }) {
    const earlier = this.#earlier.pop();
    const before = Math.min(skip - (this.source.size ?? ROWS), this.#lastSkip(all ?? 0));
    this.#goTo(earlier ?? { skip: Math.max(0, before), after: undefined, find });
  }

  /** @param {Page & Start} page */
  #forward({ skip, find, rows }) {
    this.#earlier.push(this.#start);
    this.#goTo({ skip: skip + rows.length, after: rows.at(-1), find });
  }

  /** @param {Page & Start} page */
  #toEnd({ find, all = 0 }) {
    this.#earlier = [];
    this.#goTo({ skip: this.#lastSkip(all), after: undefined, find });
  }

  draw() {
    const { title, note, search } = this.source;
    const page = this.#page;
    const isLoaded = page && !(page instanceof Error);
    const notes = [note, isLoaded && page.note].filter(Boolean).join("; ");
    const field = search && searchField(search, this.#start.find, (text) => this.#first(text));
    if (field) field.dataset.id = String(this.#searches);
    return element(
      "section",
      { class: "paged", "data-id": title },
      element("h2", {}, title, element("small", {}, notes)),
      element("div", { class: "tools" }, ...(isLoaded ? this.#drawTurns(page) : []), field ?? ""),
      this.#drawRows(),
    );
  }

  #drawRows() {
    const page = this.#page;
    if (page instanceof Error) return notLoaded(this.source.title.toLowerCase(), page);
    if (page?.rows.length) return this.source.draw(page.rows);
    const none = page?.find ? "None matches." : "None.";
    return element("p", { class: "soft none" }, page ? none : "Loading…");
  }

  /** @param {Page & Start} page */
  #drawTurns({ skip, rows, all, more }) {
    const end = skip + rows.length;
    const hasMore = all === undefined ? more : end < all;
    if (skip === 0 && !hasMore) return [];
    const open = hasMore ? ", and more" : "";
    const total = all === undefined ? open : ` of ${counted(all)}`;
    return [
      this.#turn("First", skip > 0, ({ find }) => this.#first(find)),
      this.#turn("Previous", skip > 0, (page) => this.#back(page)),
      this.#turn("Next", hasMore, (page) => this.#forward(page)),
      all === undefined ? "" : this.#turn("Last", hasMore, (page) => this.#toEnd(page)),
      element("span", { class: "range" }, `${counted(skip + 1)} to ${counted(end)}${total}`),
    ];
  }

  /** @param {string} label @param {unknown} isUseful @param {(page: Page & Start) => void} turn */
  #turn(label, isUseful, turn) {
    const click = () => {
      const page = this.#page;
      // Until the last turn has arrived, the page on screen is not the one to go on from.
      if (page && !(page instanceof Error) && page.skip === this.#start.skip) turn(page);
    };
    return element("button", { "data-repeats": true, disabled: !isUseful, click }, label);
  }
}
