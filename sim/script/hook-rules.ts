/** Commands of the operator that the servers of a script have. */
import { form, type Piece, usual } from "./form.ts";
import { fail, listOf, oneOf, or, orEmpty, TIME, whole, type Word } from "./parse-words.ts";
import { MILLISECOND } from "../world/timeline.ts";

export type HookRules = {
  /** Contents that the check refuses; null: the servers have no check. */
  readonly check: readonly number[] | null;
  /** Contents for which the command after the swap fails; null: they have no such command. */
  readonly after: readonly number[] | null;
  /** Microseconds; null: no command comes near its time limit. */
  readonly timeout: number | null;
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
  "commands of the operator: `check` refuses these contents, `after` fails for them, `yes` for none; some take longer than a time limit",
  usual("check", CONTENTS, null),
  usual("after", CONTENTS, null),
  usual(
    "hook-timeout as timeout",
    { ...TIME, parse: (word: string) => Math.max(MILLISECOND, TIME.parse(word)) },
    null,
  ),
);

export const HOOKS: Piece<{ hooks?: HookRules }> = {
  ...RULES,
  parse(words) {
    const hooks = RULES.parse(words);
    if (words.option("check") !== undefined || words.option("after") !== undefined) return { hooks };
    return hooks.timeout === null ? {} : fail("hook-timeout is the time limit of a check or after");
  },
  print: ({ hooks }) => (hooks === undefined ? [] : RULES.print(hooks)),
};
