/** The verbs of what a server lives through while it runs: its operator changes its files, and its disk fills up. `operator.ts` does them. */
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

/** Where files are: those of images and stages, or those of the database. */
export const PLACES = ["images", "indexes"] as const;
export type Place = (typeof PLACES)[number];

/** `known` and `second` may write wherever nothing says otherwise, `stranger` nowhere. */
export const SIGNING_KEYS = ["known", "second", "stranger"] as const;
export type SigningKey = (typeof SIGNING_KEYS)[number];

/** What becomes of a key: a number is the time of its end, in microseconds of the run. */
export type KeyTerm = "yes" | "no" | "retired" | number;

/** To the address of that server, to one of IPv6 as well, or to none. */
const LEADS = ["one", "both", "none"] as const;
export type Leads = (typeof LEADS)[number];

export const host = word("host", HOST, "a host");
export const hostOrAll = word("host", PATTERN, "a host");
export const place = word("place", oneOf(PLACES), "a place");
export const lasting = needed("for as lasting", TIME);
/** Of a directory; null: as it is, or as at all other servers. */
export const append = usual("append", YES_NO, null);
export const levels = usual("levels", whole(1, 16), null);
export const clean = usual("clean", or(CLEAN_RULES, "no", "no"), null);

const keyTerm: Piece<{ key: SigningKey; term: KeyTerm }> = {
  shown: "KEY=yes|no|retired|TIME",
  parse(words) {
    const [key = "", term = "", more] = words.take("a key like second=no").split("=");
    if (more !== undefined) return fail("a key has one end");
    return {
      key: oneOf(SIGNING_KEYS).parse(key),
      term: parseTime(term) ?? oneOf(["yes", "no", "retired"]).parse(term),
    };
  },
  print: ({ key, term }) => [`${key}=${typeof term === "number" ? TIME.print(term) : term}`],
};

const nameLeads: Piece<{ name: string; leads: Leads }> = {
  shown: "HOST=one|both|none",
  parse(words) {
    const [name = "", leads = ""] = words.take("a name like n2=both").split("=");
    return { name: HOST.parse(name), leads: oneOf(LEADS).parse(leads) };
  },
  print: ({ name, leads }) => [`${name}=${leads}`],
};

export const LIFE = {
  reload: form(
    "its configuration says so from now on, and the rest as before",
    host,
    usual("directory", YES_NO, null, "whether it has the directory"),
    append,
    levels,
    clean,
    optional("hooks", YES_NO, "whether it has the commands of the cluster"),
    optional("versions", whole(0, 100), "replaced versions of each path that it keeps"),
    optional(
      "readers",
      YES_NO,
      "whether users may read the directory, in a closed cluster; they may still upload",
    ),
    flag("moved as isMoved", "the directory has another place, with the same images in it"),
    flag("broken as isBroken", "its files cannot be read: it goes on with what they said"),
  ),
  keys: form(
    "a signing key comes, goes, is retired, or ends at a time of the run; `*` includes servers that join later",
    hostOrAll,
    keyTerm,
  ),
  put: form(
    "another program creates a directory where an image may come",
    host,
    literal("images", "only images have paths"),
    word("path", PATH, "a path"),
  ),
  mount: form(
    "an operator mounts a volume on a directory or file of an image, or of a hidden tree; a power cut unmounts it",
    host,
    word("tree", oneOf(["visible", "hidden"]), "a kind of tree"),
    needed("nth", whole(0, 1e6)),
    flag("bind as isBind", "it has the device number of the disk"),
    flag("readonly as isReadOnly", "it is read-only"),
  ),
  unmount: form("all its volumes are unmounted", host),
  space: form(
    "free MiB on a disk of 100 GiB; `indexes` is the disk of the database",
    host,
    place,
    needed("free", whole(0, 100_000)),
  ),
  look: form("an operator reads its status pages", host),
  record: form("its next steps are recorded, and the recording has to repeat them", host),
  speak: form(
    "its datagrams come from another one of its addresses; 0 is the listed one",
    host,
    needed("from as address", whole(0, 9)),
  ),
  names: form(
    "in its peer file a name leads to the server, to an address of IPv6 as well, or to none",
    host,
    nameLeads,
  ),
  secure: checked(
    form(
      "the mode and the cluster keys; a line of the beginning counts before any server starts",
      hostOrAll,
      word("mode", oneOf(SECURITY_MODES), "a mode"),
      usual(
        "keys",
        listOf(shaped("KEY", /^K\d$/, "key like K1")),
        [],
        "all are accepted, and the first one seals",
      ),
      flag("follows", "a new server without a mode of its operator"),
    ),
    ({ mode, keys, follows }) => {
      if ((mode === "open") !== (keys.length === 0)) return "mixed and closed have keys, and open has none";
      return follows === true && mode !== "mixed" ? "only a mixed server follows" : null;
    },
  ),
  deceive: form(
    "another computer records datagrams of the server, and sends them again, changed",
    host,
    lasting,
  ),
};

export type LifeVerb = VerbsOf<typeof LIFE>;
export type SecureVerb = Extract<LifeVerb, { kind: "secure" }>;

export function isLifeVerb(verb: { readonly kind: string }): verb is LifeVerb {
  return Object.hasOwn(LIFE, verb.kind);
}
