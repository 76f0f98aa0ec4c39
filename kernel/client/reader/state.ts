/** The state of a reader: servers to ask, what was verified so far, and which blocks it has. */
import { DEFAULT_LIMITS, type Limits } from "../../config.ts";
import type { PublicKey } from "../../signature/public-key.ts";
import type { Signers } from "../../signature/signers.ts";
import type { Effect } from "../../effect.ts";
import type { Features } from "../../features/feature.ts";
import type { Address, ConnId, ImageId, MonoMs, Now, OpId, VPath } from "../../ids.ts";
import type { PackedIndex } from "../../index/packed.ts";
import { type Prng, keyed } from "../../prng.ts";
import { createLinks, type Links } from "../../rpc/links.ts";
import type { RootName } from "../../storage/call.ts";
import type { ByteString } from "../../text.ts";
import type { ToldName } from "../told-name.ts";
import type { Rank } from "../../catalog/version.ts";
import type { Hosts } from "../../wire/message.ts";
import { operation } from "../../operations.ts";
import { type Fetching, release, type Way } from "./slots.ts";

/** With the keys for which the client looks for signatures. */
export type ReaderConfig = Signers & {
  readonly path: VPath;
  /** A version that servers keep there, whose index alone is wanted; null or missing: the present one. */
  readonly version?: ImageId | null;
  readonly wanted: Wanted;
  /** An index that the path has had, not verified: servers send only what differs from it. */
  readonly last?: Uint8Array;
  readonly entryPoints: readonly string[];
  readonly deadlineMs: number;
  /** Is an image that none of the keys has signed no answer? */
  readonly mustBeSigned: boolean;
  /** Whether it also asks servers that these name; false to learn what one server has. */
  readonly asksOthers: boolean;
  /** What it offers beyond the protocol of 0.6.12. */
  readonly features: Features;
};

export type Wanted =
  | { readonly kind: "index" }
  /** `mustExist`: its bytes are wanted; else only whether it is there, or could be. */
  | { readonly kind: "file"; readonly file: ByteString; readonly mustExist: boolean }
  /** All of it, as the directory `name` in `root`, where nothing has that name yet. */
  | { readonly kind: "tree"; readonly root: RootName; readonly name: string; readonly stage: string }
  /** The blocks for which `want_blocks` asks, until `stop`. */
  | {
      readonly kind: "blocks";
      /** Within this time each comes, or the reason why not. */
      readonly blockMs: number;
      /** Whether to ask when the files were changed: not for the version that was signed then, whose times the user has. */
      readonly times: boolean | Rank;
      /** The index of `version`, if the user has it: then servers are needed for blocks alone. */
      readonly text?: Uint8Array;
    };

/** What was read, or why nothing could be. */
export type Reading =
  | {
      readonly ok: true;
      readonly index: PackedIndex;
      /** The index as it was sent. */
      readonly text: Uint8Array;
      /** Null when it is not there, or none was wanted. */
      readonly file: { readonly bytes: Uint8Array; readonly executable: boolean } | null;
      readonly origin: Origin & { readonly address: Address };
    }
  | {
      readonly ok: false;
      readonly code: ReadingCode;
      readonly detail: string;
      /** Of `index_invalid`: what was sent, if that was the trouble. */
      readonly text?: Uint8Array;
    };

/** The server that sent the index, and its listing of the image. */
export type Origin = {
  /** Null: the user has had the index. */
  readonly address: Address | null;
  /** Of the newest signature, milliseconds since 1970; null when the server does not list the image. */
  readonly timestamp: number | null;
  /** Those that were made then, by the word of the server. */
  readonly signatures: readonly Uint8Array[];
  /** Those of our keys that have signed it then. */
  readonly signers: readonly PublicKey[];
  /** The other servers that are configured for the path, by what the server says. */
  readonly hosts: Hosts;
  /** A newer version that the server is downloading; null: none. */
  readonly arriving: Newer | null;
};

/** `hasSource`: a client or server has the blocks that are missing. */
export type Newer = Rank & { readonly hasSource: boolean };

