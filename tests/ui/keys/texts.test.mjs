// The editor's work on texts, tried with seeded random inputs.

import assert from "node:assert/strict";
import test from "node:test";

import { EditableText } from "../../../src/server/ui/page/editable-text.js";
import { firstMistake } from "../../../src/server/ui/page/json.js";
import { matchLines } from "../../../src/server/ui/page/line-matches.js";
import { merged } from "../../../src/server/ui/page/merge.js";
import { comparedTexts } from "../../../src/server/ui/page/values.js";

let seed = 1;
/** @param {number} below */
const random = (below) => (seed = (seed * 48271) % 2147483647) % below;
/** @template T @param {ArrayLike<T>} choices */
const oneOf = (choices) => choices[random(choices.length)];
/** @param {ArrayLike<string>} parts */
const some = (parts) => Array.from({ length: random(10) }, () => oneOf(parts));

/** @param {string} name @param {number} count @param {() => void} trial */
function trials(name, count, trial) {
  test(name, () => {
    seed = 1;
    for (let done = 0; done < count; done += 1) trial();
  });
}

/** @param {number} depth @returns {any} */
function anyValue(depth) {
  if (depth > 0 && random(2) === 0) return container(depth - 1, random(4));
  return oneOf([1, -2.5, true, null, "", "a, b", '}{"\\', "é: ["]);
}

/** @param {number} depth @param {number} length */
function container(depth, length) {
  const values = Array.from({ length }, () => anyValue(depth));
  return random(2) ? values : Object.fromEntries(values.map((it) => [`k${random(1e6)}`, it]));
}

/** Adds, replaces or removes one member, at any depth. @param {any} value @returns {any} */
function edited(value) {
  const entries = Object.entries(value);
  const at = random(entries.length + 1);
  const [name, inner] = entries[at] ?? [];
  if (inner instanceof Object && random(3) > 0) entries[at] = [String(name), edited(inner)];
  else if (entries.length > 1 && random(4) === 0) entries.splice(at, 1);
  else entries.splice(at, random(2), [`n${random(1e6)}`, anyValue(2)]);
  return Array.isArray(value) ? entries.map(([, it]) => it) : Object.fromEntries(entries);
}

/** @type {((value: unknown) => string)[]} */
const LAYOUTS = [
  (value) => JSON.stringify(value),
  (value) => JSON.stringify(value, null, 4),
  (value) => `${JSON.stringify(value, null, 2)}\n`,
  (value) => `\uFEFF${JSON.stringify(value, null, "\t").replaceAll("\n", "\r\n")}\r\n`,
];

/** @param {string} stored @param {string} written @param {string} form */
const compared = (stored, written, form) =>
  comparedTexts(Buffer.from(stored), Buffer.from(written), form);

trials("edited JSON is stored as its author would have laid it out", 3000, () => {
  const before = { first: 0, rest: container(3, 1 + random(3)) };
  const after = edited(edited(before));
  const layout = oneOf(LAYOUTS);
  const written = new EditableText(layout(before), "json").toStore(JSON.stringify(after, null, 2));
  assert.equal(written, layout(after));
});

/** JSON with spaces and line breaks anywhere. @param {unknown} value @returns {string} */
function untidy(value) {
  if (!(value instanceof Object)) return JSON.stringify(value);
  const gap = () => oneOf(["", "", " ", "\n", "\r\n\t", "\n\n    "]);
  const isArray = Array.isArray(value);
  const members = Object.entries(value).map(
    ([name, it]) => gap() + (isArray ? "" : `"${name}"${gap()}:${gap()}`) + untidy(it) + gap(),
  );
  return isArray ? `[${members}]` : `{${members}}`;
}

trials("in any layout, the comparison shows the bytes that are written", 3000, () => {
  const [kept, rest] = [untidy(container(2, 2)), container(3, 2)];
  const stored = `{\n"kept":${kept},"rest":${untidy(rest)}}`;
  const after = { kept: JSON.parse(kept), rest: edited(rest) };
  const form = oneOf(["json", "auto", "text"]);
  const written = new EditableText(stored, form).toStore(JSON.stringify(after, null, 2));
  assert.equal(JSON.stringify(JSON.parse(written)), JSON.stringify(after));
  assert.deepEqual(compared(stored, written, form).texts, [stored, written]);
  if (form === "json") assert.ok(written.startsWith(`{\n"kept":${kept},"rest":`), written);
});

