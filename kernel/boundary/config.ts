/** A server's validated configuration, and the default values of its internal limits and timeouts. */
import type { Features } from "../core/features/feature.ts";
import { type ByHookEvent, byHookEvent, HOOK_EVENTS } from "../core/model/hook-events.ts";
import { type Digest, keyOf, levelOf, type MachineId, type VPath } from "../core/model/ids.ts";
import type { PublicKey } from "../signatures/public-key.ts";
import type { RootName } from "../storage/io/syscall-types.ts";
import type { Security } from "./security-mode.ts";
import { digestOfSettings } from "../core/wire/files/state-file.ts";
import type { VersionsDirectory } from "../storage/disk-requests.ts";

/** The public keys that may sign uploads: master keys for every directory, and named keys for use in `upload-keys`. */
export type KeyRing = {
  readonly master: readonly PublicKey[];
  readonly named: ReadonlyMap<string, readonly PublicKey[]>;
  /** The upload and master keys that have an expiry date. */
  readonly ending: readonly ExpiringKey[];
  /** The comment of each key in its key file, which usually names the owner. Used for logging. */
  readonly comments?: ReadonlyMap<PublicKey, string>;
};

/**
 * A key with an expiry date. Signatures made before that date stay valid, so that a new server can replicate old
 * images.
 */
export type ExpiringKey = {
  readonly key: PublicKey;
  /** Expiry time, in milliseconds since the Unix epoch. */
  readonly until: number;
  /** The name under which `upload-keys` refers to the key, or null if the key applies to all directories. */
  readonly name: string | null;
  /**
   * True if clients may upload with the key until it expires. False for a retired key, which is only valid for
   * replication.
   */
  readonly uploads: boolean;
};

export type DirectoryConfig = {
  /** The first component of the directory's virtual paths, such as `site` in `/site/current`. */
  readonly key: string;
  /** The directory on disk in which the images are stored. */
  readonly root: RootName;
  /** From `versions-directory`. It takes effect when the directory is next scanned, which is normally at a start. */
  readonly versions?: VersionsDirectory;
  readonly appendOnly: boolean;
  /** Number of path components after the key, from 1 to 16. */
  readonly numLevels: number;
  readonly uploadKeys: readonly string[];
  /**
   * Names of the SSH keys that may read this directory. Only applies in a closed cluster whose `server.yaml` enables
   * enforcement.
   */
  readonly downloadKeys?: readonly string[];
  readonly autoClean: boolean;
  readonly keepListFile: string | null;
  readonly keepMin: number;
  readonly keepMax: number;
  readonly keepRecentMs: number;
  /**
   * Hash of this directory's settings. We compute it only because the listing response of ciruela 0.6.12 requires the
   * field; no receiver uses it.
   */
  readonly configHash: Digest;
};

/** Builds a `DirectoryConfig` from the parsed settings by adding their hash. */
export function directoryConfig(settings: Omit<DirectoryConfig, "configHash">): DirectoryConfig {
  const { numLevels, autoClean, keepMin, keepMax, keepRecentMs } = settings;
  const configHash = digestOfSettings({
    numLevels,
    autoClean,
    keepMinDirectories: keepMin,
    keepMaxDirectories: keepMax,
    keepRecentMs,
  });
  return { ...settings, configHash };
}

export type Config = {
  readonly machine: MachineId;
  readonly hostname: string;
  /** The TCP and UDP port to listen on. Also the default port for peers that are listed without one. */
  readonly port: number;
  /** The configured directories, sorted by their unique keys. */
  readonly directories: readonly DirectoryConfig[];
  /** Accept datagrams from addresses that are not in the peer list, as ciruela 0.6.12 does. */
  readonly acceptUnlisted: boolean;
  /** The protocol extensions that this server advertises. */
  readonly features: Features;
  readonly settings: ServerSettings;
  readonly security: Security;
  readonly limits: Limits;
};

/** The settings from `server.yaml`. */
export type ServerSettings = {
  /** The operator's name for this server's location, such as a data centre, or null if none is set. */
  readonly zone: string | null;
  /** Bandwidth limits in bytes per second, or null for unlimited. */
  readonly uploadRate: number | null;
  readonly downloadRate: number | null;
  /** Directories that only their `downloadKeys` may read, even if that list is empty. */
  readonly enforceDownloadKeys: readonly string[];
  /** Default settings for all directories that have no entry in `directories`. */
  readonly everywhere: DirectorySettings;
  /** Per-directory settings, indexed by directory key. */
  readonly directories: ReadonlyMap<string, DirectorySettings>;
};

