/** `hunt`: seeds until the time is over or one fails. */
import { command, EXIT, Usage } from "./command.ts";
import { describeHunt, huntObject } from "./hunt-text.ts";
import { keptAndSeeds, seedsAlone } from "./hunted.ts";
import { type Campaign, campaignOf, seedOf, type Seeds, seedsOf } from "./options.ts";
import type { Reach } from "./reach.ts";
import { resultOf } from "./result.ts";
import { writeLines } from "./results.ts";
import { describeTrouble } from "./text.ts";
import { findingsOf } from "./work.ts";

const TWICE_EACH = 50;
const SEEDS_MAX = 1_000_000;

export const huntCommand = command({
  usage: `hunt [--minutes N | --seeds A..B] [--first SEED] [--json] [--mutant NAME] [--cast FILE] [--shard I/N] [--out FILE] [--jobs N]
  New seeds and the scripts of \`test/sim/scripts\`, where mended failures are kept, in turn, until the time is over or one
  fails. The seeds get at least half of the processor time. Prints how many, how the time was shared, simulated time of all
  servers, faults by kind, the upper bound of the rate of failures that is left at 95 %, and by name every mark, fault and
  phase that was not seen, every function of the kernel that was never entered, and every kind of script line that never
  changed anything.
    --seeds A..B    these seeds alone, however long they take
    --json          all of it as one JSON object, with the branches of the kernel that were never taken; seeds
                    take longer`,
  values: ["--minutes", "--first", "--seeds", "--mutant", "--cast", "--jobs", "--shard", "--out"],
  flags: ["--json"],
  parse(given) {
    const { options, flags } = given;
    const minutes = options.get("--minutes") ?? "1";
    if (!/^\d{1,5}(\.\d+)?$/.test(minutes)) throw new Usage(`--minutes ${minutes} is no number`);
    const seeds = options.get("--seeds");
    if (seeds !== undefined && (options.has("--minutes") || options.has("--first")))
      throw new Usage("--seeds names all seeds: --minutes and --first do not go with it");
    const from = seedOf("--first", options.get("--first") ?? "1");
    return {
      minutes: seeds === undefined ? Number(minutes) : Infinity,
      seeds:
        seeds === undefined ? { kind: "seeds", from, to: from + SEEDS_MAX - 1 } : seedsOf("--seeds", seeds),
      isWhole: seeds !== undefined,
      json: flags.has("--json"),
      ...campaignOf(given),
    };
  },
  run: hunt,
});

type Hunt = Campaign & {
  readonly minutes: number;
  readonly seeds: Seeds;
  readonly isWhole: boolean;
  readonly json: boolean;
};

async function hunt({ minutes, seeds, isWhole, json, shard, out, ...hunters }: Hunt): Promise<number> {
  // Kept scripts are of the kernel, and say nothing about another protocol.
  const isSeedsAlone = isWhole || (hunters.cast ?? null) !== null;
  const work = await (isSeedsAlone ? seedsAlone(seeds, shard) : keptAndSeeds(seeds, shard));
  const began = performance.now();
  let reach: Reach | null = null;
  const findings = await findingsOf(hunters, {
    count: work.count,
    task: (at) => ({
      of: work.of(at),
      twice: at % TWICE_EACH === 0,
      hashed: json || out !== null,
      shrinkRunsMax: 150,
    }),
    // After a long script at the end the seeds get their share, too.
    more: () => performance.now() - began < minutes * 60_000 || work.shares().seeds < work.shares().kept,
    spent: work.spent,
    quiet: true,
    reached: (of) => (reach = of),
    branches: json,
  });
  const last = findings.length - 1;
  const bad = findings[last];
  const seconds = (performance.now() - began) / 1000;
  const results = findings.map((finding, at) => ({
    ...resultOf(work.nameOf(at), finding),
    ...(work.isKept(at) ? { isKept: true as const } : {}),
  }));
  process.stdout.write(
    json
      ? `${JSON.stringify(huntObject(results, seconds, reach, work.shares()))}\n`
      : `${describeHunt(results, seconds, reach, work.shares())}\n`,
  );
  if (out !== null) await writeLines(out, { results, reach });
  if (bad === undefined || bad.trouble === null) return EXIT.ok;
  if (json) return EXIT[bad.trouble.kind];
  process.stdout.write(
    `\n${describeTrouble(work.nameOf(last), bad, { what: work.wordsOf(last), ...hunters })}\n`,
  );
  return EXIT[bad.trouble.kind];
}
