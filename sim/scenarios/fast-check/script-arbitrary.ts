/**
 * A fast-check arbitrary for simulator scripts, which covers the whole script language. It shrinks towards fewer lines,
 * fewer options, earlier times and smaller numbers.
 *
 * Lines come in waves a few seconds apart, so that most faults hit an upload in progress.
 */
import * as fc from "fast-check";
import { getOrCreate } from "../../invariants/tables.ts";
import { CONTENT_VARIANTS } from "../../world/disk/content/generated-trees.ts";
import { MILLISECOND } from "../../world/hosts/timeline.ts";
import { FIRST_UPLOAD_MS, parseVerbText } from "../generators/generator-context.ts";
import { withContentVariant } from "../generators/content-variants.ts";
import { actionOfVerb, type Line, printScript, type Script, VERBS, serverNames } from "../script/script.ts";
import { ScriptSyntaxError, WordCursor } from "../script/word-parsers.ts";
import { fitToFaultModel, isMeaningfulCluster } from "./fault-model.ts";
import {
  arbitraryClusterOptions,
  arbitraryLine,
  type LineTemplate,
  type Scene,
  type VerbKind,
} from "./line-arbitrary.ts";
import { CLUSTER_GRAMMAR } from "../script/cluster-grammar.ts";
import { sampleUnbiased } from "./run-arbitraries.ts";

export type ScriptBounds = {
  readonly nodesMin?: number;
  readonly nodesMax: number;
  /** Maximum number of lines, not counting the first upload and the lines for `including` and `GROWTH_VERBS`. */
  readonly linesMax: number;
  /** Latest time at which a wave of lines may start, in milliseconds after the first upload. */
  readonly lengthMs: number;
  /** The verbs to draw from. The default is all of them. */
  readonly verbs?: readonly VerbKind[];
  /** Adds a line with each of these verbs to every script. */
  readonly including?: readonly VerbKind[];
};

const DEFAULT_BOUNDS: ScriptBounds = { nodesMax: 4, linesMax: 12, lengthMs: 12_000 };
const WAVE_MS = 3_000;
/**
 * The model of a `commands` line describes a cluster of its own, so `command-sequences.ts` draws those. A `sync` line
 * measures cost, and is too expensive for random scripts.
 */
const DRAWN_VERBS = (Object.keys(VERBS) as VerbKind[]).filter(
  (verb) => verb !== "commands" && verb !== "sync",
);
/** A third of the scripts get a further line with each of these verbs. */
const GROWTH_VERBS: readonly VerbKind[] = ["split", "join"];

type TimedTemplate = { readonly at: number; readonly template: LineTemplate };

export function arbitraryScript(bounds: ScriptBounds = DEFAULT_BOUNDS): fc.Arbitrary<Script> {
  const { nodesMin = 1, nodesMax, linesMax, lengthMs, including = [] } = bounds;
  const { verbs = DRAWN_VERBS } = bounds;
  const time = fc
    .tuple(fc.nat(Math.floor(lengthMs / WAVE_MS)), fc.oneof(fc.nat(100), fc.nat(500), fc.nat(WAVE_MS)))
    .map(([wave, delayMs]) => (FIRST_UPLOAD_MS + wave * WAVE_MS + delayMs) * MILLISECOND);
  const timed = (kinds: readonly VerbKind[], at = time): fc.Arbitrary<TimedTemplate> =>
    fc.record({ at, template: arbitraryLine(kinds) });
  // Independent lines would combine a partition with a join in only one script in 40.
  const growth = GROWTH_VERBS.every((kind) => verbs.includes(kind) && !including.includes(kind))
    ? fc.oneof(
        { withCrossShrink: true },
        { weight: 2, arbitrary: fc.constant([]) },
        { weight: 1, arbitrary: fc.tuple(...GROWTH_VERBS.map((kind) => timed([kind]))) },
      )
    : fc.constant([]);
  return fc
    .record({
      lines: fc.array(timed(verbs), { maxLength: linesMax, size: "max" }),
      required: fc.tuple(
        timed(["upload"], fc.constant(FIRST_UPLOAD_MS * MILLISECOND)),
        ...including.map((kind) => timed([kind])),
      ),
      nodes: fc.integer({ min: nodesMin, max: nodesMax }),
      options: arbitraryClusterOptions(),
      variant: fc.oneof(
        { withCrossShrink: true },
        fc.constant(0),
        fc.integer({ min: 1, max: CONTENT_VARIANTS.max }),
      ),
      seed: fc.noShrink(fc.nat()),
      growth,
    })
    .map(({ seed, nodes, variant, options, required, lines, growth: added }) => {
      const servers = serverNames(nodes);
      const words = new WordCursor(`${nodes}${options({ servers, paths: [], earlier: [] })}`);
      const cluster = unlessInvalid(() => CLUSTER_GRAMMAR.parse(words));
      const templates = [...required, ...lines, ...added].toSorted((a, b) => a.at - b.at);
      if (cluster === null || !isMeaningfulCluster(cluster)) return null;
      return withContentVariant(templates.reduce(withLine, { seed, cluster, lines: [] }), variant);
    })
    .filter((script) => script !== null)
    .map(withScriptPrinter);
}

