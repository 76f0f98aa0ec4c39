/**
 * Enumerates the points at which a fault can be injected into a scenario, by tracing a fault-free run. Each point is
 * one system call.
 */
import { readFileSync, rmSync } from "node:fs";
import { join } from "node:path";
import { BY_PATH, type Call, CHANGING, callsOf, directoriesOf } from "./calls.ts";
import type { Scene } from "./scene.ts";
import type { Watch } from "./server.ts";
import type { Story } from "./stories.ts";

const RECORDS_MAX = 5;

export type Look = Omit<Watch, "trace" | "fault">;
export type Place = Call & {
  /** The strace settings under which this call has this ordinal. */ readonly look: Look;
};

/**
 * Returns every system call that a scenario makes on the disk, including `openat`.
 *
 * Once the server is listening, its storage thread makes all these calls, so we trace only that thread. A scenario that
 * tests start-up traces all threads. Each thread opens other files too, so we count only opens in the disk's
 * directories.
 */
export async function placesOf(scene: Scene, story: Story): Promise<readonly Place[]> {
  const all: Look = { from: story.from, calls: [...CHANGING, ...BY_PATH, "openat"] };
  const { trace, root } = await recordQuick(scene, story, all);
  const seen = callsOf(trace, root);
  const strange = seen.find(({ call }) => BY_PATH.some((each) => each === call));
  if (strange !== undefined) throw new Error(`a call by path: ${strange.text}`);
  if (story.from === "listening") return seen.map((each) => ({ ...each, look: all }));
  const changes: Look = { from: "start", calls: CHANGING };
  const opens: Look = { from: "start", calls: ["openat"], directories: [...directoriesOf(trace, root)] };
  const opened = await record(scene, story, opens);
  return [
    ...seen.filter(({ call }) => call !== "openat").map((each) => ({ ...each, look: changes })),
    ...callsOf(opened.trace, opened.root).map((each) => ({ ...each, look: opens })),
  ];
}

/**
 * Traces a scenario, and retries if the transfer counters were saved more than once. A gossip round that happens to
 * fall during the download also saves them, which adds calls that most runs do not make.
 */
async function recordQuick(scene: Scene, story: Story, look: Look): ReturnType<typeof record> {
  for (let left = RECORDS_MAX; ; left--) {
    const seen = await record(scene, story, look);
    const saved = seen.trace.match(/\brenameat\(.*"\.tmp\.transfer\.counters"/g) ?? [];
    if (saved.length <= 1 || left === 1) return seen;
  }
}

/** Runs a scenario without faults and returns its strace output. */
export async function record(
  scene: Scene,
  story: Story,
  look: Look,
): Promise<{ readonly trace: string; readonly root: string }> {
  const { disk, own } = scene.mount(story.start);
  const trace = join(own, "trace");
  const server = scene.server(disk, own, 250, story.yaml, { ...look, trace, fault: null });
  try {
    if (!(await server.listens())) throw new Error(server.log());
    await story.act(scene, server, disk.root);
    return { trace: readFileSync(trace, "utf8"), root: disk.root };
  } finally {
    await server.stop("SIGKILL");
    disk.end();
    rmSync(own, { recursive: true });
  }
}
