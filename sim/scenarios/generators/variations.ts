/**
 * Varies the inputs that templates and generators would otherwise fix: the uploaded trees, the timestamps of the client's
 * files, the state of its digest cache, the kernel's limits and constants, the protocol features and the faults.
 *
 * Each kind of variation is enabled for a random subset of the seeds, and becomes part of the script.
 */
import { chance, keyedPrng, type Prng, randomBelow } from "../../../kernel/core/base/prng.ts";
import { byHookEvent } from "../../../kernel/core/model/hook-events.ts";
import { STAMP_QUALITIES } from "../../world/disk/calls/batch-calls.ts";
import { CONTENT_VARIANTS } from "../../world/disk/content/generated-trees.ts";
import { actionOfVerb, type Script, type UploadVerb, serverNames } from "../script/script.ts";
import { CONSTANT_BOUNDS } from "../script/kernel-constants.ts";
import { COMMON_FAULTS } from "./faults/common-faults.ts";
import { randomLimitOverrides } from "./features/limit-overrides.ts";
import { addMixedFeatures } from "./features/mixed-versions.ts";
import { generatorFor, linesAdder, pickOne, randomDuration, randomTimeNear } from "./generator-context.ts";
import { CACHE_FAULTS } from "../script/action-verbs.ts";

const DRAWN_TREES_ONE_IN = 3;
const STAMPS_ONE_IN = 2;
const CACHE_FAULT_ONE_IN = 3;
const CONSTANTS_ONE_IN = 4;
const CONSTANT_ONE_IN = 4; // In a run with overrides, each constant is shrunk with a probability of one in this many.
const TEMPLATE_FAULTS_ONE_IN = 4;
const TEMPLATE_FAULT_ONE_IN = 5; // In a template run with faults, each kind occurs with a probability of one in this many.
const TEMPLATE_SETTING_ONE_IN = 8;
const TEMPLATE_LIMITS_ONE_IN = 6;
const TEMPLATE_FEATURES_ONE_IN = 8;

function drawFor({ seed }: Script, ...identity: readonly string[]): Prng {
  return keyedPrng(seed, "variation", ...identity);
}

function mapUploads(script: Script, change: (verb: UploadVerb, nth: number) => UploadVerb): Script {
  const lines = script.lines.map(({ at, verb }, nth) => {
    const action = actionOfVerb(verb);
    if (action.kind !== "upload") return { at, verb };
    return { at, verb: verb.kind === "when" ? { ...verb, deed: change(action, nth) } : change(action, nth) };
  });
  return { ...script, lines };
}

/** Moves every content number of the script, including those that hooks reject, to a variant with drawn entries. */
export function withContentVariant(script: Script, variant: number): Script {
  const moved = (content: number): number => content + variant * CONTENT_VARIANTS.step;
  const { hooks } = script.cluster;
  const cluster =
    hooks === undefined
      ? script.cluster
      : {
          ...script.cluster,
          hooks: { ...hooks, ...byHookEvent((event) => hooks[event]?.map(moved) ?? null) },
        };
  return mapUploads({ ...script, cluster }, (verb) => ({
    ...verb,
    content: moved(verb.content),
    ...(verb.other === undefined ? {} : { other: moved(verb.other) }),
  }));
}

export function withVariedSources(script: Script): Script {
  const trees = drawFor(script, "trees");
  const variant = chance(trees, 1, DRAWN_TREES_ONE_IN) ? 1 + randomBelow(trees, CONTENT_VARIANTS.max) : 0;
  // Small indexes are normally sent and parsed whole, which would hide the edits from the code for index deltas.
  const limits = { differenceBytesMin: 1, ...script.cluster.limits };
  const cluster = variant > 0 && chance(trees, 2, 3) ? { ...script.cluster, limits } : script.cluster;
  return mapUploads(withContentVariant({ ...script, cluster }, variant), (verb, nth) => {
    // Timestamps matter only if the client caches digests, or its source changes during the scan.
    if (verb.caches === undefined && verb.other === undefined) return verb;
    const stream = drawFor(script, "source", String(nth));
    const isSpoiled = verb.caches === true && chance(stream, 1, CACHE_FAULT_ONE_IN);
    return {
      ...verb,
      ...(chance(stream, 1, STAMPS_ONE_IN) ? { stamps: pickOne(stream, STAMP_QUALITIES) } : {}),
      ...(isSpoiled ? { cacheFault: pickOne(stream, CACHE_FAULTS) } : {}),
    };
  });
}

/** Shrinks a random subset of the kernel's constants. Each has its own stream, so a new constant changes few seeds. */
export function withVariedConstants(script: Script): Script {
  if (!chance(drawFor(script, "constants"), 1, CONSTANTS_ONE_IN)) return script;
  const drawn = Object.entries(CONSTANT_BOUNDS).filter(([name]) =>
    chance(drawFor(script, "constants", name), 1, CONSTANT_ONE_IN),
  );
  return { ...script, cluster: { ...script.cluster, constants: Object.fromEntries(drawn) } };
}

/** Gives a template's script a random subset of the limits, cluster settings, protocol features and common faults. */
export function withVariedServers(script: Script): Script {
  const draw = (...identity: readonly string[]): Prng => drawFor(script, ...identity);
  const overrides = chance(draw("limits"), 1, TEMPLATE_LIMITS_ONE_IN)
    ? randomLimitOverrides(draw("values"))
    : {};
  const limits = { ...overrides, ...script.cluster.limits };
  const settings = Object.entries({ zones: 2, versions: 2, turn: 1_000, beside: 2 }).filter(([name]) =>
    chance(draw("setting", name), 1, TEMPLATE_SETTING_ONE_IN),
  );
  const lines = [...script.lines];
  const add = linesAdder(lines);
  const servers = serverNames(script.cluster.nodes);
  const actions = lines.map(({ verb }) => actionOfVerb(verb));
  // A client refuses a canary rollout or a guarded change unless the servers support it.
  const needsFeatures = actions.some((action) => "canary" in action || action.kind === "change");
  if (!needsFeatures && chance(draw("mixed"), 1, TEMPLATE_FEATURES_ONE_IN))
    addMixedFeatures({ draw, add }, servers);
  const uploadTimes = lines.flatMap(({ at, verb }) => ("client" in verb ? [at] : []));
  if (uploadTimes.length > 0 && chance(draw("faults"), 1, TEMPLATE_FAULTS_ONE_IN)) {
    const randomTime = (stream: Prng): number => randomTimeNear(stream, uploadTimes);
    const scenario = { draw, servers, uploadTimes, add, randomTime, randomDuration };
    // A template decides its own membership. Voting relies on TCP or TLS to deliver requests unaltered.
    const omitted = actions.some(({ kind }) => kind === "change") ? ["join", "flip"] : ["join"];
    for (const [kind, [, addOne]] of Object.entries(COMMON_FAULTS)) {
      if (!omitted.includes(kind) && chance(draw("swarm", kind), 1, TEMPLATE_FAULT_ONE_IN))
        addOne(generatorFor(scenario, kind));
    }
  }
  return {
    ...script,
    cluster: {
      ...Object.fromEntries(settings),
      ...script.cluster,
      ...(Object.keys(limits).length === 0 ? {} : { limits }),
    },
    lines: lines.toSorted((a, b) => a.at - b.at),
  };
}
