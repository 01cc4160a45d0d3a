// Keys and values, through the client that programs use, too.

import { Client } from "./client/client.js";
import { asBytes } from "./client/wire.js";
import { counted, element } from "./draw.js";
import { nextPage } from "./listing.js";
import { Rows } from "./rows.js";
import { asText, command, laidOut, lineEnds, marked, shown } from "./values.js";

/** @typedef {import("./main.js").Scene} Scene */
/** @typedef {import("./nodes.js").Nodes} Nodes */
/** @typedef {import("./client/wire.js").Entry} Entry */
/** @typedef {import("./listing.js").Row} Row */

/** So many older values are shown. */
const OLDER = 20;

/** @param {unknown} error */
const told = (error) => element("p", { class: "bad" }, String(/** @type {Error} */ (error).message));

/** Whether a field for text can hold a value without changing it. @param {Entry} entry */
function editable(entry) {
  const text = asText(entry.value);
  if (text === undefined) return { disabled: true, title: "This value is no text." };
  return lineEnds(text) === "mixed" ? { disabled: true, title: "Its line ends are of several kinds, and would be lost here." } : {};
}

export class Keys {
  /** Reads from any node, also without a leader. @type {Client | undefined} */
  #reader;
  /** Writes, each at most once. @type {Client | undefined} */
  #writer;

  /** @param {Scene} scene @param {Nodes} nodes */
  constructor(scene, nodes) {
    this.scene = scene;
    this.nodes = nodes;
    this.revision = -1;
    this.prefix = "";
    this.form = "text";
    this.isTree = true;
    /** @type {Row[]} */
    this.rows = [];
    /** Where the next page begins. @type {Uint8Array | undefined} */
    this.next = undefined;
    /** @type {Entry | null} */
    this.chosen = null;
    this.editing = false;
    this.search = /** @type {HTMLInputElement} */ (element("input", {
      type: "search", placeholder: "Keys that begin with…", "aria-label": "Keys that begin with",
      input: () => this.open(this.search.value),
    }));
    this.kind = element("button", { click: () => {
      this.isTree = !this.isTree;
      this.list();
    } });
    this.names = new Rows();
    this.value = element("section", { class: "scrolls", "aria-live": "polite" });
  }

