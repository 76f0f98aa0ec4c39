/** Tests `hunt --fast`, and the count of large worlds in its summary and its result file. */
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { mergeResults, readResultFiles } from "../../../../sim/cli/output/result-files.ts";
import { runSimulatorInProcess } from "../run-simulator.ts";

test("a fast hunt counts large worlds, and its results merge with those that have digests", async () => {
  const directory = mkdtempSync(join(tmpdir(), "ciruela-hunt-"));
  onTestFinished(() => rmSync(directory, { recursive: true }));
  const file = join(directory, "results");
  const { code, out } = await runSimulatorInProcess(
    ..."hunt --fast --verbose --seeds 18..19 --jobs 1 --out".split(" "),
    file,
  );
  expect(code, out).toBe(0);
  expect(out).toContain("large worlds: 1 of 2 seeds");
  const { results, reach } = await readResultFiles([file]);
  expect(reach).toBeNull();
  expect(results).toMatchObject([{ digest: "" }, { digest: "", isLarge: true }]);
  const hashed = results.map((each) => ({ ...each, digest: "1" }));
  expect(mergeResults([...results, ...hashed, ...results])).toEqual(hashed);
});
