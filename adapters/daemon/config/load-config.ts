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
} from "../../../kernel/boundary/config.ts";
import { parseVPath } from "../../../kernel/core/model/ids.ts";
import { compareText, linesOf } from "../../../kernel/core/base/text.ts";
import { type KeyReference, parseDirectoryFile } from "./directory-file.ts";
import { RETIRED_KEYS_DIRECTORY, readKeyFiles, buildKeyRing } from "./credentials/key-files.ts";
import { hintMisplacedServerOptions, hintMisplacedDirectoryOptions } from "./warnings/misplaced-options.ts";
import type { OptionLocator, OptionPath } from "../../config/yaml-options.ts";
import { overlapOf, resolveRealPath } from "./warnings/directory-overlap.ts";
import { type PeerEntry, parsePeers } from "./peers-file.ts";
import { type ConfigProblem, quoteForMessage, fileProblem } from "../../config/config-problem.ts";
import {
  DEFAULT_SECURITY_OPTIONS,
  parseServerFile,
  type SecurityOptions,
  type ParsedServerFile,
} from "./server-file.ts";
import { listSortedNames, readTextFile, skipDamagedLines } from "../../config/text-file.ts";
import { createVersionsDirectory } from "./create-versions-directory.ts";
import { misnamedFileWarnings, misnamedKeyWarnings } from "./warnings/misnamed-files.ts";
import {
  exposesPrivateFiles,
  type ReservedDirectory,
  withVersionsDirectories,
} from "./versions-directory.ts";

export type LoadedConfig = {
  /** Base directories, sorted by key. */
  readonly directories: readonly DirectoryConfig[];
  readonly keys: KeyRing;
  readonly peers: readonly PeerEntry[];
  readonly settings: ServerSettings;
  /**
   * Warnings about options that are probably mistakes. We still accept them, with the meaning that they have in 0.6.12
   * and our earlier releases.
   */
  readonly optionWarnings: readonly ConfigProblem[];
  /** Finds the line and column of an option in `server.yaml` or a file in `configs/`. Keyed by file path. */
  readonly locators: ReadonlyMap<string, OptionLocator>;
};
export type ConfigLoadResult = {
  /** Security options from `server.yaml`, available even if other files are invalid. */
  readonly security: SecurityOptions;
} & (
  | {
      readonly ok: true;
      readonly config: LoadedConfig;
      readonly warnings: readonly ConfigProblem[];
      /**
       * Errors that do not prevent start-up, as in 0.6.12: missing or unreadable keys, suspicious options and ignored
       * files.
       */
      readonly toleratedProblems: readonly ConfigProblem[];
    }
  | {
      readonly ok: false;
      readonly problems: readonly ConfigProblem[];
      readonly warnings: readonly ConfigProblem[];
    }
);

type ProblemCollector = { readonly problems: ConfigProblem[]; readonly warnings: ConfigProblem[] };

/**
 * Returns the position in `file` of the first of the options in `paths` that the file sets. Returns line 1 if it sets
 * none of them.
 */
export function locateOption(
  locators: LoadedConfig["locators"],
  file: string,
  ...paths: readonly OptionPath[]
): Pick<ConfigProblem, "file" | "line" | "col"> {
  const [position = { line: 1, col: 1 }] = paths.flatMap((path) => locators.get(file)?.(...path) ?? []);
  return { file, ...position };
}

/**
 * Loads and validates the whole configuration directory.
 *
 * @param db  the database directory. Neither it nor the configuration directory may overlap a base directory.
 */
