/**
 * Generates the script for a seed.
 *
 * It uses swarm testing: each common kind of fault is enabled in only about half of the runs, so that no kind always
 * masks another. Every random stream is keyed by the decision that it makes, which keeps decisions independent of each
 * other.
 */
import { withCanary } from "./features/canary-rollouts.ts";
import { randomBelow, chance, keyedPrng, type Prng } from "../../../kernel/core/base/prng.ts";
import type { CrashModel } from "../../world/disk/disk.ts";
import { actionOfVerb, type Line, type Script, serverNames } from "../script/script.ts";
import { randomLimitOverrides } from "./features/limit-overrides.ts";
import { addRetryFaults } from "./faults/retry-inducing-faults.ts";
import { addTargetedFault, TARGETED_FAULTS_MAX } from "./faults/targeted-faults.ts";
import {
  addAutoClean,
  addLateRemovals,
  AUTO_CLEAN_ONE_IN,
  randomAutoCleanRules,
} from "./features/auto-clean.ts";
import {
  addCachedUploads,
  addChangingSource,
  addClientFault,
  addEmptyUpload,
  addKilledUpload,
} from "./workload/special-uploads.ts";
import { COMMON_FAULTS } from "./faults/common-faults.ts";
import {
  type GeneratorContext,
  generatorFor,
  randomHelpersOf,
  pickOne,
  type ScenarioContext,
  linesAdder,
  randomDuration,
  randomTimeNear,
} from "./generator-context.ts";
import { addHooks, HOOKS_ONE_IN } from "./features/hooks.ts";
import { addOperatorActions } from "./faults/operator-actions.ts";
import { addMixedFeatures, MIXED_FEATURES_ONE_IN, addFeatureChange } from "./features/mixed-versions.ts";
import { addReads } from "./workload/reads.ts";
import { addRareFaults } from "./faults/rare-faults.ts";
import { addSecurity, CLUSTER_KEYS_ONE_IN } from "./features/cluster-keys.ts";
import { templateScriptOf } from "./templates/select-template.ts";
import { withVariedConstants, withVariedServers, withVariedSources } from "./variations.ts";
import { addUploads, FIRST_UPLOAD_MICROS } from "./workload/uploads.ts";
import { addRetainedVersions } from "./workload/retained-versions.ts";
import { MILLISECOND, SECOND } from "../../world/hosts/timeline.ts";
import type { ClusterSettings } from "../script/cluster-grammar.ts";
import { BYZANTINE_BEHAVIOURS } from "../script/action-verbs.ts";

const FAULTS_END_MICROS = 25 * SECOND;
/** One in this many runs lasts long enough for duplicate datagrams to arrive more than a minute late. */
const LONG_RUN_ONE_IN = 20;
const LONG_RUN_MICROS = 75 * SECOND;
const PARTIAL_RECOVERY_ONE_IN = 6; // In one in this many runs, only some of the servers recover at the end.
const FAULT_FREE_ONE_IN = 16; // One in this many runs has no faults.
const BATCHED_INPUT_ONE_IN = 5; // In one in this many runs, servers poll for input at an interval.
const POLL_INTERVALS_MICROS = [100, MILLISECOND, 5 * MILLISECOND] as const;
const ALWAYS_BATCHED_NODES_MIN = 200; // Clusters of at least this size always batch their input, which saves a third of the CPU time.
const LARGE_CLUSTER_ONE_IN = 100; // One in this many runs has more servers than a server considers at once.
const LARGE_CLUSTER_NODES = 18;
const MANY_DIRECTORIES_ONE_IN = 24; // One in this many runs has many additional base directories.
const EXTRA_DIRECTORIES_MANY = 25;
const EXTRA_DIRECTORIES_FEW = 2;
const ZONES_ONE_IN = 4; // One in this many runs has zones.
const RATE_LIMIT_ONE_IN = 6; // One in this many runs has bandwidth limits.
const BYTES_PER_SECOND_MIN = 40_000;
const LIMIT_OVERRIDES_ONE_IN = 5; // One in this many runs overrides kernel limits.
const ALWAYS_FOLLOW_ONE_IN = 8; // In one in this many runs, servers exchange block availability (`FollowSubscription`) for images of any size.
const INDEX_MEMORY_LIMIT_ONE_IN = 3; // One in this many runs with many uploads limits the memory for indexes.
const SMALL_GOSSIP_ONE_IN = 2; // One in this many runs with several base directories gossips only one per packet.
const FREQUENT_SCRUB_LIMITS = { scrubAfterMs: 3_000, scrubEveryMs: 5_000 };
const FREQUENT_GC_LIMITS = { indexCollectMs: 5_000, indexCollectBytes: 1 };
const TICK_MICROS = 100 * MILLISECOND; // Random times are a multiple of this tick, plus a jitter in whole milliseconds.

