/**
 * The script language. A script describes a cluster and a list of timed actions, one per line. Scenario generators and
 * property tests produce scripts, the shrinker edits them, and people read them. `printScript` and `parseScript` are
 * inverses.
 *
 * Each verb is declared once, in the tables below, from which its type, parser, printer and help
 * (`npm run sim -- verbs`) are derived. `run/faults.ts` implements the verbs. Times are whole microseconds.
 *
 * The field names of scripts and verbs are visible to user-defined protocols (`--cast`), so they must not change. In
 * these names, "deed" means an action.
 */
import type { FsCall, FsCode } from "../../kernel/storage/call.ts";
import { FEATURES, type Features } from "../../kernel/features/feature.ts";
import type { CrashModel } from "../disk/disk.ts";
import { TRAFFIC } from "../network/network.ts";
import { type Knobs, LIMIT_MAX, LIMIT_NAMES } from "../plan/knobs.ts";
import { MILLISECOND, SECOND } from "../world/timeline.ts";
import {
  always,
  flag,
  type Form,
  form,
  literal,
  type MembersOf,
  needed,
  optional,
  type Piece,
  usual,
  type VerbsOf,
  word,
} from "./form.ts";
import { HOOKS } from "./hook-rules.ts";
import { KEEP_FORMS } from "./keep-lists.ts";
import {
  append,
  clean,
  host,
  hostOrAll,
  lasting,
  levels,
  LIFE,
  type Place,
  place,
  PLACES,
  SIGNING_KEYS,
} from "./life.ts";
import {
  either,
  fail,
  HOST,
  HOSTS,
  listOf,
  narrowed,
  oneOf,
  or,
  orEmpty,
  PATH,
  PATTERN,
  RANGE,
  SHARE,
  SIGNED,
  TIME,
  whole,
  type Word,
  type Words,
  YES_NO,
} from "./parse-words.ts";
import { PHASES } from "./phases.ts";
import { isNear } from "./near.ts";
import { printTime } from "./print-time.ts";
import { CLEAN_RULES } from "./retention-rules.ts";

export type Script = { readonly seed: number; readonly cluster: Cluster; readonly lines: readonly Line[] };
export type Cluster = MembersOf<typeof CLUSTER>;
export type Line = { readonly at: number; readonly verb: Verb };

/** The verb of a script line. `run` does nothing, but keeps faults active at least until its time. */
export type Verb = VerbsOf<typeof VERBS> | { readonly kind: "run" };
/** An action that takes effect immediately, unlike `when` and `config`. */
export type Deed = VerbsOf<typeof DEEDS>;
export type UploadVerb = Extract<Deed, { kind: "upload" }>;
export type ReadVerb = Extract<Deed, { kind: "read" }>;
export type ConfigVerb = Extract<Verb, { kind: "config" }>;
export type WhenVerb = Extract<Verb, { kind: "when" }>;
export type LinkFields = Omit<Extract<Deed, { kind: "link" }>, "kind" | "from" | "to">;

/**
 * The phases that `when` accepts. In `hooking`, a hook is running. In `held`, a complete version awaits its check hook
 * or other servers.
 */
export const WHEN_PHASES = [...PHASES, "running", "hooking", "held"] as const;
export type WhenPhase = (typeof WHEN_PHASES)[number];

export const DEFAULT_BYTES = 20_000;
export const DEFAULT_DEADLINE = 30 * SECOND;
export const NODES_MAX = 10_000;

/** The ways in which a Byzantine server can misbehave. `adversary.ts` implements them. */
export const LIES = ["blocks", "index", "gossip", "replay", "slow", "silent", "equivocate"] as const;
export type Lie = (typeof LIES)[number];

/** The file-system calls that the `fail` verb can target, followed by the error codes that it can inject. */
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

const NTH = whole(1, 1e6);
const CALL = or(oneOf(FAILING_CALLS, "CALL"), "*", "*");
const FEATURE_LIST = listOf(oneOf(FEATURES, "FEATURE"));
const IN_ORDER: Word<Features> = {
  ...FEATURE_LIST,
  parse: (text) => FEATURES.filter((each) => FEATURE_LIST.parse(text).includes(each)),
};
const CONTENT: Word<number> = {
  usage: "#N",
  parse: (text) =>
    text.startsWith("#")
      ? whole(0, 1e9).parse(text.slice(1))
      : fail(`${text} is not a content number like #7`),
  print: (content) => `#${content}`,
};
const FILE: Word<string> = {
  usage: "FILE",
  parse(text) {
    try {
      return decodeURIComponent(text);
    } catch {
      return fail(`${text} is not a file path like sub1/two%20words1`);
    }
  },
  print: (file) => encodeURIComponent(file).replaceAll("%2F", "/"),
};

