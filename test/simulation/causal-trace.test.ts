/** Tests that the explanation of a failure names the files and the errors that a reader needs. */
import { expect, test } from "vitest";
import { createCausalTracer } from "../../sim/reports/trace/causal-trace.ts";
import { castOf } from "../../sim/runner/protocols/active-protocol.ts";
import { runScript } from "../../sim/runner/run.ts";
import { parseScript } from "../../sim/scenarios/script/parse-script.ts";

test("an explanation names the file that a fault affected, and gives the detail of a disk error", () => {
  const parsed = parseScript(`seed 1
cluster 1
at 1s upload c1 /site/a #7 files=2 bytes=200 to n1
at 2s mount n1 visible nth=1
at 2s unmount n1
at 2s edit n1 images nth=0
at 2100ms upload c3 /site/a #9 files=2 bytes=200 to n1
at 2600ms litter n1
at 3s when n1 committing fail n1 sync io count=3
at 3s upload c2 /site/b #8 files=1 bytes=200 to n1`);
  if (!parsed.ok) throw new Error(parsed.what);
  const tracer = createCausalTracer();
  const { time, steps } = runScript(parsed.script, castOf({}), tracer);
  const { sentences } = tracer.explain({ code: "not_converged", detail: "", host: "n1", step: steps, time });
  const text = sentences.map((sentence) => sentence.text).join("\n");
  expect(text).toMatch(/^\* mount n1 visible nth=1 \(affects ".+\/.+"\)$/m);
  expect(text).toMatch(/^\* edit n1 images nth=0 \(affects ".+\/.+"\)$/m);
  expect(text).toMatch(/^\* litter n1 nth=0 \(affects ".+\/left by a program"\)$/m);
  expect(text).toMatch(/^n1.* \(.*io: .*sync.*\)$/m);
});
