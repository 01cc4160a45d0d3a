// The Keys view: a list beside a pane. The page's address says what both show.

import { sameBytes } from "./client/wire.js";
import { drafts, rebaseDraft } from "./drafts.js";
import { element } from "./draw.js";
import { Editor } from "./editor.js";
import { FolderDeletion } from "./folder-deletion.js";
import { exportFolder } from "./folder-export.js";
import { addressOf, decoded, encoded, folderOf, placeOf, SLASH } from "./key-address.js";
import { Changes } from "./key-changes.js";
import { HistoryPane } from "./key-history.js";
import { KeyList } from "./key-list.js";
import { button, tools } from "./key-parts.js";
import { KeyStore } from "./key-store.js";
import { ValuePane } from "./key-value.js";
import { readableParts } from "./listing.js";
import { knownRights, mayWrite } from "./token.js";
import { keyName } from "./values.js";

/** @typedef {import("./key-address.js").Place} Place */
/** @typedef {ValuePane | HistoryPane | Editor | FolderDeletion} Pane */

/** How long typing must pause before a search starts. */
const TYPING_MS = 200;
/** How often the view checks whether the store has changed. */
const CHECK_MS = 500;
/** A longer entry among a token's prefixes stands for one queue, lock or election. */
const PREFIX_BYTES = 256;
const ALL_KEYS = [new Uint8Array()];

