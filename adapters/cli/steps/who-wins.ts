/**
 * How a conditional replace of one cluster ends, by what its servers have. They are watched while the upload runs: a server reports a
 * version only when its command `after` has ended, and by then another change may have been made on top of it.
 */
import { setTimeout } from "node:timers/promises";
import type { ImageId, MachineId, VPath } from "../../../kernel/ids.ts";
import {
  hasChange,
  isConflict,
  isContested,
  isUndecided,
  type Settled,
  settled,
} from "../../../kernel/client/settle.ts";
import type { IndexBody } from "../../../kernel/index/builder.ts";
import { overlay } from "../../../kernel/index/overlay.ts";
import type { Report } from "../../../kernel/report.ts";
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
  /** Takes each report of the upload. */
  heard(report: Report): void;
  /** Null until it is computed. */
  ours(): ImageId | null;
  /** Why servers have refused the upload or given it up, and errors of the client. */
  readonly refusals: readonly string[];
  /** Before the upload has ended, ours wins only when the servers that have it have also reported that. */
  readonly decided: Promise<Settled>;
  /** The upload has ended. The client waits for the servers only if another change has met ours. */
  after(ended: Ended): Promise<Settled>;
  /** Whether the command `after` has failed for ours on some server. */
  isTroubled(): boolean;
  stop(): void;
};

export function watchRace({ path, port, clusters, deadlineMs, confirm }: Command, before: ImageId): Race {
  const entryPoints = clusters[0]?.entryPoints ?? [];
  const done = new AbortController();
  const refusals: string[] = [];
  const received = new Set<MachineId>();
  let ours: ImageId | null = null;
  let isTroubled = false;
  let isTooEarly = false; // it loses to the present version, and to no other change
  let hasEnded = false;

  async function watch(): Promise<Settled> {
    let wasOurs = false;
    while (!done.signal.aborted) {
      await pause(WATCH_MS, done.signal);
      if (ours === null || done.signal.aborted) continue;
      // Then the version before may be the winner, signed again.
      const isOvertaken = !isTooEarly && refusals.some((each) => isConflict(each) && !isUndecided(each));
      const servers = await survey(path, { port, entryPoints, deadlineMs: LOOK_MS });
      const found = settled(servers, isOvertaken ? null : before, ours);
      if (found.kind === "superseded") return wasOurs ? { ...found, isIn: true } : found;
      if (found.kind === "open") continue;
      wasOurs = true;
      const isReported = received.size >= servers.filter(({ holdings }) => holdings.length > 0).length;
      if (hasEnded || (isReported && !isTroubled && confirm === null)) return found;
    }
    return { kind: "open" };
  }

  const decided = watch();
  return {
    heard(report) {
      if (report.type === "scanned") ours = report.image;
      if (report.type === "rejected" || report.type === "aborted") refusals.push(report.reason);
      if (report.type === "error") refusals.push(report.code);
      if (report.type === "slow_clock" && report.isDoubted === true) isTooEarly = true;
      if (report.type === "received") received.add(report.machine);
      if ("hooks" in report && report.hooks?.after === "failed") isTroubled = true;
    },
    ours: () => ours,
    refusals,
    decided,
    async after({ succeeded, sourceFailed }) {
      hasEnded = true;
      if (succeeded || sourceFailed || isTooEarly || !isContested(refusals)) return { kind: "open" };
      const late = pause(Math.min(SETTLE_MS, deadlineMs), done.signal).then(() => done.abort());
      const found = await decided;
      done.abort();
      await late;
      return found;
    },
    isTroubled: () => isTroubled,
    stop: () => done.abort(),
  };
}

/** Leaves no listener at the signal: a slow upload pauses often. */
export async function pause(ms: number, done: AbortSignal): Promise<void> {
  await setTimeout(ms, undefined, { signal: done }).catch(() => {});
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
