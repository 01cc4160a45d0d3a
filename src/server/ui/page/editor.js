// The form that edits a key, and shows what a write would change. It writes only if the key has
// not changed since it was read. Only the conflict's own button replaces anything else.

import { asBytes, sameBytes } from "./client/wire.js";
import { CodeBox } from "./code-box.js";
import { comparison } from "./comparison.js";
import { askToOverwrite, ConflictBar } from "./conflict-bar.js";
import { drafts, restored, saved, setDraft } from "./drafts.js";
import { countOf, element } from "./draw.js";
import { EditableText } from "./editable-text.js";
import { uploadButton } from "./files.js";
import { inspected, isJson } from "./json.js";
import { encoded } from "./key-address.js";
import { button, errorLine, heading, tools } from "./key-parts.js";
import { Conflict } from "./key-store.js";
import { isSecret } from "./kubernetes.js";
import { mergedValues } from "./merge.js";
import { ask } from "./question.js";
import { folded } from "./value-box.js";
import { asText, keyName, valueText } from "./values.js";

/** @typedef {import("./files.js").Upload} Upload */
/** @typedef {import("./key-store.js").Seen} Seen */

/** How long typing must pause before the text is checked and compared. A long text waits longer. */
const PAUSE_MS = 200;
const CHARACTERS_PER_MS = 2000;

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
  /** What the last write found instead. @type {import("./drafts.js").Clash | undefined} */
  #clash;
  #bar = new ConflictBar(
    () => this.#merge(),
    () => this.#check(() => this.#overwrite()),
  );
  #isWriting = false;
  #timer = 0;
  #source = element("div", { class: "source" });
  #verdict = element("span", { id: "verdict", class: "soft" });
  #changes = element("section", { class: "preview", "aria-label": "Changes", tabindex: 0 });
  #problem = element("div", { class: "problem" });
  #writeButton = button("Write", () => this.#check(() => this.#write(this.#seen)), {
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
    this.#seenInDraft = draft ? draft.seen : saved(entry);
    this.#seen = draft ? restored(draft.seen) : entry;
    this.#clash = draft?.clash;
    // A hex dump cannot be edited.
    this.#form = (draft ?? keys.place).form.replace("hex", "text");
    this.#original = new EditableText((this.#seen && asText(this.#seen.value)) ?? "", this.#form);
    this.#wasJson = isJson(this.#original.stored);
    this.folder = asText(keys.place.folder) ?? "";
    this.#name.value = draft?.name || this.folder;
    this.#box = new CodeBox(draft?.text ?? this.#original.shown, this.#wasJson);
    this.#box.area.setAttribute("aria-describedby", "verdict");
    this.element = this.#draw();
    this.#use(upload);
  }

  focus() {
    if (!this.key) this.#name.focus();
    else (this.#upload ? this.#changes : this.#box.area).focus();
  }

  /** Goes on from the user's own change, and keeps the text. */
  follow(/** @type {import("./key-store.js").Change} */ { key, before, after }) {
    if (encoded(key) !== this.id || this.#seen?.modRevision !== before?.modRevision) return;
    this.#seen = after;
    this.#seenInDraft = saved(after);
    this.#clash = undefined;
    this.#review();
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
      this.#bar.element,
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

  /** The conflict that is not settled yet. A new key escapes it by another name. */
  get #conflict() {
    const [clash, key] = [this.#clash, this.#key];
    if (clash?.id !== encoded(key)) return undefined;
    return { key, current: restored(clash.current), cause: clash.cause };
  }

  /** @param {KeyboardEvent} event */
  #onKey(event) {
    if (event.key !== "Enter" || !(event.ctrlKey || event.metaKey)) return;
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
    const name = this.key || this.#name.value === this.folder ? "" : this.#name.value;
    const draft = { name, text: this.#box.text, form: this.#form, seen: this.#seenInDraft };
    setDraft(this.id, this.#isTyped || name ? { ...draft, clash: this.#clash } : undefined);
  }

  #inspect() {
    const text = this.#upload ? asText(this.#upload.bytes)?.replace(/^\uFEFF/, "") : this.#box.text;
    const mustBeJson = this.#seen ? this.#wasJson : asText(this.#key)?.endsWith(".json");
    return { mustBeJson, ...inspected(text ?? "", Boolean(mustBeJson)) };
  }

  #review() {
    clearTimeout(this.#timer);
    const { isMeant, mistake, words } = this.#inspect();
    const isCompact = this.#original.isIndented && !this.#upload;
    const valid = isCompact ? "Valid JSON. It is stored without this indentation." : "Valid JSON.";
    this.#verdict.textContent = words || (isMeant ? valid : "");
    this.#verdict.className = mistake ? "bad" : "soft";
    this.#box.decorate(isMeant, mistake?.at);
    const [conflict, value] = [this.#conflict, this.#value];
    const current = conflict?.current;
    const isSame = Boolean(current && sameBytes(current.value, value));
    this.#bar.show(conflict && { ...conflict, isSame, merge: this.#merged(current) });
    this.#compare(conflict ? conflict.current : this.#seen, value);
  }

  /** @param {Seen | null} replaced @param {Uint8Array} value what a write sends */
  #compare(replaced, value) {
    const seen = this.#seen;
    const isChanged = replaced && (this.#isTyped || !sameBytes(replaced.value, value));
    const isConflict = replaced && seen && replaced !== seen;
    this.#changes.hidden = !this.#upload && !isChanged && !isConflict;
    if (this.#changes.hidden) return this.#changes.replaceChildren();
    const [key, form] = [this.#key, this.#form];
    this.#changes.classList.toggle("conflict", Boolean(isConflict));
    this.#changes.replaceChildren(
      isConflict ? comparison(key, seen.value, replaced.value, form, "What they changed") : "",
      comparison(key, replaced?.value, value, form, "What your write changes"),
    );
  }

  async #cancel() {
    const name = this.key ? keyName(this.key) : "a new key";
    if (this.#isTyped && !(await ask(["Discard your text for ", name, "?"], "Discard it"))) return;
    setDraft(this.id, undefined);
    this.keys.go({ pane: "value" });
  }

  /** Asks before it lets `write` store broken JSON. @param {() => Promise<void>} write */
  async #check(write) {
    this.#review();
    if (!this.key && [this.folder, ""].includes(this.#name.value)) {
      this.#report(errorLine(new Error("Give the key a name.")));
      return this.#name.focus();
    }
    const { mustBeJson, mistake, words } = this.#inspect();
    if (!mustBeJson || !mistake) return write();
    const show = () => {
      this.#source.querySelector("details")?.setAttribute("open", "");
      this.#box.goTo(mistake.at);
    };
    if (!this.#upload && this.#box.area.checkVisibility()) show();
    this.#report(
      element(
        "div",
        { class: "keybar question" },
        element("span", { role: "alert" }, `Nothing was written. ${words}`),
        this.#upload ? "" : button("Show the position", show),
        button("Write anyway", write),
      ),
    );
  }

  /** @param {HTMLElement} problem */
  #report(problem) {
    this.#problem.replaceChildren(problem);
    problem.scrollIntoView({ block: "nearest" });
  }

  async #overwrite() {
    const conflict = this.#conflict;
    if (conflict && (await askToOverwrite(conflict))) await this.#write(conflict.current);
  }

  /** @param {Seen | null} replaced nothing is written unless the key is still like this */
  async #write(replaced) {
    if (this.#isWriting) return;
    this.#keep();
    const [key, draft] = [this.#key, drafts.get(this.id)];
    const { changes, store } = this.keys;
    if (this.#problem.contains(document.activeElement)) this.#writeButton.focus();
    this.#problem.replaceChildren();
    this.#setWriting(true);
    try {
      const writing = store.change(key, replaced, { value: this.#value });
      const change = await changes.during(["Writing ", keyName(key)], writing);
      if (drafts.get(this.id) === draft) setDraft(this.id, undefined);
      if (this.element.isConnected) this.keys.openKey(key);
      changes.add(change.before ? "Wrote" : "Created", change);
    } catch (error) {
      if (error instanceof Conflict) this.#onConflict(key, error);
      if (!this.element.isConnected) changes.fail(error, key);
      else if (!(error instanceof Conflict)) this.#report(errorLine(error));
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

  /** @param {Uint8Array} key @param {Conflict} conflict */
  #onConflict(key, { current, what }) {
    const cause = current && !this.key ? "This key exists already." : what;
    this.#clash = { id: encoded(key), current: saved(current), cause };
    // The user may have left the editor, and finds the conflict again with the draft.
    const draft = drafts.get(this.id);
    if (draft) setDraft(this.id, { ...draft, clash: this.#clash });
    this.#review();
    this.#bar.element.scrollIntoView({ block: "nearest" });
  }

  /** @param {Seen | null | undefined} current */
  #merged(current) {
    if (!current || !this.#seen) return {};
    if (this.#upload) return { obstacle: "yours is a file" };
    return mergedValues(this.#seen.value, this.#box.text, current.value, this.#form);
  }

  /** Goes on from their value, with both edits. The user sees the result before writing it. */
  #merge() {
    const current = this.#conflict?.current ?? null;
    const { text } = this.#merged(current);
    if (text === undefined || this.#isWriting) return this.#review();
    setDraft(this.id, { name: "", text, form: this.#form, seen: saved(current) });
    this.keys.edit(null);
  }
}
