/**
 * A script is a cluster, and what is done to it and when: what a plan draws, a property generates, shrinking edits and
 * a person reads. Its text is one line a thing; `printScript` and `parseScript` undo each other.
 *
 * Each verb stands once, in the tables below: its type, printer, parser and help (`npm run sim -- verbs`) follow from there.
 * `run/faults.ts` does what it says. Times are whole microseconds.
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

/** `run`: nothing is done, and so long the faults last at least. */
export type Verb = VerbsOf<typeof VERBS> | { readonly kind: "run" };
/** What is done at once. */
export type Deed = VerbsOf<typeof DEEDS>;
export type UploadVerb = Extract<Deed, { kind: "upload" }>;
export type ReadVerb = Extract<Deed, { kind: "read" }>;
export type ConfigVerb = Extract<Verb, { kind: "config" }>;
export type WhenVerb = Extract<Verb, { kind: "when" }>;
export type LinkFields = Omit<Extract<Deed, { kind: "link" }>, "kind" | "from" | "to">;

/** `hooking`: a command of the operator runs. `held`: a version is complete, and waits for its check or for other servers. */
export const WHEN_PHASES = [...PHASES, "running", "hooking", "held"] as const;
export type WhenPhase = (typeof WHEN_PHASES)[number];

export const DEFAULT_BYTES = 20_000;
export const DEFAULT_DEADLINE = 30 * SECOND;
export const NODES_MAX = 10_000;

/** What a server that lies does, each in `adversary.ts`. */
export const LIES = ["blocks", "index", "gossip", "replay", "slow", "silent", "equivocate"] as const;
export type Lie = (typeof LIES)[number];

