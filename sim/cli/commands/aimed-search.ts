/**
 * Aims a hunt at the kernel lines that have changed since a commit.
 *
 *   changed lines -> probes in the workers' bundle -> each run's hits -> corpus of scripts -> variations
 *
 * The related scripts (`related-scripts.ts`) run first, and those that reach the change are a third of the parents.
 *
 * A variation has no seed that would generate it again, so a failing one is written to a file.
 */
import { mkdtempSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { assert } from "../../../kernel/core/base/assert.ts";
import { keyedPrng } from "../../../kernel/core/base/prng.ts";
import { quoteShellArgument } from "../../../kernel/core/base/shell-quote.ts";
import { toFastCheckSeed } from "../../scenarios/fast-check/seed-range.ts";
import { randomOf } from "../../scenarios/generators/generator-context.ts";
import { varyScript } from "../../scenarios/generators/vary-script.ts";
import { parseScript } from "../../scenarios/script/parse-script.ts";
import { formatProvenance } from "../../scenarios/script/provenance.ts";
import { printScript } from "../../scenarios/script/script.ts";
import { createChangeCoverage, type FileCoverage } from "../coverage/change-coverage.ts";
import type { ChangedLines } from "../coverage/changed-lines.ts";
import { placeProbes } from "../coverage/line-probes.ts";
import { type CorpusEntry, createScriptCorpus } from "../coverage/script-corpus.ts";
import { currentBuild } from "../current-build.ts";
import type { Shard } from "../options.ts";
import type { ProbeListener } from "../workers/task-runner.ts";
import type { RunInput } from "../workers/workload.ts";
import type { HuntSchedule, RunSource } from "./hunt-schedule.ts";

export type AimedSearch = {
  readonly variations: RunSource;
  /** Returns the listener for the runs of a schedule that contains `variations`. */
  listenTo(schedule: HuntSchedule): ProbeListener;
  coverage(): readonly FileCoverage[];
};

type Variation = { readonly script: string };

export function createAimedSearch(
  changed: ChangedLines,
  firstSeed: number,
  shard: Shard,
  related: readonly string[] = [],
): AimedSearch {
  const random = randomOf(keyedPrng(firstSeed, "corpus", String(shard.at)));
  let corpus = createScriptCorpus([], random);
  let coverage = createChangeCoverage([]);
  const variations: Variation[] = related.map((script) => ({ script }));
  const originals: ReadonlySet<RunInput> = new Set(variations);
  const favourites: CorpusEntry[] = [];
  let changedProbes: readonly number[] = [];
  const worlds = new WeakMap<RunInput, number | null>();
  let directory: string | undefined;

  const seedAt = (at: number): number => firstSeed + shard.at + at * shard.of;
  const variationAt = (at: number): Variation => (variations[at] ??= vary(seedAt(at)));

  function vary(seed: number): Variation {
    const parent = favourites.length > 0 && random.oneIn(3) ? random.pick(...favourites) : corpus.choose();
    const parsed = parseScript(parent?.script ?? "");
    assert(parent !== null && parsed.ok, "a variation is scheduled only if the corpus has a valid script");
    const variation = { script: printScript(varyScript(parsed.script, parent.world, seed)) };
    worlds.set(variation, parent.world);
    return variation;
  }

  function worldOf(input: RunInput): number | null {
    if (!("seed" in input)) return worlds.get(input) ?? null;
    return toFastCheckSeed(input.seed) === input.seed ? null : input.seed;
  }

  return {
    variations: {
      isReady: (at) => at < related.length || !corpus.isEmpty(),
      of: variationAt,
      nameOf: (at) => `variation ${seedAt(at)}`,
      argumentsOf(at) {
        directory ??= mkdtempSync(join(tmpdir(), "ciruela-variations-"));
        const file = join(directory, `${seedAt(at)}.sim`);
        writeFileSync(file, `${formatProvenance(currentBuild())}\n${variationAt(at).script}`);
        return `--script ${quoteShellArgument(file)}`;
      },
    },
    listenTo: (schedule) => ({
      place(text, map) {
        const probes = placeProbes(text, map, changed);
        corpus = createScriptCorpus(probes, random);
        coverage = createChangeCoverage(probes);
        changedProbes = probes.flatMap(({ isChanged }, at) => (isChanged ? at : []));
        return probes.map(({ offset }) => offset);
      },
      record(at, { script, defect }, seconds, hits) {
        coverage.add(hits);
        // The variations of a failing script would find the same bug again and again.
        if (defect !== null) return;
        const world = worldOf(schedule.of(at));
        const isRelated = originals.has(schedule.of(at));
        const entry = {
          script,
          world,
          seconds,
          isVariation: !isRelated && schedule.extraKindOf(at) !== null,
        };
        corpus.add(entry, hits);
        if (isRelated && changedProbes.some((probe) => hits.inRun.charCodeAt(probe) > 0))
          favourites.push(entry);
      },
    }),
    coverage: () => coverage.result(),
  };
}