export type ReadingCode =
  | "unreachable" // no server answered
  | "may_not_read" // none of the user's keys may read it there
  | "nothing_there" // no server has an image at the path
  | "index_invalid" // what was sent is no index, or not the one that its last line says
  | "not_as_listed" // the server lists another image than it sends, and reports no download of it
  | "not_signed" // none of the keys that are trusted has signed it
  | "no_such_file"
  | "is_a_directory"
  | "not_a_directory" // a part of the file's path is a file or a link
  | "is_a_link"
  | "unsupported" // an index by another algorithm than uploads are made with
  | "gone" // another version came before all blocks were here
  | "incomplete" // no server gives all blocks of what it lists
  | "local_disk"
  | "deadline"
  | "stopped"; // as asked from here

/** What was asked for: a number is that of a block, `refusal` what a server has said instead of one. */
export type Tag = {
  readonly conn: ConnId;
  /** Of blocks: how they were asked for, and all of them if there are several. */
  readonly way?: Way;
  readonly blocks?: readonly number[];
  readonly what: "index" | "listing" | "times" | number | { readonly refusal: string };
};
export type Waiting =
  /** `isTold`: a name that a server has told, not the user. */
  | { readonly kind: "resolve"; readonly isTold: boolean }
  | { readonly kind: "sum" }
  | { readonly kind: "join"; readonly conn: ConnId; readonly hosts: Hosts }
  /** `isJoined`: the text is made of a difference, so a wrong one need not be the server's fault. */
  | {
      readonly kind: "check";
      readonly conn: ConnId;
      readonly text: Uint8Array;
      readonly hosts: Hosts;
      readonly isJoined?: true;
    }
  /** The index that the user has. */
  | { readonly kind: "check_own"; readonly text: Uint8Array }
  /** `listed`: what the server lists, and does not send. */
  | { readonly kind: "arriving"; readonly conn: ConnId; readonly listed: Rank }
  | {
      readonly kind: "verify";
      readonly conn: ConnId;
      readonly timestamp: number;
      readonly signatures: readonly Uint8Array[];
      readonly arriving: Newer | null;
    }
  | { readonly kind: "block"; readonly conn: ConnId; readonly block: number; readonly bytes: Uint8Array }
  | { readonly kind: "finish" | "drop" };

/** An index that is what it says, before its origin is known. */
export type Candidate = { readonly index: PackedIndex; readonly text: Uint8Array; readonly hosts: Hosts };

export type Found = Candidate & { readonly origin: Origin };

/** Times of entries are being asked for. */
export type Timing = {
  readonly conn: ConnId;
  readonly image: ImageId;
  readonly times: Float64Array;
  /** Those of the entries before it are here. */
  from: number;
  /** Then the reader goes on without them. */
  readonly until: MonoMs;
};

/** The servers that give blocks to a reader that lives on. Each may have any of them, whatever its version. */
export type Givers = {
  /** In the order in which they are asked. */
  readonly known: Address[];
  readonly lines: Map<ConnId, Line>;
  /** Servers that have sent wrong bytes: until then they are asked after all others. */
  readonly liars: Map<Address, MonoMs>;
  /** When the names of the servers may be looked up again. */
  resolveAt: MonoMs;
};

export type Line = {
  readonly address: Address;
  /** How it was asked with success last. */
  way: Way;
  /** When something came from there last, or was asked for after all was answered. */
  heardAt: MonoMs;
};

/** Servers that the user has not named: all names, the names that are not looked up yet, and the addresses found. */
export type Others = {
  readonly names: Set<ToldName>;
  readonly waiting: ToldName[];
  readonly addresses: Set<Address>;
};

export type ReaderState = {
  readonly config: ReaderConfig;
  readonly limits: Limits;
  readonly prng: Prng;
  readonly links: Links<Tag>;
  readonly waiting: Map<OpId, Waiting>;
  readonly untried: Address[];
  /** What the user's names lead to. */
  readonly initial: Set<Address>;
  readonly others: Others;
  /** Those that another version came to, or that list another one than they send: in a moment they have one again. */
  readonly again: Address[];
  againAt: MonoMs;
  /** Servers that were left for their silence, until when they are waited for, and whether that has begun: `patience.ts`. */
  readonly patience: { readonly silent: Address[]; until: MonoMs; isAgain: boolean };
  resolving: number;
  /** The server that is asked now. */
  conn: ConnId | null;
  /** Those of `config.last`; null without that, and after a difference that has not fitted. */
  sums: Uint8Array | "coming" | null;
  candidate: Candidate | null;
  /** The server that sent the index in use; stays when the client leaves that server. */
  found: Found | null;
  /** The server that is asked now has sent the index in `found`, and refused no block of it. */
  current: boolean;
  fetching: Fetching | null;
  timing: Timing | null;
  /** When each entry was changed, in milliseconds since 1970; null: no server has said it. */
  times: Float64Array | null;
  /** Null until a reader that lives on is ready. */
  givers: Givers | null;
  finishing: boolean;
  /** The part of another version is being removed. */
  renewing: boolean;
  readonly failures: { readonly code: ReadingCode; readonly detail: string; readonly text?: Uint8Array }[];
  deadline: MonoMs;
  tickAt: MonoMs;
  nextOp: number;
  started: boolean;
  ending: Reading | null;
  reading: Reading | null;
};

