// The addresses of the Keys view: #keys/config/ is a folder, and #keys/config/app.json a key.
//
// Keys are bytes, so they are percent-encoded byte by byte. Options follow a question mark.

import { asBytes, sameBytes } from "./client/wire.js";
import { bytewise } from "./values.js";

/**
 * @typedef {object} Place What the view shows.
 * @property {Uint8Array} folder the prefix of the listed keys
 * @property {string} find the text that their names must contain
 * @property {boolean} isFlat whether the list leaves out folders
 * @property {Uint8Array} [key] the open key
 * @property {string} form how its value is shown
 * @property {"value" | "history" | "new" | "delete"} pane
 */

export const SLASH = 47;
export const FORMS = ["auto", "text", "json", "hex"];

const PERCENTS = Array.from({ length: 256 }, (_, byte) =>
  `%${byte.toString(16).padStart(2, "0")}`.toUpperCase(),
);

/** @param {Uint8Array} bytes */
export function encoded(bytes) {
  // Chat programs take a final dot for the end of the sentence.
  return bytewise(bytes).replace(/[^\w./-]|\.$/g, (byte) => PERCENTS[byte.charCodeAt(0)]);
}

/** A percent sign without two digits stands for itself. @param {string} text */
export function decoded(text) {
  const byteOf = (/** @type {string} */ code) => String.fromCharCode(parseInt(code.slice(1), 16));
  const bytes = bytewise(asBytes(text)).replace(/%[\da-f]{2}/gi, byteOf);
  return new Uint8Array(bytes.length).map((_, at) => bytes.charCodeAt(at));
}

/** The key up to its last slash. @param {Uint8Array} key */
export const folderOf = (key) => key.slice(0, key.lastIndexOf(SLASH) + 1);

/** @param {Place} place */
export function addressOf({ folder, find, isFlat, key, form, pane }) {
  // A final slash means a folder, so a slash at the end of a key is encoded.
  const path = key ? encoded(key).replace(/\/$/, "%2F") : encoded(folderOf(folder));
  const options = [
    !sameBytes(folder, folderOf(key ?? folder)) && `in=${encoded(folder)}`,
    find && `find=${encoded(asBytes(find))}`,
    isFlat && "list",
    form !== "auto" && form,
    pane !== "value" && pane,
  ];
  const query = options.filter(Boolean).join("&");
  return `#keys${path && "/"}${path}${query && "?"}${query}`;
}

/**
 * @param {string} address
 * @returns {Place}
 */
export function placeOf(address) {
  const [, path = "", query = ""] = /^#keys\/?([^?]*)\??(.*)/.exec(address) ?? [];
  const options = new Map(
    query.split("&").map((option) => {
      const [name, ...value] = option.split("=");
      return [name, decoded(value.join("="))];
    }),
  );
  const isNew = options.has("new");
  const key = isNew || path === "" || path.endsWith("/") ? undefined : decoded(path);
  const other = key ? "history" : "delete";
  const pane = options.has(other) ? other : "value";
  return {
    folder: options.get("in") ?? folderOf(decoded(path)),
    find: new TextDecoder().decode(options.get("find")),
    isFlat: options.has("list"),
    key,
    form: FORMS.find((form) => options.has(form)) ?? "auto",
    pane: isNew ? "new" : pane,
  };
}
