/** The vocabulary of the generator's two tables, of features and of faults. Their entries return lines of script text. */
import { randomBelow, chance, type Prng, shuffle } from "../../../kernel/core/base/prng.ts";
import { WordCursor } from "../script/word-parsers.ts";
import { parseVerb, type Verb, type VerbOf, VERBS, type WhenPhase } from "../script/script.ts";

/** Time of the first upload. Faults start no earlier, so that the servers can first discover each other. */
export const FIRST_UPLOAD_MS = 1_500;

export type Random = {
  readonly below: (bound: number) => number;
  readonly oneIn: (count: number) => boolean;
  readonly pick: <T>(...items: readonly T[]) => T;
  readonly shuffled: <T>(items: readonly T[]) => readonly T[];
  /** Returns the duration of a fault in milliseconds. Most are short, but some outlast the timeout of a request. */
  readonly duration: () => number;
};

/** Script lines without times. A number waits that many milliseconds, and an empty string is ignored. */
export type Sequence = readonly (string | number)[];

/** Returns an `upload` line for a new client. By default, it uploads to the path and the server of the step. */
export type UploadLine = (options?: string, target?: UploadTarget) => string;
export type UploadTarget = {
  readonly path?: string;
  readonly to?: string;
  readonly content?: number;
  readonly client?: string;
};

/** Returns a `command` line. A `sync` deploys a new build, for which the `after` hook may fail, or the latest one again. */
export type CommandLine = (
  action: VerbOf<"command">["action"],
  options?: string,
  target?: Pick<UploadTarget, "path" | "to"> & { readonly isBroken?: boolean; readonly isRepeated?: boolean },
) => string;

/** The functions that start clients. They remember each line that they return, so every line must be used. */
export type ClientLines = {
  /** Uploads a new version. */
  readonly next: UploadLine;
  /** Uploads a new version, for which the `after` hook fails. */
  readonly broken: UploadLine;
  /** Uploads the latest version again. */
  readonly again: UploadLine;
  /** Rolls back to one of the two versions before the latest. */
  readonly back: UploadLine;
  readonly read: (options?: string, from?: string) => string;
  readonly change: (options: string, to: string, content?: number) => string;
  /** Deploys a new build with `retain`, or the latest one again. The `after` hook fails for a broken one. */
  readonly deploy: (
    options?: string,
    target?: { readonly to?: string; readonly isBroken?: boolean; readonly isRepeated?: boolean },
  ) => string;
  readonly command: CommandLine;
  /** Returns the content number, such as `#201`, of the build that is this many builds older than the latest. */
  readonly build: (age: number) => string;
  readonly voters: (command: string, to?: string) => string;
  /** Returns a `delete` or an `approve` line. */
  readonly sign: (verb: "delete" | "approve", options?: string, target?: UploadTarget) => string;
  /** Returns the client of the latest line. */
  readonly client: () => string;
  /** Returns the client that uploaded the latest version of the path. */
  readonly uploader: () => string;
};

/** The context of an operation or a fault, which acts on `server` and `path`. */
export type Step = Random &
  ClientLines & {
    readonly timeMs: number;
    readonly servers: readonly string[];
    readonly server: string;
    readonly others: readonly string[];
    /** One of `others`, or the server itself in a cluster of one. */
    readonly other: string;
    readonly newServer: () => string;
    readonly path: string;
    readonly paths: readonly string[];
    readonly pathOf: (name: string) => string;
    readonly levels: number;
    readonly hasFeature: (name: string) => boolean;
  };

export type Operation = (step: Step) => Sequence;

/** The trees of a world: their size as options of `upload`, and the content number that follows each one. */
export type TreeFamily = {
  readonly size: string;
  readonly first: number;
  readonly after?: (content: number) => number;
};

export type Feature = {
  /** The relative share of the worlds that focus on this feature. */
  readonly weight: number;
  /** Features that are enabled with it: always, in a quarter of the worlds, and never. */
  readonly needs?: readonly string[];
  readonly likes?: readonly string[];
  readonly excludes?: readonly string[];
  /** Kinds of fault that are more likely in its worlds, and further phases at which faults aim. */
  readonly faults?: readonly string[];
  readonly phases?: readonly WhenPhase[];
  /** The cluster sizes of the small worlds that focus on it. */
  readonly nodes?: readonly number[];
  readonly trees?: (random: Random) => TreeFamily;
  /** Options of the `cluster` line. */
  readonly settings?: (random: Random) => string;
  /** Lines that apply before the servers start. */
  readonly setup?: Operation;
  /** True if its lines need no earlier version, so that most of its worlds save the first upload. */
  readonly startsEmpty?: true;
  /** Runs once, before any operation. */
  readonly opening?: Operation;
  readonly operations?: readonly Operation[];
  /** The least duration of the script, if the feature depends on a timer. */
  readonly lastsMs?: number;
};

export type FeatureTable = Readonly<Record<string, Feature>>;

export function randomOf(stream: Prng): Random {
  const below = (bound: number): number => randomBelow(stream, bound);
  const pick = <T>(...items: readonly T[]): T => items[below(items.length)] as T;
  return {
    below,
    pick,
    oneIn: (count) => chance(stream, 1, count),
    shuffled: (items) => shuffle(stream, items),
    duration: () => 50 + below(pick(400, 1_500, 1_500, 4_000, 12_000)),
  };
}

export function repeated(count: number, sequenceOf: (nth: number) => Sequence): Sequence {
  return Array.from({ length: count }, (_, nth) => sequenceOf(nth)).flat();
}

/** Merges lists of `name=value` options. The last value of a name wins. */
export function mergeOptions(...lists: readonly string[]): string {
  const words = lists.flatMap((list) => list.split(" ")).filter((word) => word !== "");
  return [...new Map(words.map((word) => [word.split("=")[0], word])).values()].join(" ");
}

/** Parses one verb. Throws on a syntax error, which indicates a bug in a generator. */
export function parseVerbText(text: string): Verb {
  const words = new WordCursor(text);
  const verb = parseVerb(words, VERBS);
  words.end();
  return verb;
}
