/**
 * Crash-consistency test on real ext4. For each system call that modifies the disk, it kills the server just before
 * that call and discards all unsynced data, once with and once without committing the journal.
 *
 * `check.py`, which shares no code with the server, inspects the disk three times: after the cut, after a restart
 * without clients or peers, and after a second restart, which must change nothing.
 */
import { afterAll, beforeAll, expect, test } from "vitest";
import type { Journal } from "../rig/disk.ts";
import { expectNeeds } from "../rig/needs.ts";
import { type Place, placesOf } from "../rig/places.ts";
import { play, startAgain, startAlone } from "../rig/play.ts";
import { strangers, type Told, violations } from "../rig/promises.ts";
import type { Scene } from "../rig/scene.ts";
import { check } from "../rig/seen.ts";
import { makeScene } from "../rig/starts.ts";
import { type Story, STORIES } from "../rig/stories.ts";
import { inTurn } from "../rig/turns.ts";
import { buildNoSync } from "./no-sync.ts";

const WORKERS = 6; // Scenarios spend most of their time waiting, so many can run in parallel.
const CUTS_MIN = 300;

type Cut = {
  /** The call to cut before, or null to cut after the last call. */ readonly place: Place | null;
  readonly journal: Journal;
};
type Outcome = { readonly reached: boolean; readonly wrong: readonly string[] };

let scene: Scene;
let cuts = 0;
const rows: string[] = [];

beforeAll(async () => {
  expectNeeds("strace", "mkfs.ext4", "losetup", "/usr/bin/python3", "cc");
  scene = await makeScene("127.0.41");
}, 300_000);
afterAll(() => scene.close());

test.each(STORIES)(
  "the $name scenario survives a power cut before each system call",
  { timeout: 3_600_000 },
  async (story) => {
    const places = (await placesOf(scene, story)).filter(({ call, creates }) => call !== "openat" || creates);
    const todo: Cut[] = [];
    for (const place of [...places, null])
      todo.push({ place, journal: "lost" }, { place, journal: "written" });
    const failures: string[] = [];
    const unreached: string[] = [];
    await inTurn(todo, WORKERS, async ({ place, journal }, worker) => {
      const name = `${story.name}, ${place === null ? "at its end" : `before ${place.text}`}, journal ${journal}`;
      const { reached, wrong } = await cutAt(story, worker + 1, { place, journal });
      if (reached) cuts += 1;
      else unreached.push(name);
      failures.push(...wrong.map((what) => `${name}: ${what}`));
      for (const what of wrong) process.stdout.write(`${name}: ${what}\n`);
    });
    rows.push(
      `| ${story.name} | ${places.length} | ${todo.length - unreached.length} | ${failures.length} |`,
    );
    process.stdout.write(`${rows.at(-1)}\n`);
    expect(failures).toEqual([]);
    expect(unreached).toEqual([]);
  },
);

test("the scenarios together cover the minimum number of power cuts", () => {
  const head = ["| Story | Calls | Cuts | Violations |", "| --- | --- | --- | --- |"];
  process.stdout.write(`${[...head, ...rows].join("\n")}\n`);
  expect(cuts).toBeGreaterThanOrEqual(CUTS_MIN);
});

test("detects a lost upload when sync calls are disabled", { timeout: 300_000 }, async () => {
  const library = buildNoSync(scene.directory);
  for (const story of STORIES.filter(({ name }) => name === "upload" || name === "replace")) {
    const { told, wrong } = await tell(story, 1, "lost", null, library);
    expect(told.reports).toContain("received");
    expect(wrong).toContain("receipt lost");
  }
});

/** Attempts per cut. The order of system calls varies slightly between runs, so a run can miss the targeted call. */
const TRIES = 4;

async function cutAt(story: Story, host: number, { place, journal }: Cut): Promise<Outcome> {
  for (let left = TRIES; ; left--) {
    const { reached, wrong } = await tell(story, host, journal, place);
    if (reached || wrong.length > 0 || left === 1) return { reached, wrong };
  }
}

/** Runs a scenario with a power cut, restarts the server twice, and returns the disk states and any violations. */
async function tell(
  story: Story,
  host: number,
  journal: Journal,
  place: Place | null,
  library?: string,
): Promise<{ readonly told: Told; readonly reached: boolean; readonly wrong: readonly string[] }> {
  const trouble = place === null ? null : ({ place, what: "KILL" } as const);
  const more = library === undefined ? {} : { library };
  return play(scene, story, host, { trouble, ...more }, async ({ disk, own, server, reports, reached }) => {
    await server.stop("SIGKILL");
    disk.cut(journal);
    const before = check(disk.root);
    const after = await startAlone(scene, disk, own, host);
    const again = await startAgain(scene, disk, own, host, after);
    const told = { before, after, again, reports };
    return { told, reached, wrong: [...violations(scene, story, told), ...strangers(disk.root)] };
  });
}
