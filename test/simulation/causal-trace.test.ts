/** Tests that the explanation of a failure names the files and the errors that a reader needs. */
import { expect, test } from "vitest";
import { Violation } from "../../sim/invariants/violation.ts";
import { createBlockIdentifier } from "../../sim/reports/recording/block-identifier.ts";
import { buildRunRecording, createRunRecorder, recordRun } from "../../sim/reports/recording/recorder.ts";
import { foldRepeats } from "../../sim/reports/trace/fold-repeats.ts";
import { createCrypto } from "../../sim/world/determinism/cached-crypto.ts";
import { createCausalTracer, explainFailure } from "../../sim/reports/trace/causal-trace.ts";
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
  expect(text).toMatch(/^n1's disk request commit of \/site\/b fails \(io: .*sync.*\)$/m);
  expect(text).toMatch(/^! n1 disk: sync of \/\S+ fails with io \(in \w+\)$/m);
  expect(text).toMatch(/^\+ n1 tree, \/site\/b: nothing -> the upload of c2 \(in commit\)$/m);
  expect(text).toMatch(/^\+ n1 database, \/site\/b: state file = the upload of c2, upload record = nothing/m);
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

test("folds the middle of a long repetition, and keeps script lines and other events in order", () => {
  const texts = ["a", "* x", "a", "a", "b", "* x", "a", "* x", "a", "* x", "a", "* x", "* x"];
  const lines = foldRepeats(texts.map((text, id) => ({ id, time: id * 1_000_000, hit: false, text })));
  expect(lines.map(({ text }) => text).join()).toBe(
    "a,* x,a,b,* x,* x,a (after 2 more like it since 3s),* x,a,* x,* x",
  );
});

test("a failure to converge ends with a row for each server, and its report opens at the first lasting difference", () => {
  // n2 lies outside the core, so the partition never heals, and the added invariant waits for it in vain.
  const parsed = parseScript(`cluster 2 core=n1
at 1s upload c1 /site/a #7 files=1 bytes=200 to n1
at 3s cut n2 *
at 4s upload c2 /site/a #8 files=1 bytes=200 to n1`);
  if (!parsed.ok) throw new Error(parsed.what);
  const findPending = () => ["not_converged", "n2 is behind at /site/a"];
  const [protocol, crypto] = [{ ...castOf({}), invariants: [() => ({ findPending })] }, createCrypto()];
  const lines = explainFailure(parsed.script, protocol, crypto);
  expect(lines.slice(-3).map((line) => line.split(/ {2,}/).slice(0, 4))).toEqual([
    ["server", "tree", "state file", "catalog"],
    ["n1", ...Array(3).fill("the upload of c2")],
    ["n2", ...Array(3).fill("the upload of c1")],
  ]);
  const { entries, divergence } = recordRun(parsed.script, protocol, { crypto, states: [] });
  expect(entries[divergence]).toMatchObject({ host: "n1", time: expect.closeTo(4_000_000, -6) });
});
