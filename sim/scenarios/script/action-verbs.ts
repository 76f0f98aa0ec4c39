/** The verbs that take effect at once: those of clients, and the faults. `operator-verbs.ts` adds those of operators. */
import type { FsCall, FsCode } from "../../../kernel/storage/io/syscall-types.ts";
import { CONFIRM_KEYWORDS, type ConfirmRequirement } from "../../../kernel/core/model/confirm-requirement.ts";
import { FEATURES, type Features } from "../../../kernel/core/features/feature.ts";
import {
  BASIC_OPERATIONS,
  parseOperation,
  printOperation,
  type CommandOperation,
} from "../../model/commands/operations.ts";
import { STAMP_QUALITIES } from "../../world/disk/calls/batch-calls.ts";
import { TRAFFIC_KINDS } from "../../world/network/network.ts";
import { MILLISECOND, SECOND } from "../../world/hosts/timeline.ts";
import {
  printedOption,
  flagOption,
  defineGrammar,
  keyword,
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
  ENVIRONMENT,
  OPERATOR_VERBS,
  type DiskLocation,
  locationArg,
  DISK_LOCATIONS,
  SIGNING_KEYS,
} from "./operator-verbs.ts";
import {
  booleanWord,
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
import { choice, field, optional, sequence, terminal } from "./syntax.ts";

export const DEFAULT_FILE_BYTES_MAX = 20_000;
export const DEFAULT_DEADLINE_MICROS = 30 * SECOND;
export const NODES_MAX = 10_000;
export const CHANGE_DEFAULTS = { bytes: 40, deadline: 120 * SECOND } as const;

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

export const CACHE_FAULTS = ["flip", "torn", "errors"] as const;

export const NTH = integerWord(1, 1e6);
export const CALL = orKeyword(oneOf(FAILING_CALLS, "CALL"), "*", "*");
const OPERATION: WordType<CommandOperation> = {
  usage: "OPERATION",
  syntax: oneOf(BASIC_OPERATIONS).syntax,
  parse: (word) => parseOperation(word) ?? failSyntax(`${word} is not an operation`),
  print: printOperation,
};

const FEATURE_LIST = listOf(oneOf(FEATURES, "FEATURE"));
const CONFIRMATIONS = CONFIRM_KEYWORDS.reduce(
  (base, word) => orKeyword(base, word, word),
  integerWord(1, NODES_MAX) as WordType<ConfirmRequirement>,
);
const SORTED_FEATURES: WordType<Features> = {
  ...FEATURE_LIST,
  parse: (text) => FEATURES.filter((each) => FEATURE_LIST.parse(text).includes(each)),
};
const CONTENT_NUMBER = integerWord(0, 1e9);
const CONTENT: WordType<number> = {
  usage: "#N",
  syntax: sequence("#", CONTENT_NUMBER.syntax),
  parse: (text) =>
    text.startsWith("#")
      ? CONTENT_NUMBER.parse(text.slice(1))
      : failSyntax(`${text} is not a content number like #7`),
  print: (content) => `#${content}`,
};
const FILE: WordType<string> = {
  usage: "FILE",
  syntax: terminal("file"),
  parse(text) {
    try {
      return decodeURIComponent(text);
    } catch {
      return failSyntax(`${text} is not a file path like sub1/two%20words1`);
    }
  },
  print: (file) => encodeURIComponent(file).replaceAll("%2F", "/"),
};

const client = positional("client", HOST, "a client");
const path = positional("path", PATH, "a path");
const call = positional("call", CALL, "a call");
const from = positional("from", HOST_PATTERN, "a host");
const to = positional("to", HOST_PATTERN, "a second host");
const peers = requiredOption("peers", HOSTS);
const machine = defaultedOption("machine", HOST, null, "start with the machine ID of this host name");
const environment = optionalOption("environment", ENVIRONMENT, "like `--environment`");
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

const READ_OPTIONS = defineGrammar(
  "the default is the whole image. `list`: the index; `blocks`: random blocks for this long, like a mount; `servers`: which servers have it; `file`: one file",
  flagOption("list", ""),
  optionalOption("blocks as lasts", TIME),
  flagOption("servers", ""),
  optionalOption("file", FILE),
);
const readTarget: GrammarElement<{
  wanted: "tree" | "names" | "blocks" | "servers" | { readonly file: string };
  lasts?: number;
}> = {
  ...READ_OPTIONS,
  parse(words) {
    const { list, servers, file, ...rest } = READ_OPTIONS.parse(words);
    const all = rest.lasts !== undefined ? "blocks" : list ? "names" : servers ? "servers" : "tree";
    return { wanted: file === undefined ? all : { file }, ...rest };
  },
  print: ({ wanted: target, ...rest }) =>
    READ_OPTIONS.print({
      ...rest,
      ...(typeof target === "object"
        ? target
        : target === "names"
          ? { list: true }
          : target === "servers"
            ? { servers: true }
            : {}),
    }),
};

/** Defines a trailing list of servers after a keyword, such as `to n1 n2`. */
function serversAfter<const Key extends string>(
  key: Key,
  purpose: string,
): GrammarElement<Record<Key, readonly string[]>> {
  return {
    usage: `${key} HOST...`,
    syntax: sequence(`${key} `, field(key, listOf(HOST, " ").syntax)),
    parse(words) {
      keyword(key, `\`${key}\` and its servers are missing`).parse(words);
      const servers: readonly string[] = words.rest().map(HOST.parse);
      if (servers.length === 0) failSyntax(`a server to ${purpose} ${key} is missing`);
      return { [key]: servers } as Record<Key, readonly string[]>;
    },
    print: (fields) => [key, ...fields[key]],
  };
}

export const ACTIONS = {
  upload: defineGrammar(
    "a client uploads a directory; the same number always gives the same content (sim/world/disk/content/generated-trees.ts)",
    client,
    path,
    positional("content", CONTENT, "a content number like #7"),
    printedOption("files", integerWord(0, 1e6), 3),
    defaultedOption("bytes", integerWord(0, 1e9), DEFAULT_FILE_BYTES_MAX, "maximum file size"),
    defaultedOption("mode", oneOf(["append", "replace"]), "replace"),
    defaultedOption("skew", SIGNED_TIME, 0, "how far the client's clock is ahead"),
    defaultedOption(
      "clock as frozen",
      booleanWord("frozen", "running"),
      false,
      "frozen clients that start at the same time sign the same timestamp",
    ),
    defaultedOption("key", oneOf(SIGNING_KEYS), "known"),
    defaultedOption(
      "old",
      HOST,
      null,
      "conditional replace: succeeds only if the path holds this client's upload",
    ),
    optionalOption("confirm", CONFIRMATIONS, "number of servers that must confirm the image"),
    optionalOption("canary", listOf(HOSTS, "/"), "canary servers, in steps"),
    flagOption("look as looks", "query the servers first, and sign later than their current version"),
    flagOption(
      "cache as caches",
      "cache file digests; a later client with this name reuses the disk, with changed files",
    ),
    optionalOption(
      "cache-fault as cacheFault",
      oneOf(CACHE_FAULTS),
      "with `cache`: the cache is damaged or fails",
    ),
    optionalOption(
      "stamps",
      oneOf(STAMP_QUALITIES),
      "some or all of the source's timestamps cannot be trusted",
    ),
    optionalOption(
      "other",
      CONTENT,
      "switch the source between this content and the uploaded content during the scan",
    ),
    optionalOption("switches", integerWord(1, 1e3), "with `other`: the number of switches, by default 1"),
    optionalOption(
      "every",
      integerWord(1, 1e6),
      "with `other`: disk calls before each switch, by default 10",
    ),
    flagOption("empty as isEmpty", "the source directory is empty, as after a failed build"),
    optionalOption(
      "back",
      HOST,
      "rollback: re-sign this client's image, or the one that `ciruela rollback` (`previous`) or `ciruela release` (`stop`, `retry`) chooses",
    ),
    optionalOption(
      "stop as stops",
      HOST,
      "with `back`: cancel this client's upload by signing just after its timestamp",
    ),
    flagOption("part as isPart", "the client has only the blocks that are missing from the image of `old`"),
    optionalOption("expires", TIME, "like `--expires`, with `--allow-older-servers`"),
    environment,
    serversAfter("to", "upload"),
  ),
  change: defineGrammar(
    "a client makes a conditional change: it reads the current version, and adds a file that depends on the number",
    client,
    path,
    positional("content", CONTENT, "a content number like #7"),
    defaultedOption("bytes", integerWord(1, 1e8), CHANGE_DEFAULTS.bytes, "size of the added file"),
    defaultedOption("redo", integerWord(0, 100), 0, "how often the change is reapplied after a conflict"),
    flagOption(
      "exclusive as isExclusive",
      "like `--old-image`: only the version that the client read first may be changed",
    ),
    flagOption(
      "service as isService",
      "like the library's `update`: push a small file to three servers, and reuse the last version written",
    ),
    flagOption("mount as isMount", "change the version through a mount, and merge after a conflict"),
    defaultedOption("think", TIME, 0, "the time between reading and uploading"),
    defaultedOption("skew", SIGNED_TIME, 0, "how far the client's clock is ahead"),
    defaultedOption("deadline", TIME, CHANGE_DEFAULTS.deadline),
    serversAfter("to", "upload"),
  ),
  deploy: defineGrammar(
    "a client deploys a page and its assets with `retain` (sim/world/disk/content/web-builds.ts)",
    client,
    path,
    positional("content", CONTENT, "a content number like #7"),
    defaultedOption("period", TIME, 3_600 * SECOND, "like `--retain-for`"),
    optionalOption("canary", listOf(HOSTS, "/"), "canary servers, in steps"),
    optionalOption("confirm", CONFIRMATIONS, "number of servers that must confirm each image"),
    flagOption("drop as drops", "like `--drop-retained`"),
    optionalOption(
      "back",
      integerWord(1, 3),
      "roll back instead: 1 is `ciruela rollback`, and more goes that far back in the history, like `--to`",
    ),
    defaultedOption("skew", SIGNED_TIME, 0, "how far the client's clock is ahead"),
    defaultedOption("deadline", TIME, CHANGE_DEFAULTS.deadline),
    serversAfter("to", "upload"),
  ),
  sync: defineGrammar(
    "one command uploads different tiny images to PATH0, PATH1 and so on; as in `ciruela sync` without `-m`, each host counts as a cluster",
    client,
    path,
    positional("content", CONTENT, "a content number like #7"),
    printedOption("paths", integerWord(1, 1e3), 2),
    defaultedOption("deadline", TIME, CHANGE_DEFAULTS.deadline),
    serversAfter("to", "upload"),
  ),
  command: defineGrammar(
    "a client runs `sync`, `promote`, `patch`, `rollback`, `release stop` or `release retry`; the number selects the build of `sync` or the data of `patch`, and a command ignores the options that it does not have",
    client,
    positional("action", oneOf(["sync", "promote", "patch", "rollback", "stop", "retry"]), "a command"),
    path,
    positional("content", CONTENT, "a content number like #7"),
    flagOption("undo as undoes", "like `--rollback-on-failure`"),
    optionalOption("retain", TIME, "retain the assets for this long"),
    flagOption("canary as hasCanary", "like `--canary 1`"),
    flagOption("commit as omitsCommit", "`sync` records no commit", "no"),
    optionalOption("from", CONTENT, "like `--from`, with the commit of this build"),
    optionalOption("target", CONTENT, "like `--to`, with the commit of this build"),
    optionalOption("source", PATH, "the source of `promote`"),
    optionalOption(
      "data",
      integerWord(0, 1e9),
      "name the ID of the build with the data of this `patch` instead",
    ),
    flagOption("id as namesId", "name builds by their IDs instead"),
    flagOption("short as isShort", "name builds by a prefix"),
    flagOption("refuse as refusesAmbiguity", "like `on-ambiguity: refuse`"),
    flagOption("older as isOlder", "like an older client, sign no origin and name no coming build"),
    optionalOption("confirm", CONFIRMATIONS, "number of servers that must confirm each image"),
    defaultedOption("key", oneOf(SIGNING_KEYS), "known"),
    defaultedOption("skew", SIGNED_TIME, 0, "how far the client's clock is ahead"),
    defaultedOption("deadline", TIME, DEFAULT_DEADLINE_MICROS),
    serversAfter("to", "send"),
  ),
  commands: defineGrammar(
    "after the last timed line, a user runs these operations on /site/app, and a model checks each (sim/model/commands/operations.ts); the cluster needs `versions`, `check` and `after`",
    positional("operations", listOf(OPERATION), "operations like sync+retain,rollback"),
    flagOption("down as hasServerDown", "the last server is down meanwhile"),
  ),
  delete: defineGrammar(
    "a client runs `ciruela delete --allow-older-servers`",
    client,
    path,
    defaultedOption("key", oneOf(SIGNING_KEYS), "known"),
    environment,
    defaultedOption("skew", SIGNED_TIME, 0, "how far the client's clock is ahead"),
    defaultedOption("deadline", TIME, DEFAULT_DEADLINE_MICROS),
    serversAfter("to", "send"),
  ),
  approve: defineGrammar(
    "a client runs `ciruela approve`",
    client,
    path,
    optionalOption(
      "of",
      HOST,
      "approve the image that this client has signed; the default is the path's deletion",
    ),
    defaultedOption("valid", TIME, 3_600 * SECOND, "like `--valid-for`"),
    defaultedOption("key", oneOf(SIGNING_KEYS), "second"),
    environment,
    defaultedOption("skew", SIGNED_TIME, 0, "how far the client's clock is ahead"),
    serversAfter("to", "send"),
  ),
  voters: defineGrammar(
    "a client runs `ciruela voters` for /site; `change` stands for add, remove and replace",
    client,
    positional("action", oneOf(["list", "init", "change", "reset"]), "an action"),
    optionalOption("add", HOSTS, "the new voters; for `init` and `reset`, the whole list"),
    optionalOption("remove", HOSTS),
    flagOption("retire as retires", "the removed servers leave as soon as the command succeeds"),
    defaultedOption("key", oneOf(SIGNING_KEYS), "known", "`second` is never a master key"),
    defaultedOption("deadline", TIME, DEFAULT_DEADLINE_MICROS),
    serversAfter("to", "send"),
  ),
  read: defineGrammar(
    "a client reads an image",
    client,
    path,
    readTarget,
    defaultedOption("signed as isSigned", YES_NO, false, "accept only an image signed by a known key"),
    optionalOption(
      "key",
      oneOf(["stranger", "second"]),
      "the user's only key: either unknown to all servers, or not accepted by the `beside` directories",
    ),
    defaultedOption(
      "others as asksOthers",
      YES_NO,
      true,
      "whether to try servers other than the listed ones",
    ),
    defaultedOption("deadline", TIME, DEFAULT_DEADLINE_MICROS),
    serversAfter("from", "read"),
  ),
  watch: defineGrammar(
    "a client runs `ciruela watch` until the end of the run",
    client,
    path,
    optionalOption("also", PATH, "also watch this path, and subscribe to it again after each version"),
    serversAfter("from", "watch"),
  ),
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
  ...OPERATOR_VERBS,
};
