/** A fast-check arbitrary for simulator scripts. It shrinks towards fewer lines, earlier times and smaller numbers. */
import * as fc from "fast-check";
import { FEATURES } from "../../../kernel/core/features/feature.ts";
import { TRAFFIC_KINDS } from "../../world/network/network.ts";
import {
  type ScriptAction,
  DEFAULT_DEADLINE_MICROS,
  FAILING_CALLS,
  FAILING_CODES,
  type Line,
  type LinkFields,
  printScript,
  type ReadVerb,
  type Script,
  type UploadVerb,
  type Verb,
  WHEN_PHASES,
} from "../script/script.ts";
import { MILLISECOND, SECOND } from "../../world/hosts/timeline.ts";

export type ScriptBounds = {
  readonly nodesMax: number;
  readonly linesMax: number;
  /** Latest time at which a line may be scheduled, in milliseconds. */
  readonly lengthMs: number;
};

const DEFAULT_BOUNDS: ScriptBounds = { nodesMax: 5, linesMax: 12, lengthMs: 20_000 };

const integerBetween = (min: number, max: number): fc.Arbitrary<number> => fc.integer({ min, max });
const arbitraryTime = (msMax: number): fc.Arbitrary<number> => fc.nat(msMax).map(toMicros);
const hostName = (letter: string, min: number, max: number): fc.Arbitrary<string> =>
  integerBetween(min, max).map((number) => `${letter}${number}`);
const anyCall = fc.constantFrom("*", ...FAILING_CALLS);

function verbRecord<const Kind extends string, Fields>(
  kind: Kind,
  fields: { [Name in keyof Fields]: fc.Arbitrary<Fields[Name]> },
): fc.Arbitrary<{ kind: Kind } & Fields> {
  return fc.record(fields).map((generated) => ({ kind, ...(generated as Fields) }));
}

export function arbitraryScript(bounds: ScriptBounds = DEFAULT_BOUNDS): fc.Arbitrary<Script> {
  const { nodesMax, linesMax, lengthMs } = bounds;
  return fc
    .record({
      seed: fc.nat(),
      nodes: integerBetween(1, nodesMax),
      append: fc.boolean(),
      disk: fc.constantFrom("weak", "ordered"),
      lines: fc.array(arbitraryLine(nodesMax, lengthMs), { maxLength: linesMax }),
    })
    .map(({ seed, nodes, append, disk, lines }) => ({
      seed,
      cluster: { nodes, levels: 1, append, disk },
      lines: lines
        .map(({ at, verb }) => ({ at, verb: fitToCluster(withUploadMode(verb, append), nodesMax, nodes) }))
        .toSorted((a, b) => a.at - b.at),
    }))
    .map(withScriptPrinter);
}

/**
 * Makes fast-check print the script in the syntax that `replay` accepts. The method is not enumerable, so copies and
 * comparisons ignore it.
 */
function withScriptPrinter(script: Script): Script {
  const text = (): string => `\n${printScript(script)}`;
  return Object.defineProperty({ ...script }, fc.toStringMethod, { value: text, enumerable: false });
}

function arbitraryLine(nodesMax: number, lengthMs: number): fc.Arbitrary<Line> {
  return fc.record({ at: arbitraryTime(lengthMs), verb: arbitraryVerb(nodesMax) });
}

function withUploadMode(verb: Verb, append: boolean): Verb {
  if (verb.kind === "when" && verb.deed.kind === "upload")
    return { ...verb, deed: { ...verb.deed, mode: append ? "append" : "replace" } };
  return verb.kind === "upload" ? { ...verb, mode: append ? "append" : "replace" } : verb;
}

/**
 * Adapts a verb to a cluster of `nodes` servers: uploads go to existing servers, and a joining server lists existing
 * peers. Otherwise the cluster could never converge, because a server would have an empty peer file or an upload would
 * reach only a server that no peer lists.
 */
function fitToCluster(verb: Verb, nodesMax: number, nodes: number): Verb {
  const mapToExisting = (names: readonly string[]): readonly string[] => [
    ...new Set(names.map((name) => `n${((Number(name.slice(1)) - 1) % nodes) + 1}`)),
  ];
  if (verb.kind === "upload") return { ...verb, to: mapToExisting(verb.to) };
  if (verb.kind === "when" && verb.deed.kind === "upload")
    return { ...verb, deed: { ...verb.deed, to: mapToExisting(verb.deed.to) } };
  if (verb.kind !== "join") return verb;
  const number = Number(verb.host.slice(1)) - nodesMax + nodes;
  return { ...verb, host: `n${number}`, peers: mapToExisting(verb.peers) };
}

function arbitraryVerb(nodesMax: number): fc.Arbitrary<Verb> {
  const action = arbitraryAction(nodesMax);
  const when = verbRecord("when", {
    host: hostName("n", 1, nodesMax),
    phase: fc.constantFrom(...WHEN_PHASES),
    nth: integerBetween(1, 3),
    call: fc.option(fc.record({ name: anyCall, nth: integerBetween(1, 20) })),
    delay: arbitraryTime(2_000),
    // A `when` line must not trigger `join`: it fires at an unknown time, so later lines could not know whether the new
    // server exists yet.
    deed: action.filter((each) => each.kind !== "join"),
  });
  return fc.oneof({ weight: 5, arbitrary: action }, { weight: 1, arbitrary: when });
}

