/**
 * What a command sequence needs from a cluster. The simulator implements it with the kernel's routines, and
 * `npm run deployments` with the command line. Each yields its own kind of `Wait`.
 */
import type { HookEvent } from "../../../kernel/core/model/hook-events.ts";
import type { ExemptionLog } from "../../invariants/exemptions.ts";
import type { CommandOption } from "./operations.ts";
import type { Files, ClusterConditions } from "./path-model.ts";

export type Waiting<Wait, Value> = Generator<Wait, Value, void>;
/** The initial `keep-versions`, with which no sequence loses a version. */
export const SEQUENCE_KEEP_VERSIONS = 20;
/** `approver` approves once the colleague has left. */
export type Signer = "owner" | "colleague" | "approver";

/** `retain` means `assets/**`, `exclude` means `*.map`, and `canary` the first server. `promote` takes staging to the site. */
export type Invocation = {
  readonly path: "site" | "staging";
  readonly signer: Signer;
  readonly options: readonly CommandOption[];
  /** The commit that `sync` records, or the commit or ID that `rollback` names in `--from`. */
  readonly commit?: string | undefined;
  /** The commit or ID that `rollback` names in `--to`. */
  readonly to?: string;
  /** True if the deadline passes while the command's hook is held. */
  readonly missesDeadline?: boolean;
  readonly refusesAmbiguity?: boolean;
  /** The result of the command of `--test`. */
  readonly test?: "passed" | "failed" | "unfinished";
} & (
  | { readonly command: "sync" | "patch"; readonly files: Files; readonly allowEmpty?: true }
  | { readonly command: "approve"; readonly images: readonly string[] }
  | { readonly command: "promote" | "rollback" | "retry" | "stop" | "delete" }
);

/** A command's report about its version. */
export type Statement = {
  readonly invocation: Invocation;
  readonly succeeded: boolean;
  readonly id: string;
  readonly mayGoLive: boolean;
  /** The reported live ID of each server, by its name. */
  readonly live: ReadonlyMap<string, string | null>;
  /** The printed IDs that the path's history does not list under that ID. */
  readonly unlisted: readonly string[];
};

/** `warnings` are reason codes, and `unapproved` the images that the command asks to have approved. */
export type CommandResult = {
  readonly status: number;
  readonly warnings: readonly string[];
  readonly unapproved: readonly string[];
  readonly output: string;
  /** Absent if the command has named no version. */
  readonly statement?: Statement | undefined;
  /** The ID that a deployment without `retain` has printed. */
  readonly image?: string | undefined;
  /** The ID in the `rollback --to` that the command advises. */
  readonly advisedTarget?: string | undefined;
};

/** A hook that fails for the build with this number, or for every build if that is null. */
export type HookFailure = { readonly event: HookEvent; readonly number: number | null };

export type RunningCommand<Wait> = {
  /** Waits until the command has exited, or returns null once its held hook has started. */
  reachHook(): Waiting<Wait, CommandResult | null>;
  signal(signal: "kill" | "pause" | "resume"): void;
  exit(): Waiting<Wait, CommandResult>;
};

/** One or two servers have the setting that `init` writes. Three have it only if one is down, and otherwise the default rule. */
export function confirmOf({ servers, hasServerDown }: ClusterConditions): "auto" | "majority" | null {
  return servers === 2 ? "auto" : servers === 1 || hasServerDown ? "majority" : null;
}

/** Returns the build whose `after` hook is held, if the command names one. The first step of `retain` can repeat an earlier build's. */
export function heldBuildOf(invocation: Invocation, held: HookEvent): string | undefined {
  return held === "after" && "files" in invocation ? invocation.files["number"] : undefined;
}

export type SequenceDriver<Wait> = ClusterConditions & {
  readonly exemptions: ExemptionLog;
  /** A path runs one hook at a time, so a version can be replaced during its `after` hook only if there is no `check` hook. */
  readonly hasCheckHook: boolean;
  /**
   * Starts a command, with the `--confirm` of `confirmOf`. A held hook ends after the next command has
   * exited or a server has accepted it. A `check` hook also ends after the next signal.
   */
  start(invocation: Invocation, held?: HookEvent): RunningCommand<Wait>;
  /** Starts a second command at about the same time as the last one. */
  startBeside(invocation: Invocation): Waiting<Wait, RunningCommand<Wait>>;
  /** Starts a command that stalls before it signs anything, until it gets the signal `resume`. */
  startStalled(invocation: Invocation): Waiting<Wait, RunningCommand<Wait>>;
  /** Makes these hooks fail until the next call. */
  failHooks(failures: readonly HookFailure[]): void;
  /** Returns the `index.html` of the version that `rollback --dry-run` chooses, "" if it has none, or null if the command fails. */
  previewRollback(): Waiting<Wait, string | null>;
  /** Returns the site's files on each running server, without the manifest. The canary is the first. */
  read(): ReadonlyMap<string, Files | null>;
  /** Waits until the condition holds and the servers are idle, or until a timeout. */
  settle(condition: () => boolean): Waiting<Wait, void>;
  /** Waits for the period of `retain` and `expires`, which is longer than any sequence. */
  outlastPeriod(): Waiting<Wait, void>;
  revokeColleague(): Waiting<Wait, void>;
  /** Reloads every server with this `keep-versions`. */
  keepVersions(count: number): Waiting<Wait, void>;
  /** Stops the last server, starts it again, or adds a new one. */
  changeServers(change: "stop" | "start" | "join"): Waiting<Wait, void>;
  fail(message: string): never;
};
