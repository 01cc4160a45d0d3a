// The list of keys. While the store changes, it rereads the names around the visible ones. A watch
// would send every written value, so its cost would grow with the cluster's load.

import { hasCode } from "./client/errors.js";
import { sameBytes } from "./client/wire.js";
import { counted, element } from "./draw.js";
import { encoded, folderOf } from "./key-address.js";
import { sentence } from "./key-parts.js";
import { Usage } from "./key-usage.js";
import { compare, Listing, PAGE, startsWith } from "./listing.js";
import { Rows } from "./rows.js";
import { keyName } from "./values.js";

/** @typedef {import("./listing.js").Row} Row */
/** @typedef {import("./rows.js").Item} Item */

/** How many rows above and below the visible ones are kept up to date. */
const MARGIN = 400;
const MIN_PAUSE_MS = 700;
/** The extra pause while the store has as many keys as before: most likely only values changed. */
const SAME_COUNT_MS = 4000;
const NOT_READABLE = "Your token may not read this folder.";
const NO_PREFIX = "Your token is only for queues, locks or elections, so no keys are listed.";

export class KeyList {
  /** @type {Row[]} */
  #rows = [];
  /** The deleted keys that the search names. @type {Uint8Array[]} */
  #deleted = [];
  /** Where the next page begins. @type {Uint8Array | undefined} */
  #next;
  /** Where the list begins, if not at the first key. @type {Uint8Array | undefined} */
  #start;
  /** @type {Listing | undefined} */
  #listing;
  /** Reads take turns, so that each builds on the rows of the one before. */
  #turn = Promise.resolve();
  #dueAt = Infinity;
  /** The state of the store and the scroll position at the last refresh. */
  #refreshed = { revision: NaN, count: NaN, scrolled: 0 };
  #scrolled = 0;
  #view = new Rows();
  #usage;
  element = this.#view.list;
  status = element("p", { class: "soft", role: "status" });

  /** @param {import("./keys.js").Keys} keys */
  constructor(keys) {
    this.keys = keys;
    this.#usage = new Usage(keys, () => this.#showSizes());
    this.element.addEventListener("scroll", () => {
      if (this.element.isConnected) this.#scrolled = this.element.scrollTop;
    });
  }

  /** Starts over at the current place. @param {Uint8Array} [wanted] a key to bring into view */
  open(wanted) {
    const { store, place, prefixes } = this.keys;
    if (this.#listing) this.#listing.isDropped = true;
    if (this.#listing && !sameBytes(this.#listing.folder, place.folder)) this.#view.forgetLabels();
    this.#listing = new Listing(store, place, prefixes);
    this.#turn = Promise.resolve();
    this.#rows = [];
    this.#deleted = [];
    this.#usage.reset();
    this.#start = undefined;
    this.#next = undefined;
    this.#say(place.find ? "Searching…" : "");
    this.#run(async (listing) => {
      let page = await listing.read(listing.folder, undefined, PAGE);
      const isListed = wanted && startsWith(wanted, listing.folder);
      const start = isListed && page.next && compare(wanted, page.next) >= 0 ? wanted : undefined;
      if (start) page = await listing.read(start, undefined, PAGE);
      await this.#findDeleted(listing);
      if (listing.isDropped) return;
      const hadFocus = this.element.contains(document.activeElement);
      this.#start = start;
      this.#show(page.rows, page.next);
      this.#centre(this.mark());
      if (hadFocus) this.element.querySelector("button")?.focus({ preventScroll: true });
    });
  }

