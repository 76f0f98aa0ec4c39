/**
 * Derives fast-check arbitraries for script lines from the syntax in the table of verbs, so a new verb or option is
 * generated without a change here. The tables below only narrow the values of some fields.
 *
 * An arbitrary yields a template, which becomes text once the preceding lines are known. A line can therefore refer to
 * hosts that exist, and fast-check can still shrink each line independently.
 */
import * as fc from "fast-check";
import { unreachable } from "../../../kernel/core/base/assert.ts";
import { fileNameOf } from "../../world/disk/content/generated-trees.ts";
import { OVERRIDE_VALUES } from "../generators/features/limit-overrides.ts";
import { type Verb, VERBS } from "../script/script.ts";
import type { Syntax, Terminal } from "../script/syntax.ts";
import { ACTIONS } from "../script/action-verbs.ts";
import { CLUSTER_GRAMMAR } from "../script/cluster-grammar.ts";

/** The servers and paths that a line may refer to. `earlier` holds the actions of the preceding lines. */
export type Scene = {
  readonly servers: readonly string[];
  readonly paths: readonly string[];
  readonly earlier: readonly Verb[];
};
export type LineTemplate = (scene: Scene) => string;
export type VerbKind = keyof typeof VERBS;

const between = (min: number, max: number): fc.Arbitrary<number> => fc.integer({ min, max });
const among = (...values: readonly number[]): fc.Arbitrary<number> => fc.constantFrom(...values);
const CONTENTS = fc.oneof(between(1, 6), between(1, 1_100));

/**
 * The numbers, times (in milliseconds) and percentages of the fields that need their own range, by `verb.field` or by
 * field. Any other number is one of the eight lowest that its field accepts, and any other time is at most 5 seconds.
 */
export const FIELD_RANGES: Readonly<Record<string, fc.Arbitrary<number>>> = {
  content: CONTENTS,
  other: CONTENTS,
  "command.content": between(1, 6),
  from: between(1, 6),
  target: between(1, 6),
  bytes: among(200, 200, 2_000, 20_000, 100_000),
  levels: between(1, 2),
  versions: between(0, 3),
  deadline: among(30_000, 2_000),
  "upload.every": between(1, 150),
  "upload.confirm": between(1, 2),
  "link.loss": between(0, 40),
  "link.dup": between(0, 20),
  "link.mtu": between(150, 1_400),
  "link.late": between(0, 20_000),
  "link.delay": between(0, 400),
  "rate.up": between(1_000, 100_000),
  "rate.down": between(1_000, 100_000),
  "flap.every": between(50, 2_000),
  "clock.step": between(-120_000, 120_000),
  "clock.drift": between(-1_000, 1_000),
  "slow.factor": between(1, 200),
  "starve.factor": between(0, 200),
  "applied.generation": between(0, 2),
  "space.free": between(0, 600),
  "when.nth": between(1, 2),
  "when.delay": between(0, 500),
  "cluster.turn": between(1, 5),
  "cluster.hook-timeout": between(200, 3_000),
  "cluster.hook-takes": between(1, 1_500),
  "cluster.crashes": between(1, 6),
  "cluster.crash-after": between(0, 3_000),
  "cluster.start-takes": between(0, 1_500),
  "cluster.restart-sec": between(100, 3_000),
  "cluster.settle": between(200, 3_000),
  "cluster.upload-rate": between(40_000, 1_000_000),
  "cluster.download-rate": between(40_000, 1_000_000),
  ...Object.fromEntries(
    Object.entries(OVERRIDE_VALUES).map(([name, values]) => [`cluster.${name}`, among(...values)]),
  ),
};

const hostsAfter =
  (...kinds: readonly VerbKind[]) =>
  ({ earlier }: Scene): readonly string[] =>
    earlier.flatMap((verb) => (kinds.includes(verb.kind as VerbKind) && "host" in verb ? [verb.host] : []));
const uploaders = ({ earlier }: Scene): readonly string[] =>
  earlier.flatMap((verb) => (verb.kind === "upload" ? [verb.client] : []));
const serversAndUploader = (scene: Scene): readonly string[] => [
  ...scene.servers,
  ...uploaders(scene).slice(-1),
];

/** The hosts that a field may name, by `verb.field` or by field. Any other field names a server. */
export const FIELD_HOSTS: Readonly<Record<string, (scene: Scene) => readonly string[]>> = {
  client: ({ earlier }) => [`c${1 + earlier.filter((verb) => "client" in verb).length}`],
  "upload.old": uploaders,
  "upload.back": (scene) => uploaders(scene).flatMap((client) => [client, "previous"]),
  "upload.stop": uploaders,
  "split.to": serversAndUploader,
  "cut.to": serversAndUploader,
  "link.to": serversAndUploader,
  "reset.to": serversAndUploader,
  "rate.host": serversAndUploader,
  "start.host": hostsAfter("crash", "stop"),
  "resume.host": hostsAfter("pause"),
  "unmount.host": hostsAfter("mount"),
  "join.host": (scene) => {
    const left = hostsAfter("leave")(scene).filter((name) => !scene.servers.includes(name));
    return [`n${scene.servers.length + new Set(left).size + 1}`, ...left];
  },
};

