/** The rules of a directory with auto-clean, as a script has them. */
import { fail, TIME, whole, type Word } from "./parse-words.ts";

export type CleanRules = {
  /** The newest images, of which so many stay. */
  readonly min: number;
  /** Of those that are not older than `recent` microseconds, so many stay. */
  readonly max: number;
  readonly recent: number;
  /** There is a keep list; what it names stays. */
  readonly list: boolean;
};

export const CLEAN_RULES: Word<CleanRules> = {
  shown: "MIN,MAX,RECENT[,list]",
  parse(word) {
    const [min = "", max = "", recent = "", list, more] = word.split(",");
    if (more !== undefined || (list !== undefined && list !== "list"))
      fail(`${word} is not a rule like 1,100,20s or 1,100,20s,list`);
    return {
      min: whole(1, 1e6).parse(min),
      max: whole(0, 1e6).parse(max),
      recent: TIME.parse(recent),
      list: list !== undefined,
    };
  },
  print: ({ min, max, recent, list }) => `${min},${max},${TIME.print(recent)}${list ? ",list" : ""}`,
};
