/**
 * The configuration that a joining host receives. It exists only in memory and on the
 * servers, because it includes the cluster key.
 */
import { EMPTY_RECORD, nextRevision } from "../files/applied-state.ts";
import type { Formats } from "../files/formats.ts";
import { withPeers } from "../files/grants.ts";
import { effectiveLinesOf, type Files, hashesOf } from "../files/managed-files.ts";
import { entryOf, keyEntryOf, recordEntriesOf } from "../hosts/file-changes.ts";
import {
  CONFIG_DIRECTORY,
  type ConfigEntry,
  type Configuration,
  GENERATION_FILE,
  KEY_FILE,
  type KeyLine,
  managedFilesIn,
  PEERS_FILE,
  RECORD_FILE,
} from "../hosts/host.ts";

/** `files` is the managed part of `entries`, and also names the private directories. */
export type NewConfiguration = { readonly entries: Configuration; readonly files: Files };

export const OPTIONS_FILE = "/etc/default/ciruela-server";

/** @param texts the first files of a cluster, by name */
export function createConfiguration(texts: Files, key: KeyLine): NewConfiguration {
  const entries = new Map(
    Array.from(texts, ([name, text]) => [`${CONFIG_DIRECTORY}/${name}`, entryOf(text)]),
  );
  const files = managedFilesIn(entries);
  const record = {
    ...EMPTY_RECORD,
    ...nextRevision(EMPTY_RECORD, files, []),
    generation: 1,
    source: Object.fromEntries(files),
    hashes: hashesOf(files),
  };
  return { entries: new Map([...entries, ...recordEntriesOf(record), [KEY_FILE, keyEntryOf([key])]]), files };
}

export type Merge = {
  /** The files of the host that differ from the cluster's, and are not the unmodified defaults of the package. */
  readonly conflicts: readonly string[];
  /** These end with the cluster key, so a host that has the key has a complete configuration. */
  readonly entries: Configuration;
};

/** Decides what to write to a host that has no cluster key. Its `peers.txt` gets at least `addresses`. */
export function mergeConfiguration(
  own: Configuration,
  wanted: Configuration,
  addresses: readonly string[],
  formats: Formats,
): Merge {
  const conflicts: string[] = [];
  const entries = new Map<string, ConfigEntry>();
  const isKey = (path: string): number => Number(path === KEY_FILE);
  for (const [path, entry] of [...wanted].toSorted(([a], [b]) => isKey(a) - isKey(b))) {
    const existing = own.get(path);
    const isDefault =
      existing?.text == null ||
      [RECORD_FILE, GENERATION_FILE].includes(path) ||
      formats.isPackagedFile(path.slice(CONFIG_DIRECTORY.length + 1), existing.text);
    const [before, after] = [effectiveLinesOf(existing?.text), effectiveLinesOf(entry.text)];
    if (entry.text === null) {
      if (existing === undefined) entries.set(path, entry);
    } else if (path === PEERS_FILE) {
      const { mode, owner, text } = isDefault ? entry : existing;
      entries.set(path, entryOf(withPeers(text ?? "", addresses, formats), mode, owner));
    } else if (path === OPTIONS_FILE && after === "") continue;
    else if (isDefault || (path === OPTIONS_FILE && before === "")) entries.set(path, entry);
    else if (before !== after || existing.base64 !== entry.base64) conflicts.push(path);
  }
  return { conflicts, entries };
}