/** The position in the syntax tree: a verb, the innermost field, and the verbs that `when` may trigger. */
type Position = { readonly verb: string; readonly field: string; readonly kinds: readonly VerbKind[] };

function lookUp<T>(table: Readonly<Record<string, T>>, { verb, field }: Position): T | undefined {
  return table[`${verb}.${field}`] ?? table[field];
}

const fixed =
  (text: string): LineTemplate =>
  () =>
    text;

/** Stands for a word that the scene lacks. An option that contains it is omitted, and any other line is invalid. */
const NO_WORD = "?";

function unlessIncomplete(template: LineTemplate): LineTemplate {
  return (scene) => (template(scene).includes(NO_WORD) ? "" : template(scene));
}

function pickFrom(wordsOf: (scene: Scene) => readonly string[]): fc.Arbitrary<LineTemplate> {
  return fc.nat(59).map((nth) => (scene) => wordsOf(scene)[nth % wordsOf(scene).length] ?? NO_WORD);
}

function numberAt(position: Position, min: number, max: number, unit = ""): fc.Arbitrary<LineTemplate> {
  return (lookUp(FIELD_RANGES, position) ?? between(min, max)).map((value) => fixed(`${value}${unit}`));
}

const TERMINALS: Readonly<Record<Terminal, (position: Position) => fc.Arbitrary<LineTemplate>>> = {
  host: (position) => pickFrom(lookUp(FIELD_HOSTS, position) ?? (({ servers }) => servers)),
  path: () => pickFrom(({ paths }) => paths),
  time: (position) => numberAt(position, 0, 5_000, "ms"),
  offset: (position) => numberAt(position, -10_000, 10_000, "ms"),
  fraction: (position) => numberAt(position, 0, 5, "/100"),
  file: () => pickFrom(() => ["number", "link", "sub1", encodeURI(fileNameOf(0)), encodeURI(fileNameOf(1))]),
  key: () => pickFrom(() => ["K1", "K2"]),
  action: ({ kinds }) => arbitraryLine(kinds.filter((kind) => kind in ACTIONS)),
};

const isOptional = (syntax: Syntax): boolean => typeof syntax !== "string" && syntax.kind === "optional";

/** `options` is the number of optional parts in the enclosing sequence, of which one or two are present on average. */
function arbitraryOf(syntax: Syntax, position: Position, options = 1): fc.Arbitrary<LineTemplate> {
  if (typeof syntax === "string") return fc.constant(fixed(syntax));
  switch (syntax.kind) {
    case "terminal":
      return TERMINALS[syntax.name](position);
    case "integer":
      return numberAt(position, syntax.min, Math.min(syntax.max, syntax.min + 7));
    case "field":
      return arbitraryOf(syntax.value, { ...position, field: syntax.name });
    case "optional":
      return fc.oneof(
        { withCrossShrink: true },
        { weight: options + 2, arbitrary: fc.constant(fixed("")) },
        { weight: 2, arbitrary: arbitraryOf(syntax.value, position).map(unlessIncomplete) },
      );
    case "choice":
      return fc.oneof(...syntax.parts.map((part) => arbitraryOf(part, position)));
    case "sequence": {
      const count = syntax.parts.filter(isOptional).length;
      const parts = fc.tuple(...syntax.parts.map((part) => arbitraryOf(part, position, count)));
      return parts.map((templates) => (scene) => templates.map((each) => each(scene)).join(""));
    }
    case "list":
      return fc
        .array(arbitraryOf(syntax.item, position), { minLength: 1, maxLength: 3 })
        .map((items) => (scene) => [...new Set(items.map((each) => each(scene)))].join(syntax.separator));
    default:
      return unreachable(syntax);
  }
}

/** The relative frequency of verbs. Any other verb has the weight 1. */
const VERB_WEIGHTS: Partial<Record<VerbKind, number>> = {
  upload: 12,
  command: 4,
  when: 6,
  crash: 3,
  start: 3,
  cut: 2,
};

export function arbitraryLine(kinds: readonly VerbKind[]): fc.Arbitrary<LineTemplate> {
  return fc.oneof(
    ...kinds.map((verb) => ({
      weight: Math.min(VERB_WEIGHTS[verb] ?? 1, Math.ceil(kinds.length / 4)),
      arbitrary: arbitraryOf(VERBS[verb].syntax, { verb, field: "", kinds }).map(
        (template) => (scene: Scene) => `${verb}${template(scene)}`,
      ),
    })),
  );
}

/** Generates the options of the `cluster` line, without its leading number of servers. */
export function arbitraryClusterOptions(): fc.Arbitrary<LineTemplate> {
  const parts = CLUSTER_GRAMMAR.elements.slice(1).flatMap(({ syntax }) => [" ", syntax]);
  return arbitraryOf({ kind: "sequence", parts }, { verb: "cluster", field: "", kinds: [] });
}
