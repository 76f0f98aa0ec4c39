/** Drives a server to complete its scenario after an injected fault, and checks that it lost nothing. */
import { type Played, startAgain } from "../rig/play.ts";
import { isDone, losses, strangers, violations } from "../rig/promises.ts";
import type { Scene } from "../rig/scene.ts";
import { check, NOTHING, rest } from "../rig/seen.ts";
import type { Story } from "../rig/stories.ts";

/** The least intervention that completed the scenario. */
export type Healed =
  | "without help"
  | "after a second attempt"
  | "after a restart"
  | "after a restart and a second attempt"
  | "never";
export type Outcome = {
  /** The server's exit status if it exited on its own, otherwise null. */
  readonly status: number | null;
  readonly healed: Healed;
  readonly wrong: readonly string[];
};

/** Acceptable exit statuses from `docs/reference/cli.md`. Status 70 is also documented, but it indicates a bug. */
const DOCUMENTED = [74, 75, 78];
const LOG_SHOWN = 600;
/** Long enough for two auto-clean passes and one retry of a failed operation. */
const PATIENCE_MS = 45_000;
const LOOK_MS = 1_000;

type Way = { healed: Healed; readonly reports: string[]; readonly wrong: string[] };

/**
 * Recovers the scenario, then cuts the power to check that everything acknowledged is on disk and not only in memory.
 */
export async function heal(scene: Scene, story: Story, host: number, played: Played): Promise<Outcome> {
  const { disk, own, server } = played;
  const status = server.status();
  const way: Way = { healed: "never", reports: [...played.reports], wrong: [] };
  if (status !== null && !DOCUMENTED.includes(status))
    way.wrong.push(`ended with ${status}: ${server.log().slice(-LOG_SHOWN)}`);
  await tryAll(scene, story, host, played, way);
  await server.stop("SIGKILL");
  disk.cut("lost");
  const before = check(disk.root);
  const after = await startAgain(scene, disk, own, host, before);
  const wrong = violations(scene, story, { before, after, again: after, reports: way.reports });
  if (way.healed === "never") way.wrong.push(`does not heal: ${JSON.stringify(after)}`);
  return { status, healed: way.healed, wrong: [...way.wrong, ...wrong, ...strangers(disk.root)] };
}

async function tryAll(
  scene: Scene,
  story: Story,
  host: number,
  { disk, own, server }: Played,
  way: Way,
): Promise<void> {
  /** Returns true if the scenario has completed. Also records any acknowledged upload that has been lost. */
  const done = (): boolean => {
    const seen = check(disk.root).paths[story.path] ?? NOTHING;
    way.wrong.push(...losses(scene.images, seen, way.reports));
    return isDone(scene.images, story, check(disk.root));
  };
  if (!server.hasEnded()) {
    way.healed = "without help";
    if (done()) return;
    // If the scenario has no client to retry it, poll the disk while the server retries on its own.
    for (
      const deadline = performance.now() + PATIENCE_MS;
      !isAwaited(story) && performance.now() < deadline;
    ) {
      await new Promise((again) => setTimeout(again, LOOK_MS));
      if (done()) return;
      if (server.hasEnded()) break;
    }
    way.healed = "after a second attempt";
    if (story.retry !== null && !server.hasEnded() && !way.reports.includes("received")) {
      way.reports.push(...(await story.retry(scene, server, disk.root)));
      if (done()) return;
    }
    await server.stop("SIGTERM");
  }
  const next = scene.server(disk, own, host, story.yaml, null);
  try {
    if (!(await next.listens())) throw new Error(`it does not start again: ${next.log()}`);
    await rest(disk.root);
    way.healed = "after a restart";
    if (done()) return;
    way.reports.push(...(await (story.retry ?? story.act)(scene, next, disk.root)));
    way.healed = done() ? "after a restart and a second attempt" : "never";
  } finally {
    await next.stop("SIGTERM");
  }
}

/** Returns true if the scenario has a client that can retry the upload. */
function isAwaited({ name }: Story): boolean {
  return name === "upload" || name === "replace";
}
