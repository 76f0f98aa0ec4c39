/** Tests the efficiency that `run` reports for uploads: the minimum time on the links, divided by the actual time. */
import { expect, test } from "vitest";
import { castOf } from "../../../sim/runner/protocols/active-protocol.ts";
import { runScript } from "../../../sim/runner/run.ts";
import { parseScript } from "../../../sim/scenarios/script/parse-script.ts";

function efficienciesOf(...lines: readonly string[]): readonly number[] {
  const parsed = parseScript(["cluster 2", ...lines].join("\n"));
  if (!parsed.ok) throw new Error(parsed.what);
  const { failure, efficiencies } = runScript(parsed.script, castOf({}), { counted: true });
  expect(failure).toBeNull();
  return efficiencies;
}

const LIMIT = "at 1s rate n2 up=0 down=1000";
const upload = (at: number, content: number, bytes: number): string =>
  `at ${at}s upload c${at} /site/a #${content} files=3 bytes=${bytes} to n1`;

test("new random data that fills the slowest link has an efficiency just below 1", () => {
  const [efficiency] = efficienciesOf(LIMIT, upload(2, 7, 300_000));
  expect(efficiency).toBeGreaterThan(0.9);
  expect(efficiency).toBeLessThan(1);
});

test.each([
  ["files smaller than a block", [upload(2, 7, 200)]],
  ["compressed text", [upload(2, 400, 100_000)]],
  ["a version that reuses blocks", [upload(2, 540, 100_000), upload(9, 541, 100_000)]],
])("the efficiency of %s is below 1", (_, uploads) => {
  const efficiencies = efficienciesOf(LIMIT, ...uploads);
  expect(efficiencies).toHaveLength(uploads.length);
  expect(Math.max(...efficiencies)).toBeLessThan(1);
});

test("does not measure an upload by a limit that began after its signature", () => {
  expect(efficienciesOf(upload(2, 7, 100_000), "at 9s rate n2 up=0 down=1000")).toEqual([]);
  const raised = ["at 2100ms rate n2 up=0 down=0", "at 2500ms rate n2 up=0 down=1000"];
  expect(efficienciesOf(LIMIT, upload(2, 7, 100_000), ...raised)).toEqual([]);
});
