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
  // One page after the other, since each of its leases takes a request.
  let writing = Promise.resolve();
  const scanning = store.scan(readableParts(folder, prefixes), (entries) => {
    count += entries.length;
    writing = writing.then(async () => {
      const lines = [];
      for (const entry of entries) lines.push(await lineOf(store, entry));
      // A browser can move blobs out of memory.
      parts.push(new Blob(lines));
    });
  });
  const reading = scanning.then((revision) => writing.then(() => revision));
  try {
    const what = folder.length > 0 ? keyName(folder) : "all keys";
    const revision = await changes.during(["Exporting ", what], reading);
    const name = `${fileName(folder)}-${revision}.jsonl`;
    save(name, parts);
    const done = `Exported ${countOf(count, "key")} at revision ${counted(revision)}`;
    const command = element("code", {}, `quorate import ${name}`);
    changes.note(`${done}. To load the file: `, command, ".");
  } catch (error) {
    changes.fail(error);
  }
}

/**
 * @param {import("./key-store.js").KeyStore} store
 * @param {{key: Uint8Array, value: Uint8Array, lease?: number}} entry
 */
async function lineOf(store, { key, value, lease }) {
  const fields = `${field("key", key)},${field("value", value)}`;
  if (!lease) return `{${fields}}\n`;
  const left = await store.leaseLeftMs(lease).catch(() => 0);
  // An import leaves out a key whose lease has no known time, and says so.
  if (!left) return `{${fields},"lease":${lease}}\n`;
  return `{${fields},"ttl_ms":${left},"expires_ms":${Date.now() + left}}\n`;
}

/** @param {string} name @param {Uint8Array} bytes */
function field(name, bytes) {
  const text = asText(bytes);
  if (text !== undefined) return `"${name}":${JSON.stringify(text)}`;
  return `"${name}_base64":"${bytes.toBase64()}"`;
}
