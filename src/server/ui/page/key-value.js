// The open key's value, which follows the writes of others.

import { counted, countOf, element, morph } from "./draw.js";
import { downloadButton, uploadButton } from "./files.js";
import { inspected } from "./json.js";
import { FORMS } from "./key-address.js";
import { Expiry } from "./key-expiry.js";
import { button, copyButton, errorLine, heading, tools } from "./key-parts.js";
import { LAST, Stamps } from "./key-stamps.js";
import { ask } from "./question.js";
import { mayWrite } from "./token.js";
import { valueBox } from "./value-box.js";
import { asText, commandOn, keyName, toCopy } from "./values.js";

/** @typedef {import("./client/wire.js").Entry} Entry */

const MIN_PAUSE_MS = 700;
/** A long value is read less often: the pause is one millisecond for this many bytes. */
const BYTES_PER_MS = 100;

export class ValuePane {
  /** Undefined until it is read. @type {Entry | null | undefined} */
  #entry;
  #revision = NaN;
  #dueAt = 0;
  /** @type {Stamps | undefined} */
  #stamps;
  /** @type {Expiry | undefined} */
  #expiry;
  element = element("div");

  /** @param {import("./keys.js").Keys} keys @param {Uint8Array} key */
  constructor(keys, key) {
    this.keys = keys;
    this.key = key;
    this.update();
  }

  async update() {
    this.#countDown();
    if (this.#revision === this.keys.revision || performance.now() < this.#dueAt) return;
    this.#revision = this.keys.revision;
    this.#dueAt = Infinity;
    try {
      await this.#show(await this.keys.store.get(this.key));
    } catch (error) {
      this.#revision = NaN;
      this.#entry = undefined;
      morph(this.element, element("div", {}, heading(keyName(this.key), ""), errorLine(error)));
    }
    const bytes = this.#entry?.value.length ?? 0;
    this.#dueAt = performance.now() + MIN_PAUSE_MS + bytes / BYTES_PER_MS;
  }

  async #countDown() {
    const write = () => {
      const line = this.element.querySelector(".expiry");
      if (line) morph(line, this.#drawExpiry());
    };
    write();
    await this.#expiry?.update();
    write();
  }

  #drawExpiry() {
    return element("p", { class: "expiry" }, ...(this.#expiry ? [this.#expiry.sentence] : []));
  }

  /** @param {Entry | null} entry */
  async #show(entry) {
    const old = this.#entry;
    if (old !== undefined && old?.modRevision === entry?.modRevision) return;
    const stamps = new Stamps(this.keys.store.nodes, this.key, this.element);
    await stamps.load(entry?.modRevision ?? LAST, 1);
    this.#stamps = stamps;
    this.#entry = entry;
    if (entry?.lease !== this.#expiry?.lease) {
      this.#expiry = entry?.lease ? new Expiry(this.keys.store, entry.lease) : undefined;
    }
    const parts = entry ? this.#draw(entry) : this.#drawMissing(Boolean(old));
    // The buttons stay while the value changes, so their handlers must use `#entry`.
    if (old && entry) morph(this.element, element("div", {}, ...parts));
    else this.element.replaceChildren(...parts);
    this.#countDown();
  }

  /** @param {boolean} wasThere */
  #drawMissing(wasThere) {
    const text = wasThere ? "This key was deleted." : "This key does not exist.";
    return [
      heading(keyName(this.key), ""),
      element("p", { class: "soft" }, text),
      this.#stamps?.line("delete", LAST) ?? "",
      tools(
        ...(mayWrite() ? [button("Create it", () => this.keys.edit(null))] : []),
        button("History", () => this.keys.go({ pane: "history" })),
      ),
    ];
  }

  /** @param {Entry} entry */
  #draw(entry) {
    const { keys, key } = this;
    const written = `written at revision ${counted(entry.modRevision)}`;
    const size = countOf(entry.value.length, "byte");
    const text = asText(entry.value);
    const command = commandOn("get", "-- ", key);
    const notText = {
      disabled: true,
      title: "This value is not text. Upload a file to change it.",
    };
    const writes = [
      button("Edit", () => keys.edit(this.#entry ?? null), text === undefined ? notText : {}),
      uploadButton((upload) => keys.edit(this.#entry ?? null, upload)),
      button("Delete", () => this.#delete()),
    ];
    return [
      heading(keyName(key), `version ${counted(entry.version)}, ${written}`),
      this.#stamps?.line("put", entry.modRevision) ?? "",
      tools(
        element("div", { class: "forms" }, ...FORMS.map((form) => this.#formButton(form))),
        ...(mayWrite() ? writes : []),
        button("History", () => keys.go({ pane: "history" })),
      ),
      this.#drawExpiry(),
      tools(
        heading("Value", size),
        copyButton("link", () => location.href),
        copyButton("value", () => toCopy((this.#entry ?? entry).value)),
        downloadButton(() => this.#entry ?? entry),
      ),
      element("p", { class: "bad" }, ...(keys.place.form === "json" ? whyNotJson(text) : [])),
      valueBox(entry, keys.place.form),
      tools(
        heading("Command that reads this key", ""),
        copyButton("command", () => command),
      ),
      element("pre", {}, command),
    ];
  }

  /** @param {string} form */
  #formButton(form) {
    const choose = () => {
      this.keys.adjust({ form });
      if (this.#entry) morph(this.element, element("div", {}, ...this.#draw(this.#entry)));
    };
    return button(form, choose, { "aria-pressed": String(form === this.keys.place.form) });
  }

  async #delete() {
    const { keys, key } = this;
    const entry = this.#entry;
    if (!entry || !(await ask(["Delete ", keyName(key), "?"], "Delete it"))) return;
    try {
      const deleting = keys.store.change(key, entry, null);
      keys.changes.add("Deleted", await keys.changes.during(["Deleting ", keyName(key)], deleting));
    } catch (error) {
      keys.changes.fail(error, key);
    }
  }
}

/** @param {string | undefined} stored */
function whyNotJson(stored) {
  const text = stored?.replace(/^\uFEFF/, "");
  const words = text !== undefined && inspected(text, true).words;
  return words ? [words] : [];
}