export function loadConfigDirectory(path: string, db: string): ConfigLoadResult {
  const collector: ProblemCollector = { problems: [], warnings: [] };
  const locators = new Map<string, OptionLocator>();
  const reserved: readonly ReservedDirectory[] = [
    { name: "database directory", realPath: resolveRealPath(db) },
    { name: "configuration directory", realPath: resolveRealPath(path) },
  ];
  const { invalidKeys, keyNames, ...configs } = readDirectories(path, reserved, collector, locators);
  const ring = readKeyFiles(path);
  const keys = buildKeyRing(ring.files);
  collector.warnings.push(...ring.warnings);
  const { peers } = readPeersFile(path, collector, collector.warnings);
  const { settings, security, warnings: serverWarnings, locate } = readServerFile(path, collector);
  locators.set(join(path, "server.yaml"), locate);
  const versionsProblem = (key: string, what: string, remedy: string): ConfigProblem => ({
    ...locateOption(locators, join(path, "server.yaml"), ["directories", key, "versions-directory"]),
    what,
    remedy,
  });
  const directories = withVersionsDirectories(configs.directories, settings, reserved, db, (...problem) =>
    collector.problems.push(versionsProblem(...problem)),
  );
  const exposed = directories
    .filter(exposesPrivateFiles)
    .map(({ key }) =>
      versionsProblem(
        key,
        `the base directory of ${quoteForMessage(key)} is private, but its versions-directory is not`,
        "give both the same mode, and reload",
      ),
    );
  const optionWarnings = [...configs.optionWarnings, ...serverWarnings, ...exposed];
  collector.warnings.push(
    ...downloadKeyWarnings(path, { settings, directories, keys, locators }, invalidKeys),
  );
  const missingKeys = keyNames.flatMap(({ file, name, line, col }): readonly ConfigProblem[] => {
    const remedy = missingKeyRemedy(path, name);
    return hasKeyFile(keys, name)
      ? []
      : [{ file, line, col, what: `key ${quoteForMessage(name)} not found`, remedy }];
  });
  const { problems, warnings } = collector;
  // An error in `retired-keys/` prevents start-up. This cannot break a configuration written for 0.6.12, which has no
  // such directory.
  const isRetired = ({ file }: ConfigProblem): boolean => file.startsWith(join(path, RETIRED_KEYS_DIRECTORY));
  problems.push(...ring.problems.filter(isRetired));
  // If any `configs/NAME.yaml` is invalid, we do not know which upload keys it refers to, so we cannot report key files
  // as unused.
  const ignoredFiles = [
    ...misnamedFileWarnings(path, directories),
    ...(invalidKeys.size > 0 ? [] : misnamedKeyWarnings(path, directories)),
  ];
  const toleratedProblems = [
    ...optionWarnings,
    ...ring.problems.filter((each) => !isRetired(each)),
    ...missingKeys,
  ];
  if (problems.length > 0)
    return {
      ok: false,
      problems: [...problems, ...toleratedProblems],
      warnings: [...ignoredFiles, ...warnings],
      security,
    };
  return {
    ok: true,
    config: { directories, keys, peers, settings, optionWarnings, locators },
    warnings,
    toleratedProblems: [...ignoredFiles, ...toleratedProblems],
    security,
  };
}

/** Creates the missing versions directories of a configuration that is about to take effect, and returns the failures. */
export function createVersionsDirectories(
  path: string,
  { directories, locators }: LoadedConfig,
): readonly ConfigProblem[] {
  return directories.flatMap((directory) => {
    const fault = createVersionsDirectory(directory);
    if (fault === null) return [];
    const option = ["directories", directory.key, "versions-directory"] as const;
    const what = `versions-directory ${quoteForMessage(directory.versions?.root ?? "")} ${fault[0]}`;
    return { ...locateOption(locators, join(path, "server.yaml"), option), what, remedy: fault[1] };
  });
}

/**
 * Reloads only `peers.txt`. A file with no valid line is an error here, so that a running server keeps its last good
 * list.
 */
export function readPeers(path: string): ProblemCollector & PeersFileContent {
  const collector: ProblemCollector = { problems: [], warnings: [] };
  return { ...readPeersFile(path, collector, collector.problems), ...collector };
}

type PeersFileContent = {
  readonly peers: readonly PeerEntry[];
  /** Lines that were skipped because they are not valid hosts. They also appear in the warnings. */
  readonly skipped: readonly ConfigProblem[];
};

function hasKeyFile({ named, ending }: KeyRing, name: string): boolean {
  return named.has(name) || ending.some((each) => each.name === name);
}

function missingKeyRemedy(path: string, name: string): string {
  const bare = name.replace(/(\.key|\.pub)+$/i, "");
  const put = `put the public key in ${join(path, "keys", `${bare}.key`)}`;
  return bare === name ? put : `write ${quoteForMessage(bare)}, without the extension, and ${put}`;
}

