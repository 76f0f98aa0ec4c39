/**
 * Adapts a generated script to a custom protocol, by removing the actions that are specific to Ciruela or that the
 * protocol does not support.
 */
import {
  type Deed,
  deedOf,
  type Line,
  printVerb,
  type Script,
  type Verb,
  type WhenPhase,
} from "../script/script.ts";
import type { Cast } from "./participants.ts";

export type Has = {
  readonly uploads: boolean;
  readonly disk: boolean;
  /** True if the protocol exports `atEnd`, which requires all servers to recover when the faults end. */
  readonly end: boolean;
};

type Kinds = readonly Verb["kind"][];
const OF_ALL: Kinds = [
  "link",
  "rate",
  "cut",
  "heal",
  "flap",
  "split",
  "reset",
  "halve",
  "stall",
  "crash",
  "start",
  "restart",
  "pause",
  "resume",
  "join",
  "leave",
  "peers",
  "clock",
  "run",
];
const OF_DISKS: Kinds = ["fail", "slow", "hang", "freeze", "lose", "save"];
const OF_UPLOADS: Kinds = ["upload", "config", "rot", "edit", "remove"];
const OF_OPERATORS: Kinds = ["reload", "keys", "put", "space"];
const CLIENT = /\bc\d/;
/** Matches uploads to additional directories. A custom protocol has only one directory. */
const BESIDE = / \/beside-/;
const PHASES_OF_ALL: readonly WhenPhase[] = ["down", "running"];

export function withOwnLines({ seed, cluster, lines }: Script, cast: Cast, has: Has): Script {
  const kinds: Kinds = [
    ...OF_ALL,
    ...(has.disk ? OF_DISKS : []),
    ...(has.uploads ? OF_UPLOADS : []),
    ...(cast.told === undefined ? [] : OF_OPERATORS),
    ...(cast.reader === undefined ? [] : (["read"] as const)),
  ];
  const isKept = ({ verb }: Line): boolean =>
    kinds.includes(deedOf(verb).kind) && !(has.uploads ? BESIDE : CLIENT).test(printVerb(verb));
  // Without uploads, a server never enters Ciruela's phases, so schedule the fault at a fixed time instead.
  const inTime = ({ at, verb }: Line): Line =>
    verb.kind !== "when" || has.uploads || PHASES_OF_ALL.includes(verb.phase)
      ? { at, verb }
      : { at: at + verb.delay, verb: verb.deed };
  const diskless = ({ at, verb }: Line): Line => {
    if (has.disk) return { at, verb };
    return { at, verb: verb.kind === "when" ? { ...verb, deed: withoutDisk(verb.deed) } : withoutDisk(verb) };
  };
  const { nodes, levels, append, disk, core, turn } = cluster;
  return {
    seed,
    cluster: {
      nodes,
      disk,
      ...(has.uploads ? { levels, append } : { levels: 1, append: false }),
      ...(core === undefined || has.end ? {} : { core }),
      ...(turn === undefined ? {} : { turn }),
    },
    lines: lines
      .filter(isKept)
      .map(inTime)
      .map(diskless)
      .toSorted((a, b) => a.at - b.at),
  };
}

/** Turns a crash that replaces the disk into a plain power cut. */
function withoutDisk<V extends Verb>(verb: V): V | Deed {
  return verb.kind === "crash" && verb.disk !== "kept"
    ? { kind: "crash", host: verb.host, disk: "weak" }
    : verb;
}
