/**
 * Generates the script for a seed.
 *
 * It uses swarm testing: each common kind of fault is enabled in only about half of the runs, so that no kind always
 * masks another. Every random stream is keyed by the decision that it makes, which keeps decisions independent of each
 * other.
 */
import { withCanary } from "./canary.ts";
import { below, chance, keyed, type Prng } from "../../kernel/prng.ts";
import type { CrashModel } from "../disk/disk.ts";
import { type Cluster, deedOf, LIES, type Line, type Script } from "../script/script.ts";
import { drawKnobs } from "./knobs.ts";
import { addAgain } from "./again.ts";
import { addAim, AIMS_MAX } from "./aim.ts";
import { addClean, addLate, CLEAN, drawRules } from "./clean.ts";
import { addCached, addChanging, addClientTrouble, addEmpty, addHalf, addToAll } from "./clients.ts";
import { COMMON } from "./common.ts";
import { type Dice, diceOf, drawsOf, one, type Plan, verbOf } from "./dice.ts";
import { addHooks, HOOKED } from "./hooks.ts";
import { addLife } from "./life.ts";
import { addMixed, MIXED } from "./features.ts";
import { addReads } from "./reads.ts";
import { addRare } from "./rare.ts";
import { addSecurity, SECURED } from "./security.ts";
import { storyOf } from "./stories.ts";
import { addUploads, BEGIN } from "./uploads.ts";
import { addVersions } from "./versions.ts";
import { MILLISECOND, SECOND } from "../world/timeline.ts";

const FAULTS_END = 25 * SECOND;
/** One in this many runs lasts long enough for duplicate datagrams to arrive more than a minute late. */
const LONG = 20;
const LONG_MICROS = 75 * SECOND;
const CORE = 6; // In one in this many runs, only some of the servers recover at the end.
const CALM = 16; // One in this many runs has no faults.
const BUSY = 5; // In one in this many runs, servers poll for input at an interval.
const TURNS = [100, MILLISECOND, 5 * MILLISECOND] as const;
const CROWD_MIN = 200; // Clusters of at least this size always batch their input, which saves a third of the CPU time.
const MANY = 100; // One in this many runs has more servers than a server considers at once.
const MANY_NODES = 18;
const BESIDE = 24; // One in this many runs has many additional base directories.
const BESIDE_MOST = 25;
const BESIDE_FEW = 2;
const ZONED = 4; // One in this many runs has zones.
const BOUNDED = 6; // One in this many runs has bandwidth limits.
const RATE_MIN = 40_000;
const KNOBBED = 5; // One in this many runs overrides kernel limits.
const FOLLOWING = 8; // In one in this many runs, servers exchange block availability (`Follow`) for images of any size.
const FULL = 3; // One in this many runs with many uploads limits the memory for indexes.
const NARROW = 2; // One in this many runs with several base directories gossips only one per packet.
const READING = { scrubAfterMs: 3_000, scrubEveryMs: 5_000 };
const COLLECTING = { indexCollectMs: 5_000, indexCollectBytes: 1 };
const TICK = 100 * MILLISECOND; // Random times are a multiple of this tick, plus a jitter in whole milliseconds.

/**
 * Returns the script for a seed. `asked` overrides the number of servers, without changing the kinds or number of
 * faults.
 */
export function planScript(seed: number, asked: number | null = null): Script {
  return (asked === null ? storyOf(seed) : null) ?? drawScript(seed, asked);
}

