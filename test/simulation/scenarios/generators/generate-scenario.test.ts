/** Tests the coverage of the scenario generator. A cell is a combination of a fault and a server phase. */
import { expect, test } from "vitest";
import { FAULT_PHASE_CELLS } from "../../../../sim/scenarios/script/fault-kinds.ts";
import {
  TARGETED_FAULTS_MAX,
  targetCellOf,
} from "../../../../sim/scenarios/generators/faults/targeted-faults.ts";
import { generateScript } from "../../../../sim/scenarios/generators/generate-scenario.ts";
import { contentBlocks, contentOf } from "../../../../sim/world/disk/content/generated-trees.ts";
import { actionOfVerb, type UploadVerb } from "../../../../sim/scenarios/script/script.ts";

test("a few hundred generated scenarios target every combination of fault and server phase, even with only one shard's seeds", () => {
  const targetsOf = (seeds: readonly number[]): ReadonlySet<string> =>
    new Set(
      seeds.flatMap((seed) =>
        Array.from({ length: TARGETED_FAULTS_MAX }, (_, nth) => targetCellOf(seed, nth)),
      ),
    );
  const all = targetsOf(Array.from({ length: 2_000 }, (_, at) => at));
  expect(all.size).toBeGreaterThanOrEqual(150);
  for (const cell of all) expect(FAULT_PHASE_CELLS).toContain(cell);
  expect(targetsOf(Array.from({ length: 250 }, (_, at) => at)).size).toBe(all.size);
  for (const shard of [0, 1, 2, 3])
    expect(targetsOf(Array.from({ length: 400 }, (_, at) => shard + 4 * at)).size).toBe(all.size);
});

test("scenarios with auto-clean target faults in the removal and garbage collection phases", () => {
  const targets = Array.from({ length: 150 }, (_, at) =>
    [0, 1, 2].map((nth) => targetCellOf(8 * at, nth, true)),
  ).flat();
  const cells = FAULT_PHASE_CELLS.filter((cell) => / (removing|collecting)$/.test(cell));
  expect(cells.length).toBeGreaterThanOrEqual(70);
  for (const cell of cells.filter(
    (each) => !/^(off|dup_old|join|rejoin|clone|machine|secure|deceive) /.test(each),
  ))
    expect(targets).toContain(cell);
});

test("generated scenarios inject no fault during the first second", () => {
  const harmless = ["rate", "config", "disable", "secure"];
  for (let seed = 0; seed < 300; seed++) {
    const faults = generateScript(seed).lines.filter(
      ({ verb }) => !harmless.includes(actionOfVerb(verb).kind),
    );
    expect(Math.min(...faults.map(({ at }) => at)), String(seed)).toBeGreaterThanOrEqual(1_000_000);
  }
});

test("generated scenarios include large images, many files, empty files and non-default limits", () => {
  const scripts = Array.from({ length: 900 }, (_, seed) => generateScript(seed));
  const uploads = scripts.map(({ lines }) =>
    lines.flatMap(({ verb }) => (verb.kind === "upload" ? [verb] : [])),
  );
  const runsWith = (matches: (verb: UploadVerb) => boolean): number =>
    uploads.filter((each) => each.some(matches)).length;
  const blocksOf = ({ content, files, bytes }: UploadVerb): number =>
    contentBlocks(contentOf(content, files, bytes));
  expect(runsWith((verb) => verb.files < 65 && verb.bytes > 200_000 && blocksOf(verb) > 100)).toBeGreaterThan(
    15,
  );
  expect(runsWith(({ files }) => files >= 65)).toBeGreaterThan(20);
  expect(runsWith(({ bytes }) => bytes === 0)).toBeGreaterThan(5);
  const limits = scripts.flatMap(({ cluster }) => Object.keys(cluster.limits ?? {}));
  expect(new Set(limits).size).toBeGreaterThan(30);
});
