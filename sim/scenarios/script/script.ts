/**
 * The script language. A script describes a cluster and a list of timed actions, one per line. Scenario generators and
 * property tests produce scripts, the shrinker edits them, and people read them. `printScript` and `parseScript` are
 * inverses.
 *
 * Each verb is declared once, in one of the `*-verbs.ts` files or below. Its type, parser, printer, fast-check
 * arbitrary and help are derived from that. `faults/perform-action.ts` implements the verbs. Times are whole microseconds.
 *
 * The field names of scripts and verbs are visible to user-defined protocols (`--cast`), so they must not change. In
 * these names, "deed" means an action.
 */
import {
  flagOption,
  type LineGrammar,
  defineGrammar,
  type GrammarElement,
  defaultedOption,
  type VerbsOf,
  positional,
} from "./line-grammar.ts";
import { appendOption, cleanOption, hostArg, levelsOption, SIGNING_KEYS } from "./operator-verbs.ts";
import { failSyntax, listOf, oneOf, SIGNED_TIME, TIME, type WordCursor } from "./word-parsers.ts";
import { PHASES } from "./server-phases.ts";
import { field, optional, sequence, terminal } from "./syntax.ts";
import { isLikelyTypo } from "./typo-match.ts";
import { printTime } from "./print-time.ts";
import { CALL, NTH } from "./fault-verbs.ts";
import { ACTIONS } from "./action-verbs.ts";
import { type ClusterSettings, CLUSTER_GRAMMAR } from "./cluster-grammar.ts";
import { type Expectation, printExpectation } from "./expectation-grammar.ts";

export type Script = {
  readonly seed: number;
  readonly cluster: ClusterSettings;
  readonly lines: readonly Line[];
  /** The known results of a fixed script. A generated script has none. */
  readonly expectations?: readonly Expectation[];
};
export type Line = { readonly at: number; readonly verb: Verb };

/** The verb of a script line. `run` does nothing, but keeps faults active at least until its time. */
export type Verb = VerbsOf<typeof VERBS> | { readonly kind: "run" };
/** An action that takes effect immediately, unlike `when` and `config`. */
export type ScriptAction = VerbsOf<typeof ACTIONS>;
export type VerbOf<Kind extends Verb["kind"]> = Extract<Verb, { kind: Kind }>;
export type UploadVerb = VerbOf<"upload">;
export type ChangeVerb = VerbOf<"change">;
export type DeployVerb = VerbOf<"deploy">;
export type RecordVerb = VerbOf<"delete" | "approve">;
export type ReadVerb = VerbOf<"read">;
export type WhenVerb = VerbOf<"when">;

/**
 * The phases that `when` accepts. In `hooking`, a hook or `systemctl` is running. In `held`, a complete version awaits its check hook
 * or other servers. In `resetting`, the server has reset a service, and has yet to start it. In `scrubbing`, it verifies a
 * tree, and in `resolving`, it recovers a path whose commit or removal has failed. Every server is in `undoing` while a client
 * runs the undo of `--rollback-on-failure`.
 */
export const WHEN_PHASES = [
  ...PHASES,
  "running",
  "hooking",
  "held",
  "resetting",
  "scrubbing",
  "resolving",
  "undoing",
] as const;
export type WhenPhase = (typeof WHEN_PHASES)[number];

type Trigger = {
  nth: number;
  call: { readonly name: ReturnType<typeof CALL.parse>; readonly nth: number } | null;
  delay: number;
  deed: ScriptAction;
};

/**
 * The trigger and action of a `when` line. These options are positional, because the action may have options with the
 * same names.
 */
