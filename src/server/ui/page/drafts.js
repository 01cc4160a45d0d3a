// Text that the user has typed and not written. The tab keeps it, also across a reload.

import { decoded, encoded } from "./key-address.js";

/** @typedef {import("./key-store.js").Seen} Seen */
/** @typedef {{modRevision: number, value: string}} Saved A key with its value percent-encoded. */
/**
 * @typedef {object} Clash A conflict that is not settled yet.
 * @property {string} id the percent-encoded key
 * @property {Saved | null} current
 * @property {string} cause
 */
/**
 * @typedef {object} Draft
 * @property {string} name the name typed for a new key
 * @property {string} text
 * @property {string} form the form that `text` is in
 * @property {Saved | null} seen the key when editing began
 * @property {Clash} [clash]
 */

/** @param {Seen | null} seen */
export const saved = (seen) =>
  seen && { modRevision: seen.modRevision, value: encoded(seen.value) };
/** @param {Saved | null} kept */
export const restored = (kept) => kept && { ...kept, value: decoded(kept.value) };

/** By percent-encoded key; the empty one is the new key. @type {Map<string, Draft>} */
export const drafts = new Map(JSON.parse(sessionStorage.getItem("drafts") ?? "[]"));

/** How long saving waits for more typing. A large draft takes too long to save for each letter. */
const PAUSE_MS = 500;
let timer = 0;

/** @param {string} id @param {Draft | undefined} draft */
export function setDraft(id, draft) {
  if (draft) drafts.set(id, draft);
  else drafts.delete(id);
  clearTimeout(timer);
  if (draft) timer = setTimeout(save, PAUSE_MS);
  else save();
}

/**
 * The user's own change is not a conflict, so a draft that began with its old value goes on from
 * its new one.
 * @param {import("./key-store.js").Change} change
 */
export function rebaseDraft({ key, before, after }) {
  const draft = drafts.get(encoded(key));
  if (!draft || draft.seen?.modRevision !== before?.modRevision) return;
  setDraft(encoded(key), { ...draft, seen: saved(after), clash: undefined });
}

export function forgetDrafts() {
  drafts.clear();
}

function save() {
  try {
    sessionStorage.setItem("drafts", JSON.stringify([...drafts]));
  } catch {
    // The storage is full. The drafts stay in memory, and older ones must not come back.
    sessionStorage.removeItem("drafts");
  }
}

addEventListener("beforeunload", (event) => {
  if (drafts.size === 0) return;
  save();
  event.preventDefault();
});
