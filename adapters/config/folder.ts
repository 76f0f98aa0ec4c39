/**
 * Loads the configuration directory: `master.key`, `peers.txt`, `server.yaml`, `configs/NAME.yaml`, `keys/NAME.key` and
 * `retired-keys/NAME.key`. The problems of all files are collected and reported together. A file may be a symlink to
 * another file inside the directory, because that is how secrets are mounted into containers.
 */
import { join } from "node:path";
import {
  DEFAULT_SETTINGS,
  type DirectoryConfig,
  type KeyRing,
  type ServerSettings,
} from "../../kernel/config.ts";
import { parseVPath } from "../../kernel/ids.ts";
import { compareText, linesOf } from "../../kernel/text.ts";
import { type KeyName, parseDirectoryFile } from "./directory-file.ts";
import { RETIRED, readKeyFiles, ringOf } from "./key-files.ts";
import { placedInConfigs, placedInServerFile } from "./misplaced.ts";
import type { Locate, OptionPath } from "./options-file.ts";
import { overlapOf, truePath } from "./overlap.ts";
import { type PeerEntry, parsePeers } from "./peers-file.ts";
import { type Problem, shown, wholeFile } from "./problem.ts";
import { NO_SECURITY, parseServerFile, type SecurityOptions, type ServerFile } from "./server-file.ts";
import { foreignEncoding, namesIn, readTextFile } from "./text-file.ts";
import { unreadFiles, unreadKeys } from "./unread-files.ts";

export type Folder = {
  /** Base directories, sorted by key. */
  readonly directories: readonly DirectoryConfig[];
  readonly keys: KeyRing;
  readonly peers: readonly PeerEntry[];
  readonly settings: ServerSettings;
  /** Warnings about suspicious options, which we interpret as 0.6.12 and our earlier releases do. */
  readonly optionWarnings: readonly Problem[];
  /** Finds the line and column of an option in `server.yaml` or a file in `configs/`. Keyed by file path. */
  readonly locators: ReadonlyMap<string, Locate>;
};
export type ReadFolder = {
  /** Security options from `server.yaml`, available even if other files are invalid. */
  readonly security: SecurityOptions;
} & (
  | {
      readonly ok: true;
      readonly config: Folder;
      readonly warnings: readonly Problem[];
      /**
       * Errors that do not prevent start-up, as in 0.6.12: missing or unreadable keys, suspicious options and ignored
       * files.
       */
      readonly toleratedProblems: readonly Problem[];
    }
  | { readonly ok: false; readonly problems: readonly Problem[]; readonly warnings: readonly Problem[] }
);

type Log = { readonly problems: Problem[]; readonly warnings: Problem[] };

/** Returns the position of the first option in `paths` that `file` sets, or line 1 if it sets none. */
export function placeIn(
  places: Folder["locators"],
  file: string,
  ...paths: readonly OptionPath[]
): Pick<Problem, "file" | "line" | "col"> {
  const [place = { line: 1, col: 1 }] = paths.flatMap((path) => places.get(file)?.(...path) ?? []);
  return { file, ...place };
}

/**
 * Loads and validates the whole configuration directory.
 *
 * @param db  the database directory. Neither it nor the configuration directory may overlap a base directory.
 */
export function readFolder(path: string, db: string): ReadFolder {
  const log: Log = { problems: [], warnings: [] };
  const places = new Map<string, Locate>();
  const { directories, invalidKeys: wrong, keyNames, optionWarnings: ofDirectories } = readDirectories(path, db, log, places);
  const ring = readKeyFiles(path);
  const keys = ringOf(ring.files);
  log.warnings.push(...ring.warnings);
  const { peers } = peersIn(path, log, log.warnings);
  const { settings, security, warnings: ofServer, locate } = readServerFile(path, log);
  places.set(join(path, "server.yaml"), locate);
  const odd = [...ofDirectories, ...ofServer];
  log.warnings.push(...readerGaps(path, { settings, directories, keys, locators: places }, wrong));
  const gaps = keyNames.flatMap(({ file, name, line, col }): readonly Problem[] => {
    const mend = keyAdvice(path, name);
    const isThere = keys.named.has(name) || keys.ending.some((each) => each.name === name);
    return isThere ? [] : [{ file, line, col, what: `key ${shown(name)} not found`, remedy: mend }];
  });
  const { problems, warnings } = log;
  // Errors in retired keys can be fatal without breaking compatibility, because 0.6.12 has no retired keys.
  const isRetired = ({ file }: Problem): boolean => file.startsWith(join(path, RETIRED));
  problems.push(...ring.problems.filter(isRetired));
  // If a directory's file is invalid we do not know which keys it uses, so we cannot report unused keys.
  const unread = [
    ...unreadFiles(path, directories),
    ...(wrong.size > 0 ? [] : unreadKeys(path, directories)),
  ];
  const doubts = [...odd, ...ring.problems.filter((each) => !isRetired(each)), ...gaps];
  if (problems.length > 0)
    return { ok: false, problems: [...problems, ...doubts], warnings: [...unread, ...warnings], security };
  return {
    ok: true,
    config: { directories, keys, peers, settings, optionWarnings: odd, locators: places },
    warnings,
    toleratedProblems: [...unread, ...doubts],
    security,
  };
}

