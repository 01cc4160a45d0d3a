// Saves and opens files on the user's machine.

import { element } from "./draw.js";
import { button } from "./key-parts.js";
import { notify } from "./notice.js";

/** @typedef {{name: string, bytes: Uint8Array}} Upload */

/** No node accepts a larger value, whatever its settings. */
const LARGEST_BYTES = 64 << 20;
/** How long the browser gets to begin saving. */
const SAVING_MS = 60_000;

/** A name that is harmless in any file system. @param {Uint8Array} key */
export const fileName = (key) =>
  new TextDecoder()
    .decode(key)
    .replace(/[^\p{L}\p{N}._-]+/gu, "-")
    .slice(-100)
    .replace(/^[.-]+|[.-]+$/g, "") || "keys";

/** @param {string} name @param {BlobPart[]} parts */
export function save(name, parts) {
  // With this type, a browser never runs the file as a page.
  const href = URL.createObjectURL(new Blob(parts, { type: "application/octet-stream" }));
  element("a", { href, download: name }).click();
  setTimeout(() => URL.revokeObjectURL(href), SAVING_MS);
}

/** @param {() => {key: Uint8Array, value: Uint8Array}} entry */
export function downloadButton(entry) {
  const download = () => {
    const { key, value } = entry();
    save(fileName(key.slice(key.lastIndexOf(47) + 1)), [value.slice()]);
  };
  return button("Download", download, { class: "quiet" });
}

/** @param {(upload: Upload) => void} use */
export function uploadButton(use) {
  const read = async () => {
    const file = input.files?.[0];
    if (!file) return;
    try {
      if (file.size > LARGEST_BYTES) throw new Error("The file is too large for a value.");
      use({ name: file.name, bytes: new Uint8Array(await file.arrayBuffer()) });
    } catch (error) {
      notify(/** @type {Error} */ (error).message, "bad");
    }
    input.value = "";
  };
  const input = /** @type {HTMLInputElement} */ (
    element("input", { type: "file", hidden: true, change: read })
  );
  return element(
    "span",
    {},
    button("Upload", () => input.click()),
    input,
  );
}