const client = word("client", HOST, "a client");
const path = word("path", PATH, "a path");
const call = word("call", CALL, "a call");
const from = word("from", PATTERN, "a host");
const to = word("to", PATTERN, "a second host");
const peers = needed("peers", HOSTS);
const machine = usual("machine", HOST, null, "start with the machine ID of this host name");
const nthFile = always("nth", whole(0, 1e6), 0);

const arrow: Piece<{ from: string; to: string }> = {
  usage: "FROM>TO",
  parse(words) {
    const text = words.take("FROM>TO");
    const [first, second, more] = text.split(">");
    if (first === undefined || second === undefined || more !== undefined)
      return fail(`${text} is not FROM>TO`);
    return { from: PATTERN.parse(first), to: PATTERN.parse(second) };
  },
  print: (ends) => [`${ends.from}>${ends.to}`],
};

const pair: Piece<{ from: string; to: string; oneWay: boolean }> = {
  usage: "FROM TO|FROM>TO",
  parse: (words) =>
    words.isNext(/>/)
      ? { ...arrow.parse(words), oneWay: true }
      : { ...from.parse(words), ...to.parse(words), oneWay: false },
  print: (ends) => (ends.oneWay ? arrow.print(ends) : [ends.from, ends.to]),
};

const pairOrAll: Piece<MembersOf<typeof pair> & { only?: undefined }> = {
  usage: `[${pair.usage}]`,
  parse: (words) => (words.done() ? { from: "*", to: "*", oneWay: false } : pair.parse(words)),
  print: (ends) => (ends.from === "*" && ends.to === "*" && !ends.oneWay ? [] : pair.print(ends)),
};

const diskLeft: Piece<{ disk: string; only?: Place }> = {
  usage: "[disk|images|indexes=weak|ordered|kept|empty|old|HOST]",
  about:
    "`empty`: a new disk; `old`: the copy made by `save`; HOST: a copy of that server's disk. With `images` or `indexes`, the process is killed and only that disk is replaced",
  names: ["disk", ...PLACES],
  parse(words) {
    const only = PLACES.find((name) => words.option(name) !== undefined);
    if (["disk", ...PLACES].filter((name) => words.option(name) !== undefined).length > 1)
      fail("crash takes only one of disk=, images= and indexes=");
    const text = words.option(only ?? "disk") ?? "weak";
    const disk = /^[a-z]+\d+$/.test(text)
      ? text
      : oneOf(["weak", "ordered", "kept", "empty", "old"]).parse(text);
    if (only === undefined) return { disk };
    return ["weak", "ordered", "kept"].includes(disk)
      ? fail(`${disk} applies to all disks, so use it with disk=`)
      : { disk, only };
  },
  print: ({ disk, only }) => [`${only ?? "disk"}=${disk}`],
};

const READS = form(
  "the default is the whole image. `list`: the index; `blocks`: random blocks for this long, like a mount; `servers`: which servers have it; `file`: one file",
  flag("list", ""),
  optional("blocks as lasts", TIME),
  flag("servers", ""),
  optional("file", FILE),
);
const wanted: Piece<{
  wanted: "tree" | "names" | "blocks" | "servers" | { readonly file: string };
  lasts?: number;
}> = {
  ...READS,
  parse(words) {
    const { list, servers, file, ...rest } = READS.parse(words);
    const all = rest.lasts !== undefined ? "blocks" : list ? "names" : servers ? "servers" : "tree";
    return { wanted: file === undefined ? all : { file }, ...rest };
  },
  print: ({ wanted: what, ...rest }) =>
    READS.print({
      ...rest,
      ...(typeof what === "object"
        ? what
        : what === "names"
          ? { list: true }
          : what === "servers"
            ? { servers: true }
            : {}),
    }),
};