/**
 * Warns about unknown directory names in `server.yaml`, and about missing download keys of read-restricted directories.
 * A misspelt name can leave a directory unprotected. These are only warnings because several servers may share one
 * `server.yaml`.
 *
 * @param invalidKeys  directories whose files are invalid; their errors are reported separately
 */
function downloadKeyWarnings(
  path: string,
  { settings, directories, keys, locators }: Omit<LoadedConfig, "peers" | "optionWarnings">,
  invalidKeys: ReadonlySet<string>,
): readonly ConfigProblem[] {
  const { enforceDownloadKeys, directories: perDirectory } = settings;
  const noDirectory = (option: string, key: string): ConfigProblem => ({
    ...locateOption(locators, join(path, "server.yaml"), [option, key]),
    what: `${option} lists ${quoteForMessage(key)}, which is not a base directory on this server`,
    remedy: "use the name of a file in configs/ without the .yaml extension",
  });
  const isUnknown = (key: string): boolean =>
    !invalidKeys.has(key) && !directories.some((each) => each.key === key);
  const unknown = [
    ...[...perDirectory.keys()].filter(isUnknown).map((key) => noDirectory("directories", key)),
    ...enforceDownloadKeys.filter(isUnknown).map((key) => noDirectory("enforce-download-keys", key)),
  ];
  const missingKeys = directories.flatMap(({ key, downloadKeys = [] }) =>
    downloadKeys
      .filter((name) => !hasKeyFile(keys, name))
      .map((name) => ({
        ...locateOption(locators, join(path, "configs", `${key}.yaml`), ["download-keys", name]),
        what: `key ${quoteForMessage(name)} in download-keys not found`,
        remedy: missingKeyRemedy(path, name),
      })),
  );
  return [...unknown, ...missingKeys];
}

type ServerFileContent = Omit<Extract<ParsedServerFile, { ok: true }>, "ok">;

function readServerFile(path: string, collector: ProblemCollector): ServerFileContent {
  const empty: ServerFileContent = {
    settings: DEFAULT_SETTINGS,
    security: DEFAULT_SECURITY_OPTIONS,
    warnings: [],
    locate: () => null,
  };
  const file = join(path, "server.yaml");
  const read = readTextFile(file, path);
  if (read.kind === "missing") return empty;
  if (read.kind === "wrong") {
    collector.problems.push(fileProblem(file, read.what, read.remedy));
    return empty;
  }
  if (read.bytes.length === 0)
    collector.warnings.push(
      fileProblem(
        file,
        "the file is empty, so all settings have their default values",
        "delete the file if that is what you want",
      ),
    );
  const parsed = parseServerFile(file, read.bytes);
  if (parsed.ok) return parsed;
  collector.problems.push(...hintMisplacedDirectoryOptions(parsed.problems));
  return empty;
}

/** Reads `peers.txt`. If it contains no valid host at all, that problem is appended to `unusableFileProblems`. */
function readPeersFile(
  path: string,
  collector: ProblemCollector,
  unusableFileProblems: ConfigProblem[],
): PeersFileContent {
  const empty: PeersFileContent = { peers: [], skipped: [] };
  const file = join(path, "peers.txt");
  const read = readTextFile(file, path);
  if (read.kind === "missing") {
    collector.warnings.push(
      fileProblem(
        file,
        "no such file",
        "this server has no peers; list the other servers in this file, one per line",
      ),
    );
    return empty;
  }
  if (read.kind === "wrong") {
    collector.problems.push(fileProblem(file, read.what, read.remedy));
    return empty;
  }
  const intact = skipDamagedLines(file, read.bytes);
  if ("what" in intact) {
    unusableFileProblems.push(intact);
    return empty;
  }
  const { peers, warnings: invalid } = parsePeers(file, linesOf(intact.bytes.toString("utf8")).join("\n"));
  const warnings = [...intact.skipped, ...invalid];
  collector.warnings.push(...warnings);
  const [first] = warnings;
  if (peers.length === 0 && first !== undefined)
    unusableFileProblems.push(
      fileProblem(
        file,
        "no line contains a valid host",
        `fix the lines, or empty the file if there are no other servers (line ${first.line}: ${first.what})`,
      ),
    );
  return { peers, skipped: warnings };
}

