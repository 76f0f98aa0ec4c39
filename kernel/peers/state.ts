/**
 * The state of the membership module: the results of this server's TCP probes of its peers, which complement gossip.
 */
import type { Rank } from "../catalog/version.ts";
import type { Address, Digest, ImageId, MachineId, MonoMs, Now, VPath } from "../ids.ts";

export type PeersState = {
  /** A random ID for this process, shown as "run" on the status page. It lets the server recognise its own page. */
  readonly run: string;
  /** The addresses in the peer list that lead to this server itself. */
  readonly ownAddresses: Set<Address>;
  /** The process last seen on the status page of each listed address whose machine ID we have had to verify. */
  readonly runs: Map<Address, Run>;
  readonly clocks: PeerClocks;
  /** Whether each peer runs 0.6.12. Peers are probed only when an image has a file name that is not UTF-8. */
  readonly dialects: Map<Address, Dialect>;
  /**
   * The digests of config lists that we do not have, by peer address. Each list is fetched from the peer's status page.
   */
  readonly configNews: Map<Address, { readonly digest: Digest; readonly isAsked: boolean }>;
  /**
   * The number of failure detector probes in flight, followed by the address at which the next round of pings starts.
   */
  silentAsks: number;
  silentFrom: string;
  /** Silent peers that are not reported individually, because another problem already explains their silence. */
  readonly excused: Set<Address>;
  /** When a status page last arrived from any other server. */
  pageAt: MonoMs;
  /** Recent downloads of 0.6.12 peers, keyed by address and path. */
  readonly legacyDownloads: Map<string, LegacyDownload>;
};

/** The latest download that a 0.6.12 peer reported for a path. It may have ended since. */
export type LegacyDownload = {
  readonly address: Address;
  readonly path: VPath;
  image: ImageId;
  /** When the peer last reported the download as running. */
  seenAt: MonoMs;
  /** Since when this server has had neither a copy nor a download of the image. Null while it has either. */
  droppedAt: MonoMs | null;
  /** Earliest time for the next attempt to push our version. */
  pushAt: MonoMs;
  /** Our newest version that needs no further push: the peer has it, has a newer one, or rejected it permanently. */
  pushed: Rank | null;
};

/**
 * Identifies a request to a 0.6.12 peer. `version` is the version being pushed, or null for the preceding listing
 * request.
 */
export type LegacyPushTag = {
  readonly kind: "legacy_push";
  readonly key: string;
  readonly version: Rank | null;
};

/**
 * One process of a server, identified by the "run" field of its status page, and the period during which we observed
 * it.
 */
export type Run = {
  readonly machine: MachineId;
  /** The random process ID. Empty for 0.6.12, which reports none. */
  readonly text: string;
  readonly since: MonoMs;
  readonly until: MonoMs;
};

/** The result of probing whether a server runs this implementation or 0.6.12. */
export type Dialect = {
  /** True for this implementation, false for 0.6.12, and null until the first response. */
  isOurs: boolean | null;
  /** When the last probe was sent. The result can go stale, because the server at an address may be replaced. */
  askedAt: MonoMs;
  isAsked: boolean;
  /** When a connection with the server's host last opened or closed, which invalidates earlier probes. */
  doubtedAt: MonoMs;
};

/** Clock samples from a few peers, for detecting skew. */
export type PeerClocks = {
  /** For each sampled peer, the offset of its wall clock from our monotonic clock, and when the sample was taken. */
  readonly read: Map<MachineId, { readonly zero: number; readonly at: MonoMs }>;
  askAt: MonoMs;
  /** The skew in milliseconds that was last reported as a problem, or null while there is none. */
  told: number | null;
};

/** An outstanding request for a peer's status page. `kind` is its purpose, where "dialect" means version detection. */
export type PeersWaiting = {
  readonly kind:
    | "identity"
    | "dialect"
    /** A failure detector probe of a peer that sends no packets or does not respond over TCP. */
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
