import { expect, test } from "vitest";
import { createPatternMatcher } from "../../../../../kernel/storage/source/exclusions.ts";

test.each([
  ["*.map", "/js/", "app.map", true],
  ["*.map", "/js/", "app.js", false],
  ["cache/*", "/cache/", "page", true],
  ["cache/*", "/js/", "page", false],
  ["cache/", "/", "cache", false],
])("decides whether %s matches the file %s%s", (pattern, directory, name, expected) => {
  const matches = createPatternMatcher(pattern, { directory: "/", outerPath: "" }, (path) => path);
  expect(matches(directory, name, false)).toBe(expected);
});
