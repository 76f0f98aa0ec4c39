/** Registers a test for each fixed script of a directory, which runs it against the real kernel. */
import { readdirSync, readFileSync } from "node:fs";
import { expect, test } from "vitest";
import { kernelCast } from "../../../sim/runner/protocols/kernel-protocol.ts";
import { checkScript } from "../../../sim/runner/checking/check-script.ts";
import { createFastCrypto } from "../../../sim/cli/workers/fast-crypto.ts";
import { createCrypto } from "../../../sim/world/determinism/cached-crypto.ts";
import { parseScript } from "../../../sim/scenarios/script/parse-script.ts";

const crypto = createCrypto(await createFastCrypto());

export function testFixedScripts(group: "regressions" | "behaviour", { shard = 1, shards = 1 } = {}): void {
  const directory = new URL(`../${group}/`, import.meta.url);
  const files = readdirSync(directory, { recursive: true, encoding: "utf8" })
    .filter((name) => name.endsWith(".sim"))
    .filter((_, at) => at % shards === shard - 1);

  test.each(files)("%s violates no invariant and meets its expectations", (name) => {
    const text = readFileSync(new URL(name, directory), "utf8");
    const parsed = parseScript(text);
    if (!parsed.ok) throw new Error(`line ${parsed.line}: ${parsed.what}`);
    // Opt-in, because `scenarios/kernel-properties.test.ts` already compares two runs of generated scenarios.
    const twice = /^\/\/ runs: twice$/m.test(text);
    const report = checkScript(parsed.script, kernelCast, { crypto, twice, hashed: false, shrinkRunsMax: 0 });
    expect(report.defect).toBeNull();
    expect(report.convergedAfter).not.toBeNull();
    // The directive counts the paths whose newest accepted version no healthy server has at the end.
    expect(report.excused).toBe(Number(/^\/\/ excused: (\d+)$/m.exec(text)?.[1] ?? 0));
    if (group === "behaviour") expect(report.idle).toEqual([]);
  });
}
