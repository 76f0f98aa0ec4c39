/**
 * Decides what a seed's world consists of: its size, its features and its kinds of fault.
 *
 * This is swarm testing. A world enables only a few features and faults, so that none always masks another, and the
 * enabled ones meet often. One feature is the focus: it decides the trees, and supplies most of the operations.
 */
import { assert } from "../../../kernel/core/base/assert.ts";
import { keyedPrng } from "../../../kernel/core/base/prng.ts";
import { CONTENT_VARIANTS, TEXT_CONTENTS } from "../../world/disk/content/generated-trees.ts";
import { CONSTANT_BOUNDS } from "../script/kernel-constants.ts";
import type { Script } from "../script/script.ts";
import { FAULTS, TRANSIENT_FAULTS } from "./faults/fault-table.ts";
import { CLIENT_FEATURES } from "./features/clients.ts";
import { CLUSTER_FEATURES } from "./features/cluster.ts";
import { COMMAND_FEATURES } from "./features/commands.ts";
import { DEPLOYMENT_FEATURES } from "./features/deployments.ts";
import { OVERRIDE_VALUES } from "./features/limit-overrides.ts";
import { RECORD_FEATURES } from "./features/records.ts";
import { RECOVERY_FEATURES } from "./features/recovery.ts";
import { RELEASE_FEATURES } from "./features/releases.ts";
import { SERVICE_FEATURES } from "./features/services.ts";
import { STORAGE_FEATURES } from "./features/storage.ts";
import { TRANSFER_FEATURES } from "./features/transfers.ts";
import { VOTER_FEATURES } from "./features/voters.ts";
import {
  type Feature,
  type FeatureTable,
  mergeOptions,
  type Random,
  randomOf,
  type TreeFamily,
} from "./generator-context.ts";

export type WorldPlan = {
  readonly nodes: number;
  /** The enabled features by name. The first is the focus. */
  readonly features: ReadonlyMap<string, Feature>;
  readonly faults: readonly string[];
  /** True if CPU time is scarce from the first upload until the faults end. */
  readonly isStarved?: boolean;
  /** True if `ciruela setup` applies configurations. */
  readonly isSetUp?: boolean;
  /** True if every client is on one side of a `split`. */
  readonly hasClientSides?: boolean;
  /** The percentage of the uploads with large files that have large blocks. */
  readonly largeBlockShare?: number;
  readonly isWatched?: boolean;
  /** True if the watcher must outlive one of the `WATCHER_INCIDENTS`. */
  readonly hasWatcherIncident?: boolean;
  /** Options of the `cluster` line. */
  readonly settings: string;
  readonly trees: (random: Random) => TreeFamily;
  readonly startsEmpty: boolean;
  readonly contentVariant: number;
  readonly operations: number;
  /** No further operation starts once the script has this many lines or clients. */
  readonly linesMax: number;
  readonly clientsMax: number;
  readonly linesMin: number;
  /** The least time between two operations. */
  readonly pauseMs: number;
};

export const WORLD_FEATURES: FeatureTable = {
  ...CLIENT_FEATURES,
  ...RELEASE_FEATURES,
  ...TRANSFER_FEATURES,
  ...STORAGE_FEATURES,
  ...CLUSTER_FEATURES,
  ...VOTER_FEATURES,
  ...DEPLOYMENT_FEATURES,
  ...RECORD_FEATURES,
  ...SERVICE_FEATURES,
  ...COMMAND_FEATURES,
  ...RECOVERY_FEATURES,
};

/** One in this many seeds is a large world. The number is prime, so that every shard of a range gets its share. */
const LARGE_WORLD_INTERVAL = 19;
/** One in this many seeds has servers with scarce CPU time. The number is prime for the same reason. */
const STARVED_WORLD_INTERVAL = 23;
/** One in this many seeds has applied configurations. The number is prime too. */
const SET_UP_WORLD_INTERVAL = 47;
/** One in this many seeds has a watching client. The number is prime too. */
const WATCHED_WORLD_INTERVAL = 7;
/**
 * These features have no weight, so that adding one changes no other seed. Each is the focus of every seed in its range, and
 * of one in `interval` ordinary seeds. The intervals are prime too.
 */
