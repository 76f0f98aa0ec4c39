/**
 * Parses keep lists, which name the images that `auto-clean` must not remove.
 *
 *   v1     /KEY/v1     /srv/images/v1/     "v1"     - v1     v1   # in use        all name the image v1
 *
 * Operators paste lines from `ciruela status`, `ls`, tables and YAML files, so parsing is lenient. A line names the
 * image with exactly that name if there is one, and otherwise the name that remains after stripping quotes, bullets and
 * comments.
 *
 * A line is unparsable if no valid name remains, or if it contains an image's name plus other text. While any line is
 * unparsable the server removes nothing, because it cannot know which image that line protects.
 *
 * `docs/reference/configuration.md` describes the format for operators, under "Keep lists".
 */
import { type VPath, parentOf, parseVPath } from "./ids.ts";
import { linesOf } from "../base/text.ts";

/** The configured directory that a keep list applies to. */
export type KeepListDirectory = {
  readonly key: string;
  readonly numLevels: number;
  /** The directory's absolute paths on disk: as configured, and with symbolic links resolved. */
  readonly roots: readonly string[];
};

/** The current contents of a keep list file, or the reason why it cannot be read. */
export type KeepFile =
  | {
      readonly kind: "text";
      readonly text: string;
      /**
       * The text in decomposed and composed Unicode form, supplied by the adapter because the kernel does not
       * normalise.
       */
      readonly forms?: readonly string[];
    }
  | { readonly kind: "unread"; readonly why: string };

export type KeepLine = {
  /** The line number, starting at 1. */
  readonly line: number;
  readonly text: string;
  /** The virtual paths that this keep list line may refer to, starting with the most literal interpretation. */
  readonly candidates: readonly VPath[];
  /**
   * True if some interpretation is an ordinary name, so the line does not block removal even if no such image exists.
   */
  readonly isWellFormed: boolean;
  /** Paths that only match a fragment of the line, such as `v1` in `v1=old`. */
  readonly parts: readonly VPath[];
};

export type KeepList = {
  /** The paths named by unambiguous lines. */
  readonly plain: ReadonlySet<VPath>;
  readonly ambiguous: readonly KeepLine[];
  /**
   * The file's last line if it has no trailing newline, and otherwise null. Such a line may be a name that was only
   * partly written.
   */
  readonly unterminated: KeepLine | null;
};

export type ImageLookup = {
  /** Returns true if an image is stored or being downloaded at `path`. */
  has(path: VPath): boolean;
  /** Returns the paths of all images in a base directory. */
  in(base: VPath): readonly VPath[];
};

/** The paths that a keep list protects, and the lines that could not be interpreted. */
export type ResolvedKeepList = { readonly paths: ReadonlySet<VPath>; readonly unread: readonly KeepLine[] };

