/**
 * The small or large values with which seeds override kernel limits, like FoundationDB's knobs. Behaviour that normally needs
 * a large load or several minutes then occurs within seconds. The overrides are part of the script, so shrinking and
 * replay preserve them.
 *
 * The table names every limit, so a new limit does not compile without values. They must not invalidate the oracles'
 * assumptions.
 */
import { DEFAULT_LIMITS, type Limits } from "../../../../kernel/boundary/config.ts";

export type LimitOverrides = Readonly<Partial<Record<keyof Limits, number>>>;

export const LIMIT_NAMES = Object.keys(DEFAULT_LIMITS) as readonly (keyof Limits)[];
/** The largest time or size that a script may set as a limit. */
export const LIMIT_MAX = 1e12;

export const OVERRIDE_VALUES: Readonly<Record<keyof Limits, readonly number[]>> = {
  gossipIntervalMs: [500, 2_000],
  gossipFanout: [2, 8],
  quietAfterMs: [1_000, 60_000],
  packetBytesMax: [700],
  configListMax: [1],
  recordPathsMax: [4],
  recordExpiryMs: [20_000],
  identityAskMs: [1_000],
  identityAsksMax: [1],
  configSyncIntervalMs: [100, 5_000],
  containedMs: [5_000],
  longListingEntries: [1, 2],
  listingIntervalMs: [30_000],
  firstVotersMs: [0, 20],
  silenceMs: [3_000],
  downloadsInflightMax: [4, 200],
  downloadsPerBaseMax: [2, 20],
  blocksInflightMax: [1, 3, 1_000],
  blocksOfAllMax: [1, 8],
  blocksPerSourceMax: [1, 4],
  blocksTogether: [1, 64],
  longRequestMs: [1_000],
  longInflightMax: [0, 100],
  longRequestsMin: [1],
  followBlocksMin: [0, 3],
  movedBytesMin: [1, 70_000],
  sampledAfterBytes: [1, 20_000],
  deltaBytesMin: [1],
  basisBytesMax: [1, 40_000],
  sourcesMax: [2, 4], // Half of the block sources are reserved for clients.
  requestMs: [4_000],
  indexFetchMs: [20_000],
  retryMsMax: [5_000],
  dialsPerSecond: [3],
  indexCollectMs: [5_000, 20_000],
  scrubAfterMs: [3_000],
  scrubEveryMs: [5_000],
  scrubBlocks: [1, 10_000],
  readAtOnceBlocks: [0],
  oldTreeGraceMs: [1],
  abandonMs: [60_000],
  pendingUploadsMax: [32],
  watchesPerConnMax: [1],
  requestsPerConnMax: [40], // A reading client keeps 32 requests in flight.
  indexCacheBytesMax: [1, 2_000],
  downloadIndexBytesMax: [1],
  baseDirsInPacketMax: [1, 2],
  verifiedCacheBytesMin: [1],
  spareEntriesMin: [1, 4],
  quietFanout: [2],
  silentAfterMs: [20_000],
  silentAsksMax: [1],
  retryMs: [100],
  stillMs: [10_000],
  sourceLostMs: [3_000],
  differenceBytesMin: [1],
  indexCollectBytes: [1],
  peersMax: [32], // A lower value drops peers, which then cannot converge.
  watchersMax: [1],
  futureSkewMs: [DEFAULT_LIMITS.futureSkewMs], // Clients rely on this value, so it is part of the protocol.
};
