/** The script notation for a directory's auto-clean rules. */
import { choice, field, sequence } from "./syntax.ts";
import { failSyntax, TIME, integerWord, type WordType } from "./word-parsers.ts";

export type AutoCleanRules = {
  /** Number of newest images that are always kept. */
  readonly min: number;
  /** Auto-clean also keeps up to `max` images that are at most `recent` microseconds old. */
  readonly max: number;
  readonly recent: number;
  /** True if the directory has a keep list. Images on that list are never removed. */
  readonly list: boolean;
};

const [MIN, MAX] = [integerWord(1, 1e6), integerWord(0, 1e6)];

export const AUTO_CLEAN_RULES: WordType<AutoCleanRules> = {
  usage: "MIN,MAX,RECENT[,list]",
  syntax: sequence(MIN.syntax, ",", MAX.syntax, ",", field("recent", TIME.syntax), choice("", ",list")),
  parse(word) {
    const [min = "", max = "", recent = "", list, extra] = word.split(",");
    if (extra !== undefined || (list !== undefined && list !== "list"))
      failSyntax(`${word} is not a rule like 1,100,20s or 1,100,20s,list`);
    return {
      min: MIN.parse(min),
      max: MAX.parse(max),
      recent: TIME.parse(recent),
      list: list !== undefined,
    };
  },
  print: ({ min, max, recent, list }) => `${min},${max},${TIME.print(recent)}${list ? ",list" : ""}`,
};
