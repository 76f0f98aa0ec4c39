/** Checks that every case in the catalogue of bad inputs has a test, or is withdrawn with a reason. */
import { readdirSync, readFileSync } from "node:fs";
import { expect, test } from "vitest";
import { ALL_CASE_IDS, TESTED_ELSEWHERE, CASE_SECTIONS, WITHDRAWN_CASES } from "./case-catalog.ts";

const DIRECTORY = "test/integration/bad-input";
const texts = readdirSync(DIRECTORY)
  .filter((file) => file.endsWith(".test.ts") && file !== "case-coverage.test.ts")
  .map((file) => readFileSync(`${DIRECTORY}/${file}`, "utf8"));

/** The case IDs that appear at the start of a test title or table row in this directory. A title may list several. */
const testedHere = new Set(
  texts.flatMap((text) =>
    Array.from(text.matchAll(/["`]((?:B[A-Z]\d+ ?)+)/g), ([, ids = ""]) => ids.trim().split(" ")).flat(),
  ),
);
for (const text of texts)
  for (const [id] of text.matchAll(/(?<=and )B[A-Z]\d+(?= with)/g)) testedHere.add(id);
const tested = new Set([...testedHere, ...TESTED_ELSEWHERE.map(([id]) => id)]);

test("the catalogue lists 163 distinct bad-input cases", () => {
  expect(ALL_CASE_IDS.length).toBe(163);
  expect(new Set(ALL_CASE_IDS).size).toBe(163);
});

test("every case in the bad-input catalogue has a test or is listed in WITHDRAWN_CASES", () => {
  expect(ALL_CASE_IDS.filter((id) => !tested.has(id) && WITHDRAWN_CASES[id] === undefined)).toEqual([]);
});

test("every case ID that a bad-input test uses is in the catalogue", () => {
  const known = new Set(ALL_CASE_IDS);
  const usedIds = [...tested, ...Object.keys(WITHDRAWN_CASES)];
  expect(usedIds.filter((id) => !known.has(id))).toEqual([]);
});

test("every TESTED_ELSEWHERE entry quotes text that exists in the test file that it names", () => {
  for (const [id, file, text] of TESTED_ELSEWHERE)
    expect([id, text, readFileSync(file, "utf8").includes(text)]).toEqual([id, text, true]);
});

test("each section of the bad-input catalogue still has the expected number of tested cases", () => {
  const counts = Object.keys(CASE_SECTIONS).map((section) => [
    section,
    ALL_CASE_IDS.filter((id) => id.startsWith(section) && tested.has(id)).length,
  ]);
  expect(Object.fromEntries(counts)).toEqual({
    BI: 30,
    BC: 28,
    BG: 17,
    BH: 12,
    BY: 15,
    BK: 11,
    BL: 9,
    BP: 7,
    BS: 14,
    BF: 14,
    BE: 6,
  });
});
