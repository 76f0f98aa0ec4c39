/**
 * The progress and result events that the uploader reports to its user. The adapter that prints them chooses the
 * wording.
 */
import type { Address, ImageId, MachineId, UnixMs, VPath } from "../core/model/ids.ts";
import type { MissingMajority, UnguardedReason } from "../core/model/votes.ts";
import type { CanaryPlan } from "../core/model/canary-plan.ts";
import type { HookReport } from "../core/model/hook-report.ts";
import type { ReportedProblem, SilenceReport } from "./status/server-status.ts";
import type { AddedFilesReport } from "../core/wire/added-files.ts";

/** An event reported by the uploader. An upload is one source directory sent to one virtual path in one cluster. */
export type UploaderReport =
  | {
      readonly type: "scan";
      readonly source: string;
      readonly bytes: number;
      readonly bytesTotal: number;
      readonly files: number;
      /** The rate of hashing and the estimated time left. Both are absent until they have been measured. */
      readonly bytesPerSecond?: number;
      readonly remainingMs?: number;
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
      /** Names of special files that cannot be uploaded: sockets, devices and pipes. */
      readonly skipped: readonly string[];
      /**
       * A sample of the files that are private locally but will be world-readable on servers. `closedCount` is their
       * total.
       */
      readonly closed: readonly string[];
      readonly closedCount: number;
      /** A sample of the executables that will lose their setuid or setgid bit. Absent if there are none. */
      readonly privileged?: readonly string[];
    }
  /** `file` changed during the scan, so the scan restarts. This is attempt number `attempt` of at most `attempts`. */
  | {
      readonly type: "rescan";
      readonly source: string;
      readonly file: string;
      readonly attempt: number;
      readonly attempts: number;
    }
  /** Download progress of a client that is reading a directory. */
  | { readonly type: "fetching"; readonly path: VPath; readonly bytes: number; readonly bytesTotal: number }
  | ({ readonly type: "progress" } & UploadSubject & UploadProgress)
  /** Reports why the upload is waiting for some servers. Sent when a reason becomes known or changes. */
  | ({
      readonly type: "waiting";
      readonly servers: readonly OutstandingServer[];
      /** The entries of `servers` whose reason for being late has not been reported to the user yet. */
      readonly changed: readonly OutstandingServer[];
      /**
       * Non-null if every known server has confirmed the image, but `--confirm` requires more servers than that. It is
       * reported only once.
       */
      readonly shortfall: { readonly required: number; readonly confirmed: number } | null;
      /** Each kind of notice is reported only once. */
      readonly majority?: MajorityNotice;
    } & UploadSubject)
  /** The set of servers that the uploads to a cluster wait for has changed. */
  | {
      readonly type: "membership";
      readonly cluster: string;
      readonly change: "joined" | "left";
      readonly server: ServerName;
    }
  | ({ readonly type: "accepted"; readonly host: Address } & UploadSubject)
  | ({
      readonly type: "rejected";
      readonly host: Address;
      readonly reason: string;
      readonly fatal: boolean;
      /** The command with which another user can approve the upload, and the images that it names. The adapter adds them. */
      readonly command?: string;
      readonly images?: readonly ImageId[];
    } & UploadSubject)
  | ({
      readonly type: "received";
      readonly host: string;
      readonly machine: MachineId;
      readonly address?: Address | null;
      readonly hostname?: string | null;
      readonly forwarded: boolean;
      readonly waitingFor: readonly string[];
      /** The results of the server's hooks, or null if it ran none. */
      readonly hooks?: HookReport | null;
    } & UploadSubject)
  | ({
      readonly type: "aborted";
      readonly host: string;
      readonly machine: MachineId;
      readonly address?: Address | null;
      readonly hostname?: string | null;
      readonly reason: string;
      readonly hooks?: HookReport | null;
      /** The source file that caused the abort, with its path as written in the index. */
      readonly file?: string;
      /** The server's own explanation. */
      readonly detail?: string;
    } & UploadSubject)
  /**
   * Reports a server's hook results separately from its receipt. This happens when another server forwarded the receipt
   * without them.
   */
  | ({ readonly type: "hooks"; readonly machine: MachineId; readonly hooks: HookReport } & UploadSubject)
  /** At least one server has the whole image, so the uploader may safely exit. Repeated as more servers get it. */
  | ({ readonly type: "safe"; readonly servers: number } & UploadSubject)
  /**
   * A server has all blocks but has not committed the version yet, because it is waiting for other servers or for a
   * hook.
   */
  | ({ readonly type: "whole"; readonly address: Address } & UploadSubject)
  /** A server has directly confirmed that it has the image. `servers` is the number of confirmations so far. */
  | ({
      readonly type: "confirmed";
      readonly host: Address;
      readonly relayedBy?: Address;
      readonly servers: number;
    } & UploadSubject)
  /** A server rejected our signature as being in the future, because its clock differs from ours. */
  | ({
      readonly type: "clocks";
      readonly host: Address;
      readonly hostname: string | null;
      /** How far the server's clock is ahead of the client's, in milliseconds. `wall` is the client's current time. */
      readonly aheadMs: number;
      readonly wall: UnixMs;
      /** Whose clock is wrong according to the other servers, or null if they are inconclusive. */
      readonly wrong: "server" | "client" | null;
      /**
       * Number of other servers whose clocks agree with the clock (the client's or this server's) that is judged to be
       * correct.
       */
      readonly agreeing: number;
    } & UploadSubject)
  /**
   * An existing version is dated after our clock, so we post-date this upload. `isDoubted`: we did not, as no trusted
   * key signed it.
   */
  | { readonly type: "slow_clock"; readonly behindMs: number; readonly isDoubted?: true }
  /** A server has delayed the commit, because versions arrive faster than its `mtime-step` allows. */
  | ({ readonly type: "delayed"; readonly host: string } & UploadSubject)
  /** A program had added files to the version that this one has replaced on a server. */
  | ({ readonly type: "added_files"; readonly host: string } & AddedFilesReport & UploadSubject)
  /** The first version of a path is server code, and the server at `host` has no versions directory for it. */
  | ({ readonly type: "code_in_place"; readonly host: Address } & ServerCode & UploadSubject)
  /** The version replaces one with the other block size, so its large files are transferred and stored again. */
  | ({ readonly type: "block_size_changed"; readonly blockBytes: number } & UploadSubject)
  /** The source has `bytes`, which is more than the free space on this many `servers`. `host` has the least. */
  | ({
      readonly type: "low_space";
      readonly host: Address;
      readonly freeBytes: number;
      readonly servers: number;
      readonly bytes: number;
    } & Omit<UploadSubject, "image">)
  /** The upload is estimated to need `remainingMs`, but its deadline is in `leftMs`. */
  | ({
      readonly type: "deadline_at_risk";
      readonly remainingMs: number;
      readonly leftMs: number;
    } & UploadSubject)
  /** An append succeeds on at most half of the servers, and the others may have another version. */
  | ({ readonly type: "minority"; readonly confirmed: number; readonly total: number } & UploadSubject)
  /** A conditional change proceeds without a reservation, so a concurrent change can erase it, or be erased by it. */
  | ({
      readonly type: "unguarded";
      readonly reason: UnguardedReason;
      /** True if the servers do not check the expected image either. */
      readonly isUnconditional: boolean;
      readonly noMajority: MissingMajority | null;
    } & UploadSubject)
  | ({ readonly type: "voters"; readonly notice: VotersNotice } & UploadSubject)
  | { readonly type: "unreachable"; readonly cluster: string; readonly host: string; readonly reason: string }
  | ({
      readonly type: "finished";
      readonly ok: boolean;
      readonly why: UploadEndReason;
      /** The outcome of a conditional change. Absent for other uploads, and after an `unguarded` report. */
      readonly outcome?: ChangeOutcome;
      /** The servers that were still missing, if `why` is `no_majority`. */
      readonly noMajority?: MissingMajority;
      /** The version as it was signed. Absent if it was not sent to any server. */
      readonly offer?: { readonly timestamp: number; readonly canary?: CanaryPlan };
      readonly servers: readonly string[];
      readonly known: number;
      readonly elapsedMs: number;
    } & UploadSubject &
      UploadProgress)
  | { readonly type: "error"; readonly code: string; readonly detail: string; readonly source: string };

