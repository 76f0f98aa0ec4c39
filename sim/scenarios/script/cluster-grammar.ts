/** The `cluster` line of a script: the number of servers, their configuration, and overrides of limits and constants. */
import type { CrashModel } from "../../world/disk/disk.ts";
import { type LimitOverrides, LIMIT_MAX, LIMIT_NAMES } from "../generators/features/limit-overrides.ts";
import { SECOND } from "../../world/hosts/timeline.ts";
import {
  printedOption,
  flagOption,
  defineGrammar,
  type FieldsOf,
  optionalOption,
  type GrammarElement,
  positional,
} from "./line-grammar.ts";
import { HOOK_OPTIONS } from "./hook-rules.ts";
import { CONSTANT_BOUNDS, type ConstantOverrides, REMOVED_CONSTANTS } from "./kernel-constants.ts";
import { HOSTS, restrictedWord, oneOf, TIME, integerWord, YES_NO } from "./word-parsers.ts";
import { AUTO_CLEAN_RULES } from "./retention-rules.ts";
import { POLICY_OPTIONS } from "./operator-verbs.ts";
import { NODES_MAX } from "./client-verbs.ts";

export type ClusterSettings = FieldsOf<typeof CLUSTER_GRAMMAR>;

const LIMIT_OPTIONS = defineGrammar(
  "a limit from `kernel/boundary/config.ts`, for all servers",
  ...LIMIT_NAMES.map((name) => optionalOption(name, integerWord(0, LIMIT_MAX))),
);
const limits: GrammarElement<{ limits?: LimitOverrides }> = {
  ...LIMIT_OPTIONS,
  usage: "[BOUND=N]...",
  parse(words) {
    const found = LIMIT_OPTIONS.parse(words);
    return Object.keys(found).length === 0 ? {} : { limits: found };
  },
  print: (fields) => LIMIT_OPTIONS.print(fields.limits ?? {}),
};

/** The syntax is empty, so that fast-check draws no constants: its scripts must also run on a kernel that is not instrumented. */
const constants: GrammarElement<{ constants?: ConstantOverrides }> = {
  usage: "[MODULE.CONSTANT=N]...",
  syntax: "",
  about: "a constant from `sim/scenarios/script/kernel-constants.ts`, for all hosts",
  parse(words) {
    const names = [...Object.keys(CONSTANT_BOUNDS), ...REMOVED_CONSTANTS];
    words.extractOptions(names);
    const given = names.filter((name) => words.option(name) !== undefined);
    const valueOf = (name: string): number => integerWord(1, LIMIT_MAX).parse(words.option(name) ?? "");
    return given.length === 0
      ? {}
      : { constants: Object.fromEntries(given.map((name) => [name, valueOf(name)])) };
  },
  print: (fields) => Object.entries(fields.constants ?? {}).map(([name, value]) => `${name}=${value}`),
};

export const CLUSTER_GRAMMAR = defineGrammar(
  "servers n1 to nN, which list each other as peers",
  positional("nodes", integerWord(1, NODES_MAX), "a number of servers"),
  printedOption("levels", integerWord(1, 16), 1),
  printedOption("append", YES_NO, false),
  printedOption("disk", oneOf<CrashModel>(["weak", "ordered"]), "weak"),
  optionalOption("core", HOSTS, "only these servers recover at the end and must converge"),
  optionalOption(
    "clean",
    AUTO_CLEAN_RULES,
    "keep the MIN newest images, and up to MAX that are newer than RECENT; `list` also keeps those in the keep list",
  ),
  optionalOption(
    "beside",
    integerWord(0, 1_000),
    "extra base directories that only master keys may write; every second server has one fewer",
  ),
  optionalOption(
    "turn",
    restrictedWord(TIME, (turn, text) =>
      turn >= 1 && turn <= SECOND ? null : `turn=${text} is not from 1us to 1s`,
    ),
    "interval at which each host processes its input",
  ),
  optionalOption("zones", integerWord(1, NODES_MAX), "assign servers to this many zones, round-robin"),
  optionalOption("versions", integerWord(0, 100), "number of previous versions retained per path"),
  optionalOption(
    "layout",
    oneOf(["linked", "mixed"]),
    "every server has a `versions-directory`, or each turns it on or off at random whenever it starts",
  ),
  optionalOption(
    "upload-rate as uploadRate",
    integerWord(1, LIMIT_MAX),
    "limit per server, in bytes per second",
  ),
  optionalOption("download-rate as downloadRate", integerWord(1, LIMIT_MAX)),
  flagOption(
    "strict as isStrict",
    "require the guarantee of conditional changes even from those that go without it",
  ),
  flagOption(
    "dns as hasDnsName",
    "each peer file is one DNS name; `peers`, `join` and `leave` change its addresses",
  ),
  flagOption("clones as hasClones", "the servers' files can share extents, as on XFS and Btrfs"),
  flagOption(
    "wide-clones as hasWideClones",
    "with `clones`: the file system has blocks of 128 KiB, as on ZFS",
  ),
  ...POLICY_OPTIONS,
  HOOK_OPTIONS,
  limits,
  constants,
);

export const DEFAULT_CLUSTER: ClusterSettings = { nodes: 3, levels: 1, append: false, disk: "weak" };
