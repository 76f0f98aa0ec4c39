/** The verbs that inject faults into the network, the processes and the disks, and those that end them. */
import type { FsCall, FsCode } from "../../../kernel/storage/io/syscall-types.ts";
import { FEATURES, type Features } from "../../../kernel/core/features/feature.ts";
import { TRAFFIC_KINDS } from "../../world/network/network.ts";
import { MILLISECOND } from "../../world/hosts/timeline.ts";
import {
  printedOption,
  flagOption,
  defineGrammar,
  type FieldsOf,
  requiredOption,
  optionalOption,
  type GrammarElement,
  defaultedOption,
  positional,
} from "./line-grammar.ts";
import { KEEP_LIST_FORMATS } from "./keep-lists.ts";
import {
  hostArg,
  hostOrAllArg,
  durationOption,
  type DiskLocation,
  locationArg,
  DISK_LOCATIONS,
} from "./operator-verbs.ts";
import {
  failSyntax,
  HOST,
  HOSTS,
  listOf,
  restrictedWord,
  oneOf,
  orKeyword,
  orEmpty,
  PATH,
  HOST_PATTERN,
  TIME_RANGE,
  FRACTION,
  SIGNED_TIME,
  TIME,
  integerWord,
  type WordType,
  YES_NO,
} from "./word-parsers.ts";
import { choice, optional, sequence } from "./syntax.ts";

/** The ways in which a Byzantine server can misbehave. `faults/byzantine-server.ts` implements them. */
export const BYZANTINE_BEHAVIOURS = [
  "blocks",
  "index",
  "gossip",
  "replay",
  "slow",
  "silent",
  "equivocate",
] as const;
export type ByzantineBehaviour = (typeof BYZANTINE_BEHAVIOURS)[number];

/** The file-system calls that the `fail` verb can make fail. The error codes that it can inject are listed next. */
export const FAILING_CALLS = [
  "create_file",
  "open_file",
  "open_directory",
  "write",
  "read",
  "sync",
  "sync_file_system",
  "make_directory",
  "link",
  "rename",
  "unlink",
  "list",
  "open_for_write",
  "truncate",
  "set_mode",
  "set_times",
  "stat",
  "stat_name",
  "make_link",
  "read_link",
  "remove_directory",
  "digest_blocks",
  "check_written",
  "clone_range",
  "list_shared",
] as const satisfies readonly FsCall["call"][];
export const FAILING_CODES = [
  "no_space",
  "io",
  "not_permitted",
  "read_only",
  "too_many_open",
  "too_many_links",
  "other_device",
  "unsupported",
] as const satisfies readonly FsCode[];

export const NTH = integerWord(1, 1e6);
export const CALL = orKeyword(oneOf(FAILING_CALLS, "CALL"), "*", "*");
const FEATURE_LIST = listOf(oneOf(FEATURES, "FEATURE"));
const SORTED_FEATURES: WordType<Features> = {
  ...FEATURE_LIST,
  parse: (text) => FEATURES.filter((each) => FEATURE_LIST.parse(text).includes(each)),
};

const path = positional("path", PATH, "a path");
const call = positional("call", CALL, "a call");
const from = positional("from", HOST_PATTERN, "a host");
const to = positional("to", HOST_PATTERN, "a second host");
const peers = requiredOption("peers", HOSTS);
const machine = defaultedOption("machine", HOST, null, "start with the machine ID of this host name");
const nthFile = printedOption("nth", integerWord(0, 1e6), 0);

const directedPair: GrammarElement<{ from: string; to: string }> = {
  usage: "FROM>TO",
  syntax: sequence(from.syntax, ">", to.syntax),
  parse(words) {
    const text = words.take("FROM>TO");
    const [first, second, extra] = text.split(">");
    if (first === undefined || second === undefined || extra !== undefined)
      return failSyntax(`${text} is not FROM>TO`);
    return { from: HOST_PATTERN.parse(first), to: HOST_PATTERN.parse(second) };
  },
  print: (ends) => [`${ends.from}>${ends.to}`],
};

const hostPair: GrammarElement<{ from: string; to: string; oneWay: boolean }> = {
  usage: "FROM TO|FROM>TO",
  syntax: sequence(from.syntax, choice(" ", ">"), to.syntax),
  parse: (words) =>
    words.isNext(/>/)
      ? { ...directedPair.parse(words), oneWay: true }
      : { ...from.parse(words), ...to.parse(words), oneWay: false },
  print: (ends) => (ends.oneWay ? directedPair.print(ends) : [ends.from, ends.to]),
};

