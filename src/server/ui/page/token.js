// Asks for a token, and finds out what it allows, so that the page offers only what will work.

import { forgetDrafts } from "./drafts.js";
import { element } from "./draw.js";

/** @typedef {import("./nodes.js").Nodes} Nodes */
/** @typedef {{name: string, role: string, prefixes: number[][]}} Rights */

/** Assumed without a token, or if the node reports no rights. The node still checks requests. */
const UNLIMITED = { name: "", role: "operator", prefixes: [] };

const UNCHECKED =
  "This node does not know your token, and has no leader to ask whether it is new. " +
  "Check the token, and enter it again.";

/** Undefined until a node has accepted the page. @type {Rights | undefined} */
let rights;

/** @param {string} id */
const part = (id) => /** @type {HTMLElement} */ (document.getElementById(id));

export const knownRights = () => rights;
export const mayWrite = () => !["monitor", "reader", "backup"].includes(rights?.role ?? "");
/** Whatever affects the whole cluster needs rights to all keys. */
export const mayOperate = () => ["operator", "admin"].includes(rights?.role ?? "") && !isLimited();
/** Whether the token covers only some keys. */
export function isLimited() {
  const prefixes = rights?.prefixes ?? [];
  return prefixes.length > 0 && prefixes.every((prefix) => prefix.length > 0);
}

/** @param {Nodes} nodes */
export async function loadRights(nodes) {
  /** @type {Rights} */
  const loaded = nodes.token
    ? await nodes.json("/ui/rights").catch(() => rights ?? UNLIMITED)
    : UNLIMITED;
  rights = loaded;
  part("unchecked")?.remove();
  if (!nodes.token) return part("signed")?.remove();
  const label = loaded.name ? `Token: ${loaded.name} (${loaded.role})` : "Token";
  showButton(label, () => openDialog(nodes, "Use another token", ""));
}

/**
 * @param {Nodes} nodes
 * @param {string} refusal the node's message
 */
export function askForToken(nodes, refusal) {
  // The advice at the end of the message is for the command line.
  const why = nodes.token ? `Not accepted: ${refusal.replace(/: see --.*/, "")}.` : "";
  const ask = () => openDialog(nodes, "This cluster asks for a token", why);
  part("unchecked")?.remove();
  showButton("Enter a token", ask);
  ask();
}

/**
 * For other refusals. A node without a leader may be unable to say that it wants a token, or that
 * this one is wrong: it may be new.
 * @param {Nodes} nodes
 * @param {import("./channel.js").Failure} refusal
 */
export function offerToken(nodes, { code }) {
  if (nodes.token && ["no_leader", "timeout"].includes(code) && !part("unchecked")) {
    part("view").before(element("p", { id: "unchecked", class: "bad", role: "alert" }, UNCHECKED));
  }
  const label = "Enter a token";
  if (part("signed")?.textContent === label) return;
  showButton(label, () => openDialog(nodes, label, ""));
}

/** @param {string} label @param {() => void} click */
function showButton(label, click) {
  part("signed")?.remove();
  document.querySelector("nav")?.after(element("button", { id: "signed", click }, label));
}

/** @param {Nodes} nodes @param {string} title @param {string} why */
function openDialog(nodes, title, why) {
  const dialog = /** @type {HTMLDialogElement} */ (part("ask"));
  const field = /** @type {HTMLInputElement} */ (part("token"));
  part("ask-title").textContent = title;
  part("why").textContent = why;
  part("forget").hidden = !nodes.token;
  part("forget").onclick = () => {
    // Drafts go, too, and the reload removes all that was read with the token.
    forgetDrafts();
    sessionStorage.clear();
    location.reload();
  };
  part("ask-cancel").onclick = () => dialog.close();
  dialog.onsubmit = () => {
    rights = undefined;
    part("unchecked")?.remove();
    nodes.setToken(field.value.trim());
    field.value = "";
  };
  if (!dialog.open) dialog.showModal();
}
