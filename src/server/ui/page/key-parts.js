// Small elements that the parts of the Keys view share.

import { hasCode, Unknown } from "./client/errors.js";
import { element } from "./draw.js";
import { notify } from "./notice.js";

const COPIED_MS = 1500;

/** Explains an error without the protocol's codes. @param {unknown} error */
export function sentence(error) {
  if (error instanceof Unknown) {
    return "The cluster did not confirm the change, so it may have happened. A retry is safe.";
  }
  if (hasCode(error, "unreachable")) return "The cluster did not answer. Nothing was changed.";
  if (hasCode(error, "closed")) return "The connection ended before the answer.";
  const text = /** @type {Error} */ (error).message.replace(/^([a-z_]+: )+|: see --.*/g, "");
  return text.replace(/^[a-z](?!\d)/, (letter) => letter.toUpperCase()).replace(/\.?$/, ".");
}

/** @param {unknown} error */
export const errorLine = (error) => element("p", { class: "bad", role: "alert" }, sentence(error));

/**
 * For a view's data. What the token may not list is not an error.
 * @param {string} what
 * @param {unknown} error
 */
export function notLoaded(what, error) {
  return hasCode(error, "permission_denied")
    ? element("p", { class: "soft none" }, `Your token may not list ${what}.`)
    : element("p", { class: "bad none" }, `Could not load ${what}. ${sentence(error)}`);
}

/** @param {...(Node | string)} children */
export const tools = (...children) => element("div", { class: "tools" }, ...children);

/** @param {Node | string} title @param {string} note */
export const heading = (title, note) => element("h2", {}, title, " ", element("small", {}, note));

/**
 * @param {string} label
 * @param {() => unknown} act
 * @param {import("./draw.js").Attributes} [attributes]
 */
export function button(label, act, attributes = {}) {
  return element("button", { ...attributes, click: () => act() }, label);
}

/** @param {string} what @param {() => string} text */
export function copyButton(what, text) {
  const fill = (/** @type {ClipboardEvent} */ event) => {
    event.clipboardData?.setData("text/plain", text());
    event.preventDefault();
  };
  // Pages without TLS have no `navigator.clipboard`, except on loopback.
  const copyByCommand = () => {
    document.addEventListener("copy", fill);
    const isCopied = document.execCommand("copy");
    document.removeEventListener("copy", fill);
    return isCopied;
  };
  const copy = async () => {
    try {
      if (!copyByCommand()) await navigator.clipboard.writeText(text());
      made.textContent = "Copied";
      setTimeout(() => made.replaceChildren(label), COPIED_MS);
    } catch {
      notify("The browser did not allow copying.", "bad");
    }
  };
  const label = `Copy ${what}`;
  const made = button(label, copy, { class: "quiet" });
  return made;
}