function arbitraryAction(nodesMax: number): fc.Arbitrary<ScriptAction> {
  const node = hostName("n", 1, nodesMax);
  const endpoint = fc.oneof(node, fc.constant("*"));
  const nodeSubset = fc.uniqueArray(node, { minLength: 1, maxLength: 3 });
  const upload: fc.Arbitrary<UploadVerb> = verbRecord("upload", {
    client: hostName("c", 1, 3),
    path: fc.constantFrom("/site/current", "/site/other"),
    content: integerBetween(1, 9),
    files: fc.nat(8),
    bytes: fc.constantFrom(200, 20_000, 100_000),
    mode: fc.constantFrom("replace", "append"),
    skew: integerBetween(-10_000, 10_000).map(toMicros),
    frozen: fc.boolean(),
    key: fc.constantFrom("known", "second"),
    old: fc.constant(null),
    to: nodeSubset,
  });
  const read: fc.Arbitrary<ReadVerb> = verbRecord("read", {
    client: fc.constantFrom("c8", "c9"),
    path: fc.constantFrom("/site/current", "/site/other"),
    wanted: fc.constantFrom(
      "tree" as const,
      "names" as const,
      { file: "number" },
      { file: "sub1/two words1" },
    ),
    isSigned: fc.boolean(),
    asksOthers: fc.boolean(),
    deadline: fc.constantFrom(SECOND, DEFAULT_DEADLINE_MICROS),
    from: nodeSubset,
  });
  return fc.oneof(
    { weight: 3, arbitrary: upload },
    read,
    fc.record({ kind: fc.constantFrom("cut", "heal"), from: endpoint, to: endpoint, oneWay: fc.boolean() }),
    verbRecord("cut", {
      from: endpoint,
      to: endpoint,
      oneWay: fc.boolean(),
      only: fc.constantFrom(...TRAFFIC_KINDS),
    }),
    verbRecord("freeze", { host: node, lasting: arbitraryTime(5_000) }),
    verbRecord("crash", { host: node, disk: fc.constantFrom("weak", "ordered", "kept") }),
    fc.record({ kind: fc.constantFrom("pause", "resume", "restart"), host: node }),
    verbRecord("start", { host: node, machine: fc.constant(null) }),
    verbRecord("flap", {
      from: endpoint,
      to: endpoint,
      every: integerBetween(50, 2_000).map(toMicros),
      lasting: arbitraryTime(5_000),
    }),
    verbRecord("split", { from: nodeSubset, to: nodeSubset }),
    verbRecord("hang", { host: node, call: anyCall, lasting: arbitraryTime(5_000) }),
    verbRecord("join", {
      host: hostName("n", nodesMax + 1, nodesMax + 2),
      peers: nodeSubset,
      machine: fc.constant(null),
    }),
    fc
      .record({ from: endpoint, to: endpoint, fields: linkFields })
      .map(({ from, to, fields }) => ({ kind: "link" as const, from, to, ...fields })),
    verbRecord("rate", {
      host: node,
      up: integerBetween(2_000, 100_000),
      down: integerBetween(2_000, 100_000),
    }),
    verbRecord("clock", {
      host: node,
      step: integerBetween(-120_000, 120_000).map(toMicros),
      drift: integerBetween(-1_000, 1_000).map((ppm) => (ppm === 0 ? 0 : ppm)),
    }),
    verbRecord("fail", {
      host: node,
      call: anyCall,
      code: fc.constantFrom(...FAILING_CODES),
      count: integerBetween(1, 3),
    }),
    verbRecord("disable", {
      host: fc.oneof(node, fc.constantFrom("c1", "c2")),
      features: fc.subarray([...FEATURES]),
    }),
    verbRecord("slow", { host: node, factor: integerBetween(1, 200) }),
    verbRecord("lose", { host: node, isTold: fc.boolean() }),
  );
}

const probabilityUpTo = (maxPercent: number) =>
  integerBetween(0, maxPercent).map((hits) => ({ hits, outOf: 100 }));

const linkFields: fc.Arbitrary<LinkFields> = fc.record(
  {
    loss: probabilityUpTo(40),
    dup: probabilityUpTo(20),
    flip: probabilityUpTo(3),
    burst: arbitraryTime(2_000),
    late: arbitraryTime(20_000),
    tail: probabilityUpTo(5),
    long: arbitraryTime(3_000),
    delay: fc.tuple(fc.nat(50_000), fc.nat(400_000)).map(([min, spread]) => ({ min, max: min + spread })),
  },
  { requiredKeys: [] },
);

function toMicros(ms: number): number {
  return ms === 0 ? 0 : ms * MILLISECOND;
}
