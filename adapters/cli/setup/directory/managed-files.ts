/**
 * The configuration files that `setup` manages, and how a server's files derive from the cluster directory.
 *
 * The directory may come from a cloned repository, and the files of an import come from servers. `isSourceName` is what
 * keeps both from naming any other path.
 */
import { createHash } from "node:crypto";
import { linesOf } from "../../../../kernel/core/base/text.ts";
import { mergeSettings, parseSettings } from "./settings-file.ts";

/** Text by relative path, with LF line endings. */
export type Files = ReadonlyMap<string, string>;
export type FileHashes = Readonly<Record<string, string>>;

export const SERVER_FILE = "server.yaml";
/**
 * The `private` setting of `cluster.yaml`, as lines of `NAME: GROUP`. A server stores it in the modes of its base
 * directories. Treating it as a file lets one mechanism compare, show and import it.
 */
export const PRIVATE_ENTRY = "private directories";

const NAME = String.raw`[\p{L}\p{N}_][\p{L}\p{N}_ .@+=,-]*`;
const CREDENTIAL_FILE = new RegExp(
  `^(?:master\\.key|page-tokens\\.txt|(?:retired-)?keys/${NAME}\\.key)$`,
  "u",
);
const OVERRIDABLE_FILE = new RegExp(`^(?:server\\.yaml|configs/${NAME}\\.yaml|hooks/${NAME})$`, "u");
const OVERRIDE = /^servers\/(\w[\w.-]*)\/(.+)$/;
const IGNORED_FILE = /(?:^|\/)\.|(?:~|\.(?:bak|old|orig|md))$/;

export const isCredentialFile = (name: string): boolean => CREDENTIAL_FILE.test(name);
export const isHook = (name: string): boolean => (parseOverrideName(name)?.name ?? name).startsWith("hooks/");
/** Hidden files, backups and notes stay where they are. */
export const isIgnoredName = (name: string): boolean => IGNORED_FILE.test(name);
export const overrideNameOf = (address: string, name: string): string => `servers/${address}/${name}`;

/** @param name a path relative to a server's configuration directory */
export function isManagedName(name: string): boolean {
  return !isIgnoredName(name) && (isCredentialFile(name) || OVERRIDABLE_FILE.test(name));
}

/** @param name a path relative to the cluster directory */
export function isSourceName(name: string): boolean {
  return isManagedName(name) || OVERRIDABLE_FILE.test(parseOverrideName(name)?.name ?? "");
}

export function parseOverrideName(path: string): { readonly address: string; readonly name: string } | null {
  const [, address, name] = OVERRIDE.exec(path) ?? [];
  return address === undefined || name === undefined ? null : { address, name };
}

/** A checkout on Windows must give the same digest, and hooks that run. */
export function normaliseText(text: string): string {
  return linesOf(text.replace(/^\ufeff/, "")).join("\n");
}

/** Returns the files of one server. An override replaces a whole file, or single settings of `server.yaml`. */
export function renderFiles(source: Files, address: string): Files {
  const files = new Map([...source].filter(([name]) => parseOverrideName(name) === null));
  for (const [path, text] of source) {
    const override = parseOverrideName(path);
    if (override?.address !== address) continue;
    const shared = files.get(SERVER_FILE) ?? "";
    // If either file is unreadable, the result is that file, which validation and every server reject.
    const merge = (): string => mergeSettings(shared, text) ?? (parseSettings(text) === null ? text : shared);
    files.set(override.name, override.name === SERVER_FILE ? merge() : text);
  }
  return files;
}

/** Returns the group that may read each private base directory. */
export function privateGroupsOf(files: Files): ReadonlyMap<string, string> {
  const lines = (files.get(PRIVATE_ENTRY) ?? "").matchAll(/^(.+): (.+)$/gm);
  return new Map(Array.from(lines, ([, name = "", group = ""]) => [name, group]));
}

export function withPrivateGroups(files: Files, groups: Iterable<readonly [string, string]>): Files {
  const lines = Array.from(new Map(groups), ([name, group]) => `${name}: ${group}\n`);
  return withFile(files, PRIVATE_ENTRY, lines.toSorted().join("") || undefined);
}

/** Returns a copy in which the file has the text, or is missing. */
export function withFile(files: Files, name: string, text: string | undefined): Files {
  const copy = new Map(files);
  if (text === undefined) copy.delete(name);
  else copy.set(name, text);
  return copy;
}

export function appendLines(text: string, lines: readonly string[]): string {
  return lines.length === 0 ? text : `${text.replace(/(?<=[^\n])$/, "\n")}${lines.join("\n")}\n`;
}

export function namesIn(...all: readonly Files[]): readonly string[] {
  return [...new Set(all.flatMap((files) => [...files.keys()]))].toSorted();
}

export function changedNames(before: Files, after: Files): readonly string[] {
  return namesIn(before, after).filter((name) => before.get(name) !== after.get(name));
}

/** Returns the SHA-256 hash, or an empty string for a missing file. */
export function hashOf(content: string | Buffer | null | undefined): string {
  return content == null ? "" : createHash("sha256").update(content).digest("hex");
}

export function hashesOf(files: Files): FileHashes {
  return Object.fromEntries(namesIn(files).map((name) => [name, hashOf(files.get(name))]));
}
