/**
 * Lets a script shrink module constants of the kernel, so that full caches, batch boundaries and early retries occur in
 * small scenarios.
 *
 * The kernel's source knows nothing of this. The simulator's bundler and the tests' loader call `instrumentConstants`,
 * which turns the listed constants into variables. A constant that is computed from another keeps its value.
 */

/** Values by `MODULE.CONSTANT`, where MODULE is the file's name without its directory and extension. */
export type ConstantOverrides = Readonly<Record<string, number>>;

/** The lowest value of each constant with which every invariant must still hold. The guide says which kinds to omit. */
const LOWER_BOUNDS: Readonly<Record<string, Readonly<Record<string, number>>>> = {
  "anti-entropy": {
    RECONCILIATIONS_MAX: 1,
    SOURCES_MAX: 1,
    ATTEMPTS_MAX: 1,
    PEERS_PER_POLL: 1,
    WHOLE_PARSE_BYTES_MAX: 1,
  },
  attempt: { RETRY_DELAY_MS: 20, QUERY_INTERVAL_MS_MAX: 250 },
  "batch-syscalls": { BATCH_BYTES_MAX: 65_536 },
  batches: { REQUEUE_DELAY_MS: 100 },
  "block-announcements": { BATCH_BLOCKS: 4, SLOW_BATCH_BLOCKS: 4, PARTIAL_ANNOUNCEMENT_MS_MAX: 20 },
  "block-cache": { CACHE_BYTES_MAX: 40_000, CACHE_ENTRIES_MAX: 1 },
  "block-fetcher": { BUSY_BACKOFF_MS: 100, MOUNT_BATCH_BYTES_MAX: 32_768 },
  "block-io": { BATCH_PARTS_MIN: 1 },
  "block-plan": { ALIGNMENTS_MAX: 1, WINDOWS_MAX: 1 },
  "block-runs": { LARGE_FILE_BYTES_MIN: 1 },
  "block-sources": {
    REQUESTS_PER_SERVER_MAX: 4,
    UNRESPONSIVE_MS: 200,
    REFUSAL_BACKOFF_MS: 200,
    RESOLVE_INTERVAL_MS: 1_000,
  },
  "build-basis": { EXTENTS_MAX: 2, SEGMENTS_PER_CHECKPOINT: 2, WINDOW_BYTES: 2_048, SAMPLE_GAIN_MIN: 1 },
  canary: { ROLLBACK_RETRY_MS: 500 },
  catalog: { SORT_BATCH_ENTRIES: 1 },
  checksums: { CACHED_RESPONSES_MAX: 1 },
  "clone-runs": { CLONE_BYTES_MAX: 32_768 },
  commit: { SYNCFS_BYTES_MIN: 1 },
  compression: { DATA_BYTES_MIN: 1 },
  "config-lists": { FETCHES_IN_FLIGHT_MAX: 1 },
  "copy-prediction": { FILES_PER_CHECKPOINT: 2 },
  "copy-runs": { PIECE_BYTES: 32_768 },
  "copy-shifted-tail": { BATCH_BLOCKS: 1, MISMATCHES_MAX: 1 },
  datagrams: { REPLIES_PER_PACKET_MAX: 1 },
  "decode-cache": { CACHE_ENTRIES_MAX: 1 },
  deduplication: { CONCURRENT_COPIES_MAX: 1 },
  "delete-queue": { RETRY_INITIAL_MS: 100, RETRY_MAX_MS: 2_000, NAMED_TREES_MAX: 1 },
  "delta-batch": {
    BATCH_BLOCKS_MAX: 2,
    REJECTED_PROPOSALS_MAX: 1,
    NEW_BYTES_MAX: 32_768,
    LITERAL_BYTES_IN_FLIGHT_MAX: 131_072,
    MISSES_BEFORE_SKIP: 1,
    SAMPLED_LEFTOVERS_MAX: 1,
  },
  "delta-policy": { FAST_LINK_SPEED: 1 },
  "neighbour-timeout": { TIMEOUT_MS_MAX: 500 },
  "detect-hook-writes": { FILES_PER_CHECKPOINT: 2 },
  "digest-cache": { FILES_MIN: 1, BYTES_MIN: 1 },
  digests: { DIGEST_INLINE_BYTES: 1 },
  discovery: { LOOKUPS_IN_FLIGHT_MAX: 1 },
  download: { EARLY_PROBE_MS: 50, BACKOFF_MS_MAX: 1_000 },
  "download-priority": { IDLE_MS: 100, THROTTLED_BYTES_MAX: 32_768 },
  "download-queue": { BACKLOG_MAX: 4 },
  "download-state": { SOURCE_FALLBACK_MS: 20, SMALL_DOWNLOAD_BLOCKS: 2 },
  downloads: { REUSE_IMAGES_MAX: 2 },
  epochs: { STRAGGLER_WAIT_MS: 20 },
  "file-generations": { AGE_MAX: 2 },
  "file-times": { COPY_BYTES: 4_096 },
  "filename-probe": { NAMES_PER_CHECKPOINT: 2 },
  "finalise-stage": { FILES_PER_CHECKPOINT: 2 },
  "flow-control": {
    CREDIT_BYTES_MAX: 1_048_576,
    INDEX_CREDIT_BYTES_MAX: 1,
    PARKED_MAX: 16,
    SMALL_IMAGE_BYTES: 1,
    COMPARED_MAX: 1,
  },
  "hash-blocks": { BLOCKS_PER_CHECKPOINT: 2 },
  "image-problems": { BACKOFF_MAX_MS: 2_000 },
  "image-shares": { BATCH_BLOCKS_MAX: 2, PIECES_MIN: 2 },
  "in-place": { RUN_BLOCKS_MAX: 1 },
  "incremental-parse": { NEW_PATHS_ALLOWANCE: 1 },
  "index-fetch": { CACHED_TEXT_BYTES_MAX: 1 },
  "index-gc": { CONCURRENT_DELETES_MAX: 1, REMOVED_IMAGES_MAX: 1, DOWNLOADS_MAX: 1 },
  "index-sharing": { SHARED_INDEX_BYTES_MIN: 1, NEIGHBOUR_WAIT_MS: 50 },
  "link-file": { LINKS_MAX: 3 },
  "link-speed": { HORIZON_BYTES: 65_536, EVIDENCE_BYTES_MIN: 16_384 },
  "link-unchanged": { FILES_PER_CHECKPOINT: 2 },
  "listing-cache": { CACHED_ENTRIES_MAX: 1, CHANGES_MAX: 1 },
  "local-copies": { CONCURRENT_COPIES_MAX: 1 },
  "match-pieces": { BLOCKS_PER_CHECKPOINT: 2 },
  "modified-spare-files": { NAMES_PER_CHECKPOINT: 2 },
  neighbours: { NEIGHBOURS_MAX: 2 },
  "offer-upload": { BUSY_RETRY_MS: 500 },
  "parsed-index-cache": { CACHE_BYTES_MAX: 1_000, SHARED_BYTES_MIN: 1 },
  "partial-listing": { DIVERGENCE_MAX_MS: 2_000, PEERS_MAX: 1 },
  "peer-lists": { SMALL_CLUSTER_SERVERS_MAX: 1 },
  "peer-modes": { QUERIES_IN_FLIGHT_MAX: 1 },
  "periodic-surveys": { FIRST_SURVEY_DELAY_MS: 200, PAUSE_MS_MAX: 4_000 },
  persistence: { LOAD_RETRY_MS: 500 },
  "poll-confirmation": { POLL_BACKOFF_MS_MAX: 4_000, POLLS_IN_FLIGHT_MAX: 2 },
  "poll-schedule": { POLLS_PER_ROUND_MAX: 1 },
  "prepare-stage": { SOURCE_INDEX_BYTES_MIN: 1, FILES_PER_CHECKPOINT: 2, BLOCKS_PER_CHECKPOINT: 2 },
  proposer: { RETRY_DELAY_MS: 10, STRAGGLER_WAIT_MS: 5, POLL_AFTER_MS: 50 },
  queue: { CONCURRENT_HOOKS_MAX: 2 },
  "read-base": { RETRY_DELAY_MAX_MS: 500 },
  "read-path-records": { FILES_PER_CHECKPOINT: 2 },
  reader: { RETRY_DELAY_MS: 100 },
  "rebuild-blocks": { BATCH_BLOCKS: 1 },
  receipts: { ENDED_WATCHES_MAX: 1, NOTIFIED_PATHS_MAX: 1 },
  "reclaimable-space": { TRACKED_FILES_MAX: 2, TRACKED_EXTENTS_MAX: 2, NAMES_PER_CHECKPOINT: 2 },
  "recycle-tree": { NAMES_PER_CHECKPOINT: 2 },
  register: { HOLD_MS: 500, COUNTED_MAX: 1, FENCES_MAX: 2 },
  "relayed-confirm": { DIRECT_FIRST_MS: 100, BACKOFF_MS_MAX: 1_000, IN_FLIGHT_MAX: 2 },
  reload: { RESCAN_MIN_MS: 1_000, RESCAN_MAX_MS: 8_000 },
  "remove-tree": { NAMES_PER_CHECKPOINT: 2 },
  "report-results": { REJECTIONS_PER_ROUND_MAX: 1 },
  "request-sizing": { DECAY_MS: 500, SAMPLE_INTERVAL_MS: 2, SLOW_SOURCE_MS: 20, BUSY_SOURCE_MS: 100 },
  "retained-versions": { FILES_PER_CHECKPOINT: 2 },
  retention: { REMOVALS_RUNNING_MAX: 1 },
  "retry-backoff": { SHORTAGE_BACKOFF_MS: 1_000 },
  "reuse-blocks": { REQUEST_BYTES_MAX: 32_768, FILES_PER_CHECKPOINT: 2 },
  "reuse-local-files": { CANDIDATES_MAX: 1, FILES_PER_CHECKPOINT: 2 },
  rounds: { CACHED_PACKETS_MAX: 1, MISSES_MAX: 1, UNRESPONSIVE_PER_ROUND_MAX: 1 },
  routing: { HEAD_START_MS: 10 },
  "scan-cache": { STATS_PER_CHECKPOINT: 2 },
  review: { REVIEW_DELAY_MS_MAX: 2_000 },
  "request-batches": { RUN_GAP_SLOTS_MAX: 1 },
  scheduler: {
    SCAN_STEPS_MAX: 2,
    EXHAUSTIVE_SEARCH_BLOCKS_MAX: 2,
    BATCH_SIZE_CACHE_MS: 1,
  },
  "shared-extents": { LISTED_BYTES_MAX: 32_768 },
  "source-discovery": { PROBE_MS: 50 },
  "source-scan": { DIGEST_CHUNK_BYTES: 32_768, CONCURRENT_DIGESTS_MAX: 1 },
  "source-selection": { NOT_YET_MS: 100, INITIAL_WINDOW_BLOCKS: 4 },
  "space-reservations": { MEASUREMENT_DELAY_MS: 100 },
  "stage-lifecycle": { EARLY_BLOCKS_MAX: 1 },
  subscriptions: { SUBSCRIPTIONS_MAX: 1, BITMAP_BLOCKS_MIN: 1 },
  survey: { CONCURRENT_SERVERS_MAX: 2 },
  "sync-tree": { INDIVIDUAL_SYNCS_MAX: 1 },
  "syscall-types": { BATCH_FILES_MAX: 2, SMALL_FILE_BYTES_MAX: 4_096 },
  "tree-recycling": { LINEAGES_MAX: 1, SUPERSEDED_MS: 100 },
  "unavailable-blocks": { RETRY_INTERVAL_MS: 100, DECLINED_MAX: 1 },
  "verify-signatures": { RECENT_SIGNERS_MAX: 1 },
  "verify-tree": { FILES_PER_CHECKPOINT: 2 },
  "version-detection": { PROBES_IN_FLIGHT_MAX: 1 },
  zones: { UNRESTRICTED_MS: 200 },
};

