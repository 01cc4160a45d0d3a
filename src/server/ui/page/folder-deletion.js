// Counts a folder's keys, and then deletes exactly those, each only if it has not changed since.

import { hasCode, Unknown } from "./client/errors.js";
import { counted, countOf, element } from "./draw.js";
import { exportFolder } from "./folder-export.js";
import { button, errorLine, heading, sentence, tools } from "./key-parts.js";
import { readableParts } from "./listing.js";
import { commandOn, keyName } from "./values.js";

/** @typedef {import("./key-store.js").Counted} Counted */

/** How many of the keys are named. */
const NAMED = 8;

export class FolderDeletion {
  #body = element("div", { role: "status" }, element("p", { class: "soft" }, "Counting the keys…"));
  #tools = tools(button("Cancel", () => this.keys.go({ pane: "value" })));

  /** @param {import("./keys.js").Keys} keys @param {Uint8Array} folder */
  constructor(keys, folder) {
    this.keys = keys;
    this.folder = folder;
    this.parts = readableParts(folder, keys.prefixes);
    const title = heading(keyName(folder), "delete this folder");
    this.element = element("div", { class: "deletion" }, title, this.#body, this.#tools);
    this.#count().catch((error) => this.#body.replaceChildren(errorLine(error)));
  }

  focus() {
    this.#tools.querySelector("button")?.focus();
  }

  async #count() {
    /** @type {Counted[]} */
    const found = [];
    await this.keys.store.scan(this.parts, "names", (entries) => {
      for (const { key, mod_revision: modRevision } of entries) found.push({ key, modRevision });
    });
    const count = countOf(found.length, "key");
    const scope = this.parts[0] === this.folder ? "" : " that your token covers";
    const names = found.slice(0, NAMED).map(({ key }) => element("li", {}, keyName(key)));
    if (found.length > NAMED)
      names.push(element("li", {}, `and ${counted(found.length - NAMED)} more`));
    const rule = "A key that is added or changed from now on stays. There is no Undo for a folder.";
    this.#body.replaceChildren(
      element(
        "p",
        {},
        "This folder and its subfolders hold ",
        element("b", {}, count),
        `${scope}.`,
      ),
      ...(found.length > 0
        ? [element("ol", {}, ...names), element("p", { class: "soft" }, rule)]
        : []),
    );
    if (found.length === 0) return;
    this.#tools.append(
      button("Export first", () => exportFolder(this.keys, this.folder)),
      button(`Delete ${count}`, () => this.#delete(found), { class: "danger" }),
    );
  }

  /** @param {Counted[]} found */
  async #delete(found) {
    const { changes, store } = this.keys;
    const progress = element("progress", { max: found.length, value: 0, "aria-label": "Progress" });
    const done = { checked: 0, deleted: 0, firstRevision: 0 };
    let isStopped = false;
    const deleteAll = async () => {
      for await (const { checked, deleted, revision } of store.deleteUnchanged(found)) {
        if (done.deleted === 0) done.firstRevision = revision;
        done.checked += checked;
        done.deleted += deleted;
        progress.setAttribute("value", String(done.checked));
        if (isStopped) break;
      }
    };
    const stop = button("Stop", () => (isStopped = true));
    this.keys.go({ pane: "value" });
    const words = ["Deleting ", keyName(this.folder)];
    const problem = await changes
      .during(words, deleteAll(), progress, stop)
      .catch((error) => error);
    const left = problem ? undefined : await store.count(this.parts).catch(() => undefined);
    this.keys.refresh();
    changes.note(...this.#report(done, found.length, problem, left));
  }

  /**
   * @param {{checked: number, deleted: number, firstRevision: number}} done
   * @param {number} count
   * @param {unknown} problem
   * @param {number | undefined} left how many keys the folder has now, if that is known
   */
  #report({ checked, deleted, firstRevision }, count, problem, left) {
    const least = problem instanceof Unknown ? "at least " : "";
    const share = deleted === count ? "" : `${least}${counted(deleted)} of `;
    const words = [`Deleted ${share}${countOf(count, "key")} in `, keyName(this.folder), ". "];
    if (problem) {
      const why = hasCode(problem, "unreachable")
        ? "The cluster did not answer."
        : sentence(problem);
      words.push(element("span", { class: "bad" }, why), " ");
    }
    if (left) {
      const why = checked < count ? "you stopped" : "added or changed after the count";
      words.push(element("b", {}, `${countOf(left, "key")} left: ${why}.`), " ");
    }
    if (deleted === 0) return words;
    const options = `rollback --missing-only --to ${firstRevision - 1}`;
    const command = commandOn(options, "--prefix=", this.folder);
    return [
      ...words,
      "While the history lasts, this brings them back: ",
      element("code", {}, command),
    ];
  }
}
