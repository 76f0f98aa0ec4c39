/** The options of the `change` verb, which makes a conditional change as `ciruela put-file` or a mount does. */
import { SECOND } from "../../world/hosts/timeline.ts";
import { defaultedOption, flagOption } from "./line-grammar.ts";
import { integerWord, SIGNED_TIME, TIME } from "./word-parsers.ts";

export const CHANGE_DEFAULTS = { bytes: 40, deadline: 120 * SECOND } as const;

export const CHANGE_OPTIONS = [
  defaultedOption("bytes", integerWord(1, 1e8), CHANGE_DEFAULTS.bytes, "size of the added file"),
  defaultedOption("redo", integerWord(0, 100), 0, "how often the change is reapplied after a conflict"),
  flagOption(
    "exclusive as isExclusive",
    "like `--old-image`: only the version that the client read first may be changed",
  ),
  flagOption("mount as isMount", "change the version through a mount, and merge after a conflict"),
  defaultedOption("think", TIME, 0, "the time between reading and uploading"),
  defaultedOption("skew", SIGNED_TIME, 0, "how far the client's clock is ahead"),
  defaultedOption("deadline", TIME, CHANGE_DEFAULTS.deadline),
] as const;
