/** What a server has asked listed servers, or heard of them, besides what gossip says. */
import type { Rank } from "../catalog/version.ts";
import type { Address, Digest, ImageId, MachineId, MonoMs, Now, VPath } from "../ids.ts";

export type PeersState = {
  /** Of this start alone: by it a server knows its own status page. */
  readonly run: string;
  /** Addresses of the peer list at which this server itself has answered. */
  readonly ownAddresses: Set<Address>;
  /** Of listed addresses whose machine id is in doubt: the starts of servers that their status pages have named. */
  readonly runs: Map<Address, Run>;
  readonly clocks: PeerClocks;
  /** Of the peer list, by what was asked there; nothing is asked before a name needs it. */
  readonly dialects: Map<Address, Dialect>;
  /** Digests of config lists that are not known here, by the address of the peer; each is asked for on its page. */
  readonly configNews: Map<Address, { readonly digest: Digest; readonly isAsked: boolean }>;
  /** Questions to silent servers that have no answer yet, and the address from which on known ones are greeted next. */
  silentAsks: number;
  silentFrom: string;
  /** Silent servers whose cause another problem tells. */
  readonly excused: Set<Address>;
  /** When a page of another server has come last. */
  pageAt: MonoMs;
  /** Recent downloads of 0.6.12 peers, keyed by address and path. */
  readonly legacyDownloads: Map<string, LegacyDownload>;
};

/** The latest download that a 0.6.12 peer reported for a path. It may have ended since. */
export type LegacyDownload = {
  readonly address: Address;
  readonly path: VPath;
  image: ImageId;
  /** When the peer last reported it as running. */
  seenAt: MonoMs;
  /** Since when this server has neither a copy nor a download of the image; null while it has. */
  droppedAt: MonoMs | null;
  /** Earliest time for the next attempt to push our version. */
  pushAt: MonoMs;
  /** Our newest version that needs no further push: the peer has it, has a newer one, or rejected it permanently. */
  pushed: Rank | null;
};

/** `version` is the version being pushed; null for the listing request that precedes the push. */
export type LegacyPushTag = {
  readonly kind: "legacy_push";
  readonly key: string;
  readonly version: Rank | null;
};

/** A start of a server, by the random text on its status page, and from when to when that was read there. */
export type Run = {
  readonly machine: MachineId;
  /** Empty of 0.6.12, which has none. */
  readonly text: string;
  readonly since: MonoMs;
  readonly until: MonoMs;
};

/** Whether a listed server has shown that it is ours. */
export type Dialect = {
  /** Null before the first answer. */
  isOurs: boolean | null;
  /** Of the last question; a server may be exchanged for another one behind its address. */
  askedAt: MonoMs;
  isAsked: boolean;
  /** When a connection with its machine has begun or ended last. */
  doubtedAt: MonoMs;
};

/** What the clocks of a few peers show. */
export type PeerClocks = {
  /** What each showed when our monotonic clock was at zero. */
  readonly read: Map<MachineId, { readonly zero: number; readonly at: MonoMs }>;
  askAt: MonoMs;
  /** By how much this server was off when that was told last; null while it is not. */
  told: number | null;
};

/** A status page that a listed server is asked for, by the reason. */
export type PeersWaiting = {
  readonly kind:
    | "identity"
    | "dialect"
    /** No packet comes from there, or no answer over TCP. */
    | "silent"
    | "clock"
    | "configs";
  readonly address: Address;
};

const FIRST_CLOCK_MS = 2_000;

export function createPeers(now: Now, run: string): PeersState {
  return {
    run,
    ownAddresses: new Set(),
    runs: new Map(),
    clocks: { read: new Map(), askAt: (now.mono + FIRST_CLOCK_MS) as MonoMs, told: null },
    dialects: new Map(),
    configNews: new Map(),
    silentAsks: 0,
    silentFrom: "",
    excused: new Set(),
    pageAt: now.mono,
    legacyDownloads: new Map(),
  };
}
