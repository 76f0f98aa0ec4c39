/**
 * Script verbs for routine events in a server's life, such as configuration changes and a disk filling up.
 * `runner/faults/operator-actions.ts` implements them.
 */
import { SECURITY_MODES } from "../../../kernel/boundary/security-mode.ts";
import {
  withValidation,
  flagOption,
  defineGrammar,
  keyword,
  requiredOption,
  optionalOption,
  type GrammarElement,
  defaultedOption,
  type VerbsOf,
  positional,
} from "./line-grammar.ts";
import {
  failSyntax,
  HOST,
  HOSTS,
  listOf,
  oneOf,
  orKeyword,
  parseTime,
  PATH,
  HOST_PATTERN,
  matchingWord,
  TIME,
  integerWord,
  YES_NO,
} from "./word-parsers.ts";
import { choice, sequence } from "./syntax.ts";
import { UNIT_KINDS } from "./unit-rules.ts";
import { AUTO_CLEAN_RULES } from "./retention-rules.ts";

/** The two disks of a server: `images` holds images and stages, and `indexes` holds the database. */
export const DISK_LOCATIONS = ["images", "indexes"] as const;
export type DiskLocation = (typeof DISK_LOCATIONS)[number];

/** The signing keys of clients. By default, `known` and `second` may upload everywhere, and `stranger` nowhere. */
export const SIGNING_KEYS = ["known", "second", "stranger"] as const;
export type SigningKey = (typeof SIGNING_KEYS)[number];

export const ENVIRONMENT = oneOf(["production", "staging"]);
/** The options of `server.yaml` that concern records and file times. */
export const POLICY_OPTIONS = [
  optionalOption("signatures as requiredSignatures", integerWord(1, 3), "like `required-signatures`"),
  optionalOption("environment", ENVIRONMENT),
  optionalOption("delete as allowDelete", YES_NO, "like `allow-delete`"),
  optionalOption("log as keepLog", integerWord(1, 50_000), "like `keep-log`"),
  optionalOption("mtime-step as mtimeStep", oneOf(["1s", "1ms"]), "like `mtime-step`"),
] as const;

/**
 * Whether servers accept a signing key. A number is the key's expiry time, in microseconds since the start of the run.
 */
export type KeyValidity = "yes" | "no" | "retired" | number;

/** How a host name resolves: to the server's address, to an IPv6 address as well, or to nothing. */
const NAME_RESOLUTIONS = ["one", "both", "none"] as const;
export type NameResolution = (typeof NAME_RESOLUTIONS)[number];

export const hostArg = positional("host", HOST, "a host");
export const hostOrAllArg = positional("host", HOST_PATTERN, "a host");
export const locationArg = positional("place", oneOf(DISK_LOCATIONS), "a location");
export const durationOption = requiredOption("for as lasting", TIME);
/** Options that override a directory's configuration. Null keeps the current value, or the cluster's default. */
export const appendOption = defaultedOption("append", YES_NO, null);
export const levelsOption = defaultedOption("levels", integerWord(1, 16), null);
export const cleanOption = defaultedOption("clean", orKeyword(AUTO_CLEAN_RULES, "no", "no"), null);

const keyValidityArg: GrammarElement<{ key: SigningKey; term: KeyValidity }> = {
  usage: "KEY=yes|no|retired|TIME",
  syntax: sequence(choice(...SIGNING_KEYS), "=", choice("yes", "no", "retired", TIME.syntax)),
  parse(words) {
    const [key = "", term = "", extra] = words.take("a key like second=no").split("=");
    if (extra !== undefined) return failSyntax("a key can have only one expiry");
    return {
      key: oneOf(SIGNING_KEYS).parse(key),
      term: parseTime(term) ?? oneOf(["yes", "no", "retired"]).parse(term),
    };
  },
  print: ({ key, term }) => [`${key}=${typeof term === "number" ? TIME.print(term) : term}`],
};

const nameResolutionArg: GrammarElement<{ name: string; leads: NameResolution }> = {
  usage: "HOST=one|both|none",
  syntax: sequence(HOST.syntax, "=", choice(...NAME_RESOLUTIONS)),
  parse(words) {
    const [name = "", leads = ""] = words.take("a name like n2=both").split("=");
    return { name: HOST.parse(name), leads: oneOf(NAME_RESOLUTIONS).parse(leads) };
  },
  print: ({ name, leads }) => [`${name}=${leads}`],
};

