/** Registers a test for each fixed script, which runs it against the real kernel. */
import { expect, test } from "vitest";
import type { FixedScript } from "../../../sim/cli/coverage/fixed-scripts.ts";
import { kernelCast } from "../../../sim/runner/protocols/kernel-protocol.ts";
import { checkScript } from "../../../sim/runner/checking/check-script.ts";
import { createFastCrypto } from "../../../sim/cli/workers/fast-crypto.ts";
import { createCrypto } from "../../../sim/world/determinism/cached-crypto.ts";
import { parseScript } from "../../../sim/scenarios/script/parse-script.ts";

const crypto = createCrypto(await createFastCrypto());

export function testFixedScripts(scripts: readonly FixedScript[]): void {
  const rows = scripts.map((script) => [script.file, script] as const);
  test.each(rows)("%s violates no invariant and meets its expectations", (_, script) => {
    const { text, twice, excused, forbidsIdleLines } = script;
    const parsed = parseScript(text);
    if (!parsed.ok) throw new Error(`line ${parsed.line}: ${parsed.what}`);
    const report = checkScript(parsed.script, kernelCast, { crypto, twice, hashed: false, shrinkRunsMax: 0 });
    expect(report.defect).toBeNull();
    expect(report.convergedAfter).not.toBeNull();
    expect(report.excused).toBe(excused);
    if (forbidsIdleLines) expect(report.idle).toEqual([]);
  });
}