const PERIODIC_FEATURES = [
  { name: "services", interval: 37, from: 95_000_000, count: 100_000 },
  { name: "commands", interval: 11, from: 96_000_000, count: 100_000 },
  { name: "recovery", interval: 13, from: 97_000_000, count: 100_000 },
  { name: "largeBlocks", interval: 53, from: 98_000_000, count: 100_000 },
];
const LARGE_WORLD_MIN = { nodes: 5, lines: 30 };
/** More servers than one server tracks or considers as block sources. */
const CROWDED_NODES = 18;
/** Clusters of at least this size batch their input, which saves a third of the CPU time. */
const BATCHED_NODES_MIN = 200;
/** Every seed in this range focuses on conditional changes, and the odd ones change the membership meanwhile. */
const CHANGE_SEEDS = { from: 63_000_000, count: 1_000_000 };
/** Every seed in this range focuses on deployments with `retain`. */
const DEPLOYMENT_SEEDS = { from: 91_000_000, count: 100_000 };
/** Every seed in this range focuses on deletions, expiry or policies. */
const RECORD_SEEDS = { from: 92_000_000, count: 100_000 };
/** Every seed in this range has a watcher and an incident. Elsewhere, half of the watched seeds have one. */
const WATCHER_SEEDS = { from: 93_000_000, count: 100_000 };
/** Every seed in this range focuses on large files that change in place. */
const LARGE_FILE_SEEDS = { from: 94_000_000, count: 100_000 };
/** The golden ratio in 32-bit fixed point. Its multiples are evenly distributed over any range of seeds. */
const GOLDEN_RATIO = 0x9e3779b9;
/** These settings make small trees take the code paths of large ones. */
const LOW_THRESHOLDS = [
  "movedBytesMin=1",
  "differenceBytesMin=1",
  "followBlocksMin=0",
  "verifiedCacheBytesMin=1",
];

const FEATURES_BY_WEIGHT = Object.entries(WORLD_FEATURES).flatMap(([name, { weight }]) =>
  Array<string>(weight).fill(name),
);
export const FAULTS_BY_WEIGHT = Object.entries(FAULTS).flatMap(([kind, [weight]]) =>
  Array<string>(weight).fill(kind),
);
/** A feature without operations is one fixed situation, which only a world with that focus contains. */
const SECONDARY_FEATURES = FEATURES_BY_WEIGHT.filter((name) => featureOf(name).operations !== undefined);

export function isLargeWorld({ cluster, lines }: Script): boolean {
  return cluster.nodes >= LARGE_WORLD_MIN.nodes && lines.length >= LARGE_WORLD_MIN.lines;
}

export function planWorld(seed: number): WorldPlan {
  const random = randomOf(keyedPrng(seed, "world"));
  const { pick, below, oneIn } = random;
  const [isLarge, focus] = [seed % LARGE_WORLD_INTERVAL === 0, focusOf(seed)];
  const { needs = [], likes = [], nodes: sizes = [2, 3, 3, 3, 3, 3] } = featureOf(focus);
  const nodes = isLarge
    ? oneIn(40)
      ? CROWDED_NODES
      : LARGE_WORLD_MIN.nodes + pick(0, 0, 0, 0, 0, 1, 2)
    : pick(...sizes);
  // A focus without operations is a fixed situation, whose outcome a later upload would often hide.
  const isFixed = featureOf(focus).operations === undefined && !oneIn(5);
  const related = [focus, ...needs, ...likes.filter(() => oneIn(4))];
  const features = compatibleFeatures([
    ...related,
    ...Array.from({ length: isLarge ? 2 : isFixed ? 0 : pick(0, 0, 1) }, () => pick(...SECONDARY_FEATURES)),
    ...(oneIn(7) ? ["minority"] : []),
    ...(isLarge ? ["uploads"] : []),
  ]);
  const enabled = [...features.values()];
  const favoured = enabled.flatMap(({ faults = [] }) => faults);
  const faults = Array.from({ length: isLarge ? 8 : pick(0, 1, 2, 2, 3, 3, 4, 4) }, () =>
    pick(...(favoured.length > 0 && oneIn(2) ? favoured : FAULTS_BY_WEIGHT)),
  );
  const isWatcherSeed = seed >= WATCHER_SEEDS.from && seed < WATCHER_SEEDS.from + WATCHER_SEEDS.count;
  return {
    nodes,
    features,
    faults,
    hasClientSides: !randomOf(keyedPrng(seed, "sides")).oneIn(3),
    largeBlockShare: features.has("largeBlocks")
      ? 70
      : randomOf(keyedPrng(seed, "block-size")).pick(0, 0, 0, 50),
    hasWatcherIncident: isWatcherSeed || seed % 2 === 0,
    isWatched: isWatcherSeed || seed % WATCHED_WORLD_INTERVAL === WATCHED_WORLD_INTERVAL - 1,
    isStarved: seed % STARVED_WORLD_INTERVAL === STARVED_WORLD_INTERVAL - 1,
    isSetUp: seed % SET_UP_WORLD_INTERVAL === SET_UP_WORLD_INTERVAL - 1,
    settings: mergeOptions(
      ...randomSettings(seed),
      randomOf(keyedPrng(seed, "mtime-step")).oneIn(4) ? "mtime-step=1ms" : "",
      randomOf(keyedPrng(seed, "layout")).oneIn(3) ? "layout=mixed" : "",
      ...enabled.toReversed().map(({ settings }) => settings?.(random) ?? ""),
    ),
    trees:
      (isLarge && !oneIn(3) ? undefined : related.map(featureOf).find((each) => "trees" in each)?.trees) ??
      smallTrees,
    startsEmpty: !isLarge && featureOf(focus).startsEmpty === true && !oneIn(3),
    contentVariant: oneIn(8) ? 1 + below(CONTENT_VARIANTS.max) : 0,
    operations: isLarge ? Infinity : isFixed ? 0 : pick(1, 1, 2, 3),
    linesMax: isLarge ? LARGE_WORLD_MIN.lines : 9,
    clientsMax: isLarge ? 5 : 3,
    linesMin: isLarge ? LARGE_WORLD_MIN.lines : 0,
    pauseMs: 0,
  };
}

