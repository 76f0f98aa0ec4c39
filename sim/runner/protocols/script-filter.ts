/**
 * Adapts a generated script to a custom protocol, by removing the actions that are specific to Ciruela or that the
 * protocol does not support.
 */
import {
  type ScriptAction,
  actionOfVerb,
  type Line,
  printVerb,
  type Script,
  type Verb,
  type WhenPhase,
} from "../../scenarios/script/script.ts";
import type { ProtocolUnderTest } from "./protocol-interface.ts";
import { TRANSIENT_VERBS } from "../../scenarios/script/fault-kinds.ts";

export type ProtocolCapabilities = {
  readonly uploads: boolean;
  readonly disk: boolean;
  /** True if the protocol exports `atEnd`, which requires all servers to recover when the faults end. */
  readonly end: boolean;
};

type VerbKinds = readonly Verb["kind"][];
const GENERIC_VERBS: VerbKinds = [...TRANSIENT_VERBS, "join", "leave", "peers"];
const DISK_VERBS: VerbKinds = ["fail", "slow", "hang", "freeze", "lose", "save"];
const UPLOAD_VERBS: VerbKinds = ["upload", "config", "rot", "edit", "remove"];
const OPERATOR_VERBS: VerbKinds = ["reload", "keys", "put", "space"];
const CLIENT_NAME = /\bc\d/;
/**
 * Matches script lines that upload to one of the additional configured directories, which a custom protocol does not
 * have.
 */
const OTHER_DIRECTORY_PATH = / \/beside-/;
const GENERIC_PHASES: readonly WhenPhase[] = ["down", "running"];

export function filterForProtocol(
  { seed, cluster, lines }: Script,
  protocol: ProtocolUnderTest,
  capabilities: ProtocolCapabilities,
): Script {
  const kinds: VerbKinds = [
    ...GENERIC_VERBS,
    ...(capabilities.disk ? DISK_VERBS : []),
    ...(capabilities.uploads ? UPLOAD_VERBS : []),
    ...(protocol.told === undefined ? [] : OPERATOR_VERBS),
    ...(protocol.reader === undefined ? [] : (["read"] as const)),
  ];
  const isSupported = ({ verb }: Line): boolean =>
    kinds.includes(actionOfVerb(verb).kind) &&
    !(capabilities.uploads ? OTHER_DIRECTORY_PATH : CLIENT_NAME).test(printVerb(verb));
  // Without uploads, a server never enters Ciruela's phases, so schedule the fault at a fixed time instead.
  const withFixedTime = ({ at, verb }: Line): Line =>
    verb.kind !== "when" || capabilities.uploads || GENERIC_PHASES.includes(verb.phase)
      ? { at, verb }
      : { at: at + verb.delay, verb: verb.deed };
  const diskless = ({ at, verb }: Line): Line => {
    if (capabilities.disk) return { at, verb };
    return { at, verb: verb.kind === "when" ? { ...verb, deed: withoutDisk(verb.deed) } : withoutDisk(verb) };
  };
  const { nodes, levels, append, disk, core, turn } = cluster;
  return {
    seed,
    cluster: {
      nodes,
      disk,
      ...(capabilities.uploads ? { levels, append } : { levels: 1, append: false }),
      ...(core === undefined || capabilities.end ? {} : { core }),
      ...(turn === undefined ? {} : { turn }),
    },
    lines: lines
      .filter(isSupported)
      .map(withFixedTime)
      .map(diskless)
      .toSorted((a, b) => a.at - b.at),
  };
}

/** Turns a crash that replaces the disk into a plain power cut. */
function withoutDisk<V extends Verb>(verb: V): V | ScriptAction {
  return verb.kind === "crash" && verb.disk !== "kept"
    ? { kind: "crash", host: verb.host, disk: "weak" }
    : verb;
}