/**
 * Returns the script for a seed. `nodeCount` overrides the number of servers, without changing the kinds or number of
 * faults. Such a script is for measurements, so it has neither a template nor variations.
 */
export function generateScript(seed: number, nodeCount: number | null = null): Script {
  if (nodeCount !== null) return generateGeneralScript(seed, nodeCount);
  const template = templateScriptOf(seed);
  const script = template === null ? generateGeneralScript(seed, null) : withVariedServers(template);
  return withVariedConstants(withVariedSources(script));
}

function generateGeneralScript(seed: number, nodeCount: number | null): Script {
  const draw = (...identity: readonly string[]): Prng => keyedPrng(seed, "plan", ...identity);
  // Some runs have no faults, because stronger invariants apply to them.
  const isFaultFree = chance(draw("calm"), 1, FAULT_FREE_ONE_IN);
  const isOn = (kind: string): boolean => !isFaultFree && chance(draw("swarm", kind), 1, 2);
  const shape = draw("shape");
  const few = 2 + randomBelow(shape, 4);
  const randomNodes = chance(draw("many"), 1, LARGE_CLUSTER_ONE_IN) ? LARGE_CLUSTER_NODES : few;
  const nodes = nodeCount ?? randomNodes;
  const levels = chance(shape, 1, 4) ? 2 : 1;
  const append = chance(shape, 1, 5);
  const disk: CrashModel = chance(shape, 1, 3) ? "ordered" : "weak";
  const servers = serverNames(nodes);
  const lines: Line[] = [];
  const add = linesAdder(lines);
  const rules = chance(draw("clean"), 1, AUTO_CLEAN_ONE_IN)
    ? randomAutoCleanRules(randomHelpersOf(draw("clean", "rules")))
    : null;
  const hasAutoClean = rules !== null;
  const setup = { draw, servers, levels, append, hasAutoClean, isFaultFree, add };
  addUploads({ ...setup, skewed: isOn("skew"), uniformTime });
  const uploads = lines.flatMap(({ at, verb }) => (verb.kind === "upload" ? [{ at, verb }] : []));
  const paths = uploads.map(({ verb }) => verb.path);
  const uploadTimes = lines.map(({ at }) => at);
  /**
   * Returns a random time for a fault. Half fall just after an upload starts, because little can go wrong in an idle
   * cluster.
   */
  const randomTime = (stream: Prng): number =>
    chance(stream, 1, 2) ? randomTimeNear(stream, uploadTimes) : uniformTime(stream);
  const victim = pickOne(draw("victim"), servers);
  const scenario: ScenarioContext = {
    ...setup,
    victim,
    uploads,
    paths,
    uploadTimes,
    randomTime,
    randomDuration,
  };
  for (const [kind, [maxCount, addOne]] of Object.entries(COMMON_FAULTS)) {
    const count = isOn(kind) ? 1 + randomBelow(draw(kind, "count"), maxCount) : 0;
    for (let nth = 1; nth <= count; nth++) addOne(generatorFor(scenario, kind, String(nth)));
  }
  if (chance(draw("features"), 1, MIXED_FEATURES_ONE_IN)) {
    addMixedFeatures(scenario, [...servers, ...new Set(uploads.map(({ verb }) => verb.client))]);
    if (!isFaultFree) addFeatureChange(scenario);
  }
  if (rules !== null) addAutoClean(scenario, rules);
  // With auto-clean, every server must recover at the end. Images then have so few copies that a permanently broken
  // server would leave nothing to check.
  const core = isFaultFree || hasAutoClean ? undefined : chooseCore(generatorFor(scenario, "core"));
  if (!isFaultFree) addRareFaults(scenario);
  addOperatorActions(scenario, core !== undefined);
  if (!isFaultFree && !hasAutoClean) addRetryFaults(scenario);
  const versions = append || hasAutoClean ? null : addRetainedVersions(scenario);
  addCachedUploads(scenario);
  if (!isFaultFree && !append) addEmptyUpload(scenario);
  if (!isFaultFree) addChangingSource(scenario);
  if (!isFaultFree) addClientFault(scenario);
  else if (!hasAutoClean) addKilledUpload(scenario);
  addReads(scenario);
  if (chance(draw("security"), 1, CLUSTER_KEYS_ONE_IN)) addSecurity(scenario, lines);
  const isLong = !isFaultFree && chance(draw("long"), 1, LONG_RUN_ONE_IN);
  if (isLong) {
    add(FIRST_UPLOAD_MICROS, `link *>* dup=1/2 late=${2 * LONG_RUN_MICROS}us`);
    if (hasAutoClean) addLateRemovals(generatorFor(scenario, "clean", "late"), LONG_RUN_MICROS - 5 * SECOND);
  }
  const targetedFaults = isFaultFree
    ? 0
    : isLong
      ? TARGETED_FAULTS_MAX
      : hasAutoClean
        ? TARGETED_FAULTS_MAX - 1
        : randomBelow(draw("aims"), TARGETED_FAULTS_MAX);
  for (let nth = 0; nth < targetedFaults; nth++) {
    const generator = generatorFor(scenario, "aim", String(nth));
    const at = (isLong ? LONG_RUN_MICROS : 2 * FIRST_UPLOAD_MICROS) + generator.below(120) * TICK_MICROS;
    addTargetedFault(generator, { seed, nth, at, path: generator.pick(paths) });
  }
  const hooks = chance(draw("hooks"), 1, HOOKS_ONE_IN) ? addHooks(scenario, lines) : null;
  const isBatched = !isFaultFree && chance(draw("busy"), 1, BATCHED_INPUT_ONE_IN);
  const turn =
    nodes >= ALWAYS_BATCHED_NODES_MIN
      ? MILLISECOND
      : isBatched
        ? pickOne(draw("busy", "turn"), POLL_INTERVALS_MICROS)
        : null;
  const overrides =
    !isFaultFree && chance(draw("knobs"), 1, LIMIT_OVERRIDES_ONE_IN)
      ? randomLimitOverrides(draw("knobs", "values"))
      : {};
  // Sometimes lower the number of base directories per gossip packet, because otherwise the few in a simulated run
  // always fit into one.
  const hasSmallGossip = levels > 1 && chance(draw("narrow"), 1, SMALL_GOSSIP_ONE_IN);
  // Lower the memory limit for indexes, so that a few concurrent downloads exhaust it.
  const hasIndexMemoryLimit = uploads.length > 4 && chance(draw("full"), 1, INDEX_MEMORY_LIMIT_ONE_IN);
  // Sometimes lower the minimum file size for the shifted-block search, because simulated files are normally too small
  // for it.
  const findsMovedBlocks = chance(draw("moved"), 1, 2);
  const isFollowing = nodes === LARGE_CLUSTER_NODES || chance(draw("following"), 1, ALWAYS_FOLLOW_ONE_IN);
  const randomLimits = {
    ...(findsMovedBlocks ? { movedBytesMin: 1 } : {}),
    // Lower the size threshold for sending an index as a delta, because simulated indexes are normally too small.
    ...(chance(draw("differences"), 1, 2) ? { differenceBytesMin: 1 } : {}),
    // Lower the block count above which servers exchange block availability, because simulated images are normally too
    // small.
    ...(isFollowing ? { followBlocksMin: 0 } : {}),
    ...overrides,
    ...(hasSmallGossip ? { baseDirsInPacketMax: 1 } : {}),
    ...(hasIndexMemoryLimit ? { downloadIndexBytesMax: 1 } : {}),
  };
  const hasManyDirectories = chance(draw("beside"), 1, MANY_DIRECTORIES_ONE_IN);
  // If a client may read only one base directory, add other directories to check that they stay hidden from it.
  const hasRestrictedReader = lines.some(({ verb }) => verb.kind === "read" && verb.key === "second");
  const hasCorruption = lines.some(({ verb }) => ["rot", "edit"].includes(actionOfVerb(verb).kind));
  // If the script corrupts files, usually scrub often enough to find the damage within seconds.
  const scrubLimits = hasCorruption && chance(draw("reading"), 2, 3) ? FREQUENT_SCRUB_LIMITS : {};
  // If the script reloads the configuration, usually make index garbage collection frequent, so that unused indexes are
  // deleted within the run.
  const isReloaded = lines.some(({ verb }) => actionOfVerb(verb).kind === "reload");
  const gcLimits = isReloaded && chance(draw("collecting"), 2, 3) ? FREQUENT_GC_LIMITS : {};
  const limits = { ...randomLimits, ...scrubLimits, ...gcLimits };
  const sorted = lines.toSorted((a, b) => a.at - b.at);
  return {
    seed,
    cluster: {
      nodes,
      levels,
      append,
      disk,
      ...(core === undefined ? {} : { core }),
      ...(rules === null ? {} : { clean: rules }),
      ...(hasManyDirectories
        ? { beside: EXTRA_DIRECTORIES_MANY }
        : hasRestrictedReader
          ? { beside: EXTRA_DIRECTORIES_FEW }
          : {}),
      ...(turn === null ? {} : { turn }),
      ...(nodes > 2 && chance(draw("zones"), 1, ZONES_ONE_IN)
        ? { zones: 2 + randomBelow(draw("zones", "count"), 2) }
        : {}),
      ...(versions === null ? {} : { versions }),
      ...randomRateLimits(draw("rates"), lines),
      ...(hooks === null ? {} : { hooks }),
      ...(Object.keys(limits).length === 0 ? {} : { limits }),
    },
    // The sort is stable, so lines with equal times keep the order in which they were added.
    lines: core === undefined && rules === null ? withCanary(draw("canary"), sorted, servers) : sorted,
  };
}