/** `file` is the entry point, relative to the source. */
export type ServerCode = { readonly language: "PHP" | "Python" | "Node.js"; readonly file: string };

export type VotersNotice =
  /** The change waits, because the entry server cannot reach a majority of the voters. */
  | ({ readonly kind: "no_majority" } & MissingMajority)
  /** The change has the guarantee under the current voters, but the servers disagree on the next ones. */
  | { readonly kind: "disputed" };

export type ChangeOutcome =
  /** Every later conditional change descends from this one. `replacedBy` is a later image, if there is one already. */
  | { readonly kind: "made"; readonly replacedBy: ImageId | null }
  /** The change is not in the result and never will be. `address` has the winner; null means the entry server. */
  | { readonly kind: "superseded"; readonly by: ImageId; readonly address: Address | null }
  | { readonly kind: "not_made" }
  /** The change may have taken effect, or may still do so. */
  | { readonly kind: "unknown" };

export type UploadSubject = { readonly cluster: string; readonly path: VPath; readonly image: ImageId };

export type ServerName = {
  readonly machine: string | null;
  /** The server's address, or null if its name does not resolve. */
  readonly address: Address | null;
  readonly hostname: string | null;
};

/** Why an upload is still waiting for a server. The names are frozen: `--json` prints them as `cause`. */
export const WAIT_CAUSES = [
  "unreachable", // the server does not respond to status requests
  "no_response", // the server has not responded to the upload request
  "fetching",
  "no_source", // the server is missing blocks and knows no source for them
  "check", // the server's `check` hook is running
  "canary", // the server is waiting for an earlier canary step
  "after", // the server's `after` hook is running or queued
  "unconfirmed", // we have a receipt, but not the confirmation that `--confirm` requires
  "pending", // we have no receipt and do not know why
] as const;

