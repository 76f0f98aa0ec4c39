/**
 * Decides which seeds use a scenario template, and which template each one uses. About half of these runs also get a
 * lossy network.
 */
import { assert } from "../../../../kernel/core/base/assert.ts";
import { randomBelow, chance, keyedPrng } from "../../../../kernel/core/base/prng.ts";
import { parseScript } from "../../script/parse-script.ts";
import type { Script } from "../../script/script.ts";
import { type TemplateRandom, pickOne } from "../generator-context.ts";
import { blockDeltasTemplate } from "./block-deltas.ts";
import { canaryReleaseTemplate, overlappingRolloutsTemplate } from "./canary-release.ts";
import * as singleFeature from "./single-feature.ts";
import { featureMixTemplate } from "./feature-mix.ts";
import { faultPairsTemplate } from "./fault-pairs.ts";
import { RARE_EVENT_TEMPLATES } from "./rare-events.ts";
import { changedEnvironmentTemplate } from "./changed-environment.ts";
import { concurrentChangesTemplate } from "./concurrent-changes.ts";
import { incrementalUpdatesTemplate } from "./incremental-updates.ts";

type ScenarioTemplate = (random: TemplateRandom) => string;

/** The templates that are selected by weight, each with its relative share of the seeds. */
const WEIGHTED_TEMPLATES: readonly (readonly [ScenarioTemplate, share: number])[] = [
  [faultPairsTemplate, 12],
  [changedEnvironmentTemplate, 7],
  [singleFeature.retainedVersionsTemplate, 2],
  [singleFeature.ruleChangesTemplate, 2],
  [singleFeature.autoCleanTemplate, 2],
  [singleFeature.brokenConnectionsTemplate, 2],
  [singleFeature.lastingProblemTemplate, 2],
  [singleFeature.readersTemplate, 2],
  [singleFeature.corruptionTemplate, 2],
  [singleFeature.catchUpTemplate, 1],
  [singleFeature.closedClusterTemplate, 2],
  [singleFeature.waitingClientTemplate, 1],
  [singleFeature.lowDiskSpaceTemplate, 1],
  [singleFeature.finalSignatureTemplate, 1],
];

const TEMPLATES_BY_SHARE = WEIGHTED_TEMPLATES.flatMap(([template, share]) =>
  Array.from({ length: share }, () => template),
);
/** Templates that never get a lossy network, because their checkers account only for the template's own faults. */
const LOSSLESS_TEMPLATES = [singleFeature.brokenConnectionsTemplate, singleFeature.lastingProblemTemplate];

/**
 * Consecutive seeds form groups of this size. A seed's position in its group decides which template, if any, generates
 * its script.
 */
const SLOTS_PER_ROUND = 12;
const WEIGHTED_SLOTS = [0, 2, 3, 6];
const RARE_EVENT_SLOT = 4;
const CANARY_SLOT = 8;
const CHANGE_SLOT = 7; // in every second round
/** In every other round, this slot goes to the template for block deltas. */
const BLOCK_DELTAS_SLOT = 10;
const DEDICATED_SLOTS: Readonly<Record<number, ScenarioTemplate>> = {
  [CANARY_SLOT]: canaryReleaseTemplate,
  9: featureMixTemplate,
  10: featureMixTemplate,
  11: incrementalUpdatesTemplate,
};
/** Every seed in this range generates concurrent conditional changes, so that a hunt can concentrate on them. */
const CHANGE_SEEDS = { from: 63_000_000, count: 1_000_000 };
/** The golden ratio in 32-bit fixed point. Its multiples are evenly distributed over any range of seeds. */
const GOLDEN_RATIO = 0x9e3779b9;

function templateAt(round: number, slot: number): ScenarioTemplate | undefined {
  if (slot === RARE_EVENT_SLOT) return RARE_EVENT_TEMPLATES[round % RARE_EVENT_TEMPLATES.length];
  if (slot === BLOCK_DELTAS_SLOT && round % 2 === 1) return blockDeltasTemplate;
  if (slot === CHANGE_SLOT && round % 2 === 1) return concurrentChangesTemplate;
  if (slot === CANARY_SLOT && round % 3 === 2) return overlappingRolloutsTemplate;
  if (!WEIGHTED_SLOTS.includes(slot)) return DEDICATED_SLOTS[slot];
  const spread = Math.imul(round * WEIGHTED_SLOTS.length + WEIGHTED_SLOTS.indexOf(slot), GOLDEN_RATIO) >>> 0;
  return TEMPLATES_BY_SHARE[Math.floor((spread * TEMPLATES_BY_SHARE.length) / 2 ** 32)];
}

/** Returns the script from this seed's template, or null if the seed uses no template. */
export function templateScriptOf(seed: number): Script | null {
  const isChangeSeed = seed >= CHANGE_SEEDS.from && seed < CHANGE_SEEDS.from + CHANGE_SEEDS.count;
  const template = isChangeSeed
    ? concurrentChangesTemplate
    : templateAt(Math.floor(seed / SLOTS_PER_ROUND), seed % SLOTS_PER_ROUND);
  if (template === undefined) return null;
  const stream = keyedPrng(seed, "story");
  const isLossless = chance(stream, 1, 2) || LOSSLESS_TEMPLATES.includes(template);
  const text = template({
    at: (ms) => `at ${ms + randomBelow(stream, 50)}ms`,
    below: (bound) => randomBelow(stream, bound),
    pick: (...items) => pickOne(stream, items),
  });
  const parsed = parseScript(
    `seed ${seed}\n${text}${isLossless ? "" : "\nat 1s link *>* loss=3/100 dup=5/100 late=500ms"}`,
  );
  assert(parsed.ok, "a template produces a valid script");
  return { ...parsed.script, lines: parsed.script.lines.toSorted((a, b) => a.at - b.at) };
}
