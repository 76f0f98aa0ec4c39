/** Reports of an uploader to its user; the adapter that prints them chooses the words. */
import type { Address, ImageId, MachineId, UnixMs, VPath } from "./ids.ts";
import type { HookReport } from "./hook-report.ts";
import type { Problem, Silence } from "./client/server-page.ts";

/** One upload is one source at one virtual path of one cluster. */
export type Report =
  | {
      readonly type: "scan";
      readonly source: string;
      readonly bytes: number;
      readonly bytesTotal: number;
      readonly files: number;
    }
  | {
      readonly type: "scanned";
      readonly source: string;
      readonly path: VPath;
      readonly image: ImageId;
      readonly bytes: number;
      readonly files: number;
      readonly directories: number;
      readonly links: number;
      /** Names of what cannot be synchronised: sockets, devices, pipes. */
      readonly skipped: readonly string[];
      /** Some of the names that other users may not read here, and on servers may, and how many there are. */
      readonly closed: readonly string[];
      readonly closedCount: number;
      /** Some of the programs that lose their setuid or setgid bit; absent where none does. */
      readonly privileged?: readonly string[];
    }
  /** `file` changed while the source was read. Scan number `attempt` of at most `attempts` follows. */
  | {
      readonly type: "rescan";
      readonly source: string;
      readonly file: string;
      readonly attempt: number;
      readonly attempts: number;
    }
  /** Of a reader: how much of a directory it has. */
  | { readonly type: "fetching"; readonly path: VPath; readonly bytes: number; readonly bytesTotal: number }
  | ({ readonly type: "progress" } & Subject & Progress)
  /** The cause of a wait has appeared or changed. */
  | ({
      readonly type: "waiting";
      readonly servers: readonly Missing[];
      /** The subset of `servers` whose cause has not been reported yet. */
      readonly changed: readonly Missing[];
      /** Set once when every known server has confirmed, and `--confirm` requires more. */
      readonly shortfall: { readonly required: number; readonly confirmed: number } | null;
    } & Subject)
  /** The set of servers that the uploads to a cluster wait for has changed. */
  | {
      readonly type: "membership";
      readonly cluster: string;
      readonly change: "joined" | "left";
      readonly server: ServerName;
    }
  | ({ readonly type: "accepted"; readonly host: Address } & Subject)
  | ({
      readonly type: "rejected";
      readonly host: Address;
      readonly reason: string;
      readonly fatal: boolean;
    } & Subject)
  | ({
      readonly type: "received";
      readonly host: string;
      readonly machine: MachineId;
      readonly address?: Address | null;
      readonly hostname?: string | null;
      readonly forwarded: boolean;
      readonly waitingFor: readonly string[];
      /** Null: the server has checked nothing. */
      readonly hooks?: HookReport | null;
    } & Subject)
  | ({
      readonly type: "aborted";
      readonly host: string;
      readonly machine: MachineId;
      readonly address?: Address | null;
      readonly hostname?: string | null;
      readonly reason: string;
      readonly hooks?: HookReport | null;
      /** The file of the source that it is about, as an index spells it. */
      readonly file?: string;
      /** The server's own explanation. */
      readonly detail?: string;
    } & Subject)
  /** A server that is known to have it also says what its hooks have said: another one has told of it first, without that. */
  | ({ readonly type: "hooks"; readonly machine: MachineId; readonly hooks: HookReport } & Subject)
  /** At least one server has all of it: the uploader may go. Once for each upload, then again when there are more. */
  | ({ readonly type: "safe"; readonly servers: number } & Subject)
  /** A server has all blocks, and does not show them yet: it waits for others, or a command of its operator runs. */
  | ({ readonly type: "whole"; readonly address: Address } & Subject)
  /** A server says itself that it holds the image; how many do by now. */
  | ({
      readonly type: "confirmed";
      readonly host: Address;
      readonly relayedBy?: Address;
      readonly servers: number;
    } & Subject)
  /** A server whose clock differs from ours has refused a signature as one of the future. */
  | ({
      readonly type: "clocks";
      readonly host: Address;
      readonly hostname: string | null;
      /** How far its clock is ahead of ours, and what ours shows. */
      readonly aheadMs: number;
      readonly wall: UnixMs;
      /** By what the other servers show; null when they do not decide it. */
      readonly wrong: "server" | "client" | null;
      /** Of the others those that agree with the right one. */
      readonly agreeing: number;
    } & Subject)
  /** A version is signed later than this clock shows, and so is this upload; `isDoubted`: it is not, since no trusted key has signed that. */
  | { readonly type: "slow_clock"; readonly behindMs: number; readonly isDoubted?: true }
  | { readonly type: "unreachable"; readonly cluster: string; readonly host: string; readonly reason: string }
  | ({
      readonly type: "finished";
      readonly ok: boolean;
      readonly why: Why;
      readonly servers: readonly string[];
      readonly known: number;
      readonly elapsedMs: number;
    } & Subject &
      Progress)
  | { readonly type: "error"; readonly code: string; readonly detail: string; readonly source: string };