trials("plain text is stored with the lines that were typed", 3000, () => {
  const stored = some(["a", "b", "\n", "\r\n", "\r"]).join("");
  const typed = some("ab\n").join("");
  const written = new EditableText(stored, "auto").toStore(typed);
  assert.equal(new EditableText(written, "auto").shown, typed);
  assert.deepEqual(compared(stored, written, "auto").texts, [stored, written]);
});

test("a comparison of indented JSON says if the layout changes", () => {
  const [one, several] = ['{"a":1}', '{\n  "a": 2\n}'];
  assert.match(compared(one, several, "json").note, /^stored on several lines/);
  assert.match(compared(several, one, "auto").note, /^stored on one line/);
  assert.equal(compared(one, '{"a":2}', "json").note, "");
});

test("edits of different lines are combined, and others say why not", () => {
  const lines = (/** @type {string} */ words) => words.replaceAll(" ", "\n");
  for (const [base, mine, theirs, text] of [
    ["a b c d", "a x c d", "a b c y", "a x c y"],
    ["a b c d", "b c d", "a b c d e", "b c d e"],
    ["a b c", "a x c", "a b y", "a x y"],
    ["a b c", "a x y", "a x c", "a x y"],
    ["a b c", "a c", "a b y", "a y"],
    ["a", "a x", "a y", "a y x"],
    ["a ", "a x", "a y", "a y x"],
    ["a ", "a x ", "a x y ", "a x y "],
    ['{ "a":1 }', '{ "a":1, "x":2 }', '{ "a":1, "y":3 }', '{ "a":1, "y":3, "x":2 }'],
    ['{ "a":1 }', '{ "a":2 }', '{ "a":1, "y":3 }', '{ "a":2, "y":3 }'],
  ]) {
    assert.deepEqual(merged(lines(base), lines(mine), lines(theirs)), { text: lines(text) });
  }
  for (const [base, mine, theirs, obstacle] of [
    ["a b c d", "a x c d", "a y c d", "you both changed line 2"],
    ["a b c", "a c", "a y c", "you both changed line 2"],
    ["{ }", '{ "x":2 }', '{ "x":3 }', "you both added a member of the same name"],
    ["[ 1 ]", "[ 2, 1 ]", '{ "a":1 }', "the result would not be valid JSON"],
  ]) {
    assert.deepEqual(merged(lines(base), lines(mine), lines(theirs)), { obstacle });
  }
});

trials("two edits of different members of JSON are both kept", 1000, () => {
  const [one, other] = [{ a: 1, b: anyValue(0) }, { c: 2, d: anyValue(0) }];
  const [mine, theirs] = [edited(one), edited(other)];
  const text = (/** @type {object} */ first, /** @type {object} */ second) =>
    JSON.stringify({ first, second }, null, 2);
  const result = merged(text(one, other), text(mine, other), text(one, theirs));
  assert.deepEqual(result, { text: text(mine, theirs) });
});

/** The slow and simple reference. @param {string[]} a @param {string[]} b */
function longestCommon(a, b) {
  let above = Array(b.length + 1).fill(0);
  for (const x of a) {
    const row = [0];
    b.forEach((y, at) => row.push(x === y ? above[at] + 1 : Math.max(above[at + 1], row[at])));
    above = row;
  }
  return above.at(-1);
}

/** Counts the matches, and checks their order. @param {string[]} a @param {string[]} b */
function matched(a, b) {
  const pairs = [...matchLines(a, b).entries()].filter(([, x]) => x >= 0);
  assert.ok(pairs.every(([y, x], at) => a[x] === b[y] && x > (pairs[at - 1]?.[1] ?? -1)));
  return pairs.length;
}

trials("a comparison finds the most common lines", 20_000, () => {
  const [a, b] = [some("abc"), some("abc")];
  assert.equal(matched(a, b), longestCommon(a, b), `${a} and ${b}`);
});

test("so does one of very many changes", () => {
  const many = Array.from({ length: 50_000 }, (_, at) => `${at}`);
  const changed = many.map((line, at) => (at % 10 ? line : "x"));
  assert.equal(matched(many, changed), 45_000);
});

trials("a mistake is found in exactly the texts that are not JSON", 20_000, () => {
  const text = some([..."{}[]:,1-\" \n\\", '"a"', '"a":', "true", "01"]).join("");
  (firstMistake(text) ? assert.throws : assert.doesNotThrow)(() => JSON.parse(text), Error, text);
});
