// Combines two edits of one text, if they changed different lines.

import { matchLines } from "./line-matches.js";

/**
 * Returns undefined if the edits differ in the same or in adjacent lines.
 * @param {string} base
 * @param {string} one
 * @param {string} other
 */
export function merged(base, one, other) {
  const texts = [base, one, other].map((text) => text.split("\n"));
  const [inOne, inOther] = [texts[1], texts[2]].map(
    (lines) => new Map(Array.from(matchLines(texts[0], lines), (match, at) => [match, at])),
  );
  /** The places of each line that all three texts have, and then their ends. */
  const shared = texts[0]
    .map((_, at) => [at, inOne.get(at) ?? -1, inOther.get(at) ?? -1])
    .filter((places) => !places.includes(-1))
    .concat([texts.map((lines) => lines.length)]);
  let starts = [0, 0, 0];
  let result = "";
  for (const places of shared) {
    const between = texts.map((lines, at) => lines.slice(starts[at], places[at]));
    const [was, ones, others] = between.map((lines) => lines.map((line) => `${line}\n`).join(""));
    if (ones !== was && others !== was && ones !== others) return undefined;
    result += ones === was ? others : ones;
    if (places[0] < texts[0].length) result += `${texts[0][places[0]]}\n`;
    starts = places.map((place) => place + 1);
  }
  return result.slice(0, -1);
}
