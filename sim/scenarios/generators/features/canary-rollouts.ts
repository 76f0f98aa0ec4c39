/** Turns the last ordinary upload of some scenarios into a canary rollout. */
import { chance, type Prng, shuffle } from "../../../../kernel/core/base/prng.ts";
import { actionOfVerb, type Line, type UploadVerb } from "../../script/script.ts";
import { TRANSIENT_VERBS } from "../../script/fault-kinds.ts";

const CANARY_ONE_IN = 2; // One in this many eligible scenarios gets a canary rollout.
/** Verbs that are compatible with a canary rollout, whose servers must recover with their identity and data. */
const COMPATIBLE_VERBS: readonly string[] = [
  ...TRANSIENT_VERBS,
  ...(["upload", "read", "look", "record", "slow", "fail", "hang", "secure", "disable"] as const),
];

export function withCanary(
  stream: Prng,
  lines: readonly Line[],
  servers: readonly string[],
): readonly Line[] {
  const isEligible = lines.every(({ verb }) => {
    const action = actionOfVerb(verb);
    if (action.kind === "crash")
      return ["weak", "ordered", "kept"].includes(action.disk) && action.only === undefined;
    if (action.kind === "start") return action.machine === null;
    return COMPATIBLE_VERBS.includes(action.kind);
  });
  const uploads = lines.filter(
    ({ verb }) => verb.kind === "upload" && verb.mode === "replace" && isOrdinaryUpload(verb),
  );
  const last = uploads.at(-1);
  if (!isEligible || servers.length < 2 || last === undefined || !chance(stream, 1, CANARY_ONE_IN))
    return lines;
  const order = shuffle(stream, servers);
  const first = order.slice(0, 1);
  const canary = servers.length > 3 && chance(stream, 1, 2) ? [first, order.slice(1, 3)] : [first];
  return lines.map((line) => {
    if (line === last) return { ...line, verb: { ...(line.verb as UploadVerb), canary } };
    // Never disable the `canary` feature, because the client refuses a canary upload unless every server supports it.
    const { verb } = line;
    if (verb.kind !== "disable") return line;
    return { ...line, verb: { ...verb, features: verb.features.filter((feature) => feature !== "canary") } };
  });
}

function isOrdinaryUpload({ key, skew, frozen, isEmpty, old }: UploadVerb): boolean {
  return key !== "stranger" && skew === 0 && !frozen && isEmpty === undefined && old === null;
}