/** Defines a trailing list of servers after a keyword, such as `to n1 n2`. */
function serversAfter<const Key extends string>(
  key: Key,
  purpose: string,
): Piece<Record<Key, readonly string[]>> {
  return {
    usage: `${key} HOST...`,
    parse(words) {
      literal(key, `\`${key}\` and its servers are missing`).parse(words);
      const named: readonly string[] = words.rest().map(HOST.parse);
      if (named.length === 0) fail(`a server to ${purpose} ${key} is missing`);
      return { [key]: named } as Record<Key, readonly string[]>;
    },
    print: (members) => [key, ...members[key]],
  };
}

const DEEDS = {
  upload: form(
    "a client uploads a directory; the same number always gives the same content (sim/disk/content.ts)",
    client,
    path,
    word("content", CONTENT, "a content number like #7"),
    always("files", whole(0, 1e6), 3),
    usual("bytes", whole(0, 1e9), DEFAULT_BYTES, "maximum file size"),
    usual("mode", oneOf(["append", "replace"]), "replace"),
    usual("skew", SIGNED, 0, "how far the client's clock is ahead"),
    usual(
      "clock as frozen",
      either("frozen", "running"),
      false,
      "frozen clients that start at the same time sign the same timestamp",
    ),
    usual("key", oneOf(SIGNING_KEYS), "known"),
    usual("old", HOST, null, "conditional replace: succeeds only if the path holds this client's upload"),
    optional(
      "confirm",
      or(whole(1, NODES_MAX), "all", "all"),
      "number of servers that must confirm the image",
    ),
    optional("canary", listOf(HOSTS, "/"), "canary servers, in steps"),
    flag("look as looks", "query the servers first, and sign later than their current version"),
    flag(
      "cache as caches",
      "cache file digests; a later client with this name reuses the disk, with changed files",
    ),
    optional(
      "other",
      CONTENT,
      "switch the source between this content and the uploaded content during the scan",
    ),
    optional("switches", whole(1, 1e3), "with `other`: the number of switches, by default 1"),
    optional("every", whole(1, 1e6), "with `other`: disk calls before each switch, by default 10"),
    flag("empty as isEmpty", "the source directory is empty, as after a failed build"),
    optional("back", HOST, "rollback: re-sign this client's image, without its index or files"),
    optional(
      "stop as stops",
      HOST,
      "with `back`: cancel this client's upload by signing just after its timestamp",
    ),
    flag("part as isPart", "the client has only the blocks that are missing from the image of `old`"),
    serversAfter("to", "upload"),
  ),
  read: form(
    "a client reads an image",
    client,
    path,
    wanted,
    usual("signed as isSigned", YES_NO, false, "accept only an image signed by a known key"),
    optional(
      "key",
      oneOf(["stranger", "second"]),
      "the user's only key: either unknown to all servers, or not accepted by the `beside` directories",
    ),
    usual("others as asksOthers", YES_NO, true, "whether to try servers other than the listed ones"),
    usual("deadline", TIME, DEFAULT_DEADLINE),
    serversAfter("from", "read"),
  ),
  link: form(
    "injects datagram faults on a link; connections retransmit lost data",
    arrow,
    optional("loss", SHARE),
    optional("burst", TIME, "after a loss, drop everything for this long"),
    optional("dup", SHARE),
    optional("flip", SHARE, "flip a bit in a connection"),
    optional("corrupt", SHARE, "flip a bit in a datagram"),
    optional("mtu", whole(1, 65_535), "drop datagrams larger than this"),
    optional("late", TIME, "maximum delay of a duplicate"),
    optional("tail", SHARE, "fraction of messages that are delayed by up to `long` more"),
    optional("long", TIME),
    optional("delay", RANGE),
  ),
  rate: form(
    "sets the bandwidth in kbit/s; 0 means unlimited",
    host,
    always("up", whole(0, 1e9), 0),
    always("down", whole(0, 1e9), 0),
  ),
  cut: form(
    "partitions two hosts, in both directions or in one",
    pair,
    optional("only", oneOf(TRAFFIC), "block only this kind of traffic"),
  ),
  heal: form("ends a partition; without hosts, ends all partitions", pairOrAll),
  flap: form(
    "repeatedly cuts and heals a link in both directions, and leaves it healed",
    from,
    to,
    needed(
      "every",
      narrowed(TIME, (every) => (every < MILLISECOND ? `${every}us is below ${MILLISECOND}us` : null)),
    ),
    lasting,
  ),
  split: form(
    "partitions two groups; a host in neither group reaches both",
    word("from", HOSTS, "a group like n1,n2"),
    word("to", HOSTS, "a second group"),
  ),
  reset: form("resets the connections at both ends", from, to),
  halve: form("closes the connections at the first host only, leaving them half-open", from, to),
  stall: form("the host stops reading from its connections", host, lasting),
  crash: form(
    "a power cut that loses unsynced changes in any order (`weak`) or from some point on (`ordered`); `kept`: a killed process",
    hostOrAll,
    diskLeft,
  ),
  save: form("takes a snapshot of the server's disk", host),
  start: form("starts the server process", hostOrAll, machine),
  restart: form("stops the server cleanly and starts it again", host),
  pause: form("suspends the process", host),
  resume: form("resumes the process", host),
  join: form("adds a new server, or brings back a server that left, with its data", host, peers, machine),
  leave: form("stops the server and removes it from every peer file", host),
  peers: form("replaces the server's peer file", host, peers),
  disable: form(
    "disables these features on a server or client from its next start",
    host,
    word("features", orEmpty(IN_ORDER, "none"), "features, or `none`"),
  ),
  clock: form(
    "steps the wall clock, and makes both clocks run `drift` parts per million fast",
    host,
    always("step", SIGNED, 0),
    always("drift", whole(-500_000, 500_000), 0),
  ),
  fail: form(
    "makes the next disk calls of this kind fail",
    host,
    call,
    word("code", oneOf(FAILING_CODES), "an error code"),
    always("count", NTH, 1),
  ),
  slow: form("slows down disk calls by this factor", host, needed("factor", whole(1, 100_000))),
  hang: form("makes the next disk call of this kind take this long", host, call, lasting),
  freeze: form("blocks all disk writes; reads continue", host, lasting),
  lose: form(
    "discards written data that has not been synced",
    host,
    always("told as isTold", YES_NO, false, "another program syncs the disk and consumes the error"),
  ),
  rot: form("flips one bit of a file on the disk (bit rot)", host, place, nthFile),
  edit: form("another process changes one bit of a file", host, place, nthFile),
  litter: form(
    "a program that has a replaced tree open adds a file to one of its directories",
    host,
    nthFile,
  ),
  remove: form("another process deletes an image", host, path),
  betray: form(
    "makes the server Byzantine: from now on it sends false data",
    host,
    needed("how", listOf(oneOf(LIES))),
  ),
  keep: form(
    "sets the server's keep list to these paths, or makes it unreadable",
    hostOrAll,
    word("paths", or(orEmpty(listOf(PATH), "none"), "broken", null), "paths, `none` or `broken`"),
    usual("as as form", oneOf(KEEP_FORMS), "names"),
  ),
  ...LIFE,
};

