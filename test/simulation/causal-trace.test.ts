/** Tests that the explanation of a failure names the files and the errors that a reader needs. */
import { expect, test } from "vitest";
import { Violation } from "../../sim/invariants/violation.ts";
import { createBlockIdentifier } from "../../sim/reports/recording/block-identifier.ts";
import { buildRunRecording, createRunRecorder } from "../../sim/reports/recording/recorder.ts";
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

test("the explanation and the report follow the host that violated the invariant, with the faults that isolated it", () => {
  const script = `cluster 2
at 1s cut n1 n2
at 1s cut c1 n2
at 1s cut c2 n1
at 2s upload c1 /site/a #7 files=1 bytes=200 to n1
at 2s upload c2 /site/b #8 files=1 bytes=200 to n2
run until 9s`;
  const parsed = parseScript(script);
  if (!parsed.ok) throw new Error(parsed.what);
  const tracer = createCausalTracer();
  const recorder = createRunRecorder(createBlockIdentifier(parsed.script), { states: [] });
  const outcome = runScript(parsed.script, castOf({}), {
    built: ({ timeline }) =>
      timeline.at(8_000_000, () => {
        throw new Violation("taken_early", "c5b74003 is live at /site/n1 on n2 before the canary n1 has it");
      }),
    reader: {
      moment: (step, hash) => [tracer.reader, recorder].forEach((each) => each.moment?.(step, hash)),
      note: (note) => [tracer.reader, recorder].forEach((each) => each.note?.(note)),
    },
  });
  const { story, entries, failing } = buildRunRecording({ ...outcome, script }, tracer, recorder);
  const lines = story.map(({ text }) => text);
  expect(lines).toContain("* cut n1 n2");
  expect(lines.filter((line) => line.includes("committed"))).toEqual(["n2 has committed the image of c2"]);
  expect(entries[failing ?? -1]?.host).toBe("n2");
});