/** So long a command that reads waits for an answer, of any server. */
export const ANSWER_MS = 30_000;
const BACK_MS_MAX = 3_000;

/** A program that reads a mount waits for servers that were away. */
function limitsOf({ wanted }: ReaderConfig): Limits {
  return wanted.kind === "blocks" ? { ...DEFAULT_LIMITS, retryMsMax: BACK_MS_MAX } : DEFAULT_LIMITS;
}

export function createReader(config: ReaderConfig, seed: string, now: Now): ReaderState {
  return {
    config,
    limits: DEFAULT_LIMITS,
    prng: keyed(seed, "reader"),
    links: createLinks(limitsOf(config), config.features),
    waiting: new Map(),
    untried: [],
    initial: new Set(),
    others: { names: new Set(), waiting: [], addresses: new Set() },
    again: [],
    againAt: now.mono,
    patience: { silent: [], until: (now.mono + ANSWER_MS) as MonoMs, isAgain: false },
    resolving: 0,
    conn: null,
    sums: null,
    candidate: null,
    found: null,
    current: false,
    fetching: null,
    timing: null,
    times: null,
    givers: null,
    finishing: false,
    renewing: false,
    failures: [],
    deadline: (now.mono + config.deadlineMs) as MonoMs,
    tickAt: now.mono,
    nextOp: 1,
    started: false,
    ending: null,
    reading: null,
  };
}

/** A version that arrives there just now may be the reason: in a moment it is there. */
const PASSING: readonly ReadingCode[] = ["not_as_listed", "gone"];

/** Leaves the present server. The blocks are kept if the next one has the same image. */
export function giveUp(
  state: ReaderState,
  code: ReadingCode,
  why: string,
  out: Effect[],
  text?: Uint8Array,
): void {
  const { conn } = state;
  if (conn === null) return;
  const address = state.links.conns.get(conn)?.address;
  const detail = address === undefined || why === "" ? why : `${address}: ${why}`;
  state.failures.push({ code, detail, ...(text === undefined ? {} : { text }) });
  if (PASSING.includes(code) && address !== undefined) state.again.push(address);
  out.push({ kind: "close", conn });
  state.conn = null;
  state.candidate = null;
  state.current = false;
  if (state.fetching !== null) release(state.fetching, conn);
}

/** Ends with a result, after the incomplete part of a directory was removed. */
export function end(state: ReaderState, reading: Reading, out: Effect[]): void {
  if (state.ending !== null) return;
  state.ending = reading;
  for (const conn of state.links.conns.keys()) out.push({ kind: "close", conn });
  if (state.renewing) return; // then all of it goes just now
  if (reading.ok || state.config.wanted.kind !== "tree" || state.fetching === null)
    return stopped(state, out);
  dropWhenStill(state, out);
}

/** Starts again with a newer version, after the part of the one before was removed. */
export function beginAnew(state: ReaderState, found: Found, out: Effect[]): void {
  state.found = found;
  state.fetching = null;
  state.renewing = true;
  dropWhenStill(state, out);
}

/** Removes the incomplete part after the last write has ended, which would create it again. */
export function dropWhenStill(state: ReaderState, out: Effect[]): void {
  const { wanted } = state.config;
  if (wanted.kind !== "tree" || [...state.waiting.values()].some(({ kind }) => kind === "block")) return;
  const { root, name, stage } = wanted;
  const op = operation(state, { kind: "drop" });
  out.push({ kind: "disk", op, request: { kind: "drop_copy", root, name, stage } });
}

export function stopped(state: ReaderState, out: Effect[]): void {
  state.reading = state.ending;
  out.push({ kind: "stopped" });
}