function readDirectories(
  path: string,
  reserved: readonly ReservedDirectory[],
  collector: ProblemCollector,
  locators: Map<string, OptionLocator>,
) {
  const optionWarnings: ConfigProblem[] = [];
  /** The NAME of each `configs/NAME.yaml` that is invalid. */
  const invalidKeys = new Set<string>();
  const directories: DirectoryConfig[] = [];
  const keyNames: (KeyReference & { file: string })[] = [];
  const roots: BaseDirectoryRoot[] = [];
  const configsDirectory = join(path, "configs");
  const names = listSortedNames(configsDirectory, collector.problems);
  if (names === null) {
    collector.warnings.push(
      fileProblem(
        configsDirectory,
        "no such directory",
        "the server has nothing to serve; create the directory and add a NAME.yaml file to it",
      ),
    );
  }
  for (const name of names ?? []) {
    const file = join(configsDirectory, name);
    // This also skips the editor backups that 0.6.12 skips (*.bak, *~, #*#).
    if (name.startsWith(".") || !name.endsWith(".yaml")) continue;
    const key = name.slice(0, -".yaml".length);
    if (parseVPath(`/${key}`) === null) {
      collector.problems.push(
        fileProblem(file, `${quoteForMessage(key)} is not a valid path component`, "rename the file"),
      );
      continue;
    }
    const read = readTextFile(file, path);
    if (read.kind === "missing") continue; // Deleted since the directory was listed.
    if (read.kind === "wrong") {
      collector.problems.push(fileProblem(file, read.what, read.remedy));
      invalidKeys.add(key);
      continue;
    }
    const parsed = parseDirectoryFile(file, key, read.bytes);
    if (!parsed.ok) {
      collector.problems.push(...hintMisplacedServerOptions(file, read.bytes, parsed.problems));
      invalidKeys.add(key);
      continue;
    }
    optionWarnings.push(...parsed.warnings);
    locators.set(file, parsed.locate);
    const atRoot = (problem: ConfigProblem): ConfigProblem => ({ ...problem, ...parsed.locate("directory") });
    const realPath = resolveRealPath(parsed.directory.root);
    collector.problems.push(
      ...reserved
        .flatMap((each) => reservedOverlapProblems(file, parsed.directory.root, realPath, each))
        .map(atRoot),
    );
    collector.warnings.push(
      ...roots.flatMap((other) => baseOverlapWarnings(file, realPath, other)).map(atRoot),
    );
    roots.push({ key, realPath });
    directories.push(parsed.directory);
    keyNames.push(...parsed.keyNames.map((keyName) => ({ ...keyName, file })));
  }
  directories.sort((a, b) => compareText(a.key, b.key));
  return { directories, invalidKeys, keyNames, optionWarnings };
}

/** Returns an error if a base directory overlaps the database or configuration directory. */
function reservedOverlapProblems(
  file: string,
  root: string,
  realPath: string,
  reserved: ReservedDirectory,
): readonly ConfigProblem[] {
  const overlap = overlapOf(realPath, reserved.realPath);
  if (overlap === null) return [];
  const what = `directory ${quoteForMessage(root)} ${overlap} the ${reserved.name} ${quoteForMessage(reserved.realPath)}`;
  return [
    fileProblem(
      file,
      what,
      "choose a directory that does not overlap it, or deployments could overwrite its files",
    ),
  ];
}

type BaseDirectoryRoot = { readonly key: string; readonly realPath: string };

/** Returns a warning if two base directories overlap. */
function baseOverlapWarnings(
  file: string,
  realPath: string,
  other: BaseDirectoryRoot,
): readonly ConfigProblem[] {
  const overlap = overlapOf(realPath, other.realPath);
  if (overlap === null) return [];
  const [what, why] =
    overlap === "is"
      ? [`uses the same directory as ${quoteForMessage(other.key)}`, "their versions would be mixed up"]
      : [
          `the directory overlaps the directory of ${quoteForMessage(other.key)}`,
          "a deployment to the outer directory could delete the inner one",
        ];
  return [fileProblem(file, what, `give each its own directory: ${why}`)];
}