export type Subject = { readonly cluster: string; readonly path: VPath; readonly image: ImageId };

export type ServerName = {
  readonly machine: string | null;
  /** Null: its name leads nowhere. */
  readonly address: Address | null;
  readonly hostname: string | null;
};

/** Why an upload is still waiting for a server. The names are frozen: `--json` prints them as `cause`. */
export const WAIT_CAUSES = [
  "unreachable", // it does not respond to status requests
  "no_response", // the upload request has had no response
  "fetching",
  "no_source", // it is missing blocks, and knows no client or server that has them
  "check", // its `check` hook is running
  "canary", // it waits for the servers of an earlier canary step
  "after", // its `after` hook is running or queued
  "unconfirmed", // there is a receipt, but `--confirm` has had no confirmation
  "pending", // there is no receipt, and no cause is known
] as const;

export type WaitCause = (typeof WAIT_CAUSES)[number];

export type Missing = ServerName & {
  /** Why it has refused the upload or given it up. */
  readonly refusal: string | null;
  /** What its own page says that may keep the image away. */
  readonly problems: readonly Problem[];
  /** Its page was not read, so nothing is known of its problems. */
  readonly isUnread?: true;
  /** Of one that does not answer: since when, by the others. */
  readonly silence: Silence | null;
  /** Of what is new to it, the part that it has, from 0 to 1; absent if that is not known. */
  readonly share?: number;
  /** Absent if it has refused the upload. */
  readonly cause?: WaitCause;
  /** With the cause `canary`: the servers that must accept the version first. */
  readonly waitsFor?: readonly string[];
};

/** Of the options `--early-*`. */
export type EarlyRule = "hosts" | "fraction" | "timeout";

export type Progress = {
  /** Block payload that servers have fetched from us. */
  readonly bytes: number;
  readonly bytesTotal: number;
  readonly accepted: readonly Address[];
  readonly received: readonly string[];
  readonly waitingFor: readonly string[];
  /** Servers that hold the image, and those that lack it, each by one name in all of a run. */
  readonly holders?: readonly ServerName[];
  readonly missing?: readonly Missing[];
  /** The holders that `--confirm` is still waiting for. */
  readonly unconfirmed?: readonly Missing[];
  /** Rules that keep the upload from succeeding with the servers that have the image now. */
  readonly unmet?: readonly EarlyRule[];
  /** Percent of what is new that the servers have together; null before that is known. */
  readonly held?: number | null;
  /** Over the last seconds. */
  readonly bytesPerSecond: number;
  /** Until all bytes have gone once; null when that is not known. */
  readonly remainingMs: number | null;
};

export type Why =
  | "received" // every server that is known, or enough of them after the early time
  | "rejected"
  | "deadline"
  | "unreachable"
  | "hook" // every server has it, and a command of some operator has failed after it
  | "may_not_read" // servers have it, and do not confirm that to this user
  | "canary_left" // the release waits for a canary server that has left the cluster
  | "source"; // it does not have all blocks any more, and no server had them

export type Verdict = "ok" | "failed";
