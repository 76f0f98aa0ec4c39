/** Checks which scripts the playground refuses, and that its page documents the same limits. */
import { readFileSync } from "node:fs";
import { expect, test } from "vitest";
import { ALLOWED_VERBS, checkScript, LIMITS } from "../../../sim/playground/limits.ts";

const upload = (options: string): string => `upload c1 /site/current #1 ${options} to n1\n`;

function reasonOf(text: string): string | null {
  const checked = checkScript(text);
  return checked.ok ? null : checked.reason;
}

test.each([
  ["8001 characters", "/".repeat(8_000), "/".repeat(8_001)],
  ["7 servers", "cluster 6", "cluster 7"],
  ["7 servers", "cluster 5\njoin n6 peers=n1", "cluster 6\nwhen n1 running join n7 peers=n1"],
  ["21 uploads", upload("").repeat(20), upload("").repeat(21)],
  ["51 files in one upload", upload("files=50"), `when n1 running ${upload("files=51")}`],
  ["200001 bytes in one file", upload("files=0 bytes=200000"), upload("files=0 bytes=200001")],
  [
    "60000000 bytes in all",
    upload("files=50 bytes=200000").repeat(5),
    upload("files=50 bytes=200000").repeat(6),
  ],
  ["601 simulated seconds", "run until 600s", "at 600001ms heal"],
  ["601 simulated seconds", "finally +600s expect * no problem *", "finally +601s expect * no problem *"],
])("accepts a script at the limit, and refuses one that needs %s", (amount, accepted, refused) => {
  expect(reasonOf(accepted)).toBeNull();
  expect(reasonOf(refused)).toContain(`The script needs ${amount}, but the playground allows`);
});

test.each([
  ["sync c1 /site/a #1 paths=1000 to n1", "does not run the verb sync"],
  ["when n1 running change c1 /site/current #1 bytes=100000000 to n1", "does not run the verb change"],
  ["cluster 3 beside=1000", "allows only the cluster options"],
  ["cluster 3 scrubEveryMs=1000 scrubBlocks=1", "allows only the cluster options"],
  ["upload c1 /site/other #1 to n1", "shows only uploads to /site/current"],
  ["join c1 peers=n1", "needs servers named n1 to n9"],
  ["upload n7 /site/current #1 to n1", "clients named c1 to c99"],
  ["seed 1\ncrsh n1", "Line 2: crsh is not a verb: did you mean crash?"],
])("refuses the script `%s`", (text, reason) => {
  expect(reasonOf(text)).toContain(reason);
});

test("shortens a syntax error that quotes a long word", () => {
  expect(reasonOf("x".repeat(7_000))).toMatch(/^Line 1: x{200}$/);
});

test("the playground's page lists every limit and every allowed verb", () => {
  const [, section = ""] = readFileSync("docs/playground.md", "utf8").split("\n## Limits\n");
  const values = Array.from(section.matchAll(/^\| .* \| ([\d,]+)/gm), ([, value = ""]) =>
    Number(value.replaceAll(",", "")),
  );
  expect(values).toEqual(Object.values(LIMITS));
  expect(ALLOWED_VERBS.filter((verb) => !section.includes(`\`${verb}\``))).toEqual([]);
});