export type WaitCause = (typeof WAIT_CAUSES)[number];

/** A server that does not have the image yet, with everything we know about the reason. */
export type OutstandingServer = ServerName & {
  /** The server's entry in `peers.txt`, if a peer has reported it. */
  readonly peerName?: string;
  /** Set for an unresponsive host that the user named, but that is in no server's `peers.txt`. */
  readonly isUnlisted?: true;
  /** The reason why the server rejected or abandoned the upload, if it did. */
  readonly refusal: string | null;
  /** Problems on the server's status page that may prevent it from getting the image. */
  readonly problems: readonly ReportedProblem[];
  /** Set if we could not read the server's status page, so its problems are unknown. */
  readonly isUnread?: true;
  /** Set if the server is running, but accepts none of the user's keys. */
  readonly refusesKeys?: true;
  /** For an unresponsive server, how long it has been silent according to the other servers. */
  readonly silence: SilenceReport | null;
  /** The fraction of the new data that the server has, from 0 to 1. Absent if unknown. */
  readonly share?: number;
  /** Why we are still waiting for the server. Absent if it has rejected the upload. */
  readonly cause?: WaitCause;
  /** If the cause is `canary`, the servers that must accept the version first. */
  readonly waitsFor?: readonly string[];
};

/** The conditions, set by the `--early-*` options, for succeeding before all servers have the image. */
export type EarlyRule = "hosts" | "fraction" | "timeout";

/** Explains how the majority of the servers bears on an upload that is waiting. */
export type MajorityNotice =
  /** The upload has no `--confirm`, and waits only for a minority that is down. */
  | { readonly kind: "suggested" }
  /** Every server that is up has confirmed, but they are not a majority. */
  | { readonly kind: "short"; readonly confirmed: number; readonly total: number }
  /** No server has reported its whole peer list, so the size of a majority is unknown. */
  | { readonly kind: "uncounted" };

export type UploadProgress = {
  /** Bytes of block data that servers have fetched from us, before compression. */
  readonly bytes: number;
  /** The size of the blocks that servers have requested, whole or as deltas. Each block counts once. */
  readonly changedBytes?: number;
  /** The index, block and delta data that we have sent, after compression. */
  readonly sentBytes?: number;
  readonly bytesTotal: number;
  readonly accepted: readonly Address[];
  readonly received: readonly string[];
  readonly waitingFor: readonly string[];
  /** The servers that have the image, and those that do not. Each server keeps the same name throughout a command. */
  readonly holders?: readonly ServerName[];
  readonly missing?: readonly OutstandingServer[];
  /** The servers that have the image but have not yet confirmed it for `--confirm`. */
  readonly unconfirmed?: readonly OutstandingServer[];
  /** The conditions for early success (the `--early-*` options) that are not met yet. */
  readonly unmet?: readonly EarlyRule[];
  readonly majority?: MajorityNotice;
  /** Percentage of the new data that the servers collectively have, or null while that is unknown. */
  readonly held?: number | null;
  /** Upload rate, averaged over the last few seconds. */
  readonly bytesPerSecond: number;
  /** Estimated time until every byte has been sent once, or null if unknown. */
  readonly remainingMs: number | null;
};

export type UploadEndReason =
  | "received" // all known servers have the image, or enough after the early timeout
  | "rejected"
  | "deadline"
  | "unreachable"
  | "hook" // every server has the image, but an `after` hook failed
  | "may_not_read" // servers have the image, but this user may not read their confirmation
  | "no_majority" // the deadline passed without a majority of the voters, and nothing was stored
  | "canary_left" // the release is waiting for a canary server that has left the cluster
  | "source"; // the source no longer has all blocks, and no server has the missing ones
