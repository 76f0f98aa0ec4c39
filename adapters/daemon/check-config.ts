/**
 * `--check-config`: a line for each directory, key and peer as the server understands them, and a last one that says `sound`,
 * or names what will not work although the server starts.
 */
import { X509Certificate } from "node:crypto";
import { accessSync, constants, statSync } from "node:fs";
import { basename, join, relative } from "node:path";
import { type DirectoryConfig, type KeyRing, type ServerSettings, settingsOf } from "../../kernel/config.ts";
import { HOOK_EVENTS, type HookEvent, wordsOfEvent } from "../../kernel/hook-events.ts";
import type { PublicKey } from "../../kernel/signature/public-key.ts";
import type { Folder } from "../config/folder.ts";
import { keepListProblems } from "../config/keep-list.ts";
import { readKeyFiles } from "../config/key-files.ts";
import { unreachedPeers } from "../config/peers-file.ts";
import { type Problem, wholeFile } from "../config/problem.ts";
import { keyNamesOf } from "../config/unread-files.ts";
import { errnoOf } from "../os-error.ts";
import { escaped } from "../printable.ts";
import { readTokens } from "../config/tokens-file.ts";
import type { Trusted } from "../trust/keyring.ts";
import { printFingerprint } from "../keys/public.ts";

export type Checked = {
  /** For standard output. */
  readonly lines: readonly string[];
  /** For standard error: with the place and how to fix it. */
  readonly problems: readonly Problem[];
};

export type CheckedStart = {
  readonly dbDir: string;
  readonly host: string;
  readonly cantal: boolean;
  readonly trusted: Trusted;
};

/** @param problems  what the files have shown already */
export function checkConfig(
  path: string,
  { directories, keys, peers, settings }: Folder,
  { dbDir, host, cantal, trusted }: CheckedStart,
  problems: readonly Problem[],
  wall: number,
): Checked {
  const masters = uploadersOf(keys, null, wall);
  const closed = directories.filter(
    ({ uploadKeys }) =>
      masters.length === 0 && uploadKeys.every((name) => uploadersOf(keys, name, wall).length === 0),
  );
  const named = readTokens(path);
  const all = [
    ...problems,
    ...named.problems,
    ...keepListProblems(directories),
    ...(cantal ? [] : unreachedPeers(join(path, "peers.txt"), peers, host)),
    ...closed.map(({ key }) => nobodyUploads(path, key)),
    ...databaseTrouble(dbDir),
  ];
  const counts = `directories: ${directories.length}, master keys: ${masters.length}, peers: ${peers.length}`;
  const against = all.filter((each) => !isAlone(path, each));
  const verdict =
    against.length === 0
      ? `sound (${counts})`
      : `starts, but: ${against.map(shortly).join("; ")} (${counts})`;
  const lines = [
    ...directories.flatMap((each) => linesOfDirectory(each, settings)),
    ...linesOfKeys(keys, keyNamesOf(directories)),
    ...linesOfWrongKeys(path),
    ...(cantal ? ["peers: those that the local cantal names"] : peers.map(({ text }) => `peer ${text}`)),
    ...(settings.zone === null ? [] : [`zone ${settings.zone}`]),
    ...linesOfRates(settings),
    ...linesOfTrust(trusted),
    ...named.tokens.map(({ name, kind }) => `page token ${name}, for ${kind}`),
    `database ${dbDir}`,
    `${path}: ${verdict}`,
  ];
  return { lines: lines.map(escaped), problems: all };
}

function linesOfTrust({ mode, follows, keys, certificate }: Trusted): readonly string[] {
  const [first, ...others] = keys.map(({ id }) => id);
  return [
    `mode ${mode}`,
    ...(follows === true ? ["a new server: it becomes closed if a listed server is"] : []),
    ...(first === undefined ? [] : [`cluster key ${first}`]),
    ...others.map((id) => `cluster key ${id}, accepted beside the first`),
    ...(certificate === null ? [] : [`certificate ${subjectOf(certificate.chain)}`]),
  ];
}

function subjectOf(chain: string): string {
  const { subject, subjectAltName, validTo } = new X509Certificate(chain);
  const names = subjectAltName ?? subject.split("\n").join(", ");
  return `for ${names}, until ${new Date(Date.parse(validTo)).toISOString()}`;
}

function linesOfRates({ uploadRate, downloadRate }: ServerSettings): readonly string[] {
  return [
    ...(uploadRate === null ? [] : [`uploads at most ${uploadRate} bytes a second`]),
    ...(downloadRate === null ? [] : [`downloads at most ${downloadRate} bytes a second`]),
  ];
}

function shortly({ file, line, what }: Problem): string {
  return `${basename(file)}${line > 1 ? `:${line}` : ""}: ${what}`;
}

/** A single server needs no list of others. */
function isAlone(path: string, { file, what }: Problem): boolean {
  return file === join(path, "peers.txt") && what === "no such file";
}

