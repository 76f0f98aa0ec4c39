/**
 * Determines the outcome of a conditional replace by polling which version the servers have.
 *
 * Polling starts while the upload is still running, because a server sends its receipt only after its `after` hook has
 * finished. By then, another change may already have been deployed on top of ours.
 */
import { setTimeout as sleep } from "node:timers/promises";
import type { ImageId, VPath } from "../../../kernel/ids.ts";
import {
  type Contest,
  createContest,
  hasChange,
  isContested,
  isOvertaken,
  looked,
  type Settled,
} from "../../../kernel/client/settle.ts";
import type { IndexBody } from "../../../kernel/index/builder.ts";
import { overlay } from "../../../kernel/index/overlay.ts";
import type { ClusterOptions } from "../words/options.ts";
import { indexOfDirectory } from "./local-index.ts";
import { fromOf, read, survey } from "./read.ts";
import type { Trust } from "./trust.ts";
import type { Ended } from "./upload.ts";

const WATCH_MS = 1_000; // Interval between surveys of the cluster.
const LOOK_MS = 60_000;
const SETTLE_MS = 30_000; // How long to wait for the servers to converge after the upload ends.

type Command = ClusterOptions & { readonly path: VPath };

export type Race = {
  /** The state of the race between competing replaces. The caller must feed it every report of the upload. */
  readonly contest: Contest;
  readonly decided: Promise<Settled>;
  /**
   * Call this when the upload has ended. It waits for the servers to converge only if another change conflicted with
   * ours.
   */
  after(ended: Ended): Promise<Settled>;
  stop(): void;
};

export function watchRace({ path, port, clusters, deadlineMs, confirm }: Command, before: ImageId): Race {
  const entryPoints = clusters[0]?.entryPoints ?? [];
  const done = new AbortController();
  const contest = createContest(before);
  let hasEnded = false;

  async function watch(): Promise<Settled> {
    while (!done.signal.aborted) {
      await pause(WATCH_MS, done.signal);
      if (contest.ours === null || done.signal.aborted) continue;
      const look = { isOvertaken: isOvertaken(contest), hasEnded, mustSay: confirm !== null };
      const found = looked(contest, await survey(path, { port, entryPoints, deadlineMs: LOOK_MS }), look);
      if (found.kind !== "open") return found;
    }
    return { kind: "open" };
  }

  const decided = watch();
  return {
    contest,
    decided,
    async after({ succeeded, sourceFailed }) {
      hasEnded = true;
      if (succeeded || sourceFailed || contest.isTooEarly || !isContested(contest.refusals))
        return { kind: "open" };
      const late = setTimeout(() => done.abort(), Math.min(SETTLE_MS, deadlineMs));
      return await decided.finally(() => clearTimeout(late));
    },
    stop: () => done.abort(),
  };
}

/**
 * Sleeps until the time has passed or the signal aborts. It removes its abort listener, since a slow upload sleeps many
 * times.
 */
export async function pause(ms: number, done: AbortSignal): Promise<void> {
  await sleep(ms, undefined, { signal: done }).catch(() => {});
}

/** A change to the tree `before`. The new tree is `base`, overlaid with the files in the staging directory. */
export type Change = {
  readonly before: IndexBody;
  readonly base: IndexBody;
  readonly directory: string;
  readonly trust: Trust;
};

/**
 * Checks whether the winning version already contains our change, which can happen even if no poll saw our version on
 * all servers.
 */
export async function withOurs(
  command: Command,
  seen: Settled,
  { before, base, directory: folder, trust }: Change,
): Promise<Settled> {
  if (seen.kind !== "superseded" || seen.isIn === true) return seen;
  const newest = await read(
    command.path,
    { kind: "index" },
    { ...fromOf(command, LOOK_MS), keepsIndex: true },
    trust,
  );
  const staged = await indexOfDirectory(folder);
  const isIn = newest.ok && staged.ok && hasChange(before, overlay(base, staged.value), newest.index);
  return isIn ? { ...seen, isIn } : seen;
}
