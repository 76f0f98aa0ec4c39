/** What an uploader knows: its sources, its clusters, and one transfer for each upload to each cluster. */
import type { Limits } from "../../config.ts";
import type { Effect } from "../../effect.ts";
import type { Features } from "../../features/feature.ts";
import type { Address, BlockHash, ConnId, ImageId, MachineId, MonoMs, OpId, VPath } from "../../ids.ts";
import type { CanaryPlan } from "../../canary-plan.ts";
import type { BlockTable } from "../../index/block-table.ts";
import type { Printed } from "../../index/print.ts";
import type { IndexBody } from "../../index/builder.ts";
import type { PackedIndex } from "../../index/packed.ts";
import type { Prng } from "../../prng.ts";
import type { Report, Subject, Why } from "../../report.ts";
import type { Links } from "../../rpc/links.ts";
import type { Signers } from "../../signature/signers.ts";
import type { RootName } from "../../storage/call.ts";
import type { Known } from "../../storage/known-digests.ts";
import type { ScanStep, SourceScan } from "../../storage/source-scan.ts";
import type { ByteString } from "../../text.ts";
import type { Surveyed, SurveyState } from "../survey.ts";
import type { ToldName } from "../told-name.ts";
import type { AddressBook, Membership, Poll, WaitLog } from "./cluster-view.ts";
import type { Meter } from "./meter.ts";

export type UploadMode = "append" | "append_weak" | "replace";

export type UploadJob = {
  readonly source: RootName;
  readonly path: VPath;
  readonly mode: UploadMode;
  readonly oldImage: ImageId | null;
  /** Nothing is announced when the source has neither file nor link: a build may have failed. */
  readonly mustHaveFiles?: boolean;
  /** What the source is put over; blocks of it alone are not ours to serve. Without it the source is all. */
  readonly base?: IndexBody;
  /** The text of the index that it was made of, if that is at hand: unchanged lines are not printed again. */
  readonly baseText?: Printed;
  /** The tree is known with all its hashes: the source is not read for them, and has some of its blocks under names of its own. */
  readonly prepared?: Prepared;
  /** An image that servers keep at the path: it is signed again, and no source is read. */
  readonly known?: ImageId;
  /** When it is to be signed, milliseconds since 1970: the moment after the version that it takes back. */
  readonly signedAt?: number;
  /** Newest signature that a server has told of the path, milliseconds since 1970: ours is made later. */
  readonly newest?: number;
  /** A time far ahead of the clock, also of `signedAt` and `newest`, counts only where servers list it with a signature of these. */
  readonly trusted?: Signers;
  /** Servers that try it first, step by step, and the image that comes back when one of them has trouble. */
  readonly canary?: { readonly steps: CanaryPlan["steps"]; readonly before: ImageId | null };
};

export type Prepared = {
  readonly tree: IndexBody;
  /** By their first blocks. All other blocks are on the servers. */
  readonly runs: readonly Run[];
};
/** Blocks of a tree that follow each other in a file of the source, given by its path there. */
export type Run = {
  readonly block: number;
  readonly count: number;
  readonly file: ByteString;
  readonly offset: number;
};

export type ClusterJob = {
  /** As the user wrote it. */
  readonly name: string;
  /** Names or addresses, each `HOST` or `HOST:PORT` as `resolve` takes it. */
  readonly entryPoints: readonly string[];
};

/** How many servers must confirm an image to the client. */
export type Confirm = "all" | number;

export type UploaderConfig = {
  readonly uploads: readonly UploadJob[];
  readonly clusters: readonly ClusterJob[];
  readonly connections: number;
  /** So many uploads go to a cluster at once. */
  readonly turnUploads: number;
  readonly earlyMs: number;
  /** Of a thousand. */
  readonly earlyShare: number;
  readonly earlyHosts: number;
  readonly deadlineMs: number;
  /** Instead of the rules of the early time; null: receipts are enough. */
  readonly confirm: Confirm | null;
  readonly progressMs: number;
  /** So long servers may say what they list of the paths, before anything is signed; 0: none is asked. */
  readonly lookMs: number;
  /** What it offers beyond the protocol of 0.6.12. */
  readonly features: Features;
  readonly limits: Limits;
};

export type Source = {
  readonly root: RootName;
  readonly base: IndexBody | null;
  readonly baseText: Printed | null;
  readonly prepared: Prepared | null;
  phase: "walking" | "digesting" | "sealing" | "sealed" | "ready";
  readonly scan: SourceScan;
  /** From the end of the scan until the index is sealed. */
  tree: IndexBody | null;
  /** Of which entries an earlier upload has left digests; null where none are kept. */
  known: Known | null;
  skipped: readonly string[];
  closed: readonly string[];
  closedCount: number;
  privileged: readonly string[];
  index: PackedIndex | null;
  text: Uint8Array | null;
  /** One bit a block: it was given to a server. Empty before the first. */
  given: Uint8Array;
  /** Sums of ranges of blocks, by the first one. */
  readonly sums: Map<number, Uint8Array>;
  /** The blocks that it has; of a whole tree not before a server has asked by a hash. */
  blocks: BlockTable | null;
};

