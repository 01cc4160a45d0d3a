// Text that the user has typed and not written. The tab keeps it, also across a reload.

/**
 * @typedef {object} Draft
 * @property {string} name the name typed for a new key
 * @property {string} text
 * @property {string} form the form that `text` is in
 * @property {{modRevision: number, value: string} | null} seen the key when editing began, with
 *   its value percent-encoded
 */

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
