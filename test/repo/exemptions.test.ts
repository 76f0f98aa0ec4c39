/** Checks the table of exemptions against the manual and against the invariants that use it. */
import { readdirSync, readFileSync } from "node:fs";
import { expect, test } from "vitest";
import { EXEMPTIONS } from "../../sim/invariants/exemptions.ts";

function readProse(page: string): string {
  return readFileSync(`docs/${page}`, "utf8")
    .replace(/\[([^\]]*)\]\([^)]*\)/g, "$1")
    .replaceAll("**", "")
    .replace(/\s+/g, " ");
}

test("the manual contains the sentence that grants each exemption", () => {
  const missing = Object.entries(EXEMPTIONS).filter(
    ([, { page, sentence }]) => page.startsWith("dev/") || !readProse(page).includes(sentence),
  );
  expect(missing).toEqual([]);
});

test("an invariant uses each exemption", () => {
  const source = readdirSync("sim", { recursive: true, encoding: "utf8" })
    .filter((name) => name.endsWith(".ts") && name !== "invariants/exemptions.ts")
    .map((name) => readFileSync(`sim/${name}`, "utf8"))
    .join("");
  expect(Object.keys(EXEMPTIONS).filter((name) => !source.includes(`"${name}"`))).toEqual([]);
});