const trigger: GrammarElement<Trigger> = {
  usage: "[nth=N] [call=CALL:N] [+TIME] VERB ...",
  syntax: sequence(
    optional("nth=", field("nth", NTH.syntax)),
    optional(" call=", CALL.syntax, ":", field("call", NTH.syntax)),
    optional(" +", field("delay", TIME.syntax)),
    " ",
    terminal("action"),
  ),
  about: "the nth time the phase is entered from now, after the Nth such disk call in it, plus this delay",
  parse(words) {
    const nth = NTH.parse(words.takeIf(/^nth=/)?.slice("nth=".length) ?? "1");
    const calls = words.takeIf(/^call=/)?.slice("call=".length);
    const [name = "", count = "1", extra] = calls?.split(":") ?? [];
    if (extra !== undefined) failSyntax(`${calls} is not a call like sync:3`);
    return {
      nth,
      call: calls === undefined ? null : { name: CALL.parse(name), nth: NTH.parse(count) },
      delay: TIME.parse(words.takeIf(/^\+/)?.slice(1) ?? "0s"),
      deed: parseVerb(words, ACTIONS) as ScriptAction,
    };
  },
  print: ({ nth, call: after, delay, deed: action }) => [
    ...(nth === 1 ? [] : [`nth=${nth}`]),
    ...(after === null ? [] : [`call=${after.name}:${after.nth}`]),
    ...(delay === 0 ? [] : [SIGNED_TIME.print(delay)]),
    printVerb(action),
  ],
};

export const VERBS = {
  ...ACTIONS,
  config: defineGrammar(
    "overrides the configuration of one server from the start",
    hostArg,
    appendOption,
    levelsOption,
    defaultedOption("keys", listOf(oneOf(SIGNING_KEYS)), null, "the keys that may upload to this server"),
    cleanOption,
    flagOption("old", "peers treat it as a 0.6.12 server, which crashes on a file name that is not UTF-8"),
    flagOption("folds", "its image file system is case-insensitive"),
    flagOption("hooks as isHookless", "the server has no hooks", "no"),
  ),
  when: defineGrammar(
    "runs a verb when a server enters a phase",
    hostArg,
    positional("phase", oneOf(WHEN_PHASES), "a phase"),
    trigger,
  ),
};

/** Returns the action of a line: the triggered action for `when`, and otherwise the verb itself. */
export function actionOfVerb(verb: Verb): Exclude<Verb, WhenVerb> {
  return verb.kind === "when" ? verb.deed : verb;
}

/** Parses the next verb and its arguments, using the grammars in `table`. */
export function parseVerb(words: WordCursor, table: Readonly<Record<string, LineGrammar<object>>>): Verb {
  const kind = words.take("a verb");
  const found = Object.hasOwn(table, kind) ? table[kind] : undefined;
  if (found !== undefined) return { kind, ...found.parse(words) } as Verb;
  const suggestion = Object.keys(table).find((each) => isLikelyTypo(kind, each));
  return failSyntax(
    `${kind} is not a verb: ${suggestion === undefined ? "the command `verbs` lists them" : `did you mean ${suggestion}?`}`,
  );
}

export function printScript({ seed, cluster, lines, expectations = [] }: Script): string {
  const head = [`seed ${seed}`, `cluster ${CLUSTER_GRAMMAR.print(cluster).join(" ")}`];
  return `${[...head, ...lines.map(printLine), ...expectations.map(printExpectation)].join("\n")}\n`;
}

export function printLine({ at, verb }: Line): string {
  if (verb.kind === "run") return `run until ${printTime(at)}`;
  return at === 0 ? printVerb(verb) : `at ${printTime(at)} ${printVerb(verb)}`;
}

export function printVerb(verb: Verb): string {
  return verb.kind === "run"
    ? "run"
    : [verb.kind, ...(VERBS[verb.kind] as LineGrammar<object>).print(verb)].join(" ");
}

/** Formats a time rounded to whole milliseconds, as causal traces show it. */
export function printRoundedTime(micros: number): string {
  return printTime(Math.round(micros / 1000) * 1000);
}

/** Returns the action of every line, whether it runs at a fixed time or in a phase. */
export function actionsOf({ lines }: Pick<Script, "lines">): readonly ReturnType<typeof actionOfVerb>[] {
  return lines.map(({ verb }) => actionOfVerb(verb));
}

export function hasAction(script: Pick<Script, "lines">, ...kinds: readonly Verb["kind"][]): boolean {
  return actionsOf(script).some(({ kind }) => kinds.includes(kind));
}

/** Returns the names of the servers that a cluster starts with. */
export function serverNames(count: number): string[] {
  return Array.from({ length: count }, (_, at) => `n${at + 1}`);
}
