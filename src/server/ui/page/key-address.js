// The addresses of the Keys view: #keys/config/ is a folder, and #keys/config/app.json a key.
//
// Keys are bytes, so they are percent-encoded byte by byte. Options follow a question mark.

import { asBytes, sameBytes } from "./client/wire.js";

/**
 * @typedef {object} Place What the view shows.
 * @property {Uint8Array} folder the prefix of the listed keys
 * @property {string} find the text that their names must contain
 * @property {boolean} isFlat whether the list leaves out folders
 * @property {Uint8Array} [key] the open key
 * @property {string} form how its value is shown
 * @property {"value" | "history" | "new"} pane
 */

export const SLASH = 47;
export const FORMS = ["auto", "text", "json", "hex"];

/** @param {number} byte */
const percent = (byte) => `%${byte.toString(16).toUpperCase().padStart(2, "0")}`;

/** @param {Uint8Array} bytes */
export function encoded(bytes) {
  const text = Array.from(bytes, (byte) => String.fromCharCode(byte)).join("");
  // Chat programs take a final dot for the end of the sentence.
  return text.replace(/[^\w./-]|\.$/g, (character) => percent(character.charCodeAt(0)));
}

/** A percent sign without two digits stands for itself. @param {string} text */
export function decoded(text) {
  const parts = text.split(/%([\da-f]{2})/i);
  return Uint8Array.from(
    parts.flatMap((part, index) => (index % 2 ? [parseInt(part, 16)] : [...asBytes(part)])),
  );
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
  const pane = key && options.has("history") ? "history" : "value";
  return {
    folder: options.get("in") ?? folderOf(decoded(path)),
    find: new TextDecoder().decode(options.get("find")),
    isFlat: options.has("list"),
    key,
    form: FORMS.find((form) => options.has(form)) ?? "auto",
    pane: isNew ? "new" : pane,
  };
}
