/**
 * The file formats that the planner needs, and how a server's files derive from the cluster directory. The server's own
 * parsers live in an adapter, so the planner receives them as pure functions.
 */
import type { Hook } from "../../../boundary/config.ts";
import type { ClusterDirectory } from "./applied-state.ts";
import { type Files, parseOverrideName, SERVER_FILE } from "./managed-files.ts";

export type BaseDirectory = {
  readonly name: string;
  readonly levels: number;
  /** `upload NAME` or `download NAME` for each key file that it names. */
  readonly keyUses: readonly string[];
  /** The base directory, and its versions directory if it has one. */
  readonly roots: readonly [string, ...string[]];
};

/** The consequences of a server's files for its host. */
export type Layout = {
  readonly baseDirectories: readonly BaseDirectory[];
  readonly hooks: readonly Hook[];
  /** The files outside the configuration directory, by absolute path. */
  readonly generated: Files;
  /** The polkit rule that 1.0.0-alpha.5 generated for the same settings. */
  readonly earlierPolkitRule: string;
};

/** Values by option. Each one under `directories` has its own key, `NAME/OPTION`, so that an override of one keeps the others. */
export type Settings = ReadonlyMap<string, unknown>;

export type Formats = {
  /** Returns null if the line of a key file, the token file or `peers.txt` grants nothing. */
  readonly parseGrant: (name: string, line: string) => { readonly id: string; readonly label: string } | null;
  /** Returns null if the text is no valid `server.yaml`. */
  readonly parseSettings: (text: string) => Settings | null;
  readonly formatSettings: (settings: Settings) => string;
  readonly mergeSettings: (shared: string, own: string) => string | null;
  readonly layoutOf: (files: Files) => Layout;
  /** `name` is relative to the cluster directory. */
  readonly findProblems: (
    directory: ClusterDirectory,
  ) => readonly { readonly name: string; readonly message: string }[];
  /** Returns true for an unmodified file of the Debian package. */
  readonly isPackagedFile: (name: string, text: string) => boolean;
};

/**
 * Returns the files of one server. An override replaces a whole file, or single settings of `server.yaml`. If either
 * `server.yaml` is unreadable, the result is that file, which validation and every server reject.
 */
export function renderFiles(source: Files, address: string, formats: Formats): Files {
  const files = new Map([...source].filter(([name]) => parseOverrideName(name) === null));
  for (const [path, text] of source) {
    const override = parseOverrideName(path);
    if (override?.address !== address) continue;
    const shared = files.get(SERVER_FILE) ?? "";
    const merge = (): string =>
      formats.mergeSettings(shared, text) ?? (formats.parseSettings(text) === null ? text : shared);
    files.set(override.name, override.name === SERVER_FILE ? merge() : text);
  }
  return files;
}

export function withGeneratedFiles(files: Files, formats: Formats): Files {
  return new Map([...files, ...formats.layoutOf(files).generated]);
}
