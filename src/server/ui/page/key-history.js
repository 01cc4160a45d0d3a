// A key's earlier values, also from before it was deleted. Each can be restored.

import { hasCode } from "./client/errors.js";
import { entryOrNull } from "./client/wire.js";
import { comparison } from "./comparison.js";
import { counted, element } from "./draw.js";
import { downloadButton } from "./files.js";
import { button, copyButton, heading, sentence, tools } from "./key-parts.js";
import { Stamps } from "./key-stamps.js";
import { mayWrite } from "./token.js";
import { valueBox } from "./value-box.js";
import { keyName, toCopy } from "./values.js";

/** @typedef {import("./client/wire.js").Entry} Entry */

/** How many values, and about how many bytes, are read at a time. */
const PAGE = 20;
const PAGE_BYTES = 2 << 20;
const NOT_KEPT = "Older values are not kept any more.";

export class HistoryPane {
  /** Newest first. @type {{entry: Entry, deletedAt?: number}[]} */
  #past = [];
  /** The key as this pane shows it, which is all that Restore may replace. @type {Entry | null} */
  #current = null;
  #revision = 0;
  /** How many of the values are drawn. */
  #drawn = 0;
  /** @type {number[] | undefined} */
  #deletions;
  #stamps;
  #values = element("div", { tabindex: -1 }, element("p", { class: "soft" }, "Reading…"));

  /** @param {import("./keys.js").Keys} keys @param {Uint8Array} key */
  constructor(keys, key) {
    this.keys = keys;
    this.key = key;
    const title = heading(keyName(key), "history");
    const back = tools(button("Back", () => keys.openKey(key)));
    this.element = element("div", { class: "history" }, title, back, this.#values);
    this.#stamps = new Stamps(keys.store.nodes, key, this.element);
    this.#load();
  }

  async #load() {
    const known = this.#past.length;
    const end = await this.#readPage().catch((error) =>
      hasCode(error, "compacted", "unsupported") ? NOT_KEPT : sentence(error),
    );
    const added = this.#past.slice(known);
    const newest = added[0]?.deletedAt ?? added[0]?.entry.modRevision;
    // Each value has a write, and may have a deletion.
    if (newest) await this.#stamps.load(newest, 2 * added.length);
    if (this.#values.contains(document.activeElement)) this.#values.focus({ preventScroll: true });
    this.#values.lastChild?.remove();
    // A value is drawn once the one before it is known.
    for (; this.#drawn < this.#past.length - (end ? 0 : 1); this.#drawn += 1) {
      this.#values.append(...this.#drawValue(this.#drawn));
    }
    this.#values.append(
      end ? element("p", { class: "soft" }, end) : button("Older values", () => this.#load()),
    );
  }

  /** Returns why the history ends, if it does. */
  async #readPage() {
    const { store } = this.keys;
    if (this.#past.length === 0) {
      const { entry, revision } = await store.read("get", { key: this.key });
      this.#current = entryOrNull(entry);
      this.#revision = revision;
      if (this.#current) this.#past.push({ entry: this.#current });
    }
    for (let count = 0, bytes = 0; count < PAGE && bytes < PAGE_BYTES; count += 1) {
      const last = this.#past.at(-1)?.entry;
      const isOverwrite = last && last.createRevision < last.modRevision;
      const replacedAt = isOverwrite ? last.modRevision : await this.#deletionBefore(last);
      if (!replacedAt)
        return last ? "The key was created then." : "The history has no value of this key.";
      const entry = await store.get(this.key, replacedAt - 1);
      if (!entry) return "Before that, one transaction created and deleted the key.";
      this.#past.push({ entry, deletedAt: isOverwrite ? undefined : replacedAt });
      bytes += entry.value.length;
    }
    return undefined;
  }

  /** @param {Entry | undefined} entry */
  async #deletionBefore(entry) {
    this.#deletions ??= await this.keys.store.deletions(this.key, 1);
    return this.#deletions.findLast((at) => at <= (entry?.modRevision ?? this.#revision));
  }

  /** @param {number} index */
  #drawValue(index) {
    const { entry, deletedAt } = this.#past[index];
    const older = entry.createRevision < entry.modRevision && this.#past[index + 1]?.entry;
    const title = `Revision ${counted(entry.modRevision)}`;
    const deleted = deletedAt ? `, deleted at revision ${counted(deletedAt)}` : "";
    const line = tools(
      heading(title, `version ${counted(entry.version)}${deleted}`),
      copyButton("value", () => toCopy(entry.value)),
      downloadButton(() => entry),
    );
    if (mayWrite() && entry !== this.#current) {
      const attributes = { class: "quiet", "aria-description": title };
      line.append(button("Restore this value", () => this.#restore(entry), attributes));
    }
    const { form } = this.keys.place;
    const drawn = older
      ? comparison(this.key, older.value, entry.value, form)
      : valueBox(entry, form);
    const written = this.#stamps.line("put", entry.modRevision);
    const deletion = deletedAt ? [this.#stamps.line("delete", deletedAt)] : [];
    return [line, ...deletion, written, drawn];
  }

  /** @param {Entry} entry */
  async #restore(entry) {
    const { keys, key } = this;
    try {
      const writing = keys.store.change(key, this.#current, entry);
      const change = await keys.changes.during(["Restoring ", keyName(key)], writing);
      if (this.element.isConnected) keys.openKey(key);
      keys.changes.add("Restored", change);
    } catch (error) {
      keys.refresh();
      keys.changes.fail(error, key);
    }
  }
}