/** Surveys of a cluster: `surveys.ts`. */
export type Surveys = {
  survey: SurveyState | null;
  /** Finished ones. */
  looks: number;
  nextAt: MonoMs;
  /** The running survey was started early, to confirm that a server has been removed. */
  isFollowUp: boolean;
  /** No entry point responded to the last survey, so the next one also starts from the servers that have the upload. */
  areEntryPointsDown: boolean;
  /** Of the last one, by the paths that are uploaded. */
  readonly seen: Map<VPath, Seen>;
};
export type Seen = {
  /** Each machine that is configured for the path, or may be. */
  readonly machines: readonly Surveyed[];
  readonly byMachine: ReadonlyMap<string, Surveyed>;
};

export type Cluster = {
  readonly job: ClusterJob;
  resolving: number;
  readonly initial: Set<Address>;
  /** Names that servers have told us about, and what they resolved to; null until that is known. */
  readonly candidates: Map<ToldName, readonly Address[] | null>;
  /** All that these names have led to. */
  readonly named: Set<Address>;
  /** Those of them that are being resolved. */
  readonly looking: Set<ToldName>;
  /** Servers that are asked for their listings, and when the first one answered. */
  readonly looks: Map<Address, Look>;
  answeredAt: MonoMs | null;
  readonly surveys: Surveys;
  readonly book: AddressBook;
  readonly membership: Membership;
  /** Of the servers that lack an image, the one from which on they are asked next how much they have. */
  sharesFrom: number;
};

/** Which uploads go to a cluster just now: `turns.ts`. */
export type Turn = {
  readonly cluster: Cluster;
  /** None between two turns. */
  transfers: readonly Transfer[];
  waiting: Transfer[];
  /** Connections of the last turn. */
  closing: readonly ConnId[];
  /** The last turn has reached no server, so the next one does not wait as long again. */
  isUnreachable: boolean;
};

/** What a server is asked for its listings, and how many pages and checks of signatures are still to come. */
export type Look = {
  phase: "asked" | "done" | "failed";
  open: number;
  /** It has no page of single paths, and is asked for listings. */
  isOlder: boolean;
  /** When what it lists at our paths was signed last, by its word. */
  readonly newest: Map<VPath, number>;
};

/** Whether a server holds it: until when a question waits, for its answer or for its turn. */
export type Question = {
  open: boolean;
  until: MonoMs;
  /** That it has reported was known when it was asked. */
  reported: boolean;
  /** How often it was asked since then. */
  tries: number;
};

/** The state of `--confirm` requests to one server through a relay. */
export type RelayedPoll = {
  isInFlight: boolean;
  nextAt: MonoMs;
  attempts: number;
  /** Whether the server's receipt had arrived when the latest request was sent. */
  hadReceipt: boolean;
  /** The server has no page `/confirmation/`. */
  isOlderServer: boolean;
};

export type Transfer = {
  readonly job: UploadJob;
  readonly cluster: Cluster;
  readonly source: Source;
  /** The latest time far ahead of the clock that a trusted key has signed for the path; 0: none. */
  provedAt: number;
  signed: {
    readonly timestamp: number;
    readonly signatures: readonly Uint8Array[];
    readonly canary?: CanaryPlan;
  } | null;
  /** Connections on which it was announced and has not failed. */
  readonly conns: Map<ConnId, "asked" | "accepted">;
  readonly accepted: Set<Address>;
  /** `detail`: the explanation of a server that has aborted the download. */
  readonly rejected: Map<
    Address,
    { readonly reason: string; readonly fatal: boolean; readonly detail?: string }
  >;
  /** Servers that are known to be configured for the path, and those of them that hold all of the image. */
  readonly discovered: Map<MachineId, ToldName>;
  /** The number of machines in `discovered` that have each name. Only `names.ts` modifies either map. */
  readonly nameUses: Map<ToldName, number>;
  /** Servers that are downloading another image, with --append-weak: when each is asked again. */
  readonly occupied: Map<Address, MonoMs>;
  /** There are more than can be known. */
  isCrowded: boolean;
  readonly done: Map<MachineId, string>;
  readonly doneAt: Set<Address>;
  readonly aborted: Map<MachineId, string>;
  /** When a server has said first that the version has given way to another one; null: none has. */
  overtakenAt: MonoMs | null;
  /** Servers that hold it, and whose hook has failed after that. */
  readonly troubled: Set<MachineId>;
  /** Servers that have reported their own state, by the address of the connection. */
  readonly machineAt: Map<Address, MachineId>;
  /** Servers that are asked whether they hold it. */
  readonly questions: Map<Address, Question>;
  /** Those that hold it by their own word. */
  readonly confirmed: Set<Address>;
  /** The machines that have confirmed, and which one did so last at an address. Older servers do not name themselves. */
  readonly confirmedMachines: Set<MachineId>;
  readonly confirmedAt: Map<Address, MachineId>;
  readonly relayedPolls: Map<Address, RelayedPoll>;
  /** Closed servers that do not tell this user: none of its keys may read the path. */
  readonly unreadable: Set<Address>;
  /** A server finds the signature dated in the future: which of the clocks is wrong is found out, once. */
  clocks: "alike" | "wanted" | "told";
  /** Another image stands there, and may (`append_weak`). */
  leftAsItIs: boolean;
  /** Of what is new to each server, the part that it has: from 0 to 1. */
  readonly shares: Map<Address, number>;
  /** The result of the latest requests for `/downloading/`. */
  readonly polls: Map<Address, Poll>;
  readonly waitLog: WaitLog;
  /** Percent of that which all servers have together, as it was told last; null before it is known. */
  percent: number | null;
  servedBytes: number;
  readonly meter: Meter;
  safe: boolean;
  /** The source did not have a block any more that a server asked for, before any server had all. */
  lacksBlock: boolean;
  /** Connections to servers that have a part of the image each, and the number of parts. */
  sharing: { readonly conns: readonly ConnId[]; readonly parts: number };
  /** Some server was asked to take it: it may have, whatever became of its answer. */
  announced: boolean;
  /** Since when no connection carries it; null while one does. */
  aloneSince: MonoMs | null;
  /** When the only server that has taken it had it; null where there are others. */
  receivedAt: MonoMs | null;
  /** When it was signed: the deadline counts from here. */
  startedAt: MonoMs;
  /** When its first turn began, from which the early time counts; null before. And when its last one did. */
  begunAt: MonoMs | null;
  turnAt: MonoMs;
  finished: { readonly ok: boolean; readonly why: Why } | null;
  /** When it has finished, as long as that is not reported. */
  untoldSince: MonoMs | null;
  /** When the verdict became known. All delays for explanations count from this time. */
  decidedAt: MonoMs | null;
};

