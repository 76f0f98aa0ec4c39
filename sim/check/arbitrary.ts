/** A fast-check arbitrary for simulator scripts. It shrinks towards fewer lines, earlier times and smaller numbers. */
import * as fc from "fast-check";
import { FEATURES } from "../../kernel/features/feature.ts";
import { TRAFFIC } from "../network/network.ts";
import {
  type Deed,
  DEFAULT_DEADLINE,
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
import { MILLISECOND, SECOND } from "../world/timeline.ts";

export type ScriptBounds = {
  readonly nodesMax: number;
  readonly linesMax: number;
  /** Latest time at which a line may be scheduled, in milliseconds. */
  readonly lengthMs: number;
};

const DEFAULT_BOUNDS: ScriptBounds = { nodesMax: 5, linesMax: 12, lengthMs: 20_000 };

const whole = (min: number, max: number): fc.Arbitrary<number> => fc.integer({ min, max });
const time = (msMax: number): fc.Arbitrary<number> => fc.nat(msMax).map(toMicros);
const named = (letter: string, min: number, max: number): fc.Arbitrary<string> =>
  whole(min, max).map((number) => `${letter}${number}`);
const anyCall = fc.constantFrom("*", ...FAILING_CALLS);

function verbOf<const Kind extends string, Fields>(
  kind: Kind,
  fields: { [Name in keyof Fields]: fc.Arbitrary<Fields[Name]> },
): fc.Arbitrary<{ kind: Kind } & Fields> {
  return fc.record(fields).map((drawn) => ({ kind, ...(drawn as Fields) }));
}

export function arbitraryScript(bounds: ScriptBounds = DEFAULT_BOUNDS): fc.Arbitrary<Script> {
  const { nodesMax, linesMax, lengthMs } = bounds;
  return fc
    .record({
      seed: fc.nat(),
      nodes: whole(1, nodesMax),
      append: fc.boolean(),
      disk: fc.constantFrom("weak", "ordered"),
      lines: fc.array(arbitraryLine(nodesMax, lengthMs), { maxLength: linesMax }),
    })
    .map(({ seed, nodes, append, disk, lines }) => ({
      seed,
      cluster: { nodes, levels: 1, append, disk },
      lines: lines
        .map(({ at, verb }) => ({ at, verb: within(withMode(verb, append), nodesMax, nodes) }))
        .toSorted((a, b) => a.at - b.at),
    }))
    .map(withText);
}

/**
 * Makes fast-check print the script in the syntax that `replay` accepts. The method is not enumerable, so copies and
 * comparisons ignore it.
 */
function withText(script: Script): Script {
  const text = (): string => `\n${printScript(script)}`;
  return Object.defineProperty({ ...script }, fc.toStringMethod, { value: text, enumerable: false });
}

function arbitraryLine(nodesMax: number, lengthMs: number): fc.Arbitrary<Line> {
  return fc.record({ at: time(lengthMs), verb: arbitraryVerb(nodesMax) });
}

function withMode(verb: Verb, append: boolean): Verb {
  if (verb.kind === "when" && verb.deed.kind === "upload")
    return { ...verb, deed: { ...verb.deed, mode: append ? "append" : "replace" } };
  return verb.kind === "upload" ? { ...verb, mode: append ? "append" : "replace" } : verb;
}

/**
 * Adapts a verb to a cluster of `nodes` servers: uploads go to existing servers, and a joining server lists existing
 * peers. Otherwise the cluster could never converge, because a server would have an empty peer file or an upload would
 * reach only a server that no peer lists.
 */
function within(verb: Verb, nodesMax: number, nodes: number): Verb {
  const folded = (names: readonly string[]): readonly string[] => [
    ...new Set(names.map((name) => `n${((Number(name.slice(1)) - 1) % nodes) + 1}`)),
  ];
  if (verb.kind === "upload") return { ...verb, to: folded(verb.to) };
  if (verb.kind === "when" && verb.deed.kind === "upload")
    return { ...verb, deed: { ...verb.deed, to: folded(verb.deed.to) } };
  if (verb.kind !== "join") return verb;
  const number = Number(verb.host.slice(1)) - nodesMax + nodes;
  return { ...verb, host: `n${number}`, peers: folded(verb.peers) };
}

function arbitraryVerb(nodesMax: number): fc.Arbitrary<Verb> {
  const deed = arbitraryDeed(nodesMax);
  const when = verbOf("when", {
    host: named("n", 1, nodesMax),
    phase: fc.constantFrom(...WHEN_PHASES),
    nth: whole(1, 3),
    call: fc.option(fc.record({ name: anyCall, nth: whole(1, 20) })),
    delay: time(2_000),
    // Exclude `join`: a trigger fires at an unknown time, and later lines must not depend on whether the new server
    // exists yet.
    deed: deed.filter((each) => each.kind !== "join"),
  });
  return fc.oneof({ weight: 5, arbitrary: deed }, { weight: 1, arbitrary: when });
}

function arbitraryDeed(nodesMax: number): fc.Arbitrary<Deed> {
  const node = named("n", 1, nodesMax);
  const end = fc.oneof(node, fc.constant("*"));
  const some = fc.uniqueArray(node, { minLength: 1, maxLength: 3 });
  const upload: fc.Arbitrary<UploadVerb> = verbOf("upload", {
    client: named("c", 1, 3),
    path: fc.constantFrom("/site/current", "/site/other"),
    content: whole(1, 9),
    files: fc.nat(8),
    bytes: fc.constantFrom(200, 20_000, 100_000),
    mode: fc.constantFrom("replace", "append"),
    skew: whole(-10_000, 10_000).map(toMicros),
    frozen: fc.boolean(),
    key: fc.constantFrom("known", "second"),
    old: fc.constant(null),
    to: some,
  });
  const read: fc.Arbitrary<ReadVerb> = verbOf("read", {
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
    deadline: fc.constantFrom(SECOND, DEFAULT_DEADLINE),
    from: some,
  });
  return fc.oneof(
    { weight: 3, arbitrary: upload },
    read,
    fc.record({ kind: fc.constantFrom("cut", "heal"), from: end, to: end, oneWay: fc.boolean() }),
    verbOf("cut", { from: end, to: end, oneWay: fc.boolean(), only: fc.constantFrom(...TRAFFIC) }),
    verbOf("freeze", { host: node, lasting: time(5_000) }),
    verbOf("crash", { host: node, disk: fc.constantFrom("weak", "ordered", "kept") }),
    fc.record({ kind: fc.constantFrom("pause", "resume", "restart"), host: node }),
    verbOf("start", { host: node, machine: fc.constant(null) }),
    verbOf("flap", { from: end, to: end, every: whole(50, 2_000).map(toMicros), lasting: time(5_000) }),
    verbOf("split", { from: some, to: some }),
    verbOf("hang", { host: node, call: anyCall, lasting: time(5_000) }),
    verbOf("join", { host: named("n", nodesMax + 1, nodesMax + 2), peers: some, machine: fc.constant(null) }),
    fc
      .record({ from: end, to: end, fields: linkFields })
      .map(({ from, to, fields }) => ({ kind: "link" as const, from, to, ...fields })),
    verbOf("rate", { host: node, up: whole(2_000, 100_000), down: whole(2_000, 100_000) }),
    verbOf("clock", {
      host: node,
      step: whole(-120_000, 120_000).map(toMicros),
      drift: whole(-1_000, 1_000).map((ppm) => (ppm === 0 ? 0 : ppm)),
    }),
    verbOf("fail", {
      host: node,
      call: anyCall,
      code: fc.constantFrom(...FAILING_CODES),
      count: whole(1, 3),
    }),
    verbOf("disable", {
      host: fc.oneof(node, fc.constantFrom("c1", "c2")),
      features: fc.subarray([...FEATURES]),
    }),
    verbOf("slow", { host: node, factor: whole(1, 200) }),
    verbOf("lose", { host: node, isTold: fc.boolean() }),
  );
}

const share = (most: number) => whole(0, most).map((hits) => ({ hits, outOf: 100 }));

const linkFields: fc.Arbitrary<LinkFields> = fc.record(
  {
    loss: share(40),
    dup: share(20),
    flip: share(3),
    burst: time(2_000),
    late: time(20_000),
    tail: share(5),
    long: time(3_000),
    delay: fc.tuple(fc.nat(50_000), fc.nat(400_000)).map(([min, spread]) => ({ min, max: min + spread })),
  },
  { requiredKeys: [] },
);

function toMicros(ms: number): number {
  return ms === 0 ? 0 : ms * MILLISECOND;
}
