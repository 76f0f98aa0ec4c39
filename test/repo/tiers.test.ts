/** Checks that each test is in the tier that its author intended. */
import { readFileSync } from "node:fs";
import { expect, test } from "vitest";
import { classifyTestFile, listTestFiles, TAGS } from "../support/tiers.ts";

const tagged = (comment: string, tag: string) => `${comment} @module-tag ${tag}\n`;

test.each([
  ["test/unit/kernel/gossip/a.story", "", "quick"],
  ["test/unit/kernel/gossip/a.story", tagged("//", "ci"), "ci"],
  ["test/integration/e2e/a.test.ts", "", "full"],
  ["test/integration/e2e/a.test.ts", tagged(" *", "slow"), "full"],
  ["test/integration/e2e/a.test.ts", tagged("/**", "quick"), "quick"],
  ["test/new-directory/a.test.ts", "", "ci"],
])("puts %s with the header %j into the tier %s", (path, text, tier) => {
  expect(classifyTestFile(path, text).tier).toBe(tier);
});

test("every tag of a file is declared", () => {
  const used = new Set(listTestFiles().flatMap(({ tags }) => tags));
  expect(used).toEqual(new Set(TAGS.map(({ name }) => name)));
});

test("only files of the tier `ci` leave single tests to test:full, because the tag has no effect elsewhere", () => {
  const misplaced = listTestFiles().filter(
    ({ path, tier }) => tier !== "ci" && /\btags: "full"/.test(readFileSync(path, "utf8")),
  );
  expect(misplaced.map(({ path }) => path)).toEqual([]);
});