type Trigger = {
  nth: number;
  call: { readonly name: ReturnType<typeof CALL.parse>; readonly nth: number } | null;
  delay: number;
  deed: Deed;
};

/**
 * The trigger and action of a `when` line. These options are positional, because the action may have options with the
 * same names.
 */
const trigger: Piece<Trigger> = {
  usage: "[nth=N] [call=CALL:N] [+TIME] VERB ...",
  about: "the nth time the phase is entered from now, after the Nth such disk call in it, plus this delay",
  parse(words) {
    const nth = NTH.parse(words.takeIf(/^nth=/)?.slice("nth=".length) ?? "1");
    const calls = words.takeIf(/^call=/)?.slice("call=".length);
    const [name = "", count = "1", more] = calls?.split(":") ?? [];
    if (more !== undefined) fail(`${calls} is not a call like sync:3`);
    return {
      nth,
      call: calls === undefined ? null : { name: CALL.parse(name), nth: NTH.parse(count) },
      delay: TIME.parse(words.takeIf(/^\+/)?.slice(1) ?? "0s"),
      deed: parseVerb(words, DEEDS) as Deed,
    };
  },
  print: ({ nth, call: after, delay, deed }) => [
    ...(nth === 1 ? [] : [`nth=${nth}`]),
    ...(after === null ? [] : [`call=${after.name}:${after.nth}`]),
    ...(delay === 0 ? [] : [SIGNED.print(delay)]),
    printVerb(deed),
  ],
};