/**
 * Returns either no bandwidth limits, or random limits low enough that a server needs a few seconds to transfer all
 * uploaded data.
 */
function randomRateLimits(
  stream: Prng,
  lines: readonly Line[],
): Pick<ClusterSettings, "uploadRate" | "downloadRate"> {
  if (!chance(stream, 1, RATE_LIMIT_ONE_IN)) return {};
  const bytes = lines.reduce(
    (sum, { verb }) => sum + (verb.kind === "upload" ? Math.max(1, verb.files) * verb.bytes : 0),
    0,
  );
  const rate = (): number =>
    Math.max(BYTES_PER_SECOND_MIN, Math.ceil(bytes / (1 + randomBelow(stream, 8)) / 1_000) * 1_000);
  const [uploadRate, downloadRate] = [rate(), rate()];
  const which = randomBelow(stream, 3);
  return { ...(which === 0 ? {} : { uploadRate }), ...(which === 1 ? {} : { downloadRate }) };
}

/** Sometimes selects a core of servers that recover at the end, and gives each other server a permanent fault. */
function chooseCore(generator: GeneratorContext): readonly string[] | undefined {
  const { add, servers, pick, pickMany, below: upTo, chance: isDrawn, ms } = generator;
  if (servers.length < 3 || !isDrawn(1, PARTIAL_RECOVERY_ONE_IN)) return undefined;
  const core = pickMany(servers, 2 + upTo(servers.length - 2)).toSorted((a, b) => (a < b ? -1 : 1));
  for (const host of servers.filter((each) => !core.includes(each))) {
    const [at, coreServer] = [FAULTS_END_MICROS - ms(0, 10_000), pick(core)];
    const cut = `cut ${host}${isDrawn(1, 2) ? ">" : " "}${coreServer}`;
    const betray = `betray ${host} how=${pickMany(BYZANTINE_BEHAVIOURS, 1 + upTo(3)).join()}`;
    add(at, pick([`crash ${host} disk=weak`, `pause ${host}`, `cut ${host} *`, cut, betray]));
  }
  return core;
}

function uniformTime(stream: Prng): number {
  const ticks = (FAULTS_END_MICROS - 5 * SECOND - FIRST_UPLOAD_MICROS) / TICK_MICROS;
  return (
    FIRST_UPLOAD_MICROS + randomBelow(stream, ticks) * TICK_MICROS + randomBelow(stream, 100) * MILLISECOND
  );
}
