/** Lists the parts of the release check. Each system test file is a part, so a new one needs no registration. */
import { readdirSync } from "node:fs";
import { join, relative } from "node:path";
import { FULL_PARTS } from "../../test/support/tiers.ts";
import { SCENARIO_NAMES } from "../../test/system/rig/scenarios/names.ts";

export type Part = { readonly name: string; readonly command: readonly [string, ...string[]] };

export const CHECKOUT = join(import.meta.dirname, "../..");
const SYSTEM_TESTS = join(CHECKOUT, "test/system");
const SUFFIX = ".system.ts";
const SPLIT_BY_SCENARIO = new Set(["faults/syscall-faults", "power-cut/power-cut"]);

export function partNameOf(systemTestFile: string): string {
  return relative(SYSTEM_TESTS, systemTestFile).slice(0, -SUFFIX.length);
}

function npmScript(name: string, script: string, ...args: readonly string[]): Part {
  return { name, command: ["npm", "run", script, "--", ...args] };
}

function fullSuitePart(name: string, ...projects: readonly string[]): Part {
  return npmScript(`full/${name}`, "test:full", ...projects.map((project) => `--project=${project}`));
}

function partsOfSystemTest(file: string): readonly Part[] {
  const whole = npmScript(partNameOf(file), "test:system", relative(CHECKOUT, file));
  if (!SPLIT_BY_SCENARIO.has(whole.name)) return [whole];
  return SCENARIO_NAMES.map((scenario) => ({
    name: `${whole.name}/${scenario}`,
    command: ["env", `SCENARIO=${scenario}`, ...whole.command],
  }));
}

export function listParts(): readonly Part[] {
  const systemTests = readdirSync(SYSTEM_TESTS, { recursive: true, encoding: "utf8" })
    .filter((file) => file.endsWith(SUFFIX))
    .toSorted()
    .map((file) => join(SYSTEM_TESTS, file));
  return [
    { name: "ci", command: [".ci/run"] },
    fullSuitePart("gate", "quick", "ci", "alone", "portable"),
    ...FULL_PARTS.map(({ name }) => fullSuitePart(name, name)),
    npmScript("interop", "interop"),
    ...systemTests.flatMap(partsOfSystemTest),
    npmScript("chaos-run", "chaos", "--minutes", "15"),
    npmScript("seed-hunt", "sim", "hunt", "--minutes", "30"),
  ];
}
