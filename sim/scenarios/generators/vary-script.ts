/**
 * Varies a script with the existing generators, for a search that has found it to reach interesting code.
 *
 * A variation keeps most of the script, so that it probably reaches that code again, in another state or with another
 * sequel. It must stay a script that the invariants hold for: it adds only lines that any world may contain.
 */
import { keyedPrng } from "../../../kernel/core/base/prng.ts";
import { existingServers, namedServers } from "../../runner/checking/server-references.ts";
import { MILLISECOND } from "../../world/hosts/timeline.ts";
import { withDrawnLine } from "../fast-check/script-arbitrary.ts";
import { CLUSTER_GRAMMAR } from "../script/cluster-grammar.ts";
import { actionOfVerb, actionsOf, hasAction, type Line, type Script, serverNames } from "../script/script.ts";
import { WordCursor } from "../script/word-parsers.ts";
import { ClientHistory } from "./client-history.ts";
import { aimFaults } from "./faults/aim-faults.ts";
import { fault, type FAULTS } from "./faults/fault-table.ts";
import { withGeneratedContinuation } from "./fork-script.ts";
import { generateSibling, linesOf } from "./generate-scenario.ts";
import { FIRST_UPLOAD_MS, mergeOptions, type Random, randomOf, type Step } from "./generator-context.ts";
import { createSteps, type StepTarget } from "./steps.ts";
import { FAULTS_BY_WEIGHT, randomSettings, smallTrees } from "./world-plan.ts";

type Variation = (script: Script, random: Random) => Script;

/** A longer script is mostly varied by removing lines, so that its descendants stay fast. */
const LINES_MAX = 40;
const SEEDS = 2 ** 31;

const VARIATIONS: readonly (readonly [weight: number, vary: Variation])[] = [
  [6, withAimedFaults],
  [3, withTimedFault],
  [3, withRepeatedClient],
  [3, withMovedLine],
  [2, (script, random) => withDrawnLine(script, momentOf(script, random), random.below(SEEDS))],
  [2, withoutLine],
  [1, withOtherSetting],
  [1, (script, random) => withGeneratedContinuation(script, momentOf(script, random), random.below(SEEDS))],
];
const VARIATIONS_BY_WEIGHT = VARIATIONS.flatMap(([weight, vary]) => Array<Variation>(weight).fill(vary));

/**
 * Returns a variation with other random delays, and without expectations.
 *
 * @param world the seed that generated the script or its ancestor, if any
 */
export function varyScript({ cluster, lines }: Script, world: number | null, seed: number): Script {
  const random = randomOf(keyedPrng(seed, "variation"));
  if (world !== null && random.oneIn(4)) return generateSibling(world, seed);
  let script: Script = { seed, cluster, lines };
  // The model of a `commands` line predicts exact results, which any other line would change.
  if (hasAction(script, "commands")) return script;
  for (let count = random.pick(1, 1, 2, 2, 3); count > 0; count--) {
    const vary = script.lines.length > LINES_MAX ? withoutLine : random.pick(...VARIATIONS_BY_WEIGHT);
    script = vary(script, random);
  }
  return script;
}

function withLines(script: Script, added: readonly Line[]): Script {
  return { ...script, lines: [...script.lines, ...added].toSorted((a, b) => a.at - b.at) };
}

/** Returns a time shortly or long after one of the lines, in microseconds. */
function momentOf({ lines }: Script, { pick, below }: Random): number {
  const last = lines.at(-1)?.at ?? 0;
  const after = pick(
    last,
    pick(last, ...lines.map(({ at }) => at)),
    pick(last, ...lines.map(({ at }) => at)),
  );
  return Math.max(after, FIRST_UPLOAD_MS * MILLISECOND) + below(pick(30, 300, 3_000, 10_000)) * MILLISECOND;
}

function stepAt(script: Script, random: Random, at: number, target?: StepTarget): Step {
  const { cluster } = script;
  const actions = actionsOf(script);
  const highest = (names: readonly string[]): number =>
    Math.max(0, ...names.map((name) => Number(/\d+$/.exec(name)?.[0] ?? 0)));
  const clients = actions.flatMap((action) => ("client" in action ? [action.client] : []));
  const history = new ClientHistory(smallTrees(random), cluster.append, highest(clients));
  for (const { verb, at: time } of script.lines)
    if (verb.kind === "upload" && time <= at)
      history.versions.push({ ...verb, size: `files=${verb.files} bytes=${verb.bytes}` });
  const servers = serverNames(cluster.nodes);
  return createSteps(random.below(SEEDS), {
    servers,
    core: cluster.core ?? servers,
    lastServer: highest([...namedServers(script), ...existingServers(script)]),
    levels: cluster.levels,
    history,
    hasFeature: () => false,
  })(Math.round(at / MILLISECOND), target);
}