/** Maximum line length. A longer line cannot be a path and is treated as unparsable. */
const LINE_LENGTH_MAX = 4_096;
const READINGS_MAX = 64;
const PLAIN = /^[A-Za-z0-9._][A-Za-z0-9._+~@%-]*(?:\/[A-Za-z0-9._][A-Za-z0-9._+~@%-]*)*\/?$/;
/** Characters that are unusual in image names, and suggest that a line contains several names. */
const UNUSUAL = /[\s\p{Cc}\p{Cf}"'`“”„‘’‚«»,;|<>*?()[\]{}\\]/u;
const BRACKETS = /^[[\](){},;]+$/;
/** Matches terminal escape sequences, such as the colours and hyperlinks of `ls`, and invisible format characters. */
const ESCAPES = /\p{Cc}(?:\[[0-9;:?]*[ -/]*[@-~]|\][^\p{Cc}]*\p{Cc}\\?|[()][A-Z0-9])|\p{Cf}/gu;

/**
 * Functions that each remove one kind of extra text from a keep list line, such as quotes or a comment. They are
 * applied repeatedly.
 */
const STRIPPERS: readonly ((text: string) => string)[] = [
  (text) => text.replace(ESCAPES, ""),
  (text) => text.replace(/\s#.*$/u, ""),
  (text) => text.replace(/#[^#]*$/u, ""),
  (text) => text.replace(/^[-*+•–—]/u, ""),
  (text) => text.replace(/^["'`“”„‘’‚«»](.*)["'`“”„‘’‚«»]$/u, "$1"),
  (text) => text.replace(/[,;:]$/, ""),
  (text) => text.replace(/\\(.)/gu, "$1"),
];

export function parseKeepList(
  { text, forms = [] }: Extract<KeepFile, { kind: "text" }>,
  directory: KeepListDirectory,
): KeepList {
  const plain = new Set<VPath>();
  const ambiguous: KeepLine[] = [];
  const lines = linesOf(text);
  const normalisedLines = forms.map(linesOf);
  let last: KeepLine | null = null;
  for (const [index, whole] of lines.entries()) {
    const line = whole.trim();
    const bare = line.replace(ESCAPES, "").trim();
    last = null;
    if (bare === "" || bare.startsWith("#") || BRACKETS.test(bare)) continue;
    const path = PLAIN.test(line) ? pathOf(line, directory) : null;
    if (path === null)
      ambiguous.push(
        (last = readLine(
          index + 1,
          [line, ...normalisedLines.flatMap((all) => all[index] ?? [])],
          directory,
        )),
      );
    else {
      plain.add(path);
      last = { line: index + 1, text: line, candidates: [path], isWellFormed: true, parts: [] };
    }
  }
  return { plain, ambiguous, unterminated: last };
}

/** Returns true if the list names nothing, which may also mean that it has not been written yet. */
export function isEmptyKeepList({ plain, ambiguous }: KeepList): boolean {
  return plain.size === 0 && ambiguous.length === 0;
}

export function resolveKeepList({ plain, ambiguous }: KeepList, images: ImageLookup): ResolvedKeepList {
  const paths = new Set(plain);
  const unread: KeepLine[] = [];
  for (const each of ambiguous) {
    const existing = each.candidates.find((path) => images.has(path));
    if (existing !== undefined) paths.add(existing);
    else if (!each.isWellFormed || each.parts.some((path) => images.has(path))) unread.push(each);
    // The line matches no existing image. Protect every path that it could mean, because any of them may be uploaded
    // later.
    else for (const path of each.candidates) paths.add(path);
  }
  return { paths, unread };
}

/**
 * Detects a truncated last line: returns an image whose name starts with that line, if the line has no trailing newline
 * and no other line names the image.
 *
 * @param previouslyNamed  the paths that the previous version of the list named
 */
export function findTruncatedName(
  { unterminated }: KeepList,
  { paths }: ResolvedKeepList,
  images: ImageLookup,
  previouslyNamed: { has(path: VPath): boolean },
): VPath | null {
  for (const path of unterminated?.candidates ?? []) {
    const exists = images.has(path);
    for (const other of images.in(parentOf(path) ?? path)) {
      if (other === path || !other.startsWith(path) || paths.has(other)) continue;
      if (!exists || previouslyNamed.has(other)) return other;
    }
  }
  return null;
}

/** Describes the expected format of a line, for use in error messages. */
export function describeLineFormat(numLevels: number): string {
  return numLevels === 1 ? "one name" : `${numLevels} names separated by /`;
}

/**
 * Finds all the virtual paths that a keep list line could mean. `variants` holds the line's text and its
 * Unicode-normalised forms.
 */
function readLine(line: number, variants: readonly string[], directory: KeepListDirectory): KeepLine {
  const [text = ""] = variants;
  const texts = new Set(variants.map((each) => each.trim()));
  for (const each of text.length > LINE_LENGTH_MAX ? [] : texts) {
    for (const strip of STRIPPERS) if (texts.size < READINGS_MAX) texts.add(strip(each).trim());
  }
  const candidates = new Set<VPath>();
  const parts = new Set<VPath>();
  let isWellFormed = false;
  for (const each of texts) {
    const path = pathOf(each, directory);
    if (path === null) continue;
    candidates.add(path);
    if (UNUSUAL.test(each) || isIncompleteDiskPath(each, directory)) continue;
    isWellFormed = true;
    const base = path.slice(0, path.lastIndexOf("/") + 1);
    const names = path.slice(base.length).split(/[:=]/);
    for (const name of names.length > 1 ? names : []) {
      const part = parseVPath(base + name);
      if (part !== null) parts.add(part);
    }
  }
  return { line, text, candidates: [...candidates], isWellFormed, parts: [...parts] };
}

/**
 * Converts text to a virtual path. The text may be relative to the directory, or start with its key or its path on
 * disk.
 */
function pathOf(text: string, { key, numLevels, roots }: KeepListDirectory): VPath | null {
  const parts = partsOf(text);
  const prefix = parts.slice(0, Math.max(parts.length - numLevels, 0)).join("/");
  const isThisDirectory = text.startsWith("/")
    ? prefix === key || roots.includes(`/${prefix}`)
    : prefix === key || roots.some((root) => root.endsWith(`/${prefix}`));
  if (parts.length < numLevels || (prefix !== "" && !isThisDirectory)) return null;
  return parseVPath(`/${[key, ...parts.slice(-numLevels)].join("/")}`);
}

/**
 * Returns true for an incomplete absolute path, to or inside the directory, that could be mistaken for an image name.
 */
function isIncompleteDiskPath(text: string, { key, numLevels, roots }: KeepListDirectory): boolean {
  if (!text.startsWith("/") || partsOf(text).length !== numLevels) return false;
  return [`/${key}`, ...roots].some((root) => `${root}/`.startsWith(text) || text.startsWith(`${root}/`));
}

function partsOf(text: string): readonly string[] {
  return text.split("/").filter((part) => part !== "" && part !== ".");
}
