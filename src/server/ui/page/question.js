// Asks before something is done that cannot be undone.

import { element } from "./draw.js";

/** @typedef {string | (Node | string)[]} Words */

/**
 * Resolves to whether the user agrees. The focus is on Cancel, unlike in the browser's own dialog.
 * @param {Words} question it names the object
 * @param {string} verb the label of the button that agrees
 * @param {Words} [consequence]
 * @returns {Promise<boolean>}
 */
export function ask(question, verb, consequence = "") {
  const { promise, resolve } = Promise.withResolvers();
  const answer = (/** @type {boolean} */ agrees) => () => {
    dialog.close();
    dialog.remove();
    resolve(agrees);
  };
  const labels = { "aria-labelledby": "asked", "aria-describedby": "consequence" };
  const dialog = /** @type {HTMLDialogElement} */ (
    element(
      "dialog",
      { id: "question", role: "alertdialog", ...labels, close: answer(false) },
      element("h2", { id: "asked" }, ...[question].flat()),
      element("p", { id: "consequence", class: "soft" }, ...[consequence].flat()),
      element(
        "div",
        { class: "tools" },
        element("button", { autofocus: true, click: answer(false) }, "Cancel"),
        element("button", { class: "danger", click: answer(true) }, verb),
      ),
    )
  );
  document.body.append(dialog);
  dialog.showModal();
  return promise;
}
