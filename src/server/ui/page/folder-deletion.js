// Deletes a folder as `quorate del --prefix` does: the node counts its keys, and then deletes
// exactly those, at one revision.

import { counted, countOf, element } from "./draw.js";
import { exportFolder } from "./folder-export.js";
import { encoded } from "./key-address.js";
import { button, errorLine, heading, sentence, tools } from "./key-parts.js";
import { readableParts } from "./listing.js";
import { isRefusal } from "./operate.js";
import { commandOn, keyName } from "./values.js";

/**
 * @typedef {object} Count The answer to `GET /v1/folder`.
 * @property {number} revision
 * @property {number} keys
 * @property {{key_base64: string}[]} first
 * @property {string | null} no_undo why the deletion could not be undone
 */
/** @typedef {{revision: number, deleted: number, left: number, no_undo: string | null}} Deleted */

export class FolderDeletion {
  #body = element("div", { role: "status" }, element("p", { class: "soft" }, "Counting the keys…"));
  #tools = tools(button("Cancel", () => this.keys.go({ pane: "value" })));

  /** @param {import("./keys.js").Keys} keys @param {Uint8Array} folder */
  constructor(keys, folder) {
    this.keys = keys;
    this.folder = folder;
    this.parts = readableParts(folder, keys.prefixes);
    this.path = `/v1/folder?${this.parts.map((part) => `prefix=${encoded(part)}`).join("&")}`;
    const title = heading(keyName(folder), "delete this folder");
    this.element = element("div", { class: "deletion" }, title, this.#body, this.#tools);
    this.#count().catch((error) => this.#body.replaceChildren(errorLine(error)));
  }

  focus() {
    this.#tools.querySelector("button")?.focus();
  }

  async #count() {
    /** @type {Count} */
    const count = await this.keys.store.nodes.json(this.path);
    const keys = countOf(count.keys, "key");
    const scope = this.parts[0] === this.folder ? "" : " that your token covers";
    const total = ["This folder and its subfolders hold ", element("b", {}, keys), `${scope}.`];
    this.#body.replaceChildren(element("p", {}, ...total));
    if (count.keys === 0) return;
    this.#body.append(listOf(count), ruleOf(count));
    const label = count.no_undo ? `Delete ${keys} for good` : `Delete ${keys}`;
    this.#tools.append(
      button("Export first", () => exportFolder(this.keys, this.folder)),
      button(label, () => this.#delete(count), { class: "danger" }),
    );
  }

  /** @param {Count} count */
  async #delete(count) {
    const { changes } = this.keys;
    this.keys.go({ pane: "value" });
    const words = await changes.during(["Deleting ", keyName(this.folder)], this.#send(count));
    this.keys.refresh();
    changes.note(...words);
  }

  /** Asks the node to delete the keys, and describes the outcome. @param {Count} count */
  async #send(count) {
    const { store } = this.keys;
    const path = `${this.path}&revision=${count.revision}&force=${Boolean(count.no_undo)}`;
    try {
      const answer = await store.nodes.ask(path, { method: "DELETE" });
      const body = await answer.json();
      if (answer.ok) {
        store.awaitRevision(body.revision);
        // If no key was left, this may answer the browser's own repeat of the request.
        return body.deleted > 0 ? this.#done(count, body) : this.#unknown(count);
      }
      if (isRefusal(answer)) return this.#refused(new Error(body.message));
    } catch {
      // The request may have arrived, whatever has become of its answer.
    }
    return this.#unknown(count);
  }

  /** @param {Count} count @param {Deleted} result */
  #done({ keys }, { revision, deleted, left, no_undo: noUndo }) {
    const share = deleted === keys ? "" : `${counted(deleted)} of `;
    const words = [`Deleted ${share}${countOf(keys, "key")} in `, keyName(this.folder), ". "];
    if (left > 0) {
      const rest = `${countOf(left, "key")} left: added or changed after the count.`;
      words.push(element("b", {}, rest), " ");
    }
    return [...words, ...(noUndo ? ["That cannot be undone."] : this.#undo(revision - 1))];
  }

  /** @param {Error} error */
  #refused(error) {
    const why = element("span", { class: "bad" }, sentence(error));
    return ["Did not delete ", keyName(this.folder), ". ", why];
  }

  /** @param {Count} count */
  #unknown({ keys, revision, no_undo: noUndo }) {
    const doubt = element("span", { class: "bad" }, "The outcome is unknown.");
    const words = [doubt, ` The ${countOf(keys, "key")} in `, keyName(this.folder)];
    return [...words, " may have been deleted. ", ...(noUndo ? [] : this.#undo(revision))];
  }

  /** @param {number} revision the last one that had the keys */
  #undo(revision) {
    const words = `rollback --missing-only --to ${revision}`;
    const command = commandOn(words, "--prefix=", ...this.parts);
    return ["While the history lasts, this brings them back: ", element("code", {}, command)];
  }
}

/** @param {Count} count */
function listOf({ keys, first }) {
  /** @type {(Node | string)[]} */
  const names = first.map(({ key_base64: key }) => keyName(Uint8Array.fromBase64(key)));
  if (keys > first.length) names.push(`and ${counted(keys - first.length)} more`);
  return element("ol", {}, ...names.map((name) => element("li", {}, name)));
}

/** @param {Count} count */
function ruleOf({ no_undo: noUndo }) {
  const rule = "A key that is added or changed from now on stays.";
  return noUndo
    ? element("p", { class: "bad" }, `This cannot be undone: ${noUndo}. ${rule}`)
    : element("p", { class: "soft" }, `${rule} Afterwards you get the command that undoes this.`);
}