/** Aims faults at the phases and disk calls that one of the lines causes. */
function withAimedFaults(script: Script, random: Random): Script {
  const { pick } = random;
  const timed = script.lines.filter(({ at }) => at > 0);
  const starts = timed.filter(({ verb }) => "client" in verb);
  if (timed.length === 0) return withTimedFault(script, random);
  const { at, verb } = pick(...pick(timed, starts.length > 0 ? starts : timed));
  const action = actionOfVerb(verb);
  const isOnServer = "host" in action && serverNames(script.cluster.nodes).includes(action.host);
  const step = stepAt(script, random, at, {
    ...(isOnServer ? { server: action.host } : {}),
    ...("client" in action && "path" in action ? { path: action.path } : {}),
  });
  const kinds = Array.from({ length: pick(1, 1, 2) }, () => pick(...FAULTS_BY_WEIGHT));
  const phases = script.lines.flatMap((line) => (line.verb.kind === "when" ? [line.verb.phase] : []));
  const faults = aimFaults(step, "client" in verb ? verb.kind : undefined, kinds, [...phases, "running"]);
  return withLines(
    script,
    faults.flatMap((each) => linesOf(step.timeMs, each)),
  );
}

/** Half of these faults restart a server, because that shows whether it has recorded what it did. */
function withTimedFault(script: Script, random: Random): Script {
  const { pick } = random;
  const step = stepAt(script, random, momentOf(script, random));
  const kind = pick(pick(...FAULTS_BY_WEIGHT), pick("restart", "crash_kept", "crash_weak", "mass_crash"));
  return withLines(script, linesOf(step.timeMs, fault(kind as keyof typeof FAULTS, step)));
}

/** Runs one of the clients again at another time, or adds an upload or a read. */
function withRepeatedClient(script: Script, random: Random): Script {
  const { pick } = random;
  const at = momentOf(script, random);
  const step = stepAt(script, random, at);
  const earlier = script.lines.flatMap((line) => ("client" in line.verb && line.at <= at ? [line.verb] : []));
  if (earlier.length === 0 || random.oneIn(2))
    return withLines(
      script,
      linesOf(step.timeMs, [pick<() => string>(step.next, step.next, step.again, step.read)()]),
    );
  const [, client = ""] = step.read().split(" ");
  return withLines(script, [{ at, verb: { ...pick(...earlier), client } }]);
}

/** Moves a line in time, or its trigger to a nearby disk call. Lines keep their order, because many depend on it. */
function withMovedLine(script: Script, { pick, below, oneIn }: Random): Script {
  const { lines } = script;
  const nth = below(Math.max(1, lines.length));
  const line = lines[nth];
  if (line === undefined || line.at === 0) return script;
  const { verb } = line;
  if (verb.kind === "when" && !oneIn(3)) {
    const call = { name: verb.call?.name ?? "*", nth: Math.max(1, (verb.call?.nth ?? 8) + below(17) - 8) };
    // The lines of one fault share their trigger.
    const move = ({ at, verb: other }: Line): Line => {
      const isSame =
        at === line.at && other.kind === "when" && other.host === verb.host && other.phase === verb.phase;
      return { at, verb: isSame ? { ...other, call } : other };
    };
    return { ...script, lines: lines.map(move) };
  }
  const gap = line.at - (lines[nth - 1]?.at ?? line.at);
  const shift = pick(
    -Math.min(gap, below(1 + Math.floor(gap / MILLISECOND)) * MILLISECOND),
    below(pick(50, 2_000, 20_000)) * MILLISECOND,
  );
  // A written script need not be in order of time, and a line without a time can follow any other.
  const stays = (each: Line, position: number): boolean => position < nth || each.at < line.at;
  return {
    ...script,
    lines: lines.map((each, at) => (stays(each, at) ? each : { ...each, at: each.at + shift })),
  };
}

/** Removes one line. A `join` stays, because later lines name its server. */
function withoutLine(script: Script, { below }: Random): Script {
  const nth = below(Math.max(1, script.lines.length));
  return {
    ...script,
    lines: script.lines.filter(({ verb }, at) => at !== nth || actionOfVerb(verb).kind === "join"),
  };
}

/** Adds the settings that any world may have. The depth of paths stays, because the lines depend on it. */
function withOtherSetting(script: Script, { pick, below }: Random): Script {
  const [nodes, ...own] = CLUSTER_GRAMMAR.print(script.cluster);
  const added = mergeOptions(
    ...randomSettings(below(SEEDS)),
    pick("", "layout=mixed", "layout=linked", "clones=yes"),
  );
  const words = new WordCursor(`${nodes} ${mergeOptions(added, ...own)}`);
  return { ...script, cluster: CLUSTER_GRAMMAR.parse(words) };
}