/**
 * Reloads only `peers.txt`. A file with no valid line is an error here, so that a running server keeps its last good
 * list.
 */
export function readPeers(path: string): Log & FoundPeers {
  const log: Log = { problems: [], warnings: [] };
  return { ...peersIn(path, log, log.problems), ...log };
}

type FoundPeers = {
  readonly peers: readonly PeerEntry[];
  /** Lines that were skipped because they are not valid hosts. They also appear in the warnings. */
  readonly skipped: readonly Problem[];
};

function keyAdvice(path: string, name: string): string {
  const bare = name.replace(/(\.key|\.pub)+$/i, "");
  const put = `put the public key in ${join(path, "keys", `${bare}.key`)}`;
  return bare === name ? put : `write ${shown(bare)}, without the extension, and ${put}`;
}

/**
 * Warns about unknown directory names in `server.yaml`, and about missing download keys of read-restricted directories.
 * A misspelt name can leave a directory unprotected. These are only warnings because several servers may share one
 * `server.yaml`.
 *
 * @param wrong  directories whose files are invalid; their errors are reported separately
 */
function readerGaps(
  path: string,
  { settings, directories, keys: { named, ending }, locators: places }: Omit<Folder, "peers" | "optionWarnings">,
  wrong: ReadonlySet<string>,
): readonly Problem[] {
  const { enforceDownloadKeys, directories: own } = settings;
  const noDirectory = (option: string, key: string): Problem => ({
    ...placeIn(places, join(path, "server.yaml"), [option, key]),
    what: `${option} lists ${shown(key)}, which is not a base directory on this server`,
    remedy: "use the name of a file in configs/ without the .yaml extension",
  });
  const strange = [...own.keys()].filter(
    (key) => !wrong.has(key) && !directories.some((each) => each.key === key),
  );
  const unknown = strange.map((key) => noDirectory("directories", key));
  const gaps = enforceDownloadKeys.flatMap((key): readonly Problem[] => {
    const directory = directories.find((each) => each.key === key);
    if (wrong.has(key)) return [];
    if (directory === undefined) return [noDirectory("enforce-download-keys", key)];
    const isThere = (name: string): boolean => named.has(name) || ending.some((each) => each.name === name);
    return (directory.downloadKeys ?? [])
      .filter((name) => !isThere(name))
      .map((name) => ({
        ...placeIn(places, join(path, "configs", `${key}.yaml`), ["download-keys", name]),
        what: `key ${shown(name)} in download-keys not found`,
        remedy: keyAdvice(path, name),
      }));
  });
  return [...unknown, ...gaps];
}

type ServerFileContent = Omit<Extract<ServerFile, { ok: true }>, "ok">;

function readServerFile(path: string, log: Log): ServerFileContent {
  const nothing: ServerFileContent = {
    settings: DEFAULT_SETTINGS,
    security: NO_SECURITY,
    warnings: [],
    locate: () => null,
  };
  const file = join(path, "server.yaml");
  const read = readTextFile(file, path);
  if (read.kind === "missing") return nothing;
  if (read.kind === "wrong") {
    log.problems.push(wholeFile(file, read.what, read.remedy));
    return nothing;
  }
  if (read.bytes.length === 0)
    log.warnings.push(
      wholeFile(
        file,
        "the file is empty, so all settings have their default values",
        "delete the file if that is what you want",
      ),
    );
  const parsed = parseServerFile(file, read.bytes);
  if (parsed.ok) return parsed;
  log.problems.push(...placedInServerFile(parsed.problems));
  return nothing;
}

