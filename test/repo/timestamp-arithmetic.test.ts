/** Checks that only `version-role.ts` derives a meaning from the parity of a timestamp, or from a small offset. */
import { readdirSync, readFileSync } from "node:fs";
import { expect, test } from "vitest";
import { codeOf } from "./conventions.ts";

const TIME = String.raw`\b(?:\w*[tT]imestamp|time|signedAt|newest)\b(?: \?\? \w+)?\)*`;
const ARITHMETIC = new RegExp(
  [
    String.raw`${TIME}\s*(?:%\s*2|[&|^]\s*1|[-+]=?\s*[1-4])(?![\w.])`,
    String.raw`${TIME} - [\w.?]*${TIME} (?:[=!]==|[<>]=?) [1-4](?![\w.])`,
    String.raw`\b[1-4] \+ [\w.?]*${TIME}`,
    String.raw`\w_OFFSET_MS\b`,
  ].join("|"),
);

test("no other file of the product computes with the timestamp of a version", () => {
  const files = ["kernel", "adapters"]
    .flatMap((root) =>
      readdirSync(root, { recursive: true, encoding: "utf8" }).map((name) => `${root}/${name}`),
    )
    .filter((path) => path.endsWith(".ts") && ARITHMETIC.test(codeOf(readFileSync(path, "utf8"))));
  expect(files).toEqual(["kernel/reconciliation/version-role.ts"]);
});

test.each([
  "time % 2 === 1",
  "(first?.timestamp ?? timestamp) % 2",
  "version.timestamp & 1",
  "signed.timestamp + 3",
  "1 + before.timestamp",
  "a.timestamp - b.timestamp === 1",
  "at - ROLLBACK_OFFSET_MS",
])("the check detects `%s`", (code) => {
  expect(code).toMatch(ARITHMETIC);
});
