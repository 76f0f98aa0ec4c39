/** The verbs that start a client. */
import { CONFIRM_KEYWORDS, type ConfirmRequirement } from "../../../kernel/core/model/confirm-requirement.ts";
import {
  BASIC_OPERATIONS,
  parseOperation,
  printOperation,
  type CommandOperation,
} from "../../model/commands/operations.ts";
import { STAMP_QUALITIES } from "../../world/disk/calls/batch-calls.ts";
import { SECOND } from "../../world/hosts/timeline.ts";
import {
  printedOption,
  flagOption,
  defineGrammar,
  keyword,
  optionalOption,
  type GrammarElement,
  defaultedOption,
  positional,
} from "./line-grammar.ts";
import { ENVIRONMENT, SIGNING_KEYS } from "./operator-verbs.ts";
import {
  booleanWord,
  failSyntax,
  HOST,
  HOSTS,
  listOf,
  oneOf,
  orKeyword,
  PATH,
  SIGNED_TIME,
  TIME,
  integerWord,
  type WordType,
  YES_NO,
} from "./word-parsers.ts";
import { field, sequence, terminal } from "./syntax.ts";

export const DEFAULT_FILE_BYTES_MAX = 20_000;
export const DEFAULT_DEADLINE_MICROS = 30 * SECOND;
export const NODES_MAX = 10_000;
export const CHANGE_DEFAULTS = { bytes: 40, deadline: 120 * SECOND } as const;

export const CACHE_FAULTS = ["flip", "torn", "errors"] as const;

const OPERATION: WordType<CommandOperation> = {
  usage: "OPERATION",
  syntax: oneOf(BASIC_OPERATIONS).syntax,
  parse: (word) => parseOperation(word) ?? failSyntax(`${word} is not an operation`),
  print: printOperation,
};

const CONFIRMATIONS = CONFIRM_KEYWORDS.reduce(
  (base, word) => orKeyword(base, word, word),
  integerWord(1, NODES_MAX) as WordType<ConfirmRequirement>,
);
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
const environment = optionalOption("environment", ENVIRONMENT, "like `--environment`");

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

export const CLIENT_VERBS = {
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
    flagOption(
      "excludes",
      "with `other`: each switch also creates and deletes files that a pattern excludes",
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
    flagOption("large as hasLargeBlocks", "like `--block-size 1MiB`; with `part`, the size of `old` applies"),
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
};
