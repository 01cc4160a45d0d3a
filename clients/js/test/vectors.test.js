// Parts that need no node: the codec against the node's own frames, error codes and addresses.

import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";

import { outcome } from "../src/errors.js";
import { AddressBook } from "../src/address-book.js";
import { decode } from "../src/decode.js";
import { encode } from "../src/encode.js";
import { Route, addresses } from "../src/route.js";
import { prefixEnd } from "../src/wire.js";

const rows = JSON.parse(readFileSync(new URL("../../vectors.json", import.meta.url), "utf8"));

const fromHex = (hex) => Uint8Array.from(hex.match(/../g) ?? [], (pair) => parseInt(pair, 16));

/** The vectors' JSON as the values that it stands for. */
function fromJson(value) {
  if (Array.isArray(value)) return value.map(fromJson);
  if (value === null || typeof value !== "object") return value;
  if ("bytes" in value) return fromHex(value.bytes);
  if ("integer" in value) return BigInt(value.integer);
  const fields = Object.entries(value).map(([name, item]) => [name, fromJson(item)]);
  return Object.assign(Object.create(null), Object.fromEntries(fields));
}

test("each frame is encoded and decoded as the node does it", () => {
  assert.ok(rows.length >= 150);
  for (const { hex, says } of rows) {
    assert.equal(Buffer.from(encode(fromJson(says))).toString("hex"), hex);
    assert.deepEqual(decode(fromHex(hex + hex)), [fromJson(says), fromJson(says)]);
  }
});

test("each error code has its outcome, and a new code means unknown", () => {
  const refusals = rows.filter(({ says }) => says[1].error);
  assert.ok(refusals.length > 20);
  for (const { says, outcome: wanted } of refusals) {
    assert.equal(outcome(says[1].error.code), wanted);
  }
  assert.equal(outcome("of_tomorrow"), "unknown");
});

test("an invalid address is refused before anything is dialled", () => {
  for (const wrong of ["", "localhost", "a:0", "a:70000", "a b:1", "http://", ["a:1", "b"]]) {
    assert.throws(() => addresses(wrong), /host:port/);
  }
});

test("a URL without a port means the port of its scheme", () => {
  const { found } = addresses("https://a/below,http://[::1],wss://b:7");
  assert.deepEqual(found, ["a:443/below", "[::1]:80", "b:7"]);
});

test("each address is tried before there is a pause, and each leader that is named", () => {
  const route = new Route(new AddressBook(addresses(" a:1, ws://b:2/,").found));
  assert.deepEqual([route.next(), route.pause(true), route.next()], ["a:1", 0, "b:2"]);
  assert.ok(route.pause(true) > 0);
  route.hint("c:3");
  assert.deepEqual([route.pause(false), route.next()], [0, "c:3"]);
  route.hint("c:3");
  assert.ok(route.pause(false) > 0, "two nodes may name each other for as long as they elect one");
});

test("the key after a prefix", () => {
  assert.deepEqual(prefixEnd(fromHex("61ffff")), fromHex("62"));
  assert.equal(prefixEnd(fromHex("ff")), undefined);
});

test("long values are whole, and what is cut short is refused", () => {
  const long = new Uint8Array(70_000).fill(7);
  const many = Array.from({ length: 70_000 }, (_, index) => index);
  const values = [long, many, "x".repeat(70_000)];
  assert.deepEqual(decode(encode(values)), [values]);
  assert.throws(() => decode(encode([long]).slice(0, 100)), RangeError);
  assert.throws(() => encode(1.5), TypeError);
});
