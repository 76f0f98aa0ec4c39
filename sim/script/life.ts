/**
 * Script verbs for routine events in a server's life, such as configuration changes and a disk filling up.
 * `operator.ts` implements them.
 */
import { SECURITY_MODES } from "../../kernel/security.ts";
import {
  checked,
  flag,
  form,
  literal,
  needed,
  optional,
  type Piece,
  usual,
  type VerbsOf,
  word,
} from "./form.ts";
import {
  fail,
  HOST,
  listOf,
  oneOf,
  or,
  parseTime,
  PATH,
  PATTERN,
  shaped,
  TIME,
  whole,
  YES_NO,
} from "./parse-words.ts";
import { CLEAN_RULES } from "./retention-rules.ts";

/** The two disks of a server: `images` holds images and stages, and `indexes` holds the database. */
export const PLACES = ["images", "indexes"] as const;
export type Place = (typeof PLACES)[number];

/** The signing keys of clients. By default, `known` and `second` may upload everywhere, and `stranger` nowhere. */
export const SIGNING_KEYS = ["known", "second", "stranger"] as const;
export type SigningKey = (typeof SIGNING_KEYS)[number];

/** The validity of a key. A number is its expiry time, in microseconds since the start of the run. */
export type KeyTerm = "yes" | "no" | "retired" | number;

/** How a host name resolves: to the server's address, to an IPv6 address as well, or to nothing. */
const LEADS = ["one", "both", "none"] as const;
export type Leads = (typeof LEADS)[number];

export const host = word("host", HOST, "a host");
export const hostOrAll = word("host", PATTERN, "a host");
export const place = word("place", oneOf(PLACES), "a location");
export const lasting = needed("for as lasting", TIME);
/** Options that override a directory's configuration. Null keeps the current value, or the cluster's default. */
export const append = usual("append", YES_NO, null);
export const levels = usual("levels", whole(1, 16), null);
export const clean = usual("clean", or(CLEAN_RULES, "no", "no"), null);

const keyTerm: Piece<{ key: SigningKey; term: KeyTerm }> = {
  usage: "KEY=yes|no|retired|TIME",
  parse(words) {
    const [key = "", term = "", more] = words.take("a key like second=no").split("=");
    if (more !== undefined) return fail("a key can have only one expiry");
    return {
      key: oneOf(SIGNING_KEYS).parse(key),
      term: parseTime(term) ?? oneOf(["yes", "no", "retired"]).parse(term),
    };
  },
  print: ({ key, term }) => [`${key}=${typeof term === "number" ? TIME.print(term) : term}`],
};

const nameLeads: Piece<{ name: string; leads: Leads }> = {
  usage: "HOST=one|both|none",
  parse(words) {
    const [name = "", leads = ""] = words.take("a name like n2=both").split("=");
    return { name: HOST.parse(name), leads: oneOf(LEADS).parse(leads) };
  },
  print: ({ name, leads }) => [`${name}=${leads}`],
};

export const LIFE = {
  reload: form(
    "reloads the server's configuration with these changes",
    host,
    usual("directory", YES_NO, null, "whether the base directory is configured"),
    append,
    levels,
    clean,
    optional("hooks", YES_NO, "whether the server runs the cluster's hooks"),
    optional("versions", whole(0, 100), "number of previous versions retained per path"),
    optional(
      "readers",
      YES_NO,
      "whether users of a closed cluster may read the directory; they can still upload",
    ),
    flag("moved as isMoved", "the base directory moves to another location, with its images"),
    flag("broken as isBroken", "the configuration is unreadable, so the server keeps the previous one"),
  ),
  keys: form(
    "adds, removes, retires or sets the expiry of a deploy key; `*` includes servers that join later",
    hostOrAll,
    keyTerm,
  ),
  put: form(
    "another program creates a directory at an image's path",
    host,
    literal("images", "a path is valid only with `images`"),
    word("path", PATH, "a path"),
  ),
  mount: form(
    "an operator mounts a volume on a directory or file of an image, or of a hidden tree; a power cut unmounts it",
    host,
    word("tree", oneOf(["visible", "hidden"]), "a kind of tree"),
    needed("nth", whole(0, 1e6)),
    flag("bind as isBind", "a bind mount, with the same device number as the disk"),
    flag("readonly as isReadOnly", "the volume is read-only"),
  ),
  unmount: form("unmounts all of the server's volumes", host),
  space: form(
    "sets the free MiB on a 100 GiB disk; `indexes` is the database disk",
    host,
    place,
    needed("free", whole(0, 100_000)),
  ),
  look: form("an operator reads the server's status endpoints", host),
  record: form("records the server's next steps and checks that a replay reproduces them", host),
  speak: form(
    "the server sends datagrams from another of its addresses; 0 is the listed address",
    host,
    needed("from as address", whole(0, 9)),
  ),
  names: form(
    "a name in the peer file resolves to the server, to an IPv6 address as well, or to nothing",
    host,
    nameLeads,
  ),
  secure: checked(
    form(
      "sets the security mode and cluster keys; a line without a time applies before any server starts",
      hostOrAll,
      word("mode", oneOf(SECURITY_MODES), "a mode"),
      usual(
        "keys",
        listOf(shaped("KEY", /^K\d$/, "key like K1")),
        [],
        "all keys are accepted, and the first one encrypts",
      ),
      flag("follows", "a new server with no configured mode, which adopts the mode of its peers"),
    ),
    ({ mode, keys, follows }) => {
      if ((mode === "open") !== (keys.length === 0))
        return "mixed and closed require keys, and open takes none";
      return follows === true && mode !== "mixed" ? "follows= requires the mode mixed" : null;
    },
  ),
  deceive: form("another host records the server's datagrams and replays them with changes", host, lasting),
};

export type LifeVerb = VerbsOf<typeof LIFE>;
export type SecureVerb = Extract<LifeVerb, { kind: "secure" }>;

export function isLifeVerb(verb: { readonly kind: string }): verb is LifeVerb {
  return Object.hasOwn(LIFE, verb.kind);
}