export class Keys {
  place = placeOf("#keys");
  /** The prefixes that the token may list. @type {Uint8Array[]} */
  prefixes = ALL_KEYS;
  changes = new Changes(this);
  #list = new KeyList(this);
  /** @type {Pane | undefined} */
  #pane;
  /** The rights that the view was drawn for, as JSON. */
  #rights = "";
  /** The address of the list that is loaded. */
  #listed = "";
  #typing = 0;
  #checking = 0;
  #search = /** @type {HTMLInputElement} */ (
    element("input", {
      type: "search",
      placeholder: "Search names",
      "aria-label": "Search within names",
      autocapitalize: "off",
      input: () => this.#searchAfter(TYPING_MS),
      keydown: ({ key }) => key === "Enter" && this.#searchAfter(0),
    })
  );
  #kind = button("As a list", () => this.adjust({ isFlat: !this.place.isFlat }));
  #create = button("New key", () => this.#openDraft(""));
  #folderBar = element("div", { class: "folderbar" });
  #drafts = element("div");
  #content = element("div", { class: "keypane", tabindex: -1 });
  #side = element(
    "section",
    { class: "keyside", "aria-label": "The open key" },
    this.changes.element,
    this.#drafts,
    this.#content,
  );
  #root = element(
    "div",
    { class: "keys" },
    element(
      "section",
      { class: "keynames", "aria-label": "Names of keys" },
      tools(this.#search, this.#kind, this.#create),
      this.#folderBar,
      this.#list.status,
      this.#list.element,
    ),
    this.#side,
  );

  /** @param {import("./main.js").Scene} scene @param {import("./nodes.js").Nodes} nodes */
  constructor(scene, nodes) {
    this.scene = scene;
    this.store = new KeyStore(nodes);
    // From another view, the tab leads back to where the user was.
    const tab = /** @type {HTMLElement} */ (document.querySelector("nav a[href='#keys']"));
    tab.addEventListener("click", (event) => {
      if (this.#root.isConnected || event.ctrlKey || event.metaKey || event.shiftKey) return;
      event.preventDefault();
      location.hash = addressOf(this.place);
    });
  }

  get revision() {
    return this.scene.nodes[this.scene.here]?.revision ?? -1;
  }

  /** The number of keys in the store. */
  get count() {
    return this.scene.nodes[this.scene.here]?.keys ?? -1;
  }

  /** Shows what the page's address names. @param {HTMLElement} view */
  show(view) {
    if (!this.#root.isConnected) {
      view.replaceChildren(this.#root);
      this.#list.restoreScroll();
      this.#checking = setInterval(() => this.update(), CHECK_MS);
    }
    this.place = placeOf(location.hash);
    this.#search.value = this.place.find;
    if (this.#rights) this.#draw();
    this.update();
  }

  /** Called when the user leaves the view. */
  close() {
    clearTimeout(this.#typing);
    clearInterval(this.#checking);
    this.store.close();
    this.#root.remove();
  }

  /** Follows the cluster's writes. */
  update() {
    const rights = knownRights();
    if (!rights || !this.#root.isConnected) return;
    if (JSON.stringify(rights) !== this.#rights) this.#applyRights(rights);
    if (document.hidden) return;
    this.#list.update();
    if (this.#pane instanceof ValuePane) this.#pane.update();
  }

  /** Shows the effect of the user's own write at once. */
  refresh() {
    if (!this.#root.isConnected) return;
    this.#list.refresh();
    // A folder's count must stay the one that the user has seen.
    if (this.#pane instanceof Editor || this.#pane instanceof FolderDeletion) this.#drawDrafts();
    else this.#setPane(this.#newPane());
  }

  /** Carries an edit past the user's own change, and lists a key that it has created. */
  follow(/** @type {import("./key-store.js").Change} */ change) {
    rebaseDraft(change);
    if (this.#pane instanceof Editor) this.#pane.follow(change);
    if (!change.before && this.isOpen(change.key)) this.#list.reveal(change.key);
  }

  /** @param {Uint8Array} key */
  isOpen(key) {
    return this.#root.isConnected && Boolean(this.place.key && sameBytes(this.place.key, key));
  }

  /** @param {Uint8Array} key */
  isEdited(key) {
    return drafts.has(encoded(key)) || (this.#pane instanceof Editor && this.isOpen(key));
  }

  /** Goes to a place, and adds it to the browser's history. @param {Partial<Place>} changes */
  go(changes) {
    this.place = { ...this.place, ...changes };
    const address = addressOf(this.place);
    if (address !== location.hash) history.pushState(null, "", address);
    this.#draw();
  }

  /** Changes an option, and leaves the pane as it is. @param {Partial<Place>} changes */
  adjust(changes) {
    this.place = { ...this.place, ...changes };
    history.replaceState(null, "", addressOf(this.place));
    this.#drawList();
  }

  /** @param {Uint8Array} key */
  openKey(key) {
    this.go({ key, pane: "value" });
  }

  /** @param {Uint8Array} folder */
  openFolder(folder) {
    this.go({ folder, key: undefined, pane: "value" });
  }

  /**
   * Edits the open key.
   * @param {import("./client/wire.js").Entry | null} entry
   * @param {import("./files.js").Upload} [upload]
   */
  edit(entry, upload) {
    const editor = new Editor(this, this.place.key, entry, upload);
    this.#setPane(editor);
    editor.focus();
  }

  /** @param {string} id */
  #openDraft(id) {
    if (id) this.openKey(decoded(id));
    else this.go({ key: undefined, pane: "new" });
    if (this.#pane instanceof Editor) this.#pane.focus();
  }

  /** @param {number} ms */
  #searchAfter(ms) {
    clearTimeout(this.#typing);
    this.#typing = setTimeout(() => {
      this.#listed = "";
      this.adjust({ find: this.#search.value });
    }, ms);
  }

  /** @param {import("./token.js").Rights} granted */
  #applyRights(granted) {
    this.#rights = JSON.stringify(granted);
    this.#listed = "";
    const listable = granted.prefixes
      .filter((prefix) => prefix.length <= PREFIX_BYTES)
      .map((prefix) => Uint8Array.from(prefix));
    this.prefixes = granted.prefixes.length > 0 ? listable : ALL_KEYS;
    this.#create.hidden = !mayWrite() || this.prefixes.length === 0;
    if (listable.length === 1 && addressOf(this.place) === "#keys") {
      this.adjust({ folder: folderOf(listable[0]) });
    }
    this.#draw();
  }

  #draw() {
    this.changes.clearNotes();
    this.#drawList(this.place.key);
    this.#setPane(this.#newPane());
    this.#side.scrollTop = 0;
    // On a phone, the pane is below the list.
    if (this.#pane) this.#side.scrollIntoView({ block: "nearest" });
  }

  /** @param {Uint8Array} [wanted] a key that a new list must include */
  #drawList(wanted) {
    const listed = addressOf({ ...this.place, key: undefined, form: "auto", pane: "value" });
    this.#kind.textContent = this.place.isFlat ? "As a tree" : "As a list";
    if (listed === this.#listed) return void this.#list.mark();
    this.#listed = listed;
    this.#list.open(wanted);
    this.#drawFolderBar();
  }

  #drawFolderBar() {
    const { folder, find } = this.place;
    const isRoot = folder.length === 0;
    this.#folderBar.replaceChildren(element("h2", {}, isRoot ? "All keys" : keyName(folder)));
    // Beside the results of a search, the buttons would seem to mean those.
    if (find || readableParts(folder, this.prefixes).length === 0) return;
    const askToDelete = () => {
      this.go({ key: undefined, pane: "delete" });
      if (this.#pane instanceof FolderDeletion) this.#pane.focus();
    };
    const quiet = { class: "quiet" };
    this.#folderBar.append(
      button(isRoot ? "Export all" : "Export folder", () => exportFolder(this, folder), quiet),
      this.#mayDeleteFolder ? button("Delete folder", askToDelete, quiet) : "",
    );
  }

  get #mayDeleteFolder() {
    return mayWrite() && this.place.folder.at(-1) === SLASH;
  }

  #newPane() {
    const { folder, key, pane } = this.place;
    if (pane === "delete" && this.#mayDeleteFolder) return new FolderDeletion(this, folder);
    if (!key) return pane === "new" ? new Editor(this, undefined, null) : undefined;
    if (pane === "history") return new HistoryPane(this, key);
    return drafts.has(encoded(key)) ? new Editor(this, key, null) : new ValuePane(this, key);
  }

  /** @param {Pane | undefined} pane */
  #setPane(pane) {
    this.#pane = pane;
    const content = this.#content;
    if (content.contains(document.activeElement)) content.focus({ preventScroll: true });
    const hint = element("p", { class: "soft" }, "Choose a key to see its value and history.");
    content.replaceChildren(pane?.element ?? hint);
    this.#drawDrafts();
  }

  #drawDrafts() {
    const open = this.#pane instanceof Editor ? this.#pane.id : undefined;
    const line = (/** @type {string} */ id) =>
      element(
        "div",
        { class: "keybar draft" },
        element("span", {}, "Not written yet: ", id ? keyName(decoded(id)) : "a new key"),
        button("Continue editing", () => this.#openDraft(id)),
      );
    this.#drafts.replaceChildren(...[...drafts.keys()].filter((id) => id !== open).map(line));
  }
}