  /** Brings the row of a new key into view, if it belongs here. @param {Uint8Array} key */
  reveal(key) {
    this.#run(async (listing) => {
      if (!startsWith(key, listing.folder) || !listing.finds(key)) return;
      await this.#reread(listing, 0);
      if (listing.isDropped) return;
      const isIn = (/** @type {Row} */ row) =>
        row.isFolder ? startsWith(key, row.key) : sameBytes(key, row.key);
      const at = this.#rows.findIndex(isIn);
      if (at < 0) this.open(key);
      else this.#centre(this.element.children[this.#links().length + at]);
    });
  }

  /** @param {Element | undefined} row */
  #centre(row) {
    const top = row instanceof HTMLElement ? row.offsetTop : 0;
    this.element.scrollTop = top - this.element.clientHeight / 2;
  }

  /** @param {Listing} listing */
  async #findDeleted(listing) {
    // The living keys are of use without these.
    const deleted = await listing.deletedKeys().catch(() => []);
    if (!listing.isDropped) this.#deleted = deleted;
  }

  /** Browsers forget the position of an element that leaves the page. */
  restoreScroll() {
    this.element.scrollTop = this.#scrolled;
  }

  mark() {
    const { key } = this.keys.place;
    return this.#view.mark(key ? `key ${encoded(key)}` : "");
  }

  /** Refreshes the list if it may be out of date, and the pause is over. */
  update() {
    this.#updateSizes();
    const { revision, count } = this.keys;
    const last = this.#refreshed;
    const looksSame = count === last.count && this.#scrolled === last.scrolled;
    if (looksSame && revision === last.revision) return;
    if (performance.now() < this.#dueAt + (looksSame ? SAME_COUNT_MS : 0)) return;
    this.#refreshed = { revision, count, scrolled: this.#scrolled };
    this.refresh();
  }

  refresh() {
    this.#run(async (listing) => {
      // Each folder can take a request of its own.
      const isCheap = this.#rows.filter((row) => row.isFolder).length < 10;
      if (!isCheap || !(await this.#reread(listing, MARGIN))) await this.#reread(listing, 0);
      // All loaded keys may have been deleted.
      if (this.#rows.length === 0) await this.#readMore(listing);
    });
  }

  /**
   * Returns false if so many keys are new that the read ended before the visible rows did.
   * @param {Listing} listing
   * @param {number} margin
   */
  async #reread(listing, margin) {
    const old = this.#rows;
    const links = this.#links().length;
    const [top, bottom] = this.#view.inView().map((at) => Math.min(at - links, old.length - 1));
    const first = Math.max(0, top - margin);
    const end = Math.max(first, Math.min(old.length, bottom + 1 + margin));
    const from = first > 0 ? old[first].key : (this.#start ?? listing.folder);
    const page = await listing.read(from, old[end]?.key ?? this.#next, end - first + PAGE);
    if (listing.isDropped) return true;
    const isCutShort = page.next && old[bottom] && compare(page.next, old[bottom].key) <= 0;
    if (isCutShort && margin > 0) return false;
    const rows = [...old.slice(0, first), ...page.rows, ...(page.next ? [] : old.slice(end))];
    if (!page.next && sameRows(rows, old)) return true;
    await this.#findDeleted(listing);
    if (!listing.isDropped) this.#show(rows, page.next ?? this.#next);
    return true;
  }

  /** @param {Listing} listing */
  async #readMore(listing) {
    if (!this.#next || listing.isDropped) return;
    const page = await listing.read(this.#next, undefined, PAGE);
    if (!listing.isDropped) this.#show([...this.#rows, ...page.rows], page.next);
  }

  /** @param {(listing: Listing) => Promise<void>} read */
  #run(read) {
    const listing = this.#listing;
    this.#dueAt = Infinity;
    this.#turn = this.#turn.then(async () => {
      if (!listing || listing.isDropped) return;
      listing.cost = 0;
      const problem = await read(listing).catch((error) => error);
      if (listing.isDropped) return;
      if (hasCode(problem, "permission_denied")) this.#say(NOT_READABLE);
      else if (problem) this.#say(sentence(problem), "bad");
      else this.#say(this.#summary(listing));
      // The pause grows with the work, which keeps the load on browser and node small.
      this.#dueAt = performance.now() + Math.max(MIN_PAUSE_MS, problem ? 0 : 2 * listing.cost);
      if (!problem) return;
      this.#refreshed.count = NaN;
      if (this.#rows.length === 0) this.#view.show(this.#links());
    });
  }

  /** @param {Listing} listing */
  #summary({ prefixes, find, folder }) {
    const count = this.#rows.length;
    if (this.keys.prefixes.length === 0) return NO_PREFIX;
    if (prefixes.length === 0) return NOT_READABLE;
    if (this.#start) return "";
    const where = folder.length > 0 ? " in this folder" : "";
    if (!find) return count > 0 ? "" : `There are no keys${where} yet.`;
    const hint = this.#deleted.length > 0 ? "" : " A deleted key is found by its full name.";
    if (count === 0) return `No name${where} contains this text.${hint}`;
    return `Found${where}: ${this.#next ? "more than " : ""}${counted(count)}`;
  }

  /** @param {string} text @param {string} [style] */
  #say(text, style = "soft") {
    if (this.status.textContent === text) return;
    this.status.textContent = text;
    this.status.className = style;
  }

  /** The rows above the keys. */
  #links() {
    const { folder } = this.keys.place;
    const up = folderOf(folder.slice(0, -1));
    /** @type {Item[]} */
    const links = [];
    if (folder.length > 0) {
      links.push({
        id: `up ${encoded(up)}`,
        label: () => ["◂ ", up.length > 0 ? keyName(up) : "all keys"],
        click: () => this.keys.openFolder(up),
      });
    }
    if (this.#start) {
      links.push({ id: "first", label: () => ["From the first key…"], click: () => this.open() });
    }
    return [...links, ...this.#deleted.map((key) => this.#historyLink(key))];
  }

  /** @param {Row[]} rows @param {Uint8Array | undefined} next */
  #show(rows, next) {
    this.#rows = rows;
    this.#next = next;
    const depth = folderOf(this.keys.place.folder).length;
    const nameOf = (/** @type {Uint8Array} */ key) =>
      key.length > depth ? [keyName(key.slice(depth))] : [keyName(key), " (the folder's own key)"];
    /** @type {Item[]} */
    const items = rows.map(({ key, isFolder }) => ({
      id: `${isFolder ? "folder" : "key"} ${encoded(key)}`,
      label: () => (isFolder ? ["▸ ", ...nameOf(key)] : nameOf(key)),
      click: () => (isFolder ? this.keys.openFolder(key) : this.keys.openKey(key)),
    }));
    if (next) {
      // With a new id for each page, the focus goes to the first new row.
      const id = `more ${encoded(next)}`;
      const click = () => this.#run((listing) => this.#readMore(listing));
      items.push({ id, label: () => ["More…"], click });
    }
    this.#view.show([...this.#links(), ...items]);
    this.mark();
    this.#showSizes();
    this.#updateSizes();
  }

  #updateSizes() {
    if (this.#rows.some((row) => row.isFolder)) this.#usage.update();
  }

  #showSizes() {
    this.#view.annotate((id) => {
      const [kind, name] = id.split(" ");
      return kind === "folder" ? (this.#usage.sizes.get(name) ?? this.#usage.rest) : undefined;
    });
  }

  /** A deleted key has no row, so a search offers its history. @param {Uint8Array} key */
  #historyLink(key) {
    return {
      id: `history ${encoded(key)}`,
      label: () => ["Deleted: see the history of ", keyName(key)],
      click: () => this.keys.go({ key, pane: "history" }),
    };
  }
}

/** @param {Row[]} rows @param {Row[]} others */
const sameRows = (rows, others) =>
  rows.length === others.length &&
  rows.every((row, index) => row === others[index] || sameBytes(row.key, others[index].key));
