/**
 * How a conditional replace of one cluster ends, by what its servers have. They are watched while the upload runs: a server reports a
 * version only when its command `after` has ended, and by then another change may have been made on top of it.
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

const WATCH_MS = 1_000; // between two looks
const LOOK_MS = 60_000;
const SETTLE_MS = 30_000; // after the upload has ended, for servers to agree

type Command = ClusterOptions & { readonly path: VPath };

export type Race = {
  /** Has to hear each report of the upload. */
  readonly contest: Contest;
  readonly decided: Promise<Settled>;
  /** The upload has ended. The client waits for the servers only if another change has met ours. */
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

/** Leaves no listener at the signal: a slow upload pauses often. */
export async function pause(ms: number, done: AbortSignal): Promise<void> {
  await sleep(ms, undefined, { signal: done }).catch(() => {});
}

/** A change of the tree `before`: the files of `folder` over `base`. */
export type Change = {
  readonly before: IndexBody;
  readonly base: IndexBody;
  readonly folder: string;
  readonly trust: Trust;
};

/** The winner may be made of ours though no look has seen ours on all servers: its files tell. */
export async function withOurs(
  command: Command,
  seen: Settled,
  { before, base, folder, trust }: Change,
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