/** Calls that a script may let fail, and with what. */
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
  shown: "#N",
  parse: (text) =>
    text.startsWith("#") ? whole(0, 1e9).parse(text.slice(1)) : fail(`${text} is no content like #7`),
  print: (content) => `#${content}`,
};
const FILE: Word<string> = {
  shown: "FILE",
  parse(text) {
    try {
      return decodeURIComponent(text);
    } catch {
      return fail(`${text} is no path of a file like sub1/two%20words1`);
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
const machine = usual("machine", HOST, null, "with the machine id that this name has or would have");
const nthFile = always("nth", whole(0, 1e6), 0);

const arrow: Piece<{ from: string; to: string }> = {
  shown: "FROM>TO",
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
  shown: "FROM TO|FROM>TO",
  parse: (words) =>
    words.isNext(/>/)
      ? { ...arrow.parse(words), oneWay: true }
      : { ...from.parse(words), ...to.parse(words), oneWay: false },
  print: (ends) => (ends.oneWay ? arrow.print(ends) : [ends.from, ends.to]),
};

const pairOrAll: Piece<MembersOf<typeof pair> & { only?: undefined }> = {
  shown: `[${pair.shown}]`,
  parse: (words) => (words.done() ? { from: "*", to: "*", oneWay: false } : pair.parse(words)),
  print: (ends) => (ends.from === "*" && ends.to === "*" && !ends.oneWay ? [] : pair.print(ends)),
};

const diskLeft: Piece<{ disk: string; only?: Place }> = {
  shown: "[disk|images|indexes=weak|ordered|kept|empty|old|HOST]",
  about:
    "`empty`: a new disk; `old`: the copy of `save`; HOST: a copy of that server's. With `images` or `indexes` the process is killed, and only this disk is replaced",
  names: ["disk", ...PLACES],
  parse(words) {
    const only = PLACES.find((name) => words.option(name) !== undefined);
    if (["disk", ...PLACES].filter((name) => words.option(name) !== undefined).length > 1)
      fail("a crash has only one of disk=, images= and indexes=");
    const text = words.option(only ?? "disk") ?? "weak";
    const disk = /^[a-z]+\d+$/.test(text)
      ? text
      : oneOf(["weak", "ordered", "kept", "empty", "old"]).parse(text);
    if (only === undefined) return { disk };
    return ["weak", "ordered", "kept"].includes(disk)
      ? fail(`${disk} is what is left of all disks`)
      : { disk, only };
  },
  print: ({ disk, only }) => [`${only ?? "disk"}=${disk}`],
};

const READS = form(
  "without these all of the image. `list`: its index; `blocks`: drawn blocks for so long, as a mount; `servers`: which servers have it; `file`: one file",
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

/** The rest of the line: `to n1 n2`. */
function serversAfter<const Key extends string>(
  key: Key,
  purpose: string,
): Piece<Record<Key, readonly string[]>> {
  return {
    shown: `${key} HOST...`,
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
    "a client uploads a directory; equal numbers are equal contents (`disk/content.ts`)",
    client,
    path,
    word("content", CONTENT, "a content like #7"),
    always("files", whole(0, 1e6), 3),
    usual("bytes", whole(0, 1e9), DEFAULT_BYTES, "the upper bound of a file's size"),
    usual("mode", oneOf(["append", "replace"]), "replace"),
    usual("skew", SIGNED, 0, "how far the client's clock is ahead"),
    usual(
      "clock as frozen",
      either("frozen", "running"),
      false,
      "frozen clients that begin at the same moment sign the same timestamp",
    ),
    usual("key", oneOf(SIGNING_KEYS), "known"),
    usual("old", HOST, null, "it may replace the upload of this client, and nothing else"),
    optional(
      "confirm",
      or(whole(1, NODES_MAX), "all", "all"),
      "so many servers have to say themselves that they hold it",
    ),
    optional("canary", listOf(HOSTS, "/"), "servers that try it first, step by step"),
    flag("look as looks", "it asks its servers what they have there, and signs later than that"),
    flag(
      "cache as caches",
      "it keeps digests on its disk; a later client of this name has that disk, with changed files",
    ),
    optional(
      "other",
      CONTENT,
      "during the scan, its source is switched between this content and that of the upload",
    ),
    optional("switches", whole(1, 1e3), "with `other`: the number of switches, by default 1"),
    optional("every", whole(1, 1e6), "with `other`: disk calls before each switch, by default 10"),
    flag("empty as isEmpty", "its directory has no files, as after a failed build"),
    optional("back", HOST, "it signs the image of this client again, and has neither index nor files"),
    optional(
      "stop as stops",
      HOST,
      "with `back`: it signs for the moment after the upload of this client, and so takes that back",
    ),
    flag("part as isPart", "it has only the blocks that the image of `old` lacks"),
    serversAfter("to", "upload"),
  ),
  read: form(
    "a client reads an image",
    client,
    path,
    wanted,
    usual("signed as isSigned", YES_NO, false, "only an image that a known key has signed"),
    optional(
      "key",
      oneOf(["stranger", "second"]),
      "the only key of its user: no server knows it, or `beside` directories do not take it",
    ),
    usual("others as asksOthers", YES_NO, true, "whether it asks other servers than these"),
    usual("deadline", TIME, DEFAULT_DEADLINE),
    serversAfter("from", "read"),
  ),
  link: form(
    "what happens to datagrams on their way; connections repeat what is lost",
    arrow,
    optional("loss", SHARE),
    optional("burst", TIME, "so long everything is lost after the first loss"),
    optional("dup", SHARE),
    optional("flip", SHARE, "a bit changes in a connection"),
    optional("corrupt", SHARE, "a bit changes in a datagram"),
    optional("mtu", whole(1, 65_535), "datagrams of more bytes vanish"),
    optional("late", TIME, "so late a second copy may be"),
    optional("tail", SHARE, "these take up to `long` more than their delay"),
    optional("long", TIME),
    optional("delay", RANGE),
  ),
  rate: form(
    "bandwidth in kbit/s; 0 is no bound",
    host,
    always("up", whole(0, 1e9), 0),
    always("down", whole(0, 1e9), 0),
  ),
  cut: form("a partition, both ways or one way", pair, optional("only", oneOf(TRAFFIC), "the rest passes")),
  heal: form("a partition ends; without hosts, all do", pairOrAll),
  flap: form(
    "cut and healed in turns, both ways, and healed in the end",
    from,
    to,
    needed(
      "every",
      narrowed(TIME, (every) => (every < MILLISECOND ? `${every}us is below ${MILLISECOND}us` : null)),
    ),
    lasting,
  ),
  split: form(
    "nothing travels between two groups; a host in neither reaches both",
    word("from", HOSTS, "a group like n1,n2"),
    word("to", HOSTS, "a second group"),
  ),
  reset: form("connections break at both ends", from, to),
  halve: form("connections break at the first host, and the second is told nothing", from, to),
  stall: form("the host reads no connection", host, lasting),
  crash: form(
    "a power cut that loses unsynced changes in any order (`weak`) or from some point on (`ordered`); `kept`: a killed process",
    hostOrAll,
    diskLeft,
  ),
  save: form("its disk is copied as it is", host),
  start: form("a process begins", hostOrAll, machine),
  restart: form("the server is told to end, and its supervisor starts it again", host),
  pause: form("the process stands still", host),
  resume: form("the process goes on", host),
  join: form("a new server, or one that has left, with what it had", host, peers, machine),
  leave: form("the server goes, and is in no peer file any more", host),
  peers: form("its peer file names these from now on", host, peers),
  disable: form(
    "a server or client is without these features from its next start on",
    host,
    word("features", orEmpty(IN_ORDER, "none"), "features, or `none`"),
  ),
  clock: form(
    "the wall clock is set, and both clocks run `drift` parts per million fast",
    host,
    always("step", SIGNED, 0),
    always("drift", whole(-500_000, 500_000), 0),
  ),
  fail: form(
    "the next calls of its disk with this name fail",
    host,
    call,
    word("code", oneOf(FAILING_CODES), "a code"),
    always("count", NTH, 1),
  ),
  slow: form("calls of its disk take so many times as long", host, needed("factor", whole(1, 100_000))),
  hang: form("the next call of this name takes so long", host, call, lasting),
  freeze: form("its disk ends no write, and goes on reading", host, lasting),
  lose: form(
    "written data that is not synced never reaches its disk",
    host,
    always("told as isTold", YES_NO, false, "another program syncs that disk, and gets the error"),
  ),
  rot: form("one bit of a file changes on the disk", host, place, nthFile),
  edit: form("another process changes one bit of a file", host, place, nthFile),
  litter: form("a program that has a replaced tree open adds a file to one of its folders", host, nthFile),
  remove: form("another process deletes an image", host, path),
  betray: form("the server lies from now on", host, needed("how", listOf(oneOf(LIES)))),
  keep: form(
    "its keep list names these paths, or cannot be read",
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

/** These words stand in their order, since verbs have options of the same names. */
const trigger: Piece<Trigger> = {
  shown: "[nth=N] [call=CALL:N] [+TIME] VERB ...",
  about: "at the nth entry from now on, after the Nth such call of its disk there, and so much later",
  parse(words) {
    const nth = NTH.parse(words.ifNext(/^nth=/)?.slice("nth=".length) ?? "1");
    const calls = words.ifNext(/^call=/)?.slice("call=".length);
    const [name = "", count = "1", more] = calls?.split(":") ?? [];
    if (more !== undefined) fail(`${calls} is no call like sync:3`);
    return {
      nth,
      call: calls === undefined ? null : { name: CALL.parse(name), nth: NTH.parse(count) },
      delay: TIME.parse(words.ifNext(/^\+/)?.slice(1) ?? "0s"),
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
    "where the configuration of one server differs from the others, from the beginning",
    host,
    append,
    levels,
    usual("keys", listOf(oneOf(SIGNING_KEYS)), null, "the keys that may write there"),
    clean,
    flag("old", "others take it for a server of 0.6.12, which ends at a file name that is not UTF-8"),
    flag("folds", "the file system of its images does not tell `a` from `A`"),
    flag("hooks as isHookless", "it has no commands", "no"),
  ),
  when: form(
    "a verb is done when a server comes to a phase",
    host,
    word("phase", oneOf(WHEN_PHASES), "a phase"),
    trigger,
  ),
};

const KNOBS = form(
  "a bound of `kernel/config.ts`, at all servers",
  ...LIMIT_NAMES.map((name) => optional(name, whole(0, LIMIT_MAX))),
);
const limits: Piece<{ limits?: Knobs }> = {
  ...KNOBS,
  shown: "[BOUND=N]...",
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
  optional("core", HOSTS, "only these are healed in the end, and have to agree"),
  optional(
    "clean",
    CLEAN_RULES,
    "the MIN newest images stay, and up to MAX that are not older than RECENT; `list`: and what a keep list names",
  ),
  optional(
    "beside",
    whole(0, 1_000),
    "more directories, which only master keys may write; every second server has one less",
  ),
  optional(
    "turn",
    narrowed(TIME, (turn, text) =>
      turn >= 1 && turn <= SECOND ? null : `turn=${text} is not from 1us to 1s`,
    ),
    "so often each computer looks what has come",
  ),
  optional("zones", whole(1, NODES_MAX), "servers belong to so many zones in turn"),
  optional("versions", whole(0, 100), "replaced versions of each path that servers keep"),
  optional("upload-rate as uploadRate", whole(1, LIMIT_MAX), "of each server, in bytes a second"),
  optional("download-rate as downloadRate", whole(1, LIMIT_MAX)),
  HOOKS,
  limits,
);

export const DEFAULT_CLUSTER: Cluster = { nodes: 3, levels: 1, append: false, disk: "weak" };

/** What a line does in the end, whenever that is. */
export function deedOf(verb: Verb): Exclude<Verb, WhenVerb> {
  return verb.kind === "when" ? verb.deed : verb;
}

/** The next verb of a line, out of this table. */
export function parseVerb(words: Words, table: Readonly<Record<string, Form<object>>>): Verb {
  const kind = words.take("a verb");
  const found = Object.hasOwn(table, kind) ? table[kind] : undefined;
  if (found !== undefined) return { kind, ...found.parse(words) } as Verb;
  const near = Object.keys(table).find((each) => isNear(kind, each));
  return fail(
    `${kind} is no verb: ${near === undefined ? "the command `verbs` lists them" : `did you mean ${near}?`}`,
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

/** In whole milliseconds, as a story has it. */
export function printAt(micros: number): string {
  return printTime(Math.round(micros / 1000) * 1000);
}
