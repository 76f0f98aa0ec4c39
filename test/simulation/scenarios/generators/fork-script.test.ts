/** Tests forking a run at a point in time. All forks must share exactly the same past. */
import { expect, test } from "vitest";
import { kernelCast } from "../../../../sim/runner/protocols/kernel-protocol.ts";
import { checkScript } from "../../../../sim/runner/checking/check-script.ts";
import { createCrypto } from "../../../../sim/world/determinism/cached-crypto.ts";
import {
  withGeneratedContinuation,
  withContinuation,
} from "../../../../sim/scenarios/generators/fork-script.ts";
import { parseScript } from "../../../../sim/scenarios/script/parse-script.ts";
import { printScript, type Script } from "../../../../sim/scenarios/script/script.ts";
import { SECOND } from "../../../../sim/world/hosts/timeline.ts";

function scriptOf(text: string): Script {
  const parsed = parseScript(text);
  if (!parsed.ok) throw new Error(parsed.what);
  return parsed.script;
}

const SCRIPT = scriptOf(`
seed 1
cluster 3
at 500ms upload c1 /site/current #7 files=5 to n1
at 600ms link *>* loss=10/100
at 3s cut n1 n2
at 4s upload c2 /site/current #8 files=5 to n2
`);

test("forks of a simulated run are identical up to the fork time, including random choices, and differ afterwards", () => {
  const crypto = createCrypto();
  const scripts = [SCRIPT, ...[1, 2, 3].map((seed) => withGeneratedContinuation(SCRIPT, 2 * SECOND, seed))];
  expect(new Set(scripts.map(printScript)).size).toBe(4);
  const findings = scripts.map((script) =>
    checkScript(script, kernelCast, { crypto, twice: false, shrinkRunsMax: 0, past: 2 * SECOND }),
  );
  expect(new Set(findings.map(({ past }) => past)).size).toBe(1);
  expect(findings[0]?.past).toMatch(/^[0-9a-f]{32}$/);
  expect(new Set(findings.map(({ digest }) => digest)).size).toBe(4);
});

test("a generated fork of a script drops the faults after the fork time, and has exactly the original uploads", () => {
  const lines = withGeneratedContinuation(SCRIPT, 2 * SECOND, 5).lines;
  expect(lines.filter(({ verb }) => verb.kind === "upload")).toHaveLength(2);
  expect(lines.filter(({ at }) => at < 2 * SECOND)).toEqual(SCRIPT.lines.slice(0, 2));
  expect(lines).not.toContainEqual(SCRIPT.lines[2]);
});

test("a fork keeps only the expectations before the fork time", () => {
  const early = "at 1s expect n1 process running";
  const script = scriptOf(`${early}\nat 3s expect n1 process down\nfinally expect n1 process running`);
  expect(withContinuation(script, 2 * SECOND, [])).toEqual(scriptOf(early));
});

test("withContinuation replaces all script lines after the fork time with the given lines", () => {
  const given = scriptOf("at 2s crash n1 disk=weak").lines;
  expect(withContinuation(SCRIPT, 2 * SECOND, given).lines).toEqual([...SCRIPT.lines.slice(0, 2), ...given]);
});
