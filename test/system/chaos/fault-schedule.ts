/** Generates the fault schedule of a chaos run from a seed, before any server starts. */
import type { JournalFate } from "../rig/loopback-disk.ts";
import { randomBelow, keyedPrng, type Prng, sample, shuffle } from "../../../kernel/core/base/prng.ts";

export const SERVERS = [1, 2, 3, 4, 5] as const;
export type ServerNumber = (typeof SERVERS)[number];

/** Faults that affect a single server. A server has at most one of them at a time. */
export const SERVER_FAULTS = [
  "kill", // SIGKILL, then a restart.
  "power_cut", // SIGKILL, and unsynced data is lost.
  "restart", // SIGTERM, then a restart.
  "pause", // SIGSTOP, then SIGCONT.
  "disk_full",
  "clock_back",
  "clock_forward",
  "link_down", // The server's network interface goes down.
] as const;
/** Faults that affect the network links between servers. */
export const LINK_FAULTS = [
  "one_way", // Drops packets between two servers in one direction.
  "cut", // Drops packets between two servers in both directions.
  "partition", // Separates two servers from the other three.
] as const;
/** Attacks by a host that has no key. `hostile.ts` implements them. */
export const ATTACKS = ["garbage", "forged_gossip", "false_blocks", "replay", "slow_sockets"] as const;

/** Origins of an attack: an address in the peer list, or an unlisted host (`stranger`). */
export const ATTACK_ORIGINS = ["peer", "stranger"] as const;

export type AttackOrigin = (typeof ATTACK_ORIGINS)[number];
export type AttackKind = (typeof ATTACKS)[number];
export type ServerFault = (typeof SERVER_FAULTS)[number];
export type LinkFault = (typeof LINK_FAULTS)[number];

type ServerFaultFields = {
  readonly kind: ServerFault;
  readonly server: ServerNumber;
  /** Size of the clock offset, for clock faults. */
  readonly sizeMs: number;
  /** Whether the file system's journal survives a power cut. Consecutive power cuts alternate. */
  readonly journal: JournalFate;
};
type FaultTiming = { readonly atMs: number; readonly forMs: number };
export type ChaosFault =
  | (FaultTiming & ServerFaultFields)
  | (FaultTiming & { readonly kind: LinkFault; readonly lines: readonly DirectedLink[] })
  | (FaultTiming & {
      readonly kind: "hostile";
      readonly attack: AttackKind;
      readonly from: AttackOrigin;
      readonly server: ServerNumber;
    });
/** A directed network link, from the first server to the second. */
export type DirectedLink = readonly [ServerNumber, ServerNumber];

/** Maximum number of servers with a fault at the same time, so that enough remain to accept uploads. */
const FAULTY_SERVERS_MAX = 2;
const GAP_MS = [2_000, 5_000] as const;
const DURATION_MS = [2_000, 15_000] as const;
const YEAR_MS = 365 * 86_400_000;
const CLOCK_OFFSETS_MS = [61_000, 3_600_000, 2 * 86_400_000, YEAR_MS] as const;
const DECK_SIZE = SERVER_FAULTS.length + LINK_FAULTS.length + 1;

/** Returns faults ordered by start time. The first starts at `fromMs`, and all end by `toMs`. */
export function planFaults(seed: number, fromMs: number, toMs: number): readonly ChaosFault[] {
  const prng = keyedPrng(seed, "chaos");
  const out: ChaosFault[] = [];
  const deck: string[] = [];
  let [cuts, attacks] = [0, 0];
  for (let atMs = fromMs; atMs + DURATION_MS[0] <= toMs; atMs += between(prng, GAP_MS)) {
    if (deck.length === 0) deck.push(...shuffle(prng, [...SERVER_FAULTS, ...LINK_FAULTS, "hostile"]));
    const times = { atMs, forMs: Math.min(between(prng, DURATION_MS), toMs - atMs) };
    const faulty = new Set(
      out.flatMap((each) => ("journal" in each && each.atMs + each.forMs >= atMs ? [each.server] : [])),
    );
    const journal = cuts % 2 === 0 ? "lost" : "written";
    const fault = drawFault(prng, deck, { ...times, journal }, attacks, faulty);
    if (fault?.kind === "power_cut") cuts += 1;
    if (fault?.kind === "hostile") attacks += 1;
    if (fault !== null) out.push(fault);
  }
  return out;
}

/** Draws the next fault kind from a shuffled deck, so that all kinds occur equally often. */
function drawFault(
  prng: Prng,
  deck: string[],
  { journal, ...times }: FaultTiming & Pick<ServerFaultFields, "journal">,
  attacks: number,
  faulty: ReadonlySet<ServerNumber>,
): ChaosFault | null {
  const tooMany = faulty.size >= FAULTY_SERVERS_MAX;
  const nth = deck.findIndex((kind) => !tooMany || !isServerFault(kind));
  if (nth < 0) {
    if (deck.length < DECK_SIZE) deck.push(...LINK_FAULTS, "hostile");
    return null;
  }
  const [kind = ""] = deck.splice(nth, 1);
  if (isServerFault(kind)) {
    const server = pick(
      prng,
      SERVERS.filter((each) => !faulty.has(each)),
    );
    return { ...times, kind, server, sizeMs: pick(prng, CLOCK_OFFSETS_MS), journal };
  }
  if (kind === "hostile") {
    // Rotate through both lists, so that every attack comes from every origin.
    const attack = ATTACKS[attacks % ATTACKS.length] ?? ATTACKS[0];
    const from = ATTACK_ORIGINS[attacks % ATTACK_ORIGINS.length] ?? ATTACK_ORIGINS[0];
    return { ...times, kind, attack, from, server: pick(prng, SERVERS) };
  }
  const [a, b, ...others] = shuffle(prng, SERVERS);
  if (a === undefined || b === undefined) throw new Error("a link fault needs at least two servers");
  if (kind === "one_way") return { ...times, kind, lines: [[a, b]] };
  if (kind === "cut") return { ...times, kind, lines: bothWays([a], [b]) };
  return { ...times, kind: "partition", lines: bothWays([a, b], others) };
}

function bothWays(some: readonly ServerNumber[], others: readonly ServerNumber[]): readonly DirectedLink[] {
  return some.flatMap((a) =>
    others.flatMap((b): readonly DirectedLink[] => [
      [a, b],
      [b, a],
    ]),
  );
}

export function isServerFault(kind: string): kind is ServerFault {
  return SERVER_FAULTS.some((each) => each === kind);
}

function between(prng: Prng, [min, max]: readonly [number, number]): number {
  return min + randomBelow(prng, max - min + 1);
}

function pick<T>(prng: Prng, from: readonly T[]): T {
  const [found] = sample(prng, from, 1);
  if (found === undefined) throw new Error("nothing to choose from");
  return found;
}
