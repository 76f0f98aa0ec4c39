/**
 * Lines of what a server lives through while it runs: its operator changes its files, its disk fills up, and other programs
 * put things among its images.
 *
 *   at 5s reload n1 append=yes levels=2 clean=no     its configuration says so from now on, and the rest as before
 *   at 6s reload n1 directory=no                     it has no such directory any more; `directory=yes` brings it back
 *   at 6s reload n1 hooks=no                         it has no commands any more; `hooks=yes` brings back those of the cluster
 *   at 6s reload n1 versions=1                       it keeps so many replaced versions of each path
 *   at 6s reload n1 broken=yes                       its files cannot be read: it goes on with what they said
 *   at 7s keys n1 second=no                          the key goes; `yes`: it comes; `retired`: no client may use it from now on
 *   at 7s keys n1 second=20s                         the key ends when the clock has come to the 20th second of the run
 *   at 7s keys * second=no                           at all servers, also those that join later
 *   at 8s put n1 images /site/a                      a directory of another program, where nothing is yet
 *   at 9s space n1 images free=10                    MiB; `indexes` is the disk of the database
 *   at 9s look n1                                    an operator reads its status pages
 *   at 9s speak n1 from=2                            its datagrams come from its second other address; 0: from the listed one
 *   at 9s record n1                                  its next steps are recorded, and the recording has to repeat them
 *   secure * closed keys=K1                          the cluster's keys and the mode; of the beginning: before any server starts
 *   secure n3 mixed keys=K1 follows=yes              a new server without a mode of its operator
 *   at 9s secure n2 mixed keys=K2,K1                 all are accepted, the first one is used; `secure n2 open` has none
 *   at 9s deceive n2 for=5s                          another computer records datagrams of n2, and sends them again, changed
 *   at 9s names n1 n2=both                           in its peer file the name n2 leads to two addresses; `none`: to none
 *   run until 60s                                    the healing comes no sooner
 */
import { unreachable } from "../../kernel/assert.ts";
import type { SecurityMode } from "../../kernel/security.ts";
import { type CleanRules, printClean } from "./retention-rules.ts";
import { printTime } from "./print-time.ts";

/** Where files are: those of images and stages, or those of the database. */
export const PLACES = ["images", "indexes"] as const;
export type Place = (typeof PLACES)[number];

/** `known` and `second` may write wherever nothing says otherwise, `stranger` nowhere. */
export const SIGNING_KEYS = ["known", "second", "stranger"] as const;
export type SigningKey = (typeof SIGNING_KEYS)[number];

/** What becomes of a key: a number is the time of its end, in microseconds of the run. */
export type KeyTerm = "yes" | "no" | "retired" | number;

export type ReloadVerb = {
  readonly kind: "reload";
  readonly host: string;
  /** What is null stays as it is. */
  readonly directory: boolean | null;
  readonly append: boolean | null;
  readonly levels: number | null;
  readonly clean: CleanRules | "no" | null;
  readonly hooks?: boolean;
  readonly versions?: number;
  /** Its files are wrong, so that it goes on with what they said before. */
  readonly isBroken?: boolean;
};

export type SecureVerb = {
  readonly kind: "secure";
  readonly host: string;
  readonly mode: SecurityMode;
  readonly keys: readonly string[];
  readonly follows?: true;
};

export type LifeVerb =
  | SecureVerb
  | { readonly kind: "deceive"; readonly host: string; readonly lasting: number }
  | ReloadVerb
  | { readonly kind: "keys"; readonly host: string; readonly key: SigningKey; readonly term: KeyTerm }
  | { readonly kind: "put"; readonly host: string; readonly path: string }
  | { readonly kind: "look" | "record"; readonly host: string }
  | { readonly kind: "speak"; readonly host: string; readonly address: number }
  /** Where a name of its peer file leads. */
  | { readonly kind: "names"; readonly host: string; readonly name: string; readonly leads: Leads }
  /** `free`: MiB of a disk of 100 GiB. */
  | { readonly kind: "space"; readonly host: string; readonly place: Place; readonly free: number };

/** To the address of that server, to one of IPv6 as well, or to none. */
export const LEADS = ["one", "both", "none"] as const;
export type Leads = (typeof LEADS)[number];

export const LIFE_VERBS = [
  "reload",
  "keys",
  "put",
  "space",
  "look",
  "speak",
  "record",
  "names",
  "secure",
  "deceive",
] as const satisfies readonly LifeVerb["kind"][];
export const OTHER_ADDRESSES_MAX = 9;

export function isLifeVerb(verb: { readonly kind: string }): verb is LifeVerb {
  return LIFE_VERBS.some((kind) => kind === verb.kind);
}

export function printLife(verb: LifeVerb): string {
  switch (verb.kind) {
    case "reload": {
      const { host, directory, append, levels, clean } = verb;
      const fields = [
        ...(directory === null ? [] : [`directory=${yesNo(directory)}`]),
        ...(append === null ? [] : [`append=${yesNo(append)}`]),
        ...(levels === null ? [] : [`levels=${levels}`]),
        ...(clean === null ? [] : [`clean=${clean === "no" ? clean : printClean(clean)}`]),
        ...(verb.hooks === undefined ? [] : [`hooks=${yesNo(verb.hooks)}`]),
        ...(verb.versions === undefined ? [] : [`versions=${verb.versions}`]),
        ...(verb.isBroken === true ? ["broken=yes"] : []),
      ];
      return [`reload ${host}`, ...fields].join(" ");
    }
    case "keys":
      return `keys ${verb.host} ${verb.key}=${typeof verb.term === "number" ? printTime(verb.term) : verb.term}`;
    case "put":
      return `put ${verb.host} images ${verb.path}`;
    case "space":
      return `space ${verb.host} ${verb.place} free=${verb.free}`;
    case "look":
    case "record":
      return `${verb.kind} ${verb.host}`;
    case "names":
      return `names ${verb.host} ${verb.name}=${verb.leads}`;
    case "secure":
      return `secure ${verb.host} ${verb.mode}${verb.keys.length === 0 ? "" : ` keys=${verb.keys.join(",")}`}${verb.follows === true ? " follows=yes" : ""}`;
    case "deceive":
      return `deceive ${verb.host} for=${printTime(verb.lasting)}`;
    case "speak":
      return `speak ${verb.host} from=${verb.address}`;
    default:
      return unreachable(verb);
  }
}

function yesNo(is: boolean): string {
  return is ? "yes" : "no";
}
