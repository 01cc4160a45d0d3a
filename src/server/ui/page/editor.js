// The form that edits a key, and shows what a write would change. It writes only if the key has
// not changed since it was read.

import { asBytes, sameBytes } from "./client/wire.js";
import { CodeBox } from "./code-box.js";
import { comparison } from "./comparison.js";
import { drafts, setDraft } from "./drafts.js";
import { countOf, element } from "./draw.js";
import { EditableText } from "./editable-text.js";
import { uploadButton } from "./files.js";
import { described, firstMistake, isJson, looksLikeJson } from "./json.js";
import { decoded, encoded } from "./key-address.js";
import { button, errorLine, heading, tools } from "./key-parts.js";
import { Conflict } from "./key-store.js";
import { isSecret } from "./kubernetes.js";
import { merged } from "./merge.js";
import { folded } from "./value-box.js";
import { asText, keyName, valueText } from "./values.js";

/** @typedef {import("./client/wire.js").Entry} Entry */
/** @typedef {import("./files.js").Upload} Upload */
/** @typedef {import("./key-store.js").Seen} Seen */

/** How long typing must pause before the text is checked and compared. A long text waits longer. */
const PAUSE_MS = 200;
const CHARACTERS_PER_MS = 2000;

/** @param {Seen} seen */
const forDraft = ({ modRevision, value }) => ({ modRevision, value: encoded(value) });

