/**
 * Runs a scenario on a fresh copy of its disk with at most one injected fault, and restarts servers to observe their
 * recovery.
 */
import { existsSync, readFileSync, rmSync } from "node:fs";
import { join } from "node:path";
import type { Disk } from "./disk.ts";
import type { Place } from "./places.ts";
import type { Scene } from "./scene.ts";
import { check, rest, type Seen } from "./seen.ts";
import type { Fault, Server, Watch } from "./server.ts";
import type { Story } from "./stories.ts";

export type Trouble = { readonly place: Place; readonly what: Fault["what"] };
export type Played = {
  readonly disk: Disk;
  readonly own: string;
  readonly server: Server;
  /** Types of the JSON events that the client printed, such as "accepted" and "received". */
  readonly reports: readonly string[];
  /** True if the run reached the system call at which the fault was to be injected. */
  readonly reached: boolean;
};

/**
 * Runs a scenario, passes the result to `use`, then kills the server and deletes the disk.
 *
 * @param host last octet of the server's address, which must be unique among concurrent runs
 */
export async function play<T>(
  scene: Scene,
  story: Story,
  host: number,
  { trouble, library }: { readonly trouble: Trouble | null; readonly library?: string },
  use: (played: Played) => Promise<T>,
): Promise<T> {
  const { disk, own } = scene.mount(story.start);
  const trace = join(own, "trace");
  const server = scene.server(disk, own, host, story.yaml, watchOf(trouble, trace), library);
  try {
    const reports = (await server.listens()) ? await story.act(scene, server, disk.root) : [];
    return await use({ disk, own, server, reports, reached: isReached(trouble, server, trace) });
  } finally {
    await server.stop("SIGKILL");
    disk.end();
    rmSync(own, { recursive: true });
  }
}

function watchOf(trouble: Trouble | null, trace: string): Watch | null {
  if (trouble === null) return null;
  const { place, what } = trouble;
  return { ...place.look, trace, fault: { call: place.call, nth: place.nth, what } };
}

function isReached(trouble: Trouble | null, server: Server, trace: string): boolean {
  if (trouble === null) return true;
  if (trouble.what === "KILL") return server.hasEnded();
  return existsSync(trace) && readFileSync(trace, "utf8").includes("(INJECTED)");
}

/** Starts a server without clients or peers, and returns the state of its disk once it stops changing. */
export async function startAlone(scene: Scene, disk: Disk, own: string, host: number): Promise<Seen> {
  const server = scene.server(disk, own, host, "", null);
  try {
    if (!(await server.listens())) throw new Error(`it does not start again: ${server.log()}`);
    await rest(disk.root);
    return check(disk.root);
  } finally {
    await server.stop("SIGTERM");
  }
}

/**
 * Like `startAlone`, but skips the restart if `before` has no unfinished work and an earlier restart left the same
 * state unchanged.
 */
export async function startAgain(
  scene: Scene,
  disk: Disk,
  own: string,
  host: number,
  before: Seen,
): Promise<Seen> {
  const text = JSON.stringify(before);
  if (scene.stableStates.has(text)) return before;
  const after = await startAlone(scene, disk, own, host);
  const finished =
    before.left.length === 0 && Object.values(before.paths).every(({ promised }) => promised === null);
  if (finished && JSON.stringify(after) === text) scene.stableStates.add(text);
  return after;
}