/** Constants that the kernel no longer has. Saved scripts may still set them, to no effect. */
export const REMOVED_CONSTANTS: readonly string[] = Object.entries({
  "delta-transfer":
    "CHECKSUM_TIMEOUT_MS NO_SOURCE_TIMEOUT_MS RETRY_MS PEER_RANGES_MAX CACHED_RANGES_MAX ANNOUNCED_BLOCKS_MAX",
  "shifted-block-search":
    "FILES_MAX FILE_BLOCKS_MAX OFFSETS_PER_CALL FALSE_MATCHES_MAX UNMATCHED_BYTES_MAX BLOCKS_PER_CHECKPOINT",
}).flatMap(([module, names]) => names.split(" ").map((name) => `${module}.${name}`));

export const CONSTANT_MODULES = Object.keys(LOWER_BOUNDS);
export const CONSTANT_BOUNDS: ConstantOverrides = Object.fromEntries(
  Object.entries(LOWER_BOUNDS).flatMap(([module, bounds]) =>
    Object.entries(bounds).map(([name, bound]) => [`${module}.${name}`, bound]),
  ),
);

/**
 * The global list in which an instrumented module registers a setter for each constant. It needs no import. A name can
 * occur several times, because replaying a recording loads a second copy of the kernel.
 */
export const CONSTANT_REGISTRY = "simulatedKernelConstants";