export class Editor {
  #name = /** @type {HTMLInputElement} */ (
    element("input", {
      "aria-label": "Key",
      placeholder: "Name",
      autocapitalize: "off",
      spellcheck: "false",
    })
  );
  /** The key when editing began. @type {Seen | null} */
  #seen;
  /** The same, as a draft keeps it. */
  #seenInDraft;
  #form;
  #original;
  #wasJson;
  #box;
  /** A file that is written instead of the text. @type {Upload | undefined} */
  #upload;
  /** The last conflict on screen. @type {{key: Uint8Array, current: Entry | null} | undefined} */
  #conflict;
  #isWriting = false;
  #timer = 0;
  #source = element("div", { class: "source" });
  #verdict = element("span", { id: "verdict", class: "soft" });
  #changes = element("section", { class: "preview", "aria-label": "Changes", tabindex: 0 });
  #problem = element("div", { class: "problem" });
  #writeButton = button("Write", () => this.#check(), {
    class: "first",
    title: "Ctrl+Enter",
    "aria-keyshortcuts": "Control+Enter Meta+Enter",
  });

  /**
   * Goes on with the key's draft, if there is one.
   * @param {import("./keys.js").Keys} keys
   * @param {Uint8Array | undefined} key undefined for a new one
   * @param {Seen | null} entry
   * @param {Upload} [upload]
   */
  constructor(keys, key, entry, upload) {
    this.keys = keys;
    this.key = key;
    this.id = key ? encoded(key) : "";
    const draft = drafts.get(this.id);
    this.#seenInDraft = draft ? draft.seen : entry && forDraft(entry);
    this.#seen = draft ? draft.seen && { ...draft.seen, value: decoded(draft.seen.value) } : entry;
    // A hex dump cannot be edited.
    this.#form = (draft ?? keys.place).form.replace("hex", "text");
    this.#original = new EditableText((this.#seen && asText(this.#seen.value)) ?? "", this.#form);
    this.#wasJson = isJson(this.#original.stored);
    this.folder = asText(keys.place.folder) ?? "";
    this.#name.value = draft?.name ?? this.folder;
    this.#box = new CodeBox(draft?.text ?? this.#original.shown, this.#wasJson);
    this.#box.area.setAttribute("aria-describedby", "verdict");
    this.element = this.#draw();
    this.#use(upload);
  }

  focus() {
    if (!this.key) this.#name.focus();
    else (this.#upload ? this.#changes : this.#box.area).focus();
  }

  #draw() {
    const title = this.key
      ? [heading(keyName(this.key), "written only if the key has not changed")]
      : [heading("A new key", "written only if it does not exist"), tools(this.#name)];
    const upload = uploadButton((file) => this.#use(file));
    return element(
      "div",
      { class: "editor", input: () => this.#onInput(), keydown: (event) => this.#onKey(event) },
      ...title,
      this.#source,
      this.#changes,
      this.#problem,
      tools(
        this.#writeButton,
        button("Cancel", () => this.#cancel()),
        upload,
      ),
    );
  }

  /** Shows a file as the new value, or else the text. @param {Upload} [upload] */
  #use(upload) {
    if (this.#isWriting) return;
    this.#upload = upload;
    this.element.classList.toggle("uploads", Boolean(upload));
    this.#problem.replaceChildren();
    if (upload) {
      if (!this.key && this.#name.value === this.folder) this.#name.value += upload.name;
      const size = `, ${countOf(upload.bytes.length, "byte")}. `;
      const file = element("b", {}, ...valueText(upload.name));
      this.#source.replaceChildren(element("p", {}, "From ", file, size, this.#verdict));
      if (this.#isTyped) this.#source.append(tools(button("Back to the text", () => this.#use())));
    } else {
      const { element: box, parts, wrapButton } = this.#box;
      const isHidden = this.key && this.#seen && isSecret(this.key, this.#seen.value);
      this.#source.replaceChildren(
        parts.element,
        isHidden ? folded(box) : box,
        tools(this.#verdict, wrapButton),
      );
    }
    this.#review();
    this.focus();
  }

  get #key() {
    return this.key ?? asBytes(this.#name.value);
  }

  get #value() {
    return this.#upload?.bytes ?? asBytes(this.#original.toStore(this.#box.text));
  }

  get #isTyped() {
    return this.#box.text !== this.#original.shown;
  }

  /** What a write may replace: after a conflict, the value that the user has seen in it. */
  get #replaced() {
    const conflict = this.#conflict;
    return conflict && sameBytes(conflict.key, this.#key) ? conflict.current : this.#seen;
  }

  /** @param {KeyboardEvent} event */
  #onKey(event) {
    if (event.key !== "Enter" || !(event.ctrlKey || event.metaKey) || event.repeat) return;
    event.preventDefault();
    this.#writeButton.click();
  }

  #onInput() {
    this.#keep();
    // The question about broken JSON was about an earlier text.
    this.#problem.querySelector(".question")?.remove();
    clearTimeout(this.#timer);
    const pause = PAUSE_MS + this.#box.text.length / CHARACTERS_PER_MS;
    this.#timer = setTimeout(() => this.#review(), pause);
  }

  #keep() {
    const name = this.#name.value;
    const draft = { name, text: this.#box.text, form: this.#form, seen: this.#seenInDraft };
    setDraft(this.id, this.#isTyped || (!this.key && name !== this.folder) ? draft : undefined);
  }

  /** Checks the new value as JSON, if it is meant to be that. */
  #inspect() {
    const typed = this.#upload ? (asText(this.#upload.bytes) ?? "") : this.#box.text;
    const text = this.#upload ? typed.replace(/^\uFEFF/, "") : typed;
    const mustBeJson = this.#seen ? this.#wasJson : asText(this.#key)?.endsWith(".json");
    const isMeant = mustBeJson || looksLikeJson(text);
    const mistake = isMeant ? firstMistake(text) : undefined;
    const words = mistake ? `Not valid JSON at ${described(text, mistake)}.` : "";
    return { mustBeJson, isMeant, mistake, words };
  }

  #review() {
    clearTimeout(this.#timer);
    const { isMeant, mistake, words } = this.#inspect();
    const isCompact = this.#original.isIndented && !this.#upload;
    const valid = isCompact ? "Valid JSON. It is stored without this indentation." : "Valid JSON.";
    this.#verdict.textContent = words || (isMeant ? valid : "");
    this.#verdict.className = mistake ? "bad" : "soft";
    this.#box.decorate(isMeant, mistake?.at);
    const replaced = this.#replaced;
    const isCompared = this.#upload || (replaced && (this.#isTyped || replaced !== this.#seen));
    this.#changes.hidden = !isCompared;
    if (!isCompared) return this.#changes.replaceChildren();
    const seen = this.#seen;
    const compare = (
      /** @type {(Uint8Array | undefined)[]} */ [before, after],
      /** @type {string} */ title,
    ) => comparison(this.#key, before, after, this.#form, title);
    const isConflict = replaced && seen && replaced !== seen;
    this.#changes.classList.toggle("conflict", Boolean(isConflict));
    this.#changes.replaceChildren(
      isConflict ? compare([seen.value, replaced.value], "What they changed") : "",
      compare([replaced?.value, this.#value], "What your write changes"),
    );
  }

  #cancel() {
    if (this.#isTyped && !confirm("Discard the text that you typed?")) return;
    setDraft(this.id, undefined);
    this.keys.go({ pane: "value" });
  }

  /** Asks before it writes broken JSON. */
  async #check() {
    const { mustBeJson, mistake, words } = this.#inspect();
    if (!mustBeJson || !mistake) return this.#write();
    this.#review();
    const show = () => {
      this.#source.querySelector("details")?.setAttribute("open", "");
      this.#box.goTo(mistake.at);
    };
    this.#problem.replaceChildren(
      element(
        "div",
        { class: "keybar question" },
        element("span", { role: "alert" }, `Nothing was written. ${words}`),
        this.#upload ? "" : button("Show the place", show),
        button("Write anyway", () => this.#write()),
      ),
    );
    if (!this.#upload && this.#box.area.checkVisibility()) show();
  }

  async #write() {
    if (this.#isWriting) return;
    this.#keep();
    const draft = drafts.get(this.id);
    if (this.#problem.contains(document.activeElement)) this.#writeButton.focus();
    this.#problem.replaceChildren();
    this.#setWriting(true);
    try {
      const change = await this.#send(this.#key);
      if (drafts.get(this.id) === draft) setDraft(this.id, undefined);
      this.keys.changes.add(change.before ? "Wrote" : "Created", change);
      if (this.element.isConnected) this.keys.openKey(change.key);
    } catch (error) {
      if (!this.element.isConnected) this.keys.changes.fail(error);
      else this.#problem.replaceChildren(errorLine(this.#explained(error)), this.#offerMerge());
      this.#review();
    } finally {
      this.#setWriting(false);
    }
  }

  /** @param {boolean} isWriting */
  #setWriting(isWriting) {
    this.#isWriting = isWriting;
    // Text that is typed during the write would be lost when the form closes.
    this.#box.area.readOnly = this.#name.readOnly = isWriting;
    this.#writeButton.textContent = isWriting ? "Writing…" : "Write";
  }

  /** @param {Uint8Array} key */
  async #send(key) {
    if (key.length === 0) {
      this.#name.focus();
      throw new Error("Give the key a name.");
    }
    const { changes, store } = this.keys;
    const writing = store.change(key, this.#replaced, { value: this.#value });
    try {
      return await changes.during(["Writing ", keyName(key)], writing);
    } catch (error) {
      if (error instanceof Conflict) this.#conflict = { key, current: error.current };
      throw error;
    }
  }

  /** A button that goes on from the current value, if the two edits do not touch. */
  #offerMerge() {
    const { current } = this.#conflict ?? {};
    const stored = current && this.#seen && !this.#upload ? asText(current.value) : undefined;
    if (!current || stored === undefined || !this.#isTyped) return "";
    const theirs = new EditableText(stored, this.#form).shown;
    const combine = () => merged(this.#original.shown, this.#box.text, theirs);
    const merge = () => {
      const text = combine();
      const overlap = new Error("You have now changed the same lines.");
      if (text === undefined) return this.#problem.replaceChildren(errorLine(overlap));
      setDraft(this.id, { name: "", text, form: this.#form, seen: forDraft(current) });
      this.keys.edit(null);
    };
    const isUseful = ![undefined, theirs, this.#box.text].includes(combine());
    return isUseful ? button("Keep their changes too", merge) : "";
  }

  /** @param {unknown} error */
  #explained(error) {
    if (!(error instanceof Conflict)) return error;
    const { current } = error;
    if (!current) return new Error("Somebody else deleted it meanwhile. Write again to create it.");
    if (sameBytes(current.value, this.#value)) return new Error("The key has this value already.");
    const cause = this.key ? "Somebody else wrote it meanwhile" : "This key exists already";
    return new Error(`${cause}. Write again to overwrite the current value.`);
  }
}