export const OPERATOR_VERBS = {
  reload: defineGrammar(
    "reloads the server's configuration with these changes",
    hostArg,
    defaultedOption("directory", YES_NO, null, "whether the base directory is configured"),
    appendOption,
    levelsOption,
    cleanOption,
    optionalOption("hooks", YES_NO, "whether the server runs the cluster's hooks"),
    optionalOption("versions", integerWord(0, 100), "number of previous versions retained per path"),
    optionalOption(
      "readers",
      YES_NO,
      "whether users of a closed cluster may read the directory; they can still upload",
    ),
    optionalOption("voters", HOSTS, "the pinned voters"),
    optionalOption(
      "force-voters as forceVoters",
      integerWord(1, 1e6),
      "the epoch to replace without a majority",
    ),
    optionalOption("voter-count as voterCount", integerWord(0, 9), "the size up to which the list grows"),
    ...POLICY_OPTIONS,
    flagOption("moved as isMoved", "the base directory moves to another location, with its images"),
    flagOption("broken as isBroken", "the configuration is unreadable, so the server keeps the previous one"),
  ),
  keys: defineGrammar(
    "adds, removes, retires or sets the expiry of a deploy key; `*` includes servers that join later",
    hostOrAllArg,
    keyValidityArg,
  ),
  applied: defineGrammar(
    "`ciruela setup` records a configuration on the server; generation 0 deletes the record",
    hostArg,
    requiredOption("generation", integerWord(0, 9)),
    flagOption("forked as isForked", "the configuration has another digest"),
  ),
  put: defineGrammar(
    "another program creates a directory at an image's path",
    hostArg,
    keyword("images", "a path is valid only with `images`"),
    positional("path", PATH, "a path"),
  ),
  mount: defineGrammar(
    "an operator mounts a volume on a directory or file of an image, or of a hidden tree; a power cut unmounts it",
    hostArg,
    positional("tree", oneOf(["visible", "hidden"]), "a kind of tree"),
    requiredOption("nth", integerWord(0, 1e6)),
    flagOption("bind as isBind", "a bind mount, with the same device number as the disk"),
    flagOption("readonly as isReadOnly", "the volume is read-only"),
  ),
  unmount: defineGrammar("unmounts all of the server's volumes", hostArg),
  space: defineGrammar(
    "sets the free MiB on a 100 GiB disk; `indexes` is the database disk",
    hostArg,
    locationArg,
    requiredOption("free", integerWord(0, 100_000)),
  ),
  systemctl: defineGrammar(
    "an operator stops one of the cluster's `units`, or resets and starts it",
    hostArg,
    positional("command", oneOf(["start", "stop"]), "a command"),
    positional("unit", oneOf(UNIT_KINDS), "a unit"),
  ),
  look: defineGrammar("an operator reads the server's status endpoints", hostArg),
  record: defineGrammar("records the server's next steps and checks that a replay reproduces them", hostArg),
  speak: defineGrammar(
    "the server sends datagrams from another of its addresses; 0 is the listed address",
    hostArg,
    requiredOption("from as address", integerWord(0, 9)),
  ),
  names: defineGrammar(
    "a name in the peer file resolves to the server, to an IPv6 address as well, or to nothing",
    hostArg,
    nameResolutionArg,
  ),
  secure: withValidation(
    defineGrammar(
      "sets the security mode and cluster keys; a line without a time applies before any server starts",
      hostOrAllArg,
      positional("mode", oneOf(SECURITY_MODES), "a mode"),
      defaultedOption(
        "keys",
        listOf(matchingWord("key", /^K\d$/, "key like K1")),
        [],
        "all keys are accepted, and the first one encrypts",
      ),
    ),
    ({ mode, keys }) =>
      (mode === "open") === (keys.length === 0) ? null : "mixed and closed require keys, and open takes none",
  ),
  deceive: defineGrammar(
    "another host records the server's datagrams and replays them with changes",
    hostArg,
    durationOption,
  ),
};

export type OperatorVerb = VerbsOf<typeof OPERATOR_VERBS>;
export type SecureVerb = Extract<OperatorVerb, { kind: "secure" }>;

export function isOperatorVerb(verb: { readonly kind: string }): verb is OperatorVerb {
  return Object.hasOwn(OPERATOR_VERBS, verb.kind);
}