/** Instruments the listed constants of a module without moving any of its text. `path` starts at the project root. */
export function instrumentConstants(path: string, source: string): string {
  const module = /^kernel\/.*?([\w-]+)\.ts$/.exec(path)?.[1] ?? "";
  return Object.keys(LOWER_BOUNDS[module] ?? {}).reduce((text, name) => {
    const variable = text.replace(new RegExp(`\\bconst(?= ${name} ?=)`), "let  ");
    const setter = `((usual) => (value = usual) => { ${name} = value; })(${name})`;
    const register = `(globalThis.${CONSTANT_REGISTRY} ??= []).push(["${module}.${name}", ${setter}]);`;
    return variable === text ? text : `${variable}\n${register}`;
  }, source);
}

/** Calls `run` with the constants overridden. Ignores those of modules that the protocol under test does not load. */
export function withConstants<T>(overrides: ConstantOverrides | undefined, run: () => T): T {
  if (overrides === undefined) return run();
  const { [CONSTANT_REGISTRY]: setters } = globalThis as {
    [CONSTANT_REGISTRY]?: readonly (readonly [name: string, set: (value?: number) => void])[];
  };
  if (setters === undefined) throw new Error("a script with kernel constants needs `npm run sim` or Vitest");
  for (const [name, set] of setters) set(overrides[name]);
  try {
    return run();
  } finally {
    for (const [, set] of setters) set();
  }
}
