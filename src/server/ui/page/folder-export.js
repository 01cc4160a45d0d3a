// Saves a folder's keys at one revision, in the format of `quorate export`.

import { counted, countOf, element } from "./draw.js";
import { fileName, save } from "./files.js";
import { readableParts } from "./listing.js";
import { asText, keyName } from "./values.js";

/** @param {import("./keys.js").Keys} keys @param {Uint8Array} folder */
export async function exportFolder({ store, changes, prefixes }, folder) {
  /** @type {Blob[]} */
  const parts = [];
  let count = 0;
  let leased = 0;
  const reading = store.scan(readableParts(folder, prefixes), "values", (entries) => {
    // A browser can move blobs out of memory.
    parts.push(new Blob(entries.map(lineOf)));
    count += entries.length;
    leased += entries.filter((entry) => entry.lease).length;
  });
  try {
    const what = folder.length > 0 ? keyName(folder) : "all keys";
    const revision = await changes.during(["Exporting ", what], reading);
    const name = `${fileName(folder)}-${revision}.jsonl`;
    save(name, parts);
    const done = `Exported ${countOf(count, "key")} at revision ${counted(revision)}`;
    const lost = leased ? ` Leases are left out: ${countOf(leased, "key")} will not expire.` : "";
    const command = element("code", {}, `quorate import ${name}`);
    changes.note(`${done}. To load the file: `, command, ".", lost);
  } catch (error) {
    changes.fail(error);
  }
}

/** @param {{key: Uint8Array, value: Uint8Array}} entry */
const lineOf = ({ key, value }) => `{${field("key", key)},${field("value", value)}}\n`;

/** @param {string} name @param {Uint8Array} bytes */
function field(name, bytes) {
  const text = asText(bytes);
  if (text !== undefined) return `"${name}":${JSON.stringify(text)}`;
  return `"${name}_base64":"${bytes.toBase64()}"`;
}
