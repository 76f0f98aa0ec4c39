/** Stories that draw what happens in them, each with its share of the seeds that these get. */
import { assert } from "../../../kernel/assert.ts";
import { below, chance, keyed } from "../../../kernel/prng.ts";
import { parseScript } from "../../script/parse.ts";
import type { Script } from "../../script/script.ts";
import type { Draw } from "../releases.ts";
import * as lives from "./lives.ts";
import { pairsStory } from "./pairs.ts";
import { worldStory } from "./worlds.ts";

export const DRAWN_STORIES = {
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
} as const satisfies Readonly<Record<string, readonly [(draw: Draw) => string, share: number]>>;

/** Of each twelve seeds, these are such stories. */
const EACH = 12;
const TURNS = [0, 2, 3, 6];
/** Multiples of the golden ratio are spread evenly, in each run of seeds. */
const GOLDEN = 0x9e3779b9;
const SHARES = Object.values(DRAWN_STORIES).flatMap(([story, share]) =>
  Array.from({ length: share }, () => story),
);
/** Their watchers judge only what the script has. */
const UNDISTURBED = [lives.brokenLinesStory, lives.troubleStory];

/** Null: this seed is none. */
export function drawnStoryOf(seed: number): Script | null {
  const turn = TURNS.indexOf(seed % EACH);
  if (turn < 0) return null;
  const spread = Math.imul(Math.floor(seed / EACH) * TURNS.length + turn, GOLDEN) >>> 0;
  const story = SHARES[Math.floor((spread * SHARES.length) / 2 ** 32)] ?? pairsStory;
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
