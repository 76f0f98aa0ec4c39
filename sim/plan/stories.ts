/** Which seeds are stories, and which story each is. Half of them run on a bad network. */
import { assert } from "../../kernel/assert.ts";
import { below, chance, keyed } from "../../kernel/prng.ts";
import { parseScript } from "../script/parse.ts";
import type { Script } from "../script/script.ts";
import type { Draw } from "./dice.ts";
import { releaseStory } from "./releases.ts";
import * as lives from "./stories/lives.ts";
import { mingledStory } from "./stories/mingled.ts";
import { pairsStory } from "./stories/pairs.ts";
import { RARITIES } from "./stories/rarities.ts";
import { worldStory } from "./stories/worlds.ts";
import { updateStory } from "./updates.ts";

type Story = (draw: Draw) => string;

/** Each with its share of the seeds that these get. */
const DRAWN_STORIES = {
  pairs: [pairsStory, 12],
  world: [worldStory, 7],
  versions: [lives.versionsStory, 2],
  rules: [lives.rulesStory, 2],
  cleaning: [lives.cleaningStory, 2],
  lines: [lives.brokenLinesStory, 2],
  trouble: [lives.troubleStory, 2],
  reading: [lives.readingStory, 2],
  damage: [lives.damageStory, 2],
  missed: [lives.missedStory, 1],
  closed: [lives.closedStory, 2],
  client: [lives.clientStory, 1],
  room: [lives.roomStory, 1],
  last: [lives.lastSignatureStory, 1],
} as const satisfies Readonly<Record<string, readonly [Story, share: number]>>;

const SHARES = Object.values(DRAWN_STORIES).flatMap(([story, share]) =>
  Array.from({ length: share }, () => story),
);
/** Their watchers judge only what the script has. */
const UNDISTURBED = [lives.brokenLinesStory, lives.troubleStory];

/** Seeds take turns in rounds of twelve. */
const TURNS = 12;
const DRAWN_TURNS = [0, 2, 3, 6];
const RARITY_TURN = 4;
const OWN_TURNS: Readonly<Record<number, Story>> = {
  8: releaseStory,
  9: mingledStory,
  10: mingledStory,
  11: updateStory,
};
/** Multiples of the golden ratio are spread evenly, in each run of seeds. */
const GOLDEN = 0x9e3779b9;

function storyAt(round: number, turn: number): Story | undefined {
  if (turn === RARITY_TURN) return RARITIES[round % RARITIES.length];
  if (!DRAWN_TURNS.includes(turn)) return OWN_TURNS[turn];
  const spread = Math.imul(round * DRAWN_TURNS.length + DRAWN_TURNS.indexOf(turn), GOLDEN) >>> 0;
  return SHARES[Math.floor((spread * SHARES.length) / 2 ** 32)];
}

/** Null: this seed is none. */
export function storyOf(seed: number): Script | null {
  const story = storyAt(Math.floor(seed / TURNS), seed % TURNS);
  if (story === undefined) return null;
  const stream = keyed(seed, "story");
  const isCalm = chance(stream, 1, 2) || UNDISTURBED.includes(story);
  const text = story({
    at: (ms) => `at ${ms + below(stream, 50)}ms`,
    below: (bound) => below(stream, bound),
    one: (...words) => words[below(stream, words.length)] ?? "",
  });
  const parsed = parseScript(
    `seed ${seed}\n${text}${isCalm ? "" : "\nat 1s link *>* loss=3/100 dup=5/100 late=500ms"}`,
  );
  assert(parsed.ok, "a story is a script");
  return { ...parsed.script, lines: parsed.script.lines.toSorted((a, b) => a.at - b.at) };
}