/** Plans about 25 seconds of uploads and transient faults with the default limits, which are the same for any size. */
export function planMeasurement(seed: number, nodes: number): WorldPlan {
  const { oneIn } = randomOf(keyedPrng(seed, "world"));
  return {
    nodes,
    features: compatibleFeatures(["uploads"]),
    faults: [...Object.keys(TRANSIENT_FAULTS), "join"].filter(() => oneIn(2)),
    settings: nodes >= BATCHED_NODES_MIN ? "turn=1ms" : "",
    trees: () => ({ size: "files=4 bytes=20000", first: 1 }),
    startsEmpty: false,
    contentVariant: 0,
    operations: 5,
    linesMax: Infinity,
    clientsMax: Infinity,
    linesMin: 0,
    pauseMs: 3_000,
  };
}

function featureOf(name: string): Feature {
  const feature = WORLD_FEATURES[name];
  assert(feature !== undefined, "a feature names only features that exist");
  return feature;
}

function focusOf(seed: number): string {
  if (seed >= CHANGE_SEEDS.from && seed < CHANGE_SEEDS.from + CHANGE_SEEDS.count)
    return seed % 2 === 0 ? "changes" : "voters";
  if (seed >= DEPLOYMENT_SEEDS.from && seed < DEPLOYMENT_SEEDS.from + DEPLOYMENT_SEEDS.count)
    return "deployments";
  if (seed >= RECORD_SEEDS.from && seed < RECORD_SEEDS.from + RECORD_SEEDS.count)
    return Object.keys(RECORD_FEATURES)[seed % Object.keys(RECORD_FEATURES).length] as string;
  if (seed >= LARGE_FILE_SEEDS.from && seed < LARGE_FILE_SEEDS.from + LARGE_FILE_SEEDS.count)
    return "largeFiles";
  const periodic =
    PERIODIC_FEATURES.find(({ from, count }) => seed >= from && seed < from + count) ??
    PERIODIC_FEATURES.find(({ interval }) => seed % interval === interval - 1);
  if (periodic !== undefined) return periodic.name;
  const spread = (Math.imul(seed - 1, GOLDEN_RATIO) >>> 0) / 2 ** 32;
  return FEATURES_BY_WEIGHT[Math.floor(spread * FEATURES_BY_WEIGHT.length)] as string;
}

/** Enables each feature together with those that it needs, unless one of them conflicts with an earlier feature. */
function compatibleFeatures(names: readonly string[]): ReadonlyMap<string, Feature> {
  const enabled: string[] = [];
  for (const name of names) {
    const group = [name, ...(featureOf(name).needs ?? [])];
    const all = [...enabled, ...group];
    if (!all.some((each) => featureOf(each).excludes?.some((other) => all.includes(other))))
      enabled.push(...group);
  }
  return new Map(enabled.map((name) => [name, featureOf(name)]));
}

export function randomSettings(seed: number): readonly string[] {
  const { pick, oneIn } = randomOf(keyedPrng(seed, "settings"));
  // Each limit and constant has its own stream, so that a new one changes few seeds.
  const randomFor = (name: string): Random => randomOf(keyedPrng(seed, "settings", name));
  const override = ([name, values]: readonly [string, number | readonly number[]]): string => {
    const random = randomFor(name);
    return random.oneIn(4) ? `${name}=${random.pick(...[values].flat())}` : "";
  };
  return [
    ...[
      "levels=2",
      "disk=ordered",
      `zones=${pick(2, 3)}`,
      `turn=${pick("100us", "1ms", "5ms")}`,
      "versions=2",
    ].filter(() => oneIn(6)),
    // Waiting two minutes for a download without a source would take most of the CPU time of its run.
    randomFor("abandon").oneIn(4) ? "" : "abandonMs=30000",
    ...LOW_THRESHOLDS.filter(() => oneIn(3)),
    ...(oneIn(4) ? Object.entries(OVERRIDE_VALUES).map(override) : []),
    ...(oneIn(3) ? Object.entries(CONSTANT_BOUNDS).map(override) : []),
  ];
}

export function smallTrees({ pick, below }: Random): TreeFamily {
  return {
    size: `files=${pick(0, 0, 1, 1, 1, 1, 2, 2, 3, 6)} bytes=${pick(below(2), 200, 200, 2_000, 2_000, 40_000)}`,
    first: pick(1, 1, 1, TEXT_CONTENTS.from) + below(80),
  };
}
