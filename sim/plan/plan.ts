/**
 * A script from a seed. Which kinds of fault a run has is itself drawn (a swarm: each kind in about half of the runs),
 * so that no kind always hides another. Each draw is keyed by what it decides.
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
/** One in so many runs lasts until second copies of datagrams are more than a minute old. */
const LONG = 20;
const LONG_MICROS = 75 * SECOND;
const CORE = 6; // one in so many runs heals a part of its servers
const CALM = 16; // one in so many runs has no fault at all
const BUSY = 5; // one in so many runs has servers that look only now and then what has come
const TURNS = [100, MILLISECOND, 5 * MILLISECOND] as const;
const CROWD_MIN = 200; // so many servers always do, which saves a third of the processor time
const MANY = 100; // one in so many runs has more servers than one looks at at once
const MANY_NODES = 18;
const BESIDE = 24; // one in so many runs has servers with many directories
const BESIDE_MOST = 25;
const BESIDE_FEW = 2;
const ZONED = 4; // one in so many runs has zones
const BOUNDED = 6; // one in so many runs has bounds of bandwidth
const RATE_MIN = 40_000;
const KNOBBED = 5; // one in so many runs has other bounds than usual
const FOLLOWING = 8; // one in so many runs has servers that follow each other whatever they fetch
const FULL = 3; // one in so many of the runs with many uploads
const NARROW = 2; // one in so many of the runs with several base directories
const READING = { scrubAfterMs: 3_000, scrubEveryMs: 5_000 };
const COLLECTING = { indexCollectMs: 5_000, indexCollectBytes: 1 };
const TICK = 100 * MILLISECOND; // times are drawn in these, and nudged by single milliseconds

/** `asked`: a number of servers instead of a drawn one; the faults are of the same kinds and number. */
export function planScript(seed: number, asked: number | null = null): Script {
  return (asked === null ? storyOf(seed) : null) ?? drawScript(seed, asked);
}

function drawScript(seed: number, asked: number | null): Script {
  const draw = (...identity: readonly string[]): Prng => keyed(seed, "plan", ...identity);
  // Without any fault more is promised than with some.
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
  addUploads({ draw, servers, levels, append, skewed: isOn("skew"), cleaned, anyMoment, add });
  const uploads = lines.flatMap(({ at, verb }) => (verb.kind === "upload" ? [{ at, verb }] : []));
  const paths = uploads.map(({ verb }) => verb.path);
  const busy = lines.map(({ at }) => at);
  /** Half of the faults come while an upload is spreading: little goes wrong in a cluster at rest. */
  const moment = (stream: Prng): number =>
    chance(stream, 1, 2) ? one(stream, busy) + below(stream, 2_000) * MILLISECOND : anyMoment(stream);
  const victim = one(draw("victim"), servers);
  const plan = {
    draw,
    servers,
    victim,
    uploads,
    paths,
    busy,
    levels,
    append,
    cleaned,
    calm,
    add,
    moment,
    lasting,
  };
  for (const [kind, [most, addOne]] of Object.entries(COMMON)) {
    const count = isOn(kind) ? 1 + below(draw(kind, "count"), most) : 0;
    for (let nth = 1; nth <= count; nth++) addOne(diceOf(plan, kind, String(nth)));
  }
  if (chance(draw("features"), 1, MIXED)) {
    const clients = [...new Set(uploads.map(({ verb }) => verb.client))];
    addMixed({ draw, servers, clients, calm, moment, add });
  }
  if (rules !== null) addClean(plan, rules);
  // Where images are removed, too few have one for more copies to get lost: nothing could be judged.
  const core = calm || cleaned ? undefined : drawCore(diceOf(plan, "core"));
  if (!calm) addRare(plan);
  addLife(plan, core !== undefined);
  if (!calm && !cleaned) addAgain(plan);
  const versions = append || cleaned ? null : addVersions({ draw, servers, uploads, moment, add });
  addCached({ draw, uploads, add });
  if (!calm && !append) addEmpty({ draw, uploads, add });
  if (!calm) addChanging({ draw, uploads, add });
  if (!calm) addClientTrouble({ draw, uploads, add });
  else if (!cleaned) addHalf({ draw, servers, uploads, add });
  addReads({ draw, servers, uploads, calm, append, lasting, add });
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
    addAim(dice, { seed, nth, at, path: dice.one(paths) });
  }
  const hooks = chance(draw("hooks"), 1, HOOKED) ? addHooks(plan, lines) : null;
  const isBusy = !calm && chance(draw("busy"), 1, BUSY);
  const turn = nodes >= CROWD_MIN ? MILLISECOND : isBusy ? one(draw("busy", "turn"), TURNS) : null;
  const knobs = !calm && chance(draw("knobs"), 1, KNOBBED) ? drawKnobs(draw("knobs", "values")) : {};
  // A run has few base directories: so that not all are named at once, a packet names fewer.
  const isNarrow = levels > 1 && chance(draw("narrow"), 1, NARROW);
  // And a few images at once take all the room for indexes.
  const isFull = uploads.length > 4 && chance(draw("full"), 1, FULL);
  // Files of a run are smaller than those in which moved blocks are looked for.
  const isMoved = chance(draw("moved"), 1, 2);
  const isFollowing = nodes === MANY_NODES || chance(draw("following"), 1, FOLLOWING);
  // A client sends a large image to more servers than it sends others to.
  if (isFollowing && !cleaned) addToAll({ draw, servers, uploads, add });
  const drawnLimits = {
    ...(isMoved ? { movedBytesMin: 1 } : {}),
    // And their indexes are shorter than those that travel as differences.
    ...(chance(draw("differences"), 1, 2) ? { differenceBytesMin: 1 } : {}),
    // Nor do servers of most runs have so many blocks to fetch that they follow each other.
    ...(isFollowing ? { followBlocksMin: 0 } : {}),
    ...knobs,
    ...(isNarrow ? { baseDirsInPacketMax: 1 } : {}),
    ...(isFull ? { downloadIndexBytesMax: 1 } : {}),
  };
  const isWide = chance(draw("beside"), 1, BESIDE);
  // A client that may read one directory alone is shown no other one.
  const isGuarded = lines.some(({ verb }) => verb.kind === "read" && verb.key === "second");
  const isRotten = lines.some(({ verb }) => ["rot", "edit"].includes(deedOf(verb).kind));
  // Damage is found within seconds where all images are read so often.
  const read = isRotten && chance(draw("reading"), 2, 3) ? READING : {};
  // And what a changed configuration leaves without an owner is collected.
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
    // Stable: what was added first stays first.
    lines: core === undefined && rules === null ? withCanary(draw("canary"), sorted, servers) : sorted,
  };
}

/** All that is uploaded takes a server some seconds. */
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

/** In some runs not all servers are healed: each of the others ends in a way of its own. */
function drawCore({
  add,
  servers,
  one: oneOf,
  some,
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
