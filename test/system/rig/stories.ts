/**
 * The scenarios into which the power-cut and fault tests inject failures: an upload, a replace, a removal and several
 * kinds of start-up recovery.
 */
import { existsSync } from "node:fs";
import { join } from "node:path";
import { until } from "../../rig/process.ts";
import type { Scene, Start } from "./scene.ts";
import { inodeOf, rest, written } from "./seen.ts";
import type { Server } from "./server.ts";

export type Story = {
  readonly name:
    | "upload"
    | "replace"
    | "removal"
    | "start"
    | "start_old"
    | "start_replace"
    | "start_upload"
    | "start_removal";
  readonly start: Start;
  /** The virtual path that the scenario affects. */
  readonly path: "/site/new" | "/site/current";
  /** "start" if the scenario tests the server's start-up, or "listening" if it begins after start-up. */
  readonly from: "start" | "listening";
  readonly yaml: string;
  /** Runs the scenario until the disk is idle or the server exits, and returns the client's reports. */
  readonly act: Act;
  /** Repeats the client's upload after a failure. Null if the scenario has no client. */
  readonly retry: Act | null;
};
type Act = (scene: Scene, server: Server, root: string) => Promise<readonly string[]>;

const UPLOAD_MS_MAX = 120_000;
/** Auto-clean needs two passes ten seconds apart, and a failed operation backs off for 30 seconds. */
const GONE_MS_MAX = 45_000;
const STATE = "db/signatures/site/current.state";
const PROMISE = "db/signatures/site/current.new.state";
/** Base directory settings that make auto-clean remove all but the newest image. */
export const CLEAN = "auto-clean: true\nkeep-min-directories: 1\nkeep-max-directories: 1\nkeep-recent: 1s\n";

/**
 * Defines a scenario in which a starting server must recover the given disk. It is complete once the file `ends` is
 * gone.
 */
const starting = (name: Story["name"], start: Start, ends: string, ask: Act | null): Story => ({
  name,
  start,
  path: "/site/current",
  from: "start",
  yaml: "",
  async act(_, server, root) {
    const counted = inodeOf(root, "transfer");
    await untilGone(server, root, ends);
    if (name === "start_upload") await written(root, "transfer", counted, () => server.hasEnded());
    return [];
  },
  retry: ask,
});

const append: Act = (scene, server, root) =>
  push(scene, server, root, ["--append", `${scene.tree("young")}:/site/new`]);
const replace: Act = (scene, server, root) =>
  push(scene, server, root, ["--replace", `${scene.tree("young")}:/site/current`]);

export const STORIES: readonly Story[] = [
  {
    name: "upload",
    start: "base",
    path: "/site/new",
    from: "listening",
    yaml: "",
    act: append,
    retry: append,
  },
  {
    name: "replace",
    start: "base",
    path: "/site/current",
    from: "listening",
    yaml: "",
    act: replace,
    retry: replace,
  },
  {
    name: "removal",
    start: "base",
    path: "/site/current",
    from: "listening",
    yaml: CLEAN,
    async act(_, server, root) {
      await untilGone(server, root, STATE);
      return [];
    },
    retry: null,
  },
  starting("start", "base", PROMISE, null),
  starting("start_old", "old_layout", PROMISE, null),
  // Data whose sync failed is discarded, so this scenario may need a client to upload the blocks again.
  starting("start_upload", "half_uploaded", PROMISE, replace),
  starting("start_replace", "half_replaced", PROMISE, replace),
  starting("start_removal", "half_removed", STATE, null),
];

async function untilGone(server: Server, root: string, file: string): Promise<void> {
  const end = performance.now() + GONE_MS_MAX;
  const over = (): boolean => server.hasEnded() || !existsSync(join(root, file)) || performance.now() > end;
  await until("its end", over, GONE_MS_MAX * 2);
  await rest(root, () => server.hasEnded());
}

/** Runs an upload until the client or the server exits and the disk is idle. Returns the client's reports. */
export async function push(
  scene: Scene,
  server: Server,
  root: string,
  how: readonly string[],
): Promise<readonly string[]> {
  const counted = inodeOf(root, "transfer");
  const { child, reports } = server.upload(scene.keyFile, how);
  const over = (): boolean => server.hasEnded() || child.exitCode !== null;
  await until("the upload ends, or the server does", over, UPLOAD_MS_MAX);
  if (!server.hasEnded()) await rest(root, () => server.hasEnded());
  await written(root, "transfer", counted, () => server.hasEnded());
  child.kill("SIGKILL");
  return reports;
}
