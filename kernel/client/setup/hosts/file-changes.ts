/** Turns the texts of managed files into the entries that a host stores. */
import { digestOf, type ServerRecord } from "../files/applied-state.ts";
import { changedNames, type Files, isHook, PRIVATE_ENTRY } from "../files/managed-files.ts";
import {
  CONFIG_DIRECTORY,
  type ConfigEntry,
  type Configuration,
  GENERATION_FILE,
  type KeyLine,
  RECORD_FILE,
} from "./host.ts";

/** New entries by absolute path, in the order of writing. Null deletes a file. */
export type FileChanges = ReadonlyMap<string, ConfigEntry | null>;

export function entryOf(text: string, mode = "644", owner = "root:root"): ConfigEntry {
  return { mode, owner, text };
}

/** An existing file keeps its mode and owner, because an operator may have restricted it. */
export function changesBetween(before: Files, after: Files, existing: Configuration): FileChanges {
  const names = changedNames(before, after).filter((name) => name !== PRIVATE_ENTRY);
  return new Map(
    names.map((name) => {
      const [path, text] = [name.startsWith("/") ? name : `${CONFIG_DIRECTORY}/${name}`, after.get(name)];
      const old = existing.get(path);
      return [
        path,
        text === undefined ? null : entryOf(text, old?.mode ?? (isHook(name) ? "755" : "644"), old?.owner),
      ];
    }),
  );
}

export function recordEntriesOf(record: ServerRecord): Configuration {
  return new Map([
    [RECORD_FILE, entryOf(JSON.stringify(record), "600")],
    [GENERATION_FILE, entryOf(`${record.generation} ${digestOf(record)}\n`)],
  ]);
}

export function withChanges(configuration: Configuration, changes: FileChanges): Configuration {
  const result = new Map(configuration);
  for (const [path, entry] of changes)
    if (entry === null) result.delete(path);
    else result.set(path, entry);
  return result;
}

/** The server must be able to read its key, and other users must not. */
export function keyEntryOf(keys: readonly KeyLine[], existing?: ConfigEntry): ConfigEntry {
  return entryOf(
    keys.map(({ line }) => `${line}\n`).join(""),
    (existing?.mode ?? "600").replace(/.$/, "0"),
    existing?.owner.includes("ciruela") === true ? existing.owner : "ciruela:ciruela",
  );
}