const pairOrAll: GrammarElement<FieldsOf<typeof hostPair> & { only?: undefined }> = {
  usage: `[${hostPair.usage}]`,
  syntax: optional(hostPair.syntax),
  parse: (words) => (words.done() ? { from: "*", to: "*", oneWay: false } : hostPair.parse(words)),
  print: (ends) => (ends.from === "*" && ends.to === "*" && !ends.oneWay ? [] : hostPair.print(ends)),
};

const CRASH_KINDS = ["weak", "ordered", "kept"];
const diskAfterCrash: GrammarElement<{ disk: string; only?: DiskLocation }> = {
  usage: "[disk|images|indexes=weak|ordered|kept|empty|old|HOST]",
  syntax: choice(
    sequence("disk=", choice(...CRASH_KINDS)),
    sequence(choice("disk", ...DISK_LOCATIONS), "=", choice("empty", "old", HOST.syntax)),
  ),
  about:
    "`empty`: a new disk; `old`: the copy made by `save`; HOST: a copy of that server's disk. With `images` or `indexes`, the process is killed and only that disk is replaced",
  names: ["disk", ...DISK_LOCATIONS],
  parse(words) {
    const only = DISK_LOCATIONS.find((name) => words.option(name) !== undefined);
    if (["disk", ...DISK_LOCATIONS].filter((name) => words.option(name) !== undefined).length > 1)
      failSyntax("crash takes only one of disk=, images= and indexes=");
    const text = words.option(only ?? "disk") ?? "weak";
    const disk = /^[a-z]+\d+$/.test(text) ? text : oneOf([...CRASH_KINDS, "empty", "old"]).parse(text);
    if (only === undefined) return { disk };
    return CRASH_KINDS.includes(disk)
      ? failSyntax(`${disk} applies to all disks, so use it with disk=`)
      : { disk, only };
  },
  print: ({ disk, only }) => [`${only ?? "disk"}=${disk}`],
};

