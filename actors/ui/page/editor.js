// The form that edits a key. It writes only if the key has not changed since it was read.

import { asBytes } from "./client/wire.js";
import { element } from "./draw.js";
import { asText, laidOut, lineEnds, marked, shown } from "./values.js";

/** @typedef {import("./client/wire.js").Entry} Entry */

/** @param {unknown} error */
export const errorLine = (error) =>
  element("p", { class: "bad" }, String(/** @type {Error} */ (error).message));

/** Disables the Edit button if a text area would change the value. @param {Entry} entry */
export function editable(entry) {
  const text = asText(entry.value);
  if (text === undefined) return { disabled: true, title: "This value is not text." };
  return lineEnds(text) === "mixed"
    ? { disabled: true, title: "Editing would change the mixed line endings." }
    : {};
}

export class Editor {
  /** @param {import("./keys.js").Keys} keys */
  constructor(keys) {
    this.keys = keys;
  }

  /**
   * Opens the form for an existing key or a new one.
   * @param {Entry | null} entry as it was read
   * @param {string} [text]
   * @param {Node[]} [said]
   * @param {Uint8Array} [key]
   */
  edit(entry, text = entry ? (asText(entry.value) ?? "") : "", said = [], key = entry?.key) {
    this.keys.editing = true;
    const name = /** @type {HTMLInputElement} */ (
      element("input", {
        "aria-label": "Key",
        value: key ? shown(key) : this.keys.prefix,
        readonly: Boolean(key),
      })
    );
    const value = /** @type {HTMLTextAreaElement} */ (
      element("textarea", { "aria-label": "Value" })
    );
    value.value = text;
    const ends = lineEnds(entry ? (asText(entry.value) ?? "") : "");
    const write = () =>
      this.write(key ?? asBytes(name.value), value.value.replaceAll("\n", ends), entry);
    const cancel = () => {
      this.keys.editing = false;
      if (entry) this.keys.choose(entry);
      else this.keys.value.replaceChildren();
    };
    this.keys.value.replaceChildren(
      element(
        "h2",
        {},
        entry ? "Edit" : "A new key",
        element("small", {}, "written only if the key has not changed"),
      ),
      element("div", { class: "tools" }, name),
      value,
      element(
        "div",
        { class: "tools" },
        element("button", { class: "first", click: write }, "Write"),
        element("button", { click: cancel }, "Cancel"),
      ),
      ...said,
    );
    (key ? value : name).focus();
  }

  /** @param {Uint8Array} key @param {string} text @param {Entry | null} before */
  async write(key, text, before) {
    const form = this.keys.value.firstChild;
    try {
      const isWritten = await this.keys.writer.putIf(key, text, before);
      const now = await this.keys.writer.get(key);
      if (isWritten && this.keys.value.firstChild !== form) return; // The user has moved on.
      if (isWritten && now) return this.keys.choose(now);
      if (now) return this.showBoth(now, text);
      return this.edit(
        null,
        text,
        [element("p", { class: "bad" }, "Somebody else deleted it meanwhile.")],
        key,
      );
    } catch (error) {
      return this.edit(before, text, [errorLine(error)], key);
    }
  }

  /**
   * After a conflict, shows the current value beside the user's value.
   * @param {Entry} now
   * @param {string} text
   */
  showBoth(now, text) {
    const theirs = laidOut(now.value, "text");
    this.edit(now, text, [
      element(
        "p",
        { class: "bad" },
        "Somebody else wrote it meanwhile. Write again to overwrite their value.",
      ),
      element(
        "div",
        { class: "two" },
        element("section", {}, element("h2", {}, "Current value"), marked(theirs, text)),
        element("section", {}, element("h2", {}, "Yours"), marked(text, theirs)),
      ),
    ]);
  }
}
