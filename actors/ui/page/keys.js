// The Keys view. It reads and writes through the ordinary JavaScript client.

import { openSession, Store } from "./client/store.js";
import { asBytes } from "./client/wire.js";
import { counted, element } from "./draw.js";
import { editable, Editor, errorLine } from "./editor.js";
import { nextPage } from "./listing.js";
import { Rows } from "./rows.js";
import { command, laidOut, marked, shown } from "./values.js";

/** @typedef {import("./main.js").Scene} Scene */
/** @typedef {import("./nodes.js").Nodes} Nodes */
/** @typedef {import("./client/wire.js").Entry} Entry */
/** @typedef {import("./listing.js").Row} Row */

/** The most earlier values that the history shows. */
const OLDER = 20;

export class Keys {
  /** Reads from any node, also without a leader. @type {Store | undefined} */
  #reader;
  /** Writes, each at most once. @type {Store | undefined} */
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
    this.search = /** @type {HTMLInputElement} */ (
      element("input", {
        type: "search",
        placeholder: "Keys that begin with…",
        "aria-label": "Keys that begin with",
        input: () => this.open(this.search.value),
      })
    );
    this.kind = element("button", {
      click: () => {
        this.isTree = !this.isTree;
        this.list();
      },
    });
    this.editor = new Editor(this);
    this.names = new Rows();
    this.value = element("section", { class: "scrolls", "aria-live": "polite" });
  }

  /** @param {boolean} sessionless */
  #client(sessionless) {
    const addresses = [this.nodes.host, ...this.scene.members.map((member) => member.client)];
    const opened = openSession(addresses, {
      sessionless,
      token: this.nodes.token ?? undefined,
      tls: location.protocol === "https:",
    });
    return new Store(opened);
  }

  get reader() {
    this.#reader ??= this.#client(true);
    return this.#reader;
  }

  get writer() {
    this.#writer ??= this.#client(false);
    return this.#writer;
  }

  /** Closes the clients when the user leaves the view. */
  close() {
    this.#reader?.close();
    this.#writer?.close();
    this.#reader = this.#writer = undefined;
  }

  /** @param {HTMLElement} view */
  show(view) {
    view.replaceChildren(
      element(
        "div",
        { class: "two" },
        element(
          "section",
          { class: "scrolls" },
          element(
            "div",
            { class: "tools" },
            this.search,
            this.kind,
            element("button", { click: () => this.editor.edit(null) }, "New key"),
          ),
          this.names.list,
        ),
        this.value,
      ),
    );
    this.revision = -1;
    this.update();
  }

  /** Reloads the list if the store's revision has changed. */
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
      this.rows = rows;
      this.next = next;
      this.showNames();
      this.refresh();
    } catch (error) {
      this.names.list.replaceChildren(errorLine(error));
    }
  }

  async more() {
    const { rows, next } = await nextPage(
      this.reader,
      this.prefix,
      /** @type {Uint8Array} */ (this.next),
      this.isTree,
    );
    this.rows = [...this.rows, ...rows];
    this.next = next;
    this.showNames();
  }

  showNames() {
    const chosen = this.chosen && shown(this.chosen.key);
    /** @type {[string, () => void][]} */
    const rows = this.rows.map((row) =>
      "folder" in row
        ? [`▸ ${row.folder}`, () => this.open(row.folder)]
        : [shown(row.key), () => this.choose(row)],
    );
    const up = this.prefix.replace(/[^/]*\/?$/, "");
    if (this.isTree && this.prefix.includes("/"))
      rows.unshift([`◂ ${up || "all keys"}`, () => this.open(up)]);
    if (this.next) rows.push(["More…", () => this.more()]);
    this.names.show(
      rows,
      chosen,
      this.prefix ? "No key has this prefix." : "There are no keys yet.",
      this.rows.length === 0,
    );
  }

  /** Reloads the selected key, which may have changed. */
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
    const forms = ["text", "json", "hex"].map((form) =>
      element(
        "button",
        {
          "aria-pressed": String(form === this.form),
          class: form === this.form ? "first" : "",
          click: () => {
            this.form = form;
            this.choose(entry);
          },
        },
        form,
      ),
    );
    const lease = entry.lease
      ? [element("p", { class: "soft" }, `Deleted when lease ${entry.lease} expires.`)]
      : [];
    this.value.replaceChildren(
      element(
        "h2",
        {},
        shown(entry.key),
        element(
          "small",
          {},
          `version ${counted(entry.version)}, written at revision ${counted(entry.modRevision)}`,
        ),
      ),
      element(
        "div",
        { class: "tools" },
        ...forms,
        element("button", { ...editable(entry), click: () => this.editor.edit(entry) }, "Edit"),
        element("button", { click: () => this.remove(entry) }, "Delete"),
        element("button", { click: () => this.showPast(entry) }, "History"),
      ),
      ...lease,
      element("pre", { tabindex: 0 }, laidOut(entry.value, this.form)),
      element("h2", {}, "The same as a command"),
      element("pre", {}, command(entry.key)),
    );
  }

  /** Shows the key's earlier values, as far back as the history goes. @param {Entry} entry */
  async showPast(entry) {
    const past = [entry];
    let end = "Older values are not kept any more.";
    while (past.length <= OLDER) {
      const { version, modRevision } = past[past.length - 1];
      if (version === 1) {
        end = "It was created then.";
        break;
      }
      const before = await this.reader
        .get(entry.key, { revision: modRevision - 1 })
        .catch(() => null);
      if (!before) break;
      past.push(before);
    }
    if (this.chosen !== entry || this.editing) return;
    const rows = past
      .slice(0, OLDER)
      .flatMap(({ value, modRevision, version }, place) => [
        element(
          "h2",
          {},
          `Revision ${counted(modRevision)}`,
          element("small", {}, `version ${counted(version)}`),
        ),
        marked(laidOut(value, "text"), laidOut(past[place + 1]?.value ?? value, "text")),
      ]);
    this.value.replaceChildren(
      element(
        "div",
        { class: "tools" },
        element("button", { click: () => this.choose(entry) }, "Back"),
      ),
      ...rows,
      element("p", { class: "soft" }, past.length > OLDER ? "And older ones." : end),
    );
  }

  /** @param {Entry} entry */
  async remove(entry) {
    if (!confirm(`Delete ${shown(entry.key)}?`)) return;
    try {
      if (!(await this.writer.deleteIf(entry.key, entry)))
        throw new Error("Somebody else wrote it meanwhile.");
      if (this.chosen !== entry) return;
      this.chosen = null;
      this.value.replaceChildren(element("p", { class: "soft" }, "Deleted."));
    } catch (error) {
      this.value.prepend(errorLine(error));
    }
  }
}
