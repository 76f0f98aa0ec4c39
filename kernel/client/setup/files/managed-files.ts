/**
 * The configuration files that `setup` manages.
 *
 * The directory may come from a cloned repository, and the files of an import come from servers. `isSourceName` is what
 * keeps both from naming any other path.
 */
import { sha256 } from "@noble/hashes/sha2.js";
import { dropOldest } from "../../../core/base/bounded-map.ts";
import { linesOf, toHex, utf8Encode } from "../../../core/base/text.ts";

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

const RECENT_HASHES_MAX = 1_024;
const recentHashes = new Map<string, string>();

/** The order in which released clients have hashed the names of a revision. */
export const byCodeUnit = (a: string, b: string): number => Number(a > b) - Number(a < b);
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

/** Returns the group that may read each private base directory. */
export function privateGroupsOf(files: Files): ReadonlyMap<string, string> {
  const lines = (files.get(PRIVATE_ENTRY) ?? "").matchAll(/^(.+): (.+)$/gm);
  return new Map(Array.from(lines, ([, name = "", group = ""]) => [name, group]));
}

export function withPrivateGroups(files: Files, groups: Iterable<readonly [string, string]>): Files {
  const lines = Array.from(new Map(groups), ([name, group]) => `${name}: ${group}\n`);
  return withFile(files, PRIVATE_ENTRY, lines.toSorted(byCodeUnit).join("") || undefined);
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
  return [...new Set(all.flatMap((files) => [...files.keys()]))].toSorted(byCodeUnit);
}

export function changedNames(before: Files, after: Files): readonly string[] {
  return namesIn(before, after).filter((name) => before.get(name) !== after.get(name));
}

export function hashesOf(files: Files): FileHashes {
  return Object.fromEntries(namesIn(files).map((name) => [name, hashOf(files.get(name))]));
}

/** Returns the SHA-256 hash, or an empty string for a missing file. Each plan hashes the same few files of every server. */
export function hashOf(text: string | undefined): string {
  if (text === undefined) return "";
  const hash = recentHashes.get(text) ?? toHex(sha256(utf8Encode(text)));
  dropOldest(recentHashes.set(text, hash), RECENT_HASHES_MAX);
  return hash;
}

/** Returns the lines of a file that are neither empty nor comments. */
export function effectiveLinesOf(text: string | null | undefined): string {
  const lines = (text ?? "").split("\n").map((line) => line.trim());
  return lines.filter((line) => line !== "" && !line.startsWith("#")).join("\n");
}
