// Recognizes the values that Kubernetes stores.
//
// The prefix is `protoEncodingPrefix` in apimachinery:pkg/runtime/serializer/protobuf/protobuf.go.
// The message after it is `Unknown` in apimachinery:pkg/runtime/generated.proto.

import { asText } from "./values.js";

/** @typedef {Record<string, unknown>} Facts What a value says about itself, by label. */

/** @param {Uint8Array} bytes */
const beginning = (bytes) => String.fromCharCode(...bytes.subarray(0, 200));

/**
 * Describes a Kubernetes value. Undefined if it is damaged or not from Kubernetes.
 * @param {Uint8Array} value
 */
export function factsOf(value) {
  const head = beginning(value);
  const [, provider, key] = /^k8s:enc:(\w+):v\d+:([!-9;-~]+):/.exec(head) ?? [];
  if (provider) return /** @type {Facts} */ ({ "encrypted by": provider, "key name": key });
  try {
    return head.startsWith("k8s\0") ? ofEnvelope(value.subarray(4)) : ofJson(value);
  } catch {
    return undefined;
  }
}

/**
 * Whether a value is a Secret. Also checks the key and the first bytes, to hide a damaged Secret.
 * @param {Uint8Array} key
 * @param {Uint8Array} value
 */
export function isSecret(key, value) {
  const head = beginning(value);
  if (beginning(key).startsWith("/registry/secrets/")) return true;
  return (head.startsWith("k8s\0") && head.includes("\x06Secret")) || isOfKindSecret(value);
}

/** @param {Uint8Array} value */
const isOfKindSecret = (value) => factsOf(value)?.kind === "Secret";

/** Custom resources are JSON. @param {Uint8Array} value @returns {Facts | undefined} */
function ofJson(value) {
  const { kind, apiVersion, metadata } = JSON.parse(asText(value) ?? "");
  if (typeof kind !== "string" || typeof apiVersion !== "string") return undefined;
  return { kind, "API version": apiVersion, namespace: metadata?.namespace, name: metadata?.name };
}

/** @param {Uint8Array} bytes @returns {Facts | undefined} */
function ofEnvelope(bytes) {
  const envelope = fields(bytes);
  const type = fields(envelope.get(1));
  const metadata = fields(fields(envelope.get(2)).get(1));
  const [version, kind, namespace, name] = [
    ...[type.get(1), type.get(2)],
    ...[metadata.get(3), metadata.get(1)],
  ].map((field) => field && asText(field));
  return kind && version ? { kind, "API version": version, namespace, name } : undefined;
}

/** A protobuf message's strings and messages, by number. Throws if it is damaged. */
function fields(/** @type {Uint8Array} */ bytes = new Uint8Array()) {
  /** @type {Map<number, Uint8Array>} */
  const found = new Map();
  let at = 0;
  const varint = () => {
    let number = 0;
    for (let shift = 0; shift < 70 && at < bytes.length; shift += 7) {
      number += (bytes[at] & 127) * 2 ** shift;
      if (bytes[at++] < 128) return number;
    }
    throw new Error("A number does not end.");
  };
  while (at < bytes.length) {
    const tag = varint();
    const type = tag % 8;
    if (type === 0) varint();
    const length = type === 2 ? varint() : { 0: 0, 1: 8, 5: 4 }[type];
    if (length === undefined || at + length > bytes.length) throw new Error("A field is damaged.");
    if (type === 2) found.set(Math.floor(tag / 8), bytes.subarray(at, at + length));
    at += length;
  }
  return found;
}
