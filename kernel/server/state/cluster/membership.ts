/**
 * The state of the membership module: the results of this server's TCP probes of its peers, which complement gossip.
 */
import type { AppliedConfig } from "../../../core/model/applied-config.ts";
import type { VersionRank } from "../../../reconciliation/version.ts";
import type { Address, Digest, ImageId, MachineId, MonoMs, Now, VPath } from "../../../core/model/ids.ts";

export type MembershipState = {
  /**
   * This process's random incarnation ID, shown as "run" on the status page. It lets the server recognise its own
   * status page.
   */
  readonly incarnationId: string;
  /** The addresses in the peer list that lead to this server itself. */
  readonly ownAddresses: Set<Address>;
  /** For each listed address whose machine ID we had to verify, the incarnation last seen on its status page. */
  readonly incarnations: Map<Address, PeerIncarnation>;
  readonly clocks: PeerClocks;
  readonly applied: AppliedConfigs;
  /** Whether each peer runs 0.6.12. Peers are probed only when an image has a file name that is not UTF-8. */
  readonly peerVersions: Map<Address, PeerVersion>;
  /**
   * The digests of config lists that we do not have, by peer address. Each list is fetched from the peer's status page.
   */
  readonly unknownConfigs: Map<Address, { readonly digest: Digest; readonly isInFlight: boolean }>;
  /**
   * The number of failure detector probes in flight, followed by the address at which the next round of pings starts.
   */
  probesInFlight: number;
  pingCursor: string;
  /** Silent peers that are not reported individually, because another problem already explains their silence. */
  readonly explainedSilences: Set<Address>;
  /** When a status page last arrived from any other server. */
  lastPageAt: MonoMs;
  /** Recent downloads of 0.6.12 peers, keyed by address and path. */
  readonly legacyDownloads: Map<string, LegacyDownload>;
  /** The addresses that are in their grace period. */
  readonly delistings: Map<Address, Delisting>;
  /** Until this time, DNS may omit running servers: it returns changing subsets, or lags behind a recovery. */
  unsteadyUntil: number;
};

export type Delisting = {
  readonly since: MonoMs;
  /** The number of servers in the last peer list that had the address. */
  readonly formerSize: number;
  /** The pings since the last packet from the address, and when the first of them was sent. */
  pings: number;
  firstPingAt: MonoMs;
  hasLeft: boolean;
};

/** The latest download that a 0.6.12 peer reported for a path. It may have ended since. */
export type LegacyDownload = {
  readonly address: Address;
  readonly path: VPath;
  image: ImageId;
  /** When the peer last reported the download as running. */
  seenAt: MonoMs;
  /**
   * When this server stopped having or downloading the image that the peer is downloading. Null while we still have or
   * download it.
   */
  droppedAt: MonoMs | null;
  /** Earliest time for the next attempt to upload our version of the path to this peer. */
  pushAt: MonoMs;
  /**
   * The newest of our versions that we need not upload to this peer again, because it has that version or a newer one,
   * or rejected it permanently.
   */
  pushed: VersionRank | null;
};

/**
 * Identifies a request to a 0.6.12 peer. `version` is the version being pushed, or null for the preceding listing
 * request.
 */
export type LegacyPushTag = {
  readonly kind: "legacy_push";
  readonly key: string;
  readonly version: VersionRank | null;
};

/**
 * One process of a server, identified by the "run" field of its status page, and the period during which we observed
 * it.
 */
export type PeerIncarnation = {
  readonly machine: MachineId;
  /** The peer's random incarnation ID. Empty for 0.6.12, which reports none. */
  readonly id: string;
  readonly since: MonoMs;
  readonly until: MonoMs;
};

/** The result of probing whether a server runs this implementation or 0.6.12. */
export type PeerVersion = {
  /** True for this implementation, false for 0.6.12, and null until the first response. */
  isOurs: boolean | null;
  /** When the last probe was sent. The result can go stale, because the server at an address may be replaced. */
  probedAt: MonoMs;
  isInFlight: boolean;
  /**
   * When a connection with the server's host last opened or closed. The server may have been replaced then, so earlier
   * version probes no longer count.
   */
  invalidatedAt: MonoMs;
};

/** The configurations that `ciruela setup` has applied to this server and to its peers. */
type AppliedConfigs = {
  own: AppliedConfig | null;
  /** The configurations that this server has missed, by the peer that gossiped them, oldest first. */
  readonly claims: Map<MachineId, AppliedConfig & { readonly at: MonoMs }>;
  /** When `claims` was last empty. */
  behindSince: MonoMs;
};

/** Clock samples from a few peers, for detecting skew. */
export type PeerClocks = {
  /** For each sampled peer, the offset of its wall clock from our monotonic clock, and when the sample was taken. */
  readonly samples: Map<MachineId, { readonly offset: number; readonly at: MonoMs }>;
  probeAt: MonoMs;
  /** The clock skew in milliseconds that was last reported as a problem, or null while no skew is reported. */
  reportedSkewMs: number | null;
};

/** An outstanding request for a peer's status page. `kind` is its purpose, where "dialect" means version detection. */
export type MembershipOperation = {
  readonly kind:
    | "identity"
    | "dialect"
    /** A failure detector probe of a peer that sends no packets or does not respond over TCP. */
    | "silent"
    | "clock"
    | "configs";
  readonly address: Address;
};

const FIRST_CLOCK_PROBE_MS = 2_000;

export function createMembershipState(now: Now, incarnationId: string): MembershipState {
  return {
    incarnationId,
    ownAddresses: new Set(),
    incarnations: new Map(),
    clocks: {
      samples: new Map(),
      probeAt: (now.mono + FIRST_CLOCK_PROBE_MS) as MonoMs,
      reportedSkewMs: null,
    },
    applied: { own: null, claims: new Map(), behindSince: now.mono },
    peerVersions: new Map(),
    unknownConfigs: new Map(),
    probesInFlight: 0,
    pingCursor: "",
    explainedSilences: new Set(),
    lastPageAt: now.mono,
    legacyDownloads: new Map(),
    delistings: new Map(),
    unsteadyUntil: 0,
  };
}
