/**
 * Decides which seeds use a scenario template, and which template each one uses. About half of these runs also get a
 * lossy network.
 */
import { assert } from "../../kernel/assert.ts";
import { below, chance, keyed } from "../../kernel/prng.ts";
import { parseScript } from "../script/parse.ts";
import type { Script } from "../script/script.ts";
import type { Draw } from "./dice.ts";
import { releaseStory } from "./releases.ts";
import * as singleFeature from "./stories/lives.ts";
import { mingledStory } from "./stories/mingled.ts";
import { pairsStory } from "./stories/pairs.ts";
import { RARITIES } from "./stories/rarities.ts";
import { worldStory } from "./stories/worlds.ts";
import { updateStory } from "./updates.ts";

type Story = (draw: Draw) => string;

/** The templates that are selected by weight, each with its relative share of the seeds. */
const DRAWN_STORIES = {
  pairs: [pairsStory, 12],
  world: [worldStory, 7],
  versions: [singleFeature.versionsStory, 2],
  rules: [singleFeature.rulesStory, 2],
  cleaning: [singleFeature.cleaningStory, 2],
  lines: [singleFeature.brokenLinesStory, 2],
  trouble: [singleFeature.troubleStory, 2],
  reading: [singleFeature.readingStory, 2],
  damage: [singleFeature.damageStory, 2],
  missed: [singleFeature.missedStory, 1],
  closed: [singleFeature.closedStory, 2],
  client: [singleFeature.clientStory, 1],
  room: [singleFeature.roomStory, 1],
  last: [singleFeature.lastSignatureStory, 1],
} as const satisfies Readonly<Record<string, readonly [Story, share: number]>>;

const SHARES = Object.values(DRAWN_STORIES).flatMap(([story, share]) =>
  Array.from({ length: share }, () => story),
);
/** Templates that never get a lossy network, because their checkers account only for the template's own faults. */
const UNDISTURBED = [singleFeature.brokenLinesStory, singleFeature.troubleStory];

/** Seeds are assigned in rounds of twelve, and a seed's slot in its round decides how it is generated. */
const TURNS = 12;
const DRAWN_TURNS = [0, 2, 3, 6];
const RARITY_TURN = 4;
const OWN_TURNS: Readonly<Record<number, Story>> = {
  8: releaseStory,
  9: mingledStory,
  10: mingledStory,
  11: updateStory,
};
/** The golden ratio in 32-bit fixed point. Its multiples are evenly distributed over any range of seeds. */
const GOLDEN = 0x9e3779b9;

function storyAt(round: number, turn: number): Story | undefined {
  if (turn === RARITY_TURN) return RARITIES[round % RARITIES.length];
  if (!DRAWN_TURNS.includes(turn)) return OWN_TURNS[turn];
  const spread = Math.imul(round * DRAWN_TURNS.length + DRAWN_TURNS.indexOf(turn), GOLDEN) >>> 0;
  return SHARES[Math.floor((spread * SHARES.length) / 2 ** 32)];
}

/** Returns the script from this seed's template, or null if the seed uses no template. */
export function storyOf(seed: number): Script | null {
  const story = storyAt(Math.floor(seed / TURNS), seed % TURNS);
  if (story === undefined) return null;
  const stream = keyed(seed, "story");
  const isCalm = chance(stream, 1, 2) || UNDISTURBED.includes(story);
  const text = story({
    at: (ms) => `at ${ms + below(stream, 50)}ms`,
    below: (bound) => below(stream, bound),
    pick: (...words) => words[below(stream, words.length)] ?? "",
  });
  const parsed = parseScript(
    `seed ${seed}\n${text}${isCalm ? "" : "\nat 1s link *>* loss=3/100 dup=5/100 late=500ms"}`,
  );
  assert(parsed.ok, "a template produces a valid script");
  return { ...parsed.script, lines: parsed.script.lines.toSorted((a, b) => a.at - b.at) };
}