function drawScript(seed: number, asked: number | null): Script {
  const draw = (...identity: readonly string[]): Prng => keyed(seed, "plan", ...identity);
  // Some runs have no faults, because stronger invariants apply to them.
  const calm = chance(draw("calm"), 1, CALM);
  const isOn = (kind: string): boolean => !calm && chance(draw("swarm", kind), 1, 2);
  const shape = draw("shape");
  const few = 2 + below(shape, 4);
  const drawn = chance(draw("many"), 1, MANY) ? MANY_NODES : few;
  const nodes = asked ?? drawn;
  const levels = chance(shape, 1, 4) ? 2 : 1;
  const append = chance(shape, 1, 5);
  const disk: CrashModel = chance(shape, 1, 3) ? "ordered" : "weak";
  const servers = Array.from({ length: nodes }, (_, at) => `n${at + 1}`);
  const lines: Line[] = [];

  const add: Plan["add"] = (at, ...added) => {
    for (const line of added) lines.push({ at, verb: typeof line === "string" ? verbOf(line) : line });
  };

  const rules = chance(draw("clean"), 1, CLEAN) ? drawRules(drawsOf(draw("clean", "rules"))) : null;
  const cleaned = rules !== null;
  addUploads({ draw, servers, levels, append, skewed: isOn("skew"), hasAutoClean: cleaned, uniformTime: anyMoment, add });
  const uploads = lines.flatMap(({ at, verb }) => (verb.kind === "upload" ? [{ at, verb }] : []));
  const paths = uploads.map(({ verb }) => verb.path);
  const busy = lines.map(({ at }) => at);
  /**
   * Returns a random time for a fault. Half fall just after an upload starts, because little can go wrong in an idle
   * cluster.
   */
  const moment = (stream: Prng): number =>
    chance(stream, 1, 2) ? one(stream, busy) + below(stream, 2_000) * MILLISECOND : anyMoment(stream);
  const victim = one(draw("victim"), servers);
  const plan: Plan = {
    draw,
    servers,
    victim,
    uploads,
    paths,
    uploadTimes: busy,
    levels,
    append,
    hasAutoClean: cleaned,
    isFaultFree: calm,
    add,
    randomTime: moment,
    randomDuration: lasting,
  };
  for (const [kind, [most, addOne]] of Object.entries(COMMON)) {
    const count = isOn(kind) ? 1 + below(draw(kind, "count"), most) : 0;
    for (let nth = 1; nth <= count; nth++) addOne(diceOf(plan, kind, String(nth)));
  }
  if (chance(draw("features"), 1, MIXED)) {
    const clients = [...new Set(uploads.map(({ verb }) => verb.client))];
    addMixed({ draw, servers, clients, isFaultFree: calm, randomTime: moment, add });
  }
  if (rules !== null) addClean(plan, rules);
  // With auto-clean, all servers must recover. Images have so few copies that losing more would leave nothing to check.
  const core = calm || cleaned ? undefined : drawCore(diceOf(plan, "core"));
  if (!calm) addRare(plan);
  addLife(plan, core !== undefined);
  if (!calm && !cleaned) addAgain(plan);
  const versions = append || cleaned ? null : addVersions({ draw, servers, uploads, randomTime: moment, add });
  addCached({ draw, uploads, add });
  if (!calm && !append) addEmpty({ draw, uploads, add });
  if (!calm) addChanging({ draw, uploads, add });
  if (!calm) addClientTrouble({ draw, uploads, add });
  else if (!cleaned) addHalf({ draw, servers, uploads, add });
  addReads({ draw, servers, uploads, isFaultFree: calm, append, lasting, add });
  if (chance(draw("security"), 1, SECURED)) addSecurity(plan, lines);
  const isLong = !calm && chance(draw("long"), 1, LONG);
  if (isLong) {
    add(BEGIN, `link *>* dup=1/2 late=${2 * LONG_MICROS}us`);
    if (cleaned) addLate(diceOf(plan, "clean", "late"), LONG_MICROS - 5 * SECOND);
  }
  const aims = calm ? 0 : isLong ? AIMS_MAX : cleaned ? AIMS_MAX - 1 : below(draw("aims"), AIMS_MAX);
  for (let nth = 0; nth < aims; nth++) {
    const dice = diceOf(plan, "aim", String(nth));
    const at = (isLong ? LONG_MICROS : 2 * BEGIN) + dice.below(120) * TICK;
    addAim(dice, { seed, nth, at, path: dice.pick(paths) });
  }
  const hooks = chance(draw("hooks"), 1, HOOKED) ? addHooks(plan, lines) : null;
  const isBusy = !calm && chance(draw("busy"), 1, BUSY);
  const turn = nodes >= CROWD_MIN ? MILLISECOND : isBusy ? one(draw("busy", "turn"), TURNS) : null;
  const knobs = !calm && chance(draw("knobs"), 1, KNOBBED) ? drawKnobs(draw("knobs", "values")) : {};
  // Runs have few base directories, so lower the limit per gossip packet to keep them from all fitting into one.
  const isNarrow = levels > 1 && chance(draw("narrow"), 1, NARROW);
  // Lower the memory limit for indexes, so that a few concurrent downloads exhaust it.
  const isFull = uploads.length > 4 && chance(draw("full"), 1, FULL);
  // Lower the size threshold of the search for moved blocks, because simulated files are normally too small for it.
  const isMoved = chance(draw("moved"), 1, 2);
  const isFollowing = nodes === MANY_NODES || chance(draw("following"), 1, FOLLOWING);
  // Add a large upload, for which the client sends to more servers than usual.
  if (isFollowing && !cleaned) addToAll({ draw, servers, uploads, add });
  const drawnLimits = {
    ...(isMoved ? { movedBytesMin: 1 } : {}),
    // Lower the size threshold for sending an index as a delta, because simulated indexes are normally too small.
    ...(chance(draw("differences"), 1, 2) ? { differenceBytesMin: 1 } : {}),
    // Lower the block count above which servers exchange block availability, because simulated images are normally too
    // small.
    ...(isFollowing ? { followBlocksMin: 0 } : {}),
    ...knobs,
    ...(isNarrow ? { baseDirsInPacketMax: 1 } : {}),
    ...(isFull ? { downloadIndexBytesMax: 1 } : {}),
  };
  const isWide = chance(draw("beside"), 1, BESIDE);
  // If a client may read only one base directory, add other directories to check that they stay hidden from it.
  const isGuarded = lines.some(({ verb }) => verb.kind === "read" && verb.key === "second");
  const isRotten = lines.some(({ verb }) => ["rot", "edit"].includes(deedOf(verb).kind));
  // If the script corrupts files, usually scrub often enough to find the damage within seconds.
  const read = isRotten && chance(draw("reading"), 2, 3) ? READING : {};
  // If the script reloads the configuration, usually collect indexes often, so that orphaned indexes are deleted within
  // the run.
  const isReloaded = lines.some(({ verb }) => deedOf(verb).kind === "reload");
  const collected = isReloaded && chance(draw("collecting"), 2, 3) ? COLLECTING : {};
  const limits = { ...drawnLimits, ...read, ...collected };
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
      ...(isWide ? { beside: BESIDE_MOST } : isGuarded ? { beside: BESIDE_FEW } : {}),
      ...(turn === null ? {} : { turn }),
      ...(nodes > 2 && chance(draw("zones"), 1, ZONED)
        ? { zones: 2 + below(draw("zones", "count"), 2) }
        : {}),
      ...(versions === null ? {} : { versions }),
      ...drawRates(draw("rates"), lines),
      ...(hooks === null ? {} : { hooks }),
      ...(Object.keys(limits).length === 0 ? {} : { limits }),
    },
    // The sort is stable, so lines with equal times keep the order in which they were added.
    lines: core === undefined && rules === null ? withCanary(draw("canary"), sorted, servers) : sorted,
  };
}

