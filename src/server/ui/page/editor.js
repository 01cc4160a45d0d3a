// The form that edits a key. It writes only if the key has not changed since it was read.

import { asBytes, sameBytes } from "./client/wire.js";
import { drafts, setDraft } from "./drafts.js";
import { element } from "./draw.js";
import { decoded, encoded } from "./key-address.js";
import { button, errorLine, heading, tools } from "./key-parts.js";
import { Conflict } from "./key-store.js";
import { isSecret } from "./kubernetes.js";
import { folded, valueBox } from "./value-box.js";
import { asText, keyName, laidOut, lineEnds, marked } from "./values.js";

/** @typedef {import("./client/wire.js").Entry} Entry */
/** @typedef {import("./key-store.js").Seen} Seen */

/** Disables the Edit button if a text area would change the value. @param {Entry} entry */
export function editable(entry) {
  const text = asText(entry.value);
  if (text === undefined) return { disabled: true, title: "This value is not text." };
  return lineEnds(text) === "mixed"
    ? { disabled: true, title: "Editing would change the mixed line endings." }
    : {};
}

export class Editor {
  #name = /** @type {HTMLInputElement} */ (
    element("input", {
      "aria-label": "Key",
      placeholder: "Name",
      autocapitalize: "off",
      spellcheck: "false",
    })
  );
  #text = /** @type {HTMLTextAreaElement} */ (
    element("textarea", { "aria-label": "Value", autocapitalize: "off", spellcheck: "false" })
  );
  #problem = element("div");
  /** The last conflict on screen. @type {{key: Uint8Array, current: Entry | null} | undefined} */
  #conflict;

  /**
   * Goes on with the key's draft, if there is one.
   * @param {import("./keys.js").Keys} keys
   * @param {Uint8Array | undefined} key undefined for a new one
   * @param {Seen | null} entry
   */
  constructor(keys, key, entry) {
    this.keys = keys;
    this.key = key;
    this.id = key ? encoded(key) : "";
    const draft = drafts.get(this.id);
    const seen = entry && { modRevision: entry.modRevision, value: encoded(entry.value) };
    this.stored = draft ? draft.seen : seen;
    this.seen = this.stored && { ...this.stored, value: decoded(this.stored.value) };
    this.original = (this.seen && asText(this.seen.value)) ?? "";
    this.folder = asText(keys.place.folder) ?? "";
    this.#name.value = draft?.name ?? this.folder;
    this.#text.value = draft?.text ?? this.original;
    this.element = this.#draw();
  }

  focus() {
    (this.key ? this.#text : this.#name).focus();
  }

  #draw() {
    const title = this.key
      ? [heading(keyName(this.key), "written only if the key has not changed")]
      : [heading("A new key", "written only if it does not exist"), tools(this.#name)];
    return element(
      "div",
      { input: () => this.#keep() },
      ...title,
      this.key && this.seen && isSecret(this.key, this.seen.value)
        ? folded(this.#text)
        : this.#text,
      tools(
        button("Write", () => this.#write(), { class: "first" }),
        button("Cancel", () => this.#cancel()),
      ),
      this.#problem,
    );
  }

  /** The text with the line endings that the value had. */
  get #value() {
    return this.#text.value.replaceAll("\n", lineEnds(this.original));
  }

  #keep() {
    const name = this.#name.value;
    const isChanged = this.#value !== this.original || (!this.key && name !== this.folder);
    setDraft(this.id, isChanged ? { name, text: this.#text.value, seen: this.stored } : undefined);
  }

  #cancel() {
    if (this.#value !== this.original && !confirm("Discard the text that you typed?")) return;
    setDraft(this.id, undefined);
    this.keys.go({ pane: "value" });
  }

  async #write() {
    this.#keep();
    const draft = drafts.get(this.id);
    // Text that is typed during the write would be lost when the form closes.
    this.#text.readOnly = true;
    try {
      const change = await this.#send(this.key ?? asBytes(this.#name.value));
      if (drafts.get(this.id) === draft) setDraft(this.id, undefined);
      this.keys.changes.add(change.before ? "Wrote" : "Created", change);
      if (this.element.isConnected) this.keys.openKey(change.key);
    } catch (error) {
      if (!this.element.isConnected) this.keys.changes.fail(error);
      else if (error instanceof Conflict) this.#showConflict(error.current);
      else this.#problem.replaceChildren(errorLine(error));
    } finally {
      this.#text.readOnly = false;
    }
  }

  /** @param {Uint8Array} key */
  async #send(key) {
    if (key.length === 0) {
      this.#name.focus();
      throw new Error("Give the key a name.");
    }
    const conflict = this.#conflict;
    const seen = conflict && sameBytes(conflict.key, key) ? conflict.current : this.seen;
    try {
      return await this.keys.store.change(key, seen, { value: asBytes(this.#value) });
    } catch (error) {
      this.#conflict = error instanceof Conflict ? { key, current: error.current } : undefined;
      throw error;
    }
  }

  /** Shows the current value beside the user's. @param {Entry | null} current */
  #showConflict(current) {
    const say = (/** @type {string} */ text) =>
      this.#problem.replaceChildren(errorLine(new Error(text)));
    if (!current) return say("Somebody else deleted it meanwhile. Write again to create it.");
    const theirs = laidOut(current.value, "text");
    const yours = this.#value;
    if (theirs === yours) return say("The key has this value already.");
    const cause = this.key ? "Somebody else wrote it meanwhile" : "This key exists already";
    say(`${cause}. Write again to overwrite the current value.`);
    const box = valueBox(current, "text", marked(theirs, yours));
    const own = marked(yours, theirs);
    // Highlighting what the two values have in common would reveal a Secret.
    const isHidden = [current.value, asBytes(yours)].some((value) => isSecret(current.key, value));
    this.#problem.append(
      element(
        "div",
        { class: "both" },
        element("section", {}, element("h2", {}, "Current value"), box),
        element("section", {}, element("h2", {}, "Yours"), isHidden ? folded(own) : own),
      ),
    );
  }
}