function linesOfDirectory(directory: DirectoryConfig, settings: ServerSettings): readonly string[] {
  const { enforceDownloadKeys } = settings;
  const { key, root, appendOnly, numLevels, uploadKeys, autoClean, keepListFile } = directory;
  const names = "/NAME".repeat(numLevels);
  const change = appendOnly ? "append-only" : "may be replaced";
  const who = ["master.key", ...uploadKeys.map((name) => `keys/${name}.key`)].join(", ");
  const rules = `at least ${directory.keepMin} stay, and of those younger than ${printMs(directory.keepRecentMs)} at most ${directory.keepMax}`;
  const list = keepListFile === null ? "" : `, and those in ${keepListFile}`;
  return [
    `/${key}: images at /${key}${names} in ${root}, ${change}, uploads by ${who}`,
    ...(enforceDownloadKeys.includes(key)
      ? [`/${key}: in a closed cluster read only by ${readersOf(directory)}`]
      : []),
    ...linesOfVersions(key, settings),
    `/${key}: ${autoClean ? `old images are removed: ${rules}${list}` : "images are never removed"}`,
  ];
}

function linesOfVersions(key: string, settings: ServerSettings): readonly string[] {
  const { keepVersions, ...hooks } = settingsOf(settings, key);
  const told = (event: HookEvent): readonly string[] => {
    if (hooks[event] === null) return [];
    const { command, timeoutMs, directory } = hooks[event];
    const { when } = wordsOfEvent(event);
    const where = directory === undefined ? "" : ` in ${directory}`;
    return [`/${key}: ${when} \`${command.join(" ")}\` runs${where}, for at most ${printMs(timeoutMs)}`];
  };
  return [
    ...HOOK_EVENTS.flatMap(told),
    ...(Object.values(hooks).some((hook) => hook !== null && hook.directory === undefined)
      ? [
          `/${key}: commands run in the upload: if one loads code from there, uploaders have the rights of the server (see hook-directory)`,
        ]
      : []),
    ...(keepVersions === 0 ? [] : [`/${key}: replaced versions that stay of each path: ${keepVersions}`]),
  ];
}

function readersOf({ downloadKeys = [] }: DirectoryConfig): string {
  return downloadKeys.length === 0 ? "servers" : downloadKeys.map((name) => `keys/${name}.key`).join(", ");
}

const DAY_MS = 86_400_000;
const UNITS = [
  [31_557_600_000, "year(s)"],
  [2_630_016_000, "month(s)"],
  [DAY_MS, "d"],
  [3_600_000, "h"],
  [60_000, "min"],
  [1_000, "s"],
] as const;

function printMs(ms: number): string {
  const [size, unit] = UNITS.find(([each]) => ms >= each && ms % each === 0) ?? [1, "ms"];
  const count = ms / size;
  const [larger = size] = UNITS.find(([each]) => ms >= each) ?? [];
  // "1 month 2 d", not the number of its seconds.
  if (count >= 1_000 && size < DAY_MS && larger > size)
    return `${printMs(ms - (ms % larger))} ${printMs(ms % larger)}`;
  return `${count} ${unit.replace("(s)", count === 1 ? "" : "s")}`;
}

function linesOfKeys(
  { master, named, ending, comments }: KeyRing,
  names: ReadonlySet<string>,
): readonly string[] {
  const lineOf = (key: PublicKey, file: string, end = ""): string => {
    const comment = comments?.get(key);
    return `key ${printFingerprint(key)}${comment === undefined ? "" : ` ${comment}`} of ${file}${end}`;
  };
  return [
    ...master.map((key) => lineOf(key, "master.key")),
    ...[...named].flatMap(([name, keys]) => keys.map((key) => lineOf(key, `keys/${name}.key`))),
    ...ending.map(({ key, name, uploads, until }) => {
      const folder = uploads ? (name === null ? "" : "keys/") : "retired-keys/";
      const counts = uploads || name === null || names.has(name);
      const end = counts
        ? `${uploads ? ", until" : ", retired since"} ${new Date(until).toISOString()}`
        : ", without effect: no upload-keys names it";
      return lineOf(key, `${folder}${name ?? "master"}.key`, end);
    }),
  ];
}

/** The keys above are those of a server that starts now. */
function linesOfWrongKeys(path: string): readonly string[] {
  return Array.from(
    new Set(readKeyFiles(path).problems.map(({ file }) => relative(path, file))),
    (file) =>
      `${file} is wrong: until it is fixed, a running server keeps the previous keys of it, also removed ones, and names these on its page /status/`,
  );
}

/** Keys that may write now: of `master.key`, or of a name. */
function uploadersOf(
  { master, named, ending }: KeyRing,
  name: string | null,
  wall: number,
): readonly PublicKey[] {
  const lasting = name === null ? master : (named.get(name) ?? []);
  const others = ending.filter((each) => each.name === name && each.uploads && wall < each.until);
  return [...lasting, ...others.map(({ key }) => key)];
}

function nobodyUploads(path: string, key: string): Problem {
  const mend = `put a public key into ${join(path, "master.key")}, or name one of keys/ in upload-keys`;
  return wholeFile(join(path, "configs", `${key}.yaml`), "no key may upload there", mend);
}

/** The server itself refuses to start there; a check may be made before the folder is. */
function databaseTrouble(dbDir: string): readonly Problem[] {
  const mend = "create it, give it to the user of the service, or name another with --db-dir DIR";
  try {
    if (!statSync(dbDir).isDirectory()) return [wholeFile(dbDir, "the database is not a folder", mend)];
    accessSync(dbDir, constants.R_OK | constants.W_OK | constants.X_OK);
    return [];
  } catch (error) {
    const code = errnoOf(error);
    const what =
      code === "ENOENT"
        ? "the database folder does not exist"
        : `the database folder cannot be written (${code})`;
    return [wholeFile(dbDir, what, mend)];
  }
}
