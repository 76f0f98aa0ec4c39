/** Runs every regression script in `scripts/` against the real kernel, and checks the expectations in its comments. */
import { readdirSync, readFileSync } from "node:fs";
import { expect, test } from "vitest";
import { kernelCast } from "../../sim/runner/protocols/kernel-protocol.ts";
import { checkScript } from "../../sim/runner/checking/check-script.ts";
import { createFastCrypto } from "../../sim/cli/workers/fast-crypto.ts";
import { createCrypto } from "../../sim/world/determinism/cached-crypto.ts";
import { parseScript } from "../../sim/scenarios/script/parse-script.ts";
import type { Script } from "../../sim/scenarios/script/script.ts";

const SCRIPTS_DIRECTORY = new URL("./regressions/", import.meta.url);
const files = readdirSync(SCRIPTS_DIRECTORY).filter((name) => name.endsWith(".sim"));
const crypto = createCrypto(await createFastCrypto());

function scriptOf(text: string): Script {
  const parsed = parseScript(text);
  if (!parsed.ok) throw new Error(`line ${parsed.line}: ${parsed.what}`);
  return parsed.script;
}

/**
 * Returns the values of a directive in a script's comments:
 * - `seen` and `unseen` list trace events that must or must not occur.
 * - `excused` is the number of paths whose newest version is no longer available on any server.
 * - `runs: twice` requires the same result from a second run with the servers in another order.
 */
function directiveValues(text: string, directive: "seen" | "unseen" | "excused" | "runs"): readonly string[] {
  const lines = text.split("\n").filter((line) => line.startsWith(`// ${directive}: `));
  return lines.flatMap((line) => line.split(" ").slice(2));
}

test.each(files)("regression script %s violates no invariant", (name) => {
  const text = readFileSync(new URL(name, SCRIPTS_DIRECTORY), "utf8");
  // Opt-in, because `scenarios/kernel-properties.test.ts` already compares two runs of generated scenarios.
  const twice = directiveValues(text, "runs").includes("twice");
  const finding = checkScript(scriptOf(text), kernelCast, { crypto, twice, hashed: false, shrinkRunsMax: 0 });
  expect(finding.defect).toBeNull();
  expect(finding.convergedAfter).not.toBeNull();
  expect(finding.excused).toBe(Number(directiveValues(text, "excused")[0] ?? 0));
  for (const mark of directiveValues(text, "seen")) expect(finding.marks, mark).toHaveProperty(mark);
  for (const mark of directiveValues(text, "unseen")) expect(finding.marks, mark).not.toHaveProperty(mark);
});