/** Appends a line to the script, unless it is invalid or outside the fault model. */
function withLine(script: Script, { at, template }: TimedTemplate): Script {
  const scene = sceneAfter(script);
  const verb = unlessInvalid(() => parseVerbText(template(scene)));
  const line: Line | null = verb === null ? null : fitToFaultModel({ at, verb }, script, scene);
  return line === null
    ? script
    : { ...script, lines: [...script.lines, line].toSorted((a, b) => a.at - b.at) };
}

function sceneAfter({ cluster: { nodes, levels }, lines }: Script): Scene {
  const servers = new Set(serverNames(nodes));
  for (const { verb } of lines) {
    if (verb.kind === "join") servers.add(verb.host);
    if (verb.kind === "leave") servers.delete(verb.host);
  }
  const earlier = lines.map(({ verb }) => actionOfVerb(verb));
  // Repeat the paths of earlier uploads, so that most lines concern an image that exists.
  const used = earlier.flatMap((verb) => (verb.kind === "upload" ? [verb.path, verb.path] : []));
  const fresh = ["a", "b"].map((name) => `/site${"/x".repeat(levels - 1)}/${name}`);
  return { servers: [...servers], paths: [...used, ...fresh], earlier };
}

/** Returns null for words that break a rule of the parser, such as `secure n1 closed` without keys. */
function unlessInvalid<T>(parse: () => T): T | null {
  try {
    return parse();
  } catch (error) {
    if (error instanceof ScriptSyntaxError) return null;
    throw error;
  }
}

/**
 * Makes fast-check print the script in the syntax that `replay` accepts. The method is not enumerable, so copies and
 * comparisons ignore it.
 */
export function withScriptPrinter(script: Script): Script {
  const text = (): string => `\n${printScript(script)}`;
  return Object.defineProperty({ ...script }, fc.toStringMethod, { value: text, enumerable: false });
}

/** The arbitraries of `drawScript` by number of servers. Each is built once. */
const arbitraries = new Map<number | null, fc.Arbitrary<Script>>();

/** Returns the script that fast-check draws for a seed. */
export function drawScript(seed: number, nodeCount: number | null = null): Script {
  const size = nodeCount === null ? {} : { nodesMin: nodeCount, nodesMax: nodeCount };
  const arbitrary = getOrCreate(arbitraries, nodeCount, () =>
    arbitraryScript({ ...DEFAULT_BOUNDS, ...size }),
  );
  const [script] = sampleUnbiased(arbitrary, seed, 1);
  return { ...(script as Script), seed };
}

let anyLine: fc.Arbitrary<LineTemplate> | undefined;

/** Adds a line that fast-check draws at the time `at`. The line refers only to hosts and paths that exist by then. */
export function withDrawnLine(script: Script, at: number, seed: number): Script {
  // A server that joins would need a name that no later line uses.
  anyLine ??= arbitraryLine(DRAWN_VERBS.filter((verb) => verb !== "join"));
  const [template] = sampleUnbiased(anyLine, seed, 1);
  const past = { ...script, lines: script.lines.filter((line) => line.at <= at) };
  const { lines } = withLine(past, { at, template: template as LineTemplate });
  return { ...script, lines: [...lines, ...script.lines.filter((line) => line.at > at)] };
}