export const FAULT_VERBS = {
  link: defineGrammar(
    "injects datagram faults on a link; connections retransmit lost data",
    directedPair,
    optionalOption("loss", FRACTION),
    optionalOption("burst", TIME, "after a loss, drop everything for this long"),
    optionalOption("dup", FRACTION),
    optionalOption("flip", FRACTION, "flip a bit in a connection"),
    optionalOption("corrupt", FRACTION, "flip a bit in a datagram"),
    optionalOption("mtu", integerWord(1, 65_535), "drop datagrams larger than this"),
    optionalOption("late", TIME, "maximum delay of a duplicate"),
    optionalOption("tail", FRACTION, "fraction of messages that are delayed by up to `long` more"),
    optionalOption("long", TIME),
    optionalOption("delay", TIME_RANGE),
  ),
  rate: defineGrammar(
    "sets the bandwidth in kbit/s; 0 means unlimited",
    hostArg,
    printedOption("up", integerWord(0, 1e9), 0),
    printedOption("down", integerWord(0, 1e9), 0),
  ),
  cut: defineGrammar(
    "partitions two hosts, in both directions or in one",
    hostPair,
    optionalOption("only", oneOf(TRAFFIC_KINDS), "block only this kind of traffic"),
  ),
  heal: defineGrammar("ends a partition; without hosts, ends all partitions", pairOrAll),
  flap: defineGrammar(
    "repeatedly cuts and heals a link in both directions, and leaves it healed",
    from,
    to,
    requiredOption(
      "every",
      restrictedWord(TIME, (every) => (every < MILLISECOND ? `${every}us is below ${MILLISECOND}us` : null)),
    ),
    durationOption,
  ),
  split: defineGrammar(
    "partitions two groups; a host in neither group reaches both",
    positional("from", HOSTS, "a group like n1,n2"),
    positional("to", HOSTS, "a second group"),
  ),
  reset: defineGrammar("resets the connections at both ends", from, to),
  halve: defineGrammar("closes the connections at the first host only, leaving them half-open", from, to),
  stall: defineGrammar("the host stops reading from its connections", hostArg, durationOption),
  crash: defineGrammar(
    "a power cut that loses unsynced changes in any order (`weak`) or from some point on (`ordered`); `kept`: a killed process",
    hostOrAllArg,
    diskAfterCrash,
  ),
  save: defineGrammar("takes a snapshot of the server's disk", hostArg),
  start: defineGrammar(
    "starts the server process",
    hostOrAllArg,
    machine,
    optionalOption(
      "address",
      integerWord(1, 9),
      "start at another address, which `dns` or the end of the faults publishes",
    ),
  ),
  stop: defineGrammar(
    "stops the server cleanly; it stays down until `start`, or permanently after `leave`",
    hostArg,
  ),
  restart: defineGrammar("stops the server cleanly and starts it again", hostArg),
  pause: defineGrammar("suspends the process", hostArg),
  resume: defineGrammar("resumes the process", hostArg),
  join: defineGrammar(
    "adds a new server, or brings back a server that left, with its data",
    hostArg,
    peers,
    machine,
  ),
  leave: defineGrammar("stops the server and removes it from every peer file", hostArg),
  peers: defineGrammar(
    "replaces the server's peer file; the name n9999 does not resolve",
    hostArg,
    peers,
    flagOption("lasting as isLasting", "the file stays when the faults end"),
  ),
  dns: defineGrammar(
    "the server permanently resolves the current addresses of exactly these servers, which need not include itself",
    hostOrAllArg,
    peers,
  ),
  disable: defineGrammar(
    "disables these features on a server or client from its next start",
    hostArg,
    positional("features", orEmpty(SORTED_FEATURES, "none"), "features, or `none`"),
  ),
  clock: defineGrammar(
    "steps the wall clock, and makes both clocks run `drift` parts per million fast",
    hostArg,
    printedOption("step", SIGNED_TIME, 0),
    printedOption("drift", integerWord(-500_000, 500_000), 0),
  ),
  starve: defineGrammar(
    "makes CPU time scarce: messages and compression queue up, and take this many times as long as on an idle core",
    hostOrAllArg,
    requiredOption("factor", integerWord(0, 100_000)),
    defaultedOption(
      "compression",
      integerWord(1, 1_000),
      1,
      "a further factor for compression, so that a small image costs as much as a large one",
    ),
  ),
  fail: defineGrammar(
    "makes the next disk calls of this kind fail",
    hostArg,
    call,
    positional("code", oneOf(FAILING_CODES), "an error code"),
    printedOption("count", NTH, 1),
  ),
  slow: defineGrammar(
    "slows down disk calls by this factor",
    hostArg,
    requiredOption("factor", integerWord(1, 100_000)),
  ),
  hang: defineGrammar("makes the next disk call of this kind take this long", hostArg, call, durationOption),
  freeze: defineGrammar("blocks all disk writes; reads continue", hostArg, durationOption),
  lose: defineGrammar(
    "discards written data that has not been synced",
    hostArg,
    printedOption("told as isTold", YES_NO, false, "another program syncs the disk and consumes the error"),
  ),
  rot: defineGrammar("flips one bit of a file on the disk (bit rot)", hostArg, locationArg, nthFile),
  edit: defineGrammar("another process changes one bit of a file", hostArg, locationArg, nthFile),
  litter: defineGrammar(
    "a program that has a replaced tree open adds a file to one of its directories",
    hostArg,
    nthFile,
  ),
  lock: defineGrammar("a program holds a shared lock on the live version", hostArg, path, durationOption),
  remove: defineGrammar(
    "another process deletes an image",
    hostArg,
    path,
    flagOption("link as keepsLink", "with a versions directory, delete only the tree behind the link", "no"),
  ),
  touch: defineGrammar(
    "changes the modification time of an image's directory, as a backup does that is restored without its times",
    hostArg,
    path,
  ),
  outage: defineGrammar("the `after` hook fails for every version", hostOrAllArg, durationOption),
  betray: defineGrammar(
    "makes the server Byzantine: from now on it sends false data",
    hostArg,
    requiredOption("how", listOf(oneOf(BYZANTINE_BEHAVIOURS))),
  ),
  keep: defineGrammar(
    "sets the server's keep list to these paths, or makes it unreadable",
    hostOrAllArg,
    positional(
      "paths",
      orKeyword(orEmpty(listOf(PATH), "none"), "broken", null),
      "paths, `none` or `broken`",
    ),
    defaultedOption("as as form", oneOf(KEEP_LIST_FORMATS), "names"),
  ),
};