  /** @param {boolean} sessionless */
  #client(sessionless) {
    const addresses = [this.nodes.host, ...this.scene.members.map((member) => member.client)];
    return new Client(addresses, { sessionless, token: this.nodes.token ?? undefined, tls: location.protocol === "https:" });
  }

  get reader() {
    this.#reader ??= this.#client(true);
    return this.#reader;
  }

  get writer() {
    this.#writer ??= this.#client(false);
    return this.#writer;
  }

  /** Nobody looks any more. */
  close() {
    this.#reader?.close();
    this.#writer?.close();
    this.#reader = this.#writer = undefined;
  }

  /** @param {HTMLElement} view */
  show(view) {
    view.replaceChildren(element("div", { class: "two" },
      element("section", { class: "scrolls" },
        element("div", { class: "tools" }, this.search, this.kind,
          element("button", { click: () => this.edit(null) }, "New key")),
        this.names.list),
      this.value));
    this.revision = -1;
    this.update();
  }

  /** Looks again where something was written. */
  update() {
    const revision = this.scene.nodes[this.scene.here]?.revision ?? -1;
    if (revision === this.revision) return;
    this.revision = revision;
    this.list();
  }

  /** @param {string} prefix */
  open(prefix) {
    this.prefix = prefix;
    this.search.value = prefix;
    this.list();
  }

  async list() {
    const { prefix, isTree } = this;
    this.kind.textContent = isTree ? "As a list" : "As a tree";
    try {
      const { rows, next } = await nextPage(this.reader, prefix, asBytes(prefix), isTree);
      if (prefix !== this.prefix || isTree !== this.isTree) return;
      [this.rows, this.next] = [rows, next];
      this.showNames();
      this.refresh();
    } catch (error) {
      this.names.list.replaceChildren(told(error));
    }
  }

  async more() {
    const { rows, next } = await nextPage(this.reader, this.prefix, /** @type {Uint8Array} */ (this.next), this.isTree);
    [this.rows, this.next] = [[...this.rows, ...rows], next];
    this.showNames();
  }

  showNames() {
    const chosen = this.chosen && shown(this.chosen.key);
    /** @type {[string, () => void][]} */
    const rows = this.rows.map((row) => "folder" in row ? [`▸ ${row.folder}`, () => this.open(row.folder)] : [shown(row.key), () => this.choose(row)]);
    const up = this.prefix.replace(/[^/]*\/?$/, "");
    if (this.isTree && this.prefix.includes("/")) rows.unshift([`◂ ${up || "all keys"}`, () => this.open(up)]);
    if (this.next) rows.push(["More…", () => this.more()]);
    this.names.show(rows, chosen, this.prefix ? "No key begins so." : "There are no keys yet.", this.rows.length === 0);
  }

  /** The key that is shown may have been written meanwhile. */
  async refresh() {
    const { chosen } = this;
    if (!chosen || this.editing) return;
    const now = await this.reader.get(chosen.key, { consistency: "stale" });
    // Another key may have been chosen meanwhile.
    if (this.editing || this.chosen !== chosen || now?.modRevision === chosen.modRevision) return;
    if (now) this.choose(now);
    else this.value.replaceChildren(element("p", { class: "soft" }, "This key was deleted."));
  }

  /** @param {Entry} entry */
  choose(entry) {
    this.chosen = entry;
    this.editing = false;
    this.showNames();
    const forms = ["text", "json", "hex"].map((form) => element("button", {
      "aria-pressed": String(form === this.form), class: form === this.form ? "first" : "",
      click: () => {
        this.form = form;
        this.choose(entry);
      },
    }, form));
    const lease = entry.lease ? [element("p", { class: "soft" }, `It goes when lease ${entry.lease} ends.`)] : [];
    this.value.replaceChildren(
      element("h2", {}, shown(entry.key), element("small", {}, `version ${counted(entry.version)}, written at revision ${counted(entry.modRevision)}`)),
      element("div", { class: "tools" }, ...forms,
        element("button", { ...editable(entry), click: () => this.edit(entry) }, "Edit"),
        element("button", { click: () => this.remove(entry) }, "Delete"),
        element("button", { click: () => this.showPast(entry) }, "History")),
      ...lease,
      element("pre", { tabindex: 0 }, laidOut(entry.value, this.form)),
      element("h2", {}, "The same as a command"),
      element("pre", {}, command(entry.key)));
  }

  /** What the key was before, as far as that is kept. @param {Entry} entry */
  async showPast(entry) {
    const past = [entry];
    let end = "Older values are not kept any more.";
    while (past.length <= OLDER) {
      const { version, modRevision } = past[past.length - 1];
      if (version === 1) {
        end = "It was created then.";
        break;
      }
      const before = await this.reader.get(entry.key, { revision: modRevision - 1 }).catch(() => null);
      if (!before) break;
      past.push(before);
    }
    if (this.chosen !== entry || this.editing) return;
    const rows = past.slice(0, OLDER).flatMap(({ value, modRevision, version }, place) => [
      element("h2", {}, `Revision ${counted(modRevision)}`, element("small", {}, `version ${counted(version)}`)),
      marked(laidOut(value, "text"), laidOut(past[place + 1]?.value ?? value, "text")),
    ]);
    this.value.replaceChildren(
      element("div", { class: "tools" }, element("button", { click: () => this.choose(entry) }, "Back")),
      ...rows, element("p", { class: "soft" }, past.length > OLDER ? "And older ones." : end));
  }

  /** Writes a key, or a new one. @param {Entry | null} entry as it was read @param {string} [text] @param {Node[]} [said] @param {Uint8Array} [key] */
  edit(entry, text = entry ? asText(entry.value) ?? "" : "", said = [], key = entry?.key) {
    this.editing = true;
    const name = /** @type {HTMLInputElement} */ (element("input", { "aria-label": "Key", value: key ? shown(key) : this.prefix, readonly: Boolean(key) }));
    const value = /** @type {HTMLTextAreaElement} */ (element("textarea", { "aria-label": "Value" }));
    value.value = text;
    const ends = lineEnds(entry ? asText(entry.value) ?? "" : "");
    const write = () => this.write(key ?? asBytes(name.value), value.value.replaceAll("\n", ends), entry);
    const cancel = () => {
      this.editing = false;
      if (entry) this.choose(entry);
      else this.value.replaceChildren();
    };
    this.value.replaceChildren(
      element("h2", {}, entry ? "Edit" : "A new key", element("small", {}, "written only if nobody else was faster")),
      element("div", { class: "tools" }, name), value,
      element("div", { class: "tools" }, element("button", { class: "first", click: write }, "Write"), element("button", { click: cancel }, "Cancel")),
      ...said);
    (key ? value : name).focus();
  }

  /** @param {Uint8Array} key @param {string} text @param {Entry | null} before */
  async write(key, text, before) {
    const form = this.value.firstChild;
    try {
      const isWritten = await this.writer.putIf(key, text, before);
      const now = await this.writer.get(key);
      if (isWritten && this.value.firstChild !== form) return; // Who went on to something else stays there.
      if (isWritten && now) return this.choose(now);
      if (now) return this.showBoth(now, text);
      return this.edit(null, text, [element("p", { class: "bad" }, "Somebody else deleted it meanwhile.")], key);
    } catch (error) {
      return this.edit(before, text, [told(error)], key);
    }
  }

  /** Somebody else was faster: what is there, beside what was to be written. @param {Entry} now @param {string} text */
  showBoth(now, text) {
    const theirs = laidOut(now.value, "text");
    this.edit(now, text, [
      element("p", { class: "bad" }, "Somebody else wrote it meanwhile. Write again, and yours takes its place."),
      element("div", { class: "two" },
        element("section", {}, element("h2", {}, "There it is"), marked(theirs, text)),
        element("section", {}, element("h2", {}, "Yours"), marked(text, theirs)))]);
  }

  /** @param {Entry} entry */
  async remove(entry) {
    if (!confirm(`Delete ${shown(entry.key)}?`)) return;
    try {
      if (!await this.writer.deleteIf(entry.key, entry)) throw new Error("Somebody else wrote it meanwhile.");
      if (this.chosen !== entry) return;
      this.chosen = null;
      this.value.replaceChildren(element("p", { class: "soft" }, "Deleted."));
    } catch (error) {
      this.value.prepend(told(error));
    }
  }
}
