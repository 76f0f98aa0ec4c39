/**
 * Implements `--check-config`. Prints a line for each directory, key and peer as the server understands them. The last
 * line says `sound` if the configuration is valid, or lists the things that will not work even though the server
 * starts.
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
  /** The summary, for stdout. */
  readonly lines: readonly string[];
  /** Problems with their positions and remedies, for stderr. */
  readonly problems: readonly Problem[];
};

export type CheckedStart = {
  readonly dbDir: string;
  readonly host: string;
  readonly cantal: boolean;
  readonly trusted: Trusted;
};

/** Builds the report. `problems` are the warnings that loading the files has already produced. */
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
    ...(cantal ? ["peers: provided by the local Cantal agent"] : peers.map(({ text }) => `peer ${text}`)),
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
    ...(follows === true ? ["new server: it switches to closed mode if a listed server is closed"] : []),
    ...(first === undefined ? [] : [`cluster key ${first}`]),
    ...others.map((id) => `cluster key ${id}, also accepted`),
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
    ...(uploadRate === null ? [] : [`upload rate limit: ${uploadRate} bytes per second`]),
    ...(downloadRate === null ? [] : [`download rate limit: ${downloadRate} bytes per second`]),
  ];
}

function shortly({ file, line, what }: Problem): string {
  return `${basename(file)}${line > 1 ? `:${line}` : ""}: ${what}`;
}

/** Returns true for the warning about a missing `peers.txt`, which a standalone server does not need. */
function isAlone(path: string, { file, what }: Problem): boolean {
  return file === join(path, "peers.txt") && what === "no such file";
}

function linesOfDirectory(directory: DirectoryConfig, settings: ServerSettings): readonly string[] {
  const { enforceDownloadKeys } = settings;
  const { key, root, appendOnly, numLevels, uploadKeys, autoClean, keepListFile } = directory;
  const names = "/NAME".repeat(numLevels);
  const change = appendOnly ? "append-only" : "replaceable";
  const who = ["master.key", ...uploadKeys.map((name) => `keys/${name}.key`)].join(", ");
  const rules = `keeps at least ${directory.keepMin}, and up to ${directory.keepMax} if newer than ${printMs(directory.keepRecentMs)}`;
  const list = keepListFile === null ? "" : `, plus those listed in ${keepListFile}`;
  return [
    `/${key}: paths /${key}${names} are stored in ${root}, ${change}, deploy keys in ${who}`,
    ...(enforceDownloadKeys.includes(key)
      ? [`/${key}: in a closed cluster, readable only by ${readersOf(directory)}`]
      : []),
    ...linesOfVersions(key, settings),
    `/${key}: ${autoClean ? `auto-clean ${rules}${list}` : "auto-clean is off, so paths are never removed"}`,
  ];
}

function linesOfVersions(key: string, settings: ServerSettings): readonly string[] {
  const { keepVersions, ...hooks } = settingsOf(settings, key);
  const told = (event: HookEvent): readonly string[] => {
    if (hooks[event] === null) return [];
    const { command, timeoutMs, directory } = hooks[event];
    const { when } = wordsOfEvent(event);
    const where = directory === undefined ? "" : ` in ${directory}`;
    return [
      `/${key}: ${when}, \`${command.join(" ")}\` runs${where} with a timeout of ${printMs(timeoutMs)}`,
    ];
  };
  return [
    ...HOOK_EVENTS.flatMap(told),
    ...(Object.values(hooks).some((hook) => hook !== null && hook.directory === undefined)
      ? [
          `/${key}: hooks run inside the deployed files: if a hook loads code from there, anyone who can deploy gains the server's privileges (see hook-directory)`,
        ]
      : []),
    ...(keepVersions === 0 ? [] : [`/${key}: previous versions kept for each path: ${keepVersions}`]),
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
  // Prefer two units, such as "1 month 2 d", to a large number of seconds.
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
    return `key ${printFingerprint(key)}${comment === undefined ? "" : ` ${comment}`} in ${file}${end}`;
  };
  return [
    ...master.map((key) => lineOf(key, "master.key")),
    ...[...named].flatMap(([name, keys]) => keys.map((key) => lineOf(key, `keys/${name}.key`))),
    ...ending.map(({ key, name, uploads, until }) => {
      const folder = uploads ? (name === null ? "" : "keys/") : "retired-keys/";
      const counts = uploads || name === null || names.has(name);
      const end = counts
        ? `${uploads ? ", until" : ", retired since"} ${new Date(until).toISOString()}`
        : ", unused: no upload-keys setting lists it";
      return lineOf(key, `${folder}${name ?? "master"}.key`, end);
    }),
  ];
}

/**
 * Explains that a running server may have other keys than those listed, because it keeps an invalid file's previous
 * keys.
 */
function linesOfWrongKeys(path: string): readonly string[] {
  return Array.from(
    new Set(readKeyFiles(path).problems.map(({ file }) => relative(path, file))),
    (file) =>
      `${file} is invalid: until you fix it, a running server keeps the file's previous keys, including removed ones, and lists them at /status/`,
  );
}

/** Returns the keys that may upload now from `keys/NAME.key`, or from `master.key` if `name` is null. */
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
  const mend = `add a public key to ${join(path, "master.key")}, or list a file from keys/ in upload-keys`;
  return wholeFile(join(path, "configs", `${key}.yaml`), "no key is allowed to deploy here", mend);
}

/**
 * Checks the database directory. An error here stops a real start, but is only a warning since the check may precede
 * its creation.
 */
function databaseTrouble(dbDir: string): readonly Problem[] {
  const mend =
    "create it and make the server's user its owner, or specify another directory with --db-dir DIR";
  try {
    if (!statSync(dbDir).isDirectory())
      return [wholeFile(dbDir, "the database path is not a directory", mend)];
    accessSync(dbDir, constants.R_OK | constants.W_OK | constants.X_OK);
    return [];
  } catch (error) {
    const code = errnoOf(error);
    const what =
      code === "ENOENT"
        ? "the database directory does not exist"
        : `the database directory is not writable (${code})`;
    return [wholeFile(dbDir, what, mend)];
  }
}