/** Reads `peers.txt`. If it contains no valid host at all, that problem is appended to `rubbish`. */
function peersIn(path: string, log: Log, rubbish: Problem[]): FoundPeers {
  const nothing: FoundPeers = { peers: [], skipped: [] };
  const file = join(path, "peers.txt");
  const read = readTextFile(file, path);
  if (read.kind === "missing") {
    log.warnings.push(
      wholeFile(
        file,
        "no such file",
        "this server has no peers; list the other servers in this file, one per line",
      ),
    );
    return nothing;
  }
  if (read.kind === "wrong") {
    log.problems.push(wholeFile(file, read.what, read.remedy));
    return nothing;
  }
  const foreign = foreignEncoding(file, read.bytes);
  if (foreign !== null) {
    rubbish.push(foreign);
    return nothing;
  }
  const { peers, warnings } = parsePeers(file, linesOf(read.bytes.toString("utf8")).join("\n"));
  log.warnings.push(...warnings);
  const [first] = warnings;
  if (peers.length === 0 && first !== undefined)
    rubbish.push(
      wholeFile(
        file,
        "no line contains a valid host",
        `fix the lines, or empty the file if there are no other servers (line ${first.line}: ${first.what})`,
      ),
    );
  return { peers, skipped: warnings };
}

function readDirectories(
  path: string,
  db: string,
  log: Log,
  located: Map<string, Locate>,
): {
  readonly directories: readonly DirectoryConfig[];
  /** Keys of the base directories whose files are invalid. */
  readonly invalidKeys: ReadonlySet<string>;
  readonly keyNames: readonly (KeyName & { file: string })[];
  readonly optionWarnings: readonly Problem[];
} {
  const odd: Problem[] = [];
  const wrong = new Set<string>();
  const directories: DirectoryConfig[] = [];
  const keyNames: (KeyName & { file: string })[] = [];
  const places: Place[] = [];
  const own: readonly OwnFolder[] = [
    { name: "database directory", realPath: truePath(db) },
    { name: "configuration directory", realPath: truePath(path) },
  ];
  const folder = join(path, "configs");
  const names = namesIn(folder, log.problems);
  if (names === null) {
    log.warnings.push(
      wholeFile(
        folder,
        "no such directory",
        "the server has nothing to serve; create the directory and add a NAME.yaml file to it",
      ),
    );
  }
  for (const name of names ?? []) {
    const file = join(folder, name);
    // This also skips the editor backups that 0.6.12 skips (*.bak, *~, #*#).
    if (name.startsWith(".") || !name.endsWith(".yaml")) continue;
    const key = name.slice(0, -".yaml".length);
    if (parseVPath(`/${key}`) === null) {
      log.problems.push(wholeFile(file, `${shown(key)} is not a valid path component`, "rename the file"));
      continue;
    }
    const read = readTextFile(file, path);
    if (read.kind === "missing") continue; // Deleted since the directory was listed.
    if (read.kind === "wrong") {
      log.problems.push(wholeFile(file, read.what, read.remedy));
      wrong.add(key);
      continue;
    }
    const parsed = parseDirectoryFile(file, key, read.bytes);
    if (!parsed.ok) {
      log.problems.push(...placedInConfigs(file, read.bytes, parsed.problems));
      wrong.add(key);
      continue;
    }
    odd.push(...parsed.warnings);
    located.set(file, parsed.locate);
    const atRoot = (problem: Problem): Problem => ({ ...problem, ...parsed.locate("directory") });
    const place = truePath(parsed.directory.root);
    log.problems.push(...own.flatMap((each) => clash(file, parsed.directory.root, place, each)).map(atRoot));
    log.warnings.push(...places.flatMap((other) => mixture(file, place, other)).map(atRoot));
    places.push({ key, realPath: place });
    directories.push(parsed.directory);
    keyNames.push(...parsed.keyNames.map((keyName) => ({ ...keyName, file })));
  }
  return { directories: directories.sort((a, b) => compareText(a.key, b.key)), invalidKeys: wrong, keyNames, optionWarnings: odd };
}

/** The database or configuration directory, which uploads must never write to. */
type OwnFolder = { readonly name: string; readonly realPath: string };

/** Returns an error if a base directory overlaps the database or configuration directory. */
function clash(file: string, root: string, place: string, own: OwnFolder): readonly Problem[] {
  const overlap = overlapOf(place, own.realPath);
  if (overlap === null) return [];
  const what = `directory ${shown(root)} ${overlap} the ${own.name} ${shown(own.realPath)}`;
  return [
    wholeFile(
      file,
      what,
      "choose a directory that does not overlap it, or deployments could overwrite its files",
    ),
  ];
}

type Place = { readonly key: string; readonly realPath: string };

/** Returns a warning if two base directories overlap. */
function mixture(file: string, place: string, other: Place): readonly Problem[] {
  const overlap = overlapOf(place, other.realPath);
  if (overlap === null) return [];
  const [what, why] =
    overlap === "is"
      ? [`uses the same directory as ${shown(other.key)}`, "their versions would be mixed up"]
      : [
          `the directory overlaps the directory of ${shown(other.key)}`,
          "a deployment to the outer directory could delete the inner one",
        ];
  return [wholeFile(file, what, `give each its own directory: ${why}`)];
}
