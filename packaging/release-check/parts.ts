/** Lists the parts of the release check. Each system test file is a part, so a new one needs no registration. */
import { readdirSync } from "node:fs";
import { join, relative } from "node:path";

export type Part = { readonly name: string; readonly command: readonly [string, ...string[]] };

export const CHECKOUT = join(import.meta.dirname, "../..");
const SYSTEM_TESTS = join(CHECKOUT, "test/system");
const SUFFIX = ".system.ts";

export function partNameOf(systemTestFile: string): string {
  return relative(SYSTEM_TESTS, systemTestFile).slice(0, -SUFFIX.length);
}

function npmScript(name: string, script: string, ...args: readonly string[]): Part {
  return { name, command: ["npm", "run", script, "--", ...args] };
}

export function listParts(): readonly Part[] {
  const systemTests = readdirSync(SYSTEM_TESTS, { recursive: true, encoding: "utf8" })
    .filter((file) => file.endsWith(SUFFIX))
    .toSorted()
    .map((file) => join(SYSTEM_TESTS, file));
  return [
    { name: "ci", command: [".ci/run"] },
    npmScript("extended", "test:extended"),
    npmScript("interop", "interop"),
    ...systemTests.map((file) => npmScript(partNameOf(file), "test:system", relative(CHECKOUT, file))),
    npmScript("chaos-run", "chaos", "--minutes", "15"),
    npmScript("seed-hunt", "sim", "hunt", "--minutes", "30"),
  ];
}
