/**
 * Varies the inputs that templates and generators would otherwise fix: the uploaded trees, the timestamps of the client's
 * files, the state of its digest cache, the kernel's limits and the protocol features.
 *
 * Each kind of variation is enabled for a random subset of the seeds, and becomes part of the script.
 */
import { chance, keyedPrng, type Prng, randomBelow } from "../../../kernel/core/base/prng.ts";
import { byHookEvent } from "../../../kernel/core/model/hook-events.ts";
import { STAMP_QUALITIES } from "../../world/disk/calls/batch-calls.ts";
import { CONTENT_VARIANTS } from "../../world/disk/content/generated-trees.ts";
import { CACHE_FAULTS, actionOfVerb, type Script, type UploadVerb } from "../script/script.ts";
import { randomLimitOverrides } from "./features/limit-overrides.ts";
import { addMixedFeatures } from "./features/mixed-versions.ts";
import { pickOne } from "./generator-context.ts";

const DRAWN_TREES_ONE_IN = 3;
const STAMPS_ONE_IN = 2;
const CACHE_FAULT_ONE_IN = 3;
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

/** Overrides the limits that a template leaves at their defaults, and disables protocol features on its servers. */
export function withVariedServers(script: Script): Script {
  const draw = (...identity: readonly string[]): Prng => drawFor(script, ...identity);
  const overrides = chance(draw("limits"), 1, TEMPLATE_LIMITS_ONE_IN)
    ? randomLimitOverrides(draw("values"))
    : {};
  const limits = { ...overrides, ...script.cluster.limits };
  const lines = [...script.lines];
  // A client refuses a canary rollout or a guarded change unless the servers support it.
  const needsFeatures = lines.some(
    ({ verb }) => "canary" in actionOfVerb(verb) || actionOfVerb(verb).kind === "change",
  );
  if (!needsFeatures && chance(draw("mixed"), 1, TEMPLATE_FEATURES_ONE_IN)) {
    const servers = Array.from({ length: script.cluster.nodes }, (_, at) => `n${at + 1}`);
    const add = (at: number, verb: Script["lines"][number]["verb"]): void => void lines.unshift({ at, verb });
    addMixedFeatures({ draw, servers, clients: [], isFaultFree: true, randomTime: () => 0, add });
  }
  return {
    ...script,
    cluster: { ...script.cluster, ...(Object.keys(limits).length === 0 ? {} : { limits }) },
    lines,
  };
}
