/** The script options that configure the servers' hooks. */
import { type ByEvent, HOOK_EVENTS } from "../../kernel/hook-events.ts";
import { type Form, form, optional, type Piece, usual } from "./form.ts";
import { fail, listOf, oneOf, or, orEmpty, TIME, whole, type Word } from "./parse-words.ts";
import { MILLISECOND } from "../world/timeline.ts";

/** For each hook, the content numbers for which it fails, or null if the hook is not configured. */
export type HookRules = ByEvent<readonly number[] | null> & {
  /** The hook timeout in microseconds, or null if no hook comes close to timing out. */
  readonly timeout: number | null;
  /** Maximum duration of a hook in microseconds while faults are active. By default, hooks finish quickly. */
  readonly takes?: number;
};

const NUMBERS = listOf(whole(0, 1e9));
const CONTENTS: Word<readonly number[] | null> = or(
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

const RULES = form(
  "hooks: `check` rejects these contents and `after` fails for them; `yes` always succeeds. With a timeout, some runs exceed it",
  ...HOOK_EVENTS.map((event) => usual(event, CONTENTS, null)),
  usual(
    "hook-timeout as timeout",
    { ...TIME, parse: (word: string) => Math.max(MILLISECOND, TIME.parse(word)) },
    null,
  ),
  optional("hook-takes as takes", TIME, "maximum duration of a hook"),
) as Form<HookRules>;

export const HOOKS: Piece<{ hooks?: HookRules }> = {
  ...RULES,
  parse(words) {
    const hooks = RULES.parse(words);
    if (HOOK_EVENTS.some((event) => words.option(event) !== undefined)) return { hooks };
    if (hooks.takes !== undefined) return fail("hook-takes requires check or after");
    return hooks.timeout === null ? {} : fail("hook-timeout requires check or after");
  },
  print: ({ hooks }) => (hooks === undefined ? [] : RULES.print(hooks)),
};