/** The per-directory settings in `server.yaml`, including the hook (or null) for each hook event. */
export type DirectorySettings = ByHookEvent<Hook | null> & {
  /** Number of replaced versions to retain. */
  readonly keepVersions: number;
  /** The resolution at which new content gets a later modification time: 1, or by default 1,000. */
  readonly mtimeStepMs?: number;
  /** The absolute path of `versions-directory`. */
  readonly versionsDirectory?: string;
  /** Number of entries that the directory's log keeps. The default is `DEFAULT_KEEP_LOG`. */
  readonly keepLog?: number;
  /** Number of distinct keys that must sign or approve a deployment. The default is 1. */
  readonly requiredSignatures?: number;
  /** The environment that every record must name. */
  readonly environment?: string;
  /** Whether any deploy key may delete a path. By default, only keys that could replace it may. */
  readonly allowDelete?: boolean;
  /** The pinned voters for conditional changes. A majority of the current voters must agree on a new value. */
  readonly voters?: readonly string[];
  /** The number of an epoch whose voters may be replaced without a majority of them. */
  readonly forceVoters?: number;
  /** The size up to which the voters grow and repair their list, even a manual one. Zero disables both. */
  readonly voterCount?: number;
};

/** The operations on systemd services, in the order in which they run. Each is also an option in `server.yaml`. */
export const UNIT_VERBS = ["restart", "reload"] as const;
export type UnitVerb = (typeof UNIT_VERBS)[number];
export type UnitAction = { readonly verb: UnitVerb; readonly unit: string };

/** A hook: a command configured by the operator, given as a list of arguments. */
export type Hook = {
  /** Empty if the hook consists only of `units`. */
  readonly command: readonly string[];
  /** The services to restart or reload before the command. They share its outcome, and each has its own timeout. */
  readonly units?: readonly UnitAction[];
  /** The time for which each of `units` must stay up. The default is `DEFAULT_SETTLE_MS`. */
  readonly settleMs?: number;
  readonly timeoutMs: number;
  /** The hook's working directory: an absolute path, or `VERSION_DIRECTORY`. By default, each run gets an empty one. */
  readonly directory?: string;
};

/** In a hook's arguments and as its `directory`, this stands for the directory of the version. */
export const VERSION_DIRECTORY = "{}";

/** Long enough for an interpreter to load an application, and too long for our restarts to reach systemd's default start limit. */
export const DEFAULT_SETTLE_MS = 2_000;

export const DEFAULT_KEEP_LOG = 10_000;

export const DEFAULT_SETTINGS: ServerSettings = {
  zone: null,
  uploadRate: null,
  downloadRate: null,
  enforceDownloadKeys: [],
  everywhere: { ...byHookEvent(() => null), keepVersions: 0 },
  directories: new Map(),
};

/** Returns the configured directory that contains `path`, regardless of the path's depth. */
export function directoryAt({ directories }: Config, path: VPath): DirectoryConfig | undefined {
  const key = keyOf(path);
  return directories.find((each) => each.key === key);
}

/** Returns the configured directory for an upload to `path`, or the reason code for rejecting the upload. */
export function directoryFor(
  config: Config,
  path: VPath,
): DirectoryConfig | "no_config" | "config_level_mismatch" {
  const directory = directoryAt(config, path);
  if (directory === undefined) return "no_config";
  return levelOf(path) === directory.numLevels ? directory : "config_level_mismatch";
}

export function settingsOf({ everywhere, directories }: ServerSettings, key: string): DirectorySettings {
  return directories.get(key) ?? everywhere;
}

export type Limits = { readonly [Name in keyof typeof DEFAULT_LIMITS]: number };