/** Returns random bandwidth limits, if any, at which a server needs a few seconds to transfer all uploaded data. */
function drawRates(stream: Prng, lines: readonly Line[]): Pick<Cluster, "uploadRate" | "downloadRate"> {
  if (!chance(stream, 1, BOUNDED)) return {};
  const bytes = lines.reduce(
    (sum, { verb }) => sum + (verb.kind === "upload" ? Math.max(1, verb.files) * verb.bytes : 0),
    0,
  );
  const rate = (): number => Math.max(RATE_MIN, Math.ceil(bytes / (1 + below(stream, 8)) / 1_000) * 1_000);
  const [uploadRate, downloadRate] = [rate(), rate()];
  const which = below(stream, 3);
  return { ...(which === 0 ? {} : { uploadRate }), ...(which === 1 ? {} : { downloadRate }) };
}

/** Sometimes selects a core of servers that recover at the end, and gives each other server a permanent fault. */
function drawCore({
  add,
  servers,
  pick: oneOf,
  pickMany: some,
  below: upTo,
  chance: isDrawn,
  ms,
}: Dice): readonly string[] | undefined {
  if (servers.length < 3 || !isDrawn(1, CORE)) return undefined;
  const core = some(servers, 2 + upTo(servers.length - 2)).toSorted((a, b) => (a < b ? -1 : 1));
  for (const host of servers.filter((each) => !core.includes(each))) {
    const [at, far] = [FAULTS_END - ms(0, 10_000), oneOf(core)];
    const cut = `cut ${host}${isDrawn(1, 2) ? ">" : " "}${far}`;
    const betray = `betray ${host} how=${some(LIES, 1 + upTo(3)).join()}`;
    add(at, oneOf([`crash ${host} disk=weak`, `pause ${host}`, `cut ${host} *`, cut, betray]));
  }
  return core;
}

function anyMoment(stream: Prng): number {
  const ticks = (FAULTS_END - 5 * SECOND - BEGIN) / TICK;
  return BEGIN + below(stream, ticks) * TICK + below(stream, 100) * MILLISECOND;
}

function lasting(stream: Prng): number {
  return (100 + below(stream, chance(stream, 1, 2) ? 900 : 12_000)) * MILLISECOND;
}
