/**
 * Fault injection at every system call that modifies a server's disk: the server is killed there, or the call fails
 * with EIO or ENOSPC. Every `openat` on that disk is also made to fail with EMFILE.
 *
 * In each case the server must stay up or exit with a documented status, and must lose nothing that it acknowledged.
 * The scenario must complete, either unaided, after a client retry or after a restart. A final power cut checks that
 * receipts sent after a failed sync still hold.
 *
 * The test prints a table for each scenario, showing which recovery steps were needed.
 */
import { afterAll, beforeAll, expect, test } from "vitest";
import { expectNeeds } from "../rig/needs.ts";
import { placesOf } from "../rig/places.ts";
import { play, type Trouble } from "../rig/play.ts";
import type { Scene } from "../rig/scene.ts";
import { makeScene } from "../rig/starts.ts";
import { type Story, STORIES } from "../rig/stories.ts";
import { inTurn } from "../rig/turns.ts";
import { heal, type Outcome } from "./heal.ts";
import { Table } from "./table.ts";

const WORKERS = 8; // Scenarios spend most of their time waiting, so many can run in parallel.
/** Attempts per fault. The order of system calls varies slightly between runs, so a run can miss the targeted call. */
const TRIES = 4;

let scene: Scene;

beforeAll(async () => {
  expectNeeds("strace", "mkfs.ext4", "losetup", "/usr/bin/python3");
  scene = await makeScene("127.0.42");
}, 300_000);
afterAll(() => scene.close());

test.each(STORIES)(
  "the $name scenario recovers from a fault injected at each system call",
  { timeout: 7_200_000 },
  async (story) => {
    const places = await placesOf(scene, story);
    const changing = places.filter(({ call, creates }) => call !== "openat" || creates);
    const opening = places.filter(({ call }) => call === "openat");
    const failures: string[] = [];
    const table = new Table();
    for (const [what, at] of [
      ["KILL", changing],
      ["EIO", changing],
      ["ENOSPC", changing],
      ["EMFILE", opening],
    ] as const) {
      await inTurn(at, WORKERS, async (place, worker) => {
        const name = `${story.name}, ${what} at ${place.text}`;
        const outcome = await troubleAt(story, worker + 1, { place, what }).catch((error: unknown) =>
          brokenBy(error),
        );
        table.add(place.call, what, outcome);
        const wrong = outcome === null ? ["never reached"] : outcome.wrong;
        failures.push(...wrong.map((each) => `${name}: ${each}`));
        for (const each of wrong) process.stdout.write(`${name}: ${each}\n`);
      });
      process.stdout.write(
        `${story.name}, ${what}: ${at.length} calls, ${failures.length} failures so far\n`,
      );
    }
    process.stdout.write(`faults: ${story.name}\n${table.text()}\n`);
    expect(failures).toEqual([]);
  },
);

async function troubleAt(story: Story, host: number, trouble: Trouble): Promise<Outcome | null> {
  for (let left = TRIES; left > 0; left--) {
    const outcome = await play(scene, story, host, { trouble }, async (played) =>
      played.reached ? heal(scene, story, host, played) : null,
    );
    if (outcome !== null) return outcome;
  }
  return null;
}

/** Records an error in the test harness as a failure, so that the remaining faults are still tested. */
function brokenBy(error: unknown): Outcome {
  const what = error instanceof Error ? (error.stack ?? error.message) : String(error);
  return { status: null, healed: "never", wrong: [what] };
}