export const DEFAULT_LIMITS = {
  gossipIntervalMs: 1_000, // time between gossip rounds, as in ciruela 0.6.12
  gossipFanout: 4, // random peers contacted per round while a server has updates
  // Number of random peers contacted per gossip round once there has been no update for `quietAfterMs`. Only applies if
  // more than `gossipFanout` peers are known.
  quietFanout: 1,
  quietAfterMs: 1_500, // two rounds of gossip repair a lost broadcast, even with 20% packet loss
  packetBytesMax: 1_400, // fits one Ethernet frame, including IPv6 and tunnel headers
  peersMax: 10_000, // the largest cluster size that the design targets
  watchersMax: 4_096, // connections that watch paths; further clients poll
  configListMax: 1_000, // maximum directories recorded per peer that are not configured here
  recordPathsMax: 1_000, // maximum downloads, watches and deletions recorded per peer
  recordExpiryMs: 60_000, // a peer's gossiped state expires after this much silence
  // When packets from an address carry an unexpected machine ID, we check which server is there. This is the minimum
  // interval between such checks of one address.
  identityAskMs: 10_000,
  identityAsksMax: 8, // maximum identity checks in flight
  // Minimum interval between two sends of our list of configured directories to a peer whose digest of that list is out
  // of date.
  configSyncIntervalMs: 1_000,
  containedMs: 300_000, // how long a reconciled digest is cached, to avoid refetching its listing
  listingIntervalMs: 600_000, // interval of the fallback poll of peers' listings
  silentAfterMs: 60_000, // a listed server that is silent for this long is probed over TCP
  silentAsksMax: 32, // maximum TCP probes of silent servers in flight
  firstVotersMs: 2_000, // a directory's first switch waits this long for a silent server, in order to choose voters
  silenceMs: 10_000, // poll peers directly after this long without any gossip packet
  downloadsInflightMax: 20, // maximum concurrent anti-entropy downloads, as in ciruela 0.6.12
  downloadsPerBaseMax: 3, // maximum concurrent anti-entropy downloads per base directory
  blocksInflightMax: 64, // request window per image: 2 MiB in flight
  blocksOfAllMax: 1_024, // request window for all images (32 MiB); divided evenly when full
  blocksPerSourceMax: 64, // maximum blocks in flight from a single fast source
  // A download waits until its request window has space for this many blocks before it requests more, so that socket
  // reads and writes are fewer and larger.
  blocksTogether: 16,
  longRequestMs: 8, // target transfer time of one request: 32 blocks at 1 Gbit/s
  longInflightMax: 512, // request window per image with long requests: 16 MiB, of which small blocks use 10
  // A download is split into at least this many requests per participating server, which keeps the slowest server less
  // than 10% behind.
  longRequestsMin: 30,
  followBlocksMin: 64, // smaller downloads are not worth connecting to neighbours
  differenceBytesMin: 12 * 1024, // minimum size of the previous index for a delta transfer to pay off
  movedBytesMin: 32 * 1024 * 1024, // from this many missing bytes, a fast link limits deltas to blocks that have moved
  sampledAfterBytes: 32 * 1024 * 1024, // from this many missing bytes, deltas first try a sample of the old version
  deltaBytesMin: 48 * 1024, // with fewer missing bytes, the round trips of block deltas cost more than they save
  basisBytesMax: 256 * 1024 * 1024, // maximum old data that one download reads to find pieces of its missing blocks
  sourcesMax: 16, // maximum sources used concurrently for one image
  requestMs: 10_000, // request timeout, after which another source is tried
  indexFetchMs: 90_000, // timeout for fetching an index, as in ciruela 0.6.12
  retryMs: 1_000, // backoff for a source, multiplied by its number of failures
  retryMsMax: 30_000,
  // Rate limit for outgoing connections. A server that starts a large download connects to up to 14 neighbours at once.
  dialsPerSecond: 100,
  futureSkewMs: 300_000, // uploads signed further in the future than this are rejected
  indexCollectMs: 86_400_000, // unused indexes are garbage collected daily, as in ciruela 0.6.12
  // Garbage collection of unused indexes runs early once this many bytes of new indexes have been stored (about 16
  // versions of 50,000 files).
  indexCollectBytes: 64 * 1024 * 1024,
  // Delay before the first scrub after start-up, and before an image suspected of damage is checked again.
  scrubAfterMs: 3_600_000,
  scrubEveryMs: 604_800_000, // a scrub pass starts every week, or later if the last is still running
  scrubBlocks: 256, // blocks scrubbed per round: at most 8 MiB/s and a few percent of a CPU
  // When an image that we already have is uploaded again, we verify at most this many of its blocks while the client
  // waits. That is 64 MiB, which takes under a second.
  readAtOnceBlocks: 2_048,
  // Grace period before a replaced tree is deleted, for readers that still have it open. Set by `--keep-replaced`.
  oldTreeGraceMs: 2_000,
  stillMs: 300_000, // Report a stall after this long without progress. Most network and disk outages end sooner.
  abandonMs: 120_000, // Abandon a download after this long without a block or a source, as ciruela 0.6.12 does.
  // If no client or server can supply a download, it waits this long for its uploader to reconnect. After that, another
  // version may replace it.
  sourceLostMs: 10_000,
  pendingUploadsMax: 256, // maximum uploads being verified or recorded at once
  watchesPerConnMax: 256, // maximum paths that one connection may watch
  requestsPerConnMax: 256, // maximum outstanding requests per connection
  indexCacheBytesMax: 64 * 1024 * 1024, // memory budget for parsed indexes cached for serving
  // Memory budget for the indexes of all running downloads; the largest index is not counted. A download that would
  // exceed the budget waits, without keeping its index in memory.
  downloadIndexBytesMax: 64 * 1024 * 1024,
  baseDirsInPacketMax: 10, // maximum digests per gossip packet; ciruela 0.6.12 may accept no more
  // Unchanged files are linked without being read if the image has at least this many bytes, counting one page for each
  // entry. Reading a smaller image takes about a millisecond, and also detects bit rot.
  verifiedCacheBytesMin: 256 * 1024,
  // A replaced tree is only recycled as the next stage if it has at least this many entries. For a smaller image,
  // linking all files takes under 0.1 s.
  spareEntriesMin: 1_000,
  // A listing with at least this many entries counts as long. Long listings are cached in encoded form, and their
  // newest entries are fetched from peers first. A backlog of this many offers starts bulk mode.
  longListingEntries: 128,
} as const;

/** Returns true if only its `downloadKeys` may read a directory of a closed cluster, instead of the keys that deploy there. */
export function restrictsReads(
  settings: ServerSettings,
  { key, downloadKeys = [] }: DirectoryConfig,
): boolean {
  return downloadKeys.length > 0 || settings.enforceDownloadKeys.includes(key);
}

/** Returns true if `hook-directory: none` makes a command run among the deployed files. */
export function runsHooksInVersion(settings: DirectorySettings): boolean {
  return HOOK_EVENTS.some((event) => settings[event]?.directory === VERSION_DIRECTORY);
}