export const VERBS = {
  ...DEEDS,
  config: form(
    "overrides the configuration of one server from the start",
    host,
    append,
    levels,
    usual("keys", listOf(oneOf(SIGNING_KEYS)), null, "the keys that may upload to this server"),
    clean,
    flag("old", "peers treat it as a 0.6.12 server, which crashes on a file name that is not UTF-8"),
    flag("folds", "its image file system is case-insensitive"),
    flag("hooks as isHookless", "the server has no hooks", "no"),
  ),
  when: form(
    "runs a verb when a server enters a phase",
    host,
    word("phase", oneOf(WHEN_PHASES), "a phase"),
    trigger,
  ),
};

const KNOBS = form(
  "a limit from `kernel/config.ts`, for all servers",
  ...LIMIT_NAMES.map((name) => optional(name, whole(0, LIMIT_MAX))),
);
const limits: Piece<{ limits?: Knobs }> = {
  ...KNOBS,
  usage: "[BOUND=N]...",
  parse(words) {
    const found = KNOBS.parse(words);
    return Object.keys(found).length === 0 ? {} : { limits: found };
  },
  print: (members) => KNOBS.print(members.limits ?? {}),
};

export const CLUSTER = form(
  "servers n1 to nN, which list each other as peers",
  word("nodes", whole(1, NODES_MAX), "a number of servers"),
  always("levels", whole(1, 16), 1),
  always("append", YES_NO, false),
  always("disk", oneOf<CrashModel>(["weak", "ordered"]), "weak"),
  optional("core", HOSTS, "only these servers recover at the end and must converge"),
  optional(
    "clean",
    CLEAN_RULES,
    "keep the MIN newest images, and up to MAX that are newer than RECENT; `list` also keeps those in the keep list",
  ),
  optional(
    "beside",
    whole(0, 1_000),
    "extra base directories that only master keys may write; every second server has one fewer",
  ),
  optional(
    "turn",
    narrowed(TIME, (turn, text) =>
      turn >= 1 && turn <= SECOND ? null : `turn=${text} is not from 1us to 1s`,
    ),
    "interval at which each host processes its input",
  ),
  optional("zones", whole(1, NODES_MAX), "assign servers to this many zones, round-robin"),
  optional("versions", whole(0, 100), "number of previous versions retained per path"),
  optional("upload-rate as uploadRate", whole(1, LIMIT_MAX), "limit per server, in bytes per second"),
  optional("download-rate as downloadRate", whole(1, LIMIT_MAX)),
  HOOKS,
  limits,
);

export const DEFAULT_CLUSTER: Cluster = { nodes: 3, levels: 1, append: false, disk: "weak" };

/** Returns the action of a line: the triggered action for `when`, and otherwise the verb itself. */
export function deedOf(verb: Verb): Exclude<Verb, WhenVerb> {
  return verb.kind === "when" ? verb.deed : verb;
}

/** Parses the next verb and its arguments, using the grammars in `table`. */
export function parseVerb(words: Words, table: Readonly<Record<string, Form<object>>>): Verb {
  const kind = words.take("a verb");
  const found = Object.hasOwn(table, kind) ? table[kind] : undefined;
  if (found !== undefined) return { kind, ...found.parse(words) } as Verb;
  const near = Object.keys(table).find((each) => isNear(kind, each));
  return fail(
    `${kind} is not a verb: ${near === undefined ? "the command `verbs` lists them" : `did you mean ${near}?`}`,
  );
}

export function printScript({ seed, cluster, lines }: Script): string {
  const head = [`seed ${seed}`, `cluster ${CLUSTER.print(cluster).join(" ")}`];
  return `${[...head, ...lines.map(printLine)].join("\n")}\n`;
}

export function printLine({ at, verb }: Line): string {
  if (verb.kind === "run") return `run until ${printTime(at)}`;
  return at === 0 ? printVerb(verb) : `at ${printTime(at)} ${printVerb(verb)}`;
}

export function printVerb(verb: Verb): string {
  return verb.kind === "run"
    ? "run"
    : [verb.kind, ...(VERBS[verb.kind] as Form<object>).print(verb)].join(" ");
}

/** Formats a time rounded to whole milliseconds, as causal traces show it. */
export function printAt(micros: number): string {
  return printTime(Math.round(micros / 1000) * 1000);
}
