/** The script options that configure the servers' hooks. */
import { type ByHookEvent, type HookEvent, HOOK_EVENTS } from "../../../kernel/core/model/hook-events.ts";
import { type LineGrammar, defineGrammar, optionalOption, defaultedOption } from "./line-grammar.ts";
import {
  failSyntax,
  listOf,
  oneOf,
  orKeyword,
  orEmpty,
  TIME,
  integerWord,
  type WordType,
} from "./word-parsers.ts";
import { UNIT_GRAMMAR, type UnitRules } from "./unit-rules.ts";
import { optional, sequence } from "./syntax.ts";
import { MILLISECOND } from "../../world/hosts/timeline.ts";

/** For each hook, the content numbers (generated trees) on which it fails, or null if the hook is not configured. */
export type HookRules = ByHookEvent<readonly number[] | null> & {
  /** The hook timeout in microseconds, or null if no hook comes close to timing out. */
  readonly timeout: number | null;
  /** Maximum duration of a hook in microseconds while faults are active. By default, hooks finish quickly. */
  readonly takes?: number;
  /** The services that are part of `after`, even if it has no command. */
  readonly units?: UnitRules;
};

const NUMBERS = listOf(integerWord(0, 1e9));
const FAILING_CONTENTS: WordType<readonly number[] | null> = orKeyword(
  orEmpty(
    {
      ...NUMBERS,
      parse: (word) => (/^\d/.test(word) ? NUMBERS.parse(word) : (oneOf(["yes"]).parse(word), [])),
    },
    "yes",
  ),
  "no",
  null,
);

const HOOK_GRAMMAR = defineGrammar(
  "hooks: `check` rejects these contents and `after` fails for them; `yes` always succeeds. With a timeout, some runs exceed it",
  ...HOOK_EVENTS.map((event) => defaultedOption(event, FAILING_CONTENTS, null)),
  defaultedOption(
    "hook-timeout as timeout",
    { ...TIME, parse: (word: string) => Math.max(MILLISECOND, TIME.parse(word)) },
    null,
  ),
  optionalOption("hook-takes as takes", TIME, "maximum duration of a hook"),
) as LineGrammar<HookRules>;

export const HOOK_OPTIONS: LineGrammar<{ hooks?: HookRules }> = {
  ...HOOK_GRAMMAR,
  names: [...(HOOK_GRAMMAR.names ?? []), ...(UNIT_GRAMMAR.names ?? [])],
  usage: `${HOOK_GRAMMAR.usage} [${UNIT_GRAMMAR.usage}]`,
  syntax: sequence(HOOK_GRAMMAR.syntax, optional(UNIT_GRAMMAR.syntax)),
  elements: [...HOOK_GRAMMAR.elements, UNIT_GRAMMAR],
  parse(words) {
    const hooks = HOOK_GRAMMAR.parse(words);
    if (UNIT_GRAMMAR.names?.some((name) => words.option(name) !== undefined))
      return { hooks: { ...hooks, units: UNIT_GRAMMAR.parse(words) } };
    if (HOOK_EVENTS.some((event) => words.option(event) !== undefined)) return { hooks };
    if (hooks.takes !== undefined) return failSyntax("hook-takes requires check or after");
    return hooks.timeout === null ? {} : failSyntax("hook-timeout requires check or after");
  },
  print: ({ hooks }) =>
    hooks === undefined
      ? []
      : [...HOOK_GRAMMAR.print(hooks), ...(hooks.units === undefined ? [] : UNIT_GRAMMAR.print(hooks.units))],
};

/** Returns true if anything runs at this event: a command, or the actions on services. */
export function hasHook(rules: HookRules | null | undefined, event: HookEvent): boolean {
  return (rules?.[event] ?? (event === "after" ? rules?.units : null) ?? null) !== null;
}