export type Tag = { readonly kind: "upload" | "confirm"; readonly at: number; readonly conn: ConnId };

export type Waiting =
  | { readonly kind: "scan"; readonly source: Source; readonly step: ScanStep }
  | { readonly kind: "seal"; readonly source: Source }
  | { readonly kind: "keep" }
  | { readonly kind: "index"; readonly conn: ConnId; readonly request: number; readonly text: Uint8Array }
  | { readonly kind: "resolve"; readonly cluster: Cluster; readonly name: string }
  | { readonly kind: "look_up"; readonly cluster: Cluster; readonly name: ToldName }
  | {
      readonly kind: "page";
      readonly cluster: Cluster;
      readonly address: Address;
      readonly own: Look;
      /** The newest versions of our paths; of a server without that page its base directories, and then their listings. */
      readonly about: "paths" | "bases" | { readonly base: VPath };
    }
  /** Whether a trusted key has signed a time that a server lists. */
  | {
      readonly kind: "verify";
      readonly transfer: Transfer;
      readonly own: Look;
      readonly timestamp: number;
    }
  | {
      readonly kind: "survey";
      readonly cluster: Cluster;
      readonly survey: SurveyState;
      /** The question, as the survey counts them. */
      readonly op: OpId;
    }
  /** How much of an image a server has. `taken`: uploads that it had accepted by then. */
  | {
      readonly kind: "share";
      readonly cluster: Cluster;
      readonly address: Address;
      readonly taken: readonly Transfer[];
      readonly isRelayed: boolean;
    }
  | {
      readonly kind: "relayed_confirm";
      readonly transfer: Transfer;
      readonly server: Surveyed;
      readonly relay: Address;
      readonly poll: RelayedPoll;
      readonly pages: readonly string[];
    }
  | { readonly kind: "sign"; readonly transfers: readonly Transfer[] }
  | {
      readonly kind: "blocks";
      readonly conn: ConnId;
      readonly request: number;
      readonly source: Source;
      readonly lengths: readonly number[];
    }
  | {
      readonly kind: "sums";
      readonly source: Source;
      readonly block: number;
      readonly askers: { readonly conn: ConnId; readonly id: number }[];
    }
  | {
      readonly kind: "block";
      readonly conn: ConnId;
      readonly request: number;
      readonly hash: BlockHash;
      /** Sources that were asked for it, the last one just now. */
      readonly tried: readonly Source[];
    };

export type UploaderState = {
  readonly config: UploaderConfig;
  readonly prng: Prng;
  readonly sources: Map<RootName, Source>;
  readonly clusters: readonly Cluster[];
  readonly transfers: Transfer[];
  readonly turns: readonly Turn[];
  readonly links: Links<Tag>;
  readonly waiting: Map<OpId, Waiting>;
  nextOp: number;
  started: boolean;
  ended: boolean;
  failed: boolean;
  progressAt: MonoMs;
  /** When servers are asked next how much they have. */
  sharesAt: MonoMs;
  tickAt: MonoMs;
  /** Null before the first server is asked. */
  lookUntil: MonoMs | null;
};

export function report(out: Effect[], what: Report): void {
  out.push({ kind: "report", report: what });
}

export function subjectOf(transfer: Transfer): Subject | null {
  const image = transfer.source.index?.image;
  if (image === undefined) return null;
  return { cluster: transfer.cluster.job.name, path: transfer.job.path, image };
}
