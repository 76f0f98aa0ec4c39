/**
 * Implements `--check-config`. Prints a line for each directory, key and peer as the server understands them. The last
 * line says `sound` if the configuration is valid, or lists the things that will not work even though the server
 * starts.
 */
import { X509Certificate } from "node:crypto";
import { accessSync, constants, existsSync, statSync } from "node:fs";
import { basename, join } from "node:path";
import {
  type DirectoryConfig,
  type KeyRing,
  restrictsReads,
  runsHooksInVersion,
  VERSION_DIRECTORY,
  type ServerSettings,
  settingsOf,
} from "../../../kernel/boundary/config.ts";
import { HOOK_EVENTS, type HookEvent, hookEventLabels } from "../../../kernel/core/model/hook-events.ts";
import type { PublicKey } from "../../../kernel/signatures/public-key.ts";
import type { LoadedConfig } from "../config/load-config.ts";
import { keepListProblems } from "../config/keep-list.ts";
import { unreachablePeerWarnings } from "../config/peers-file.ts";
import { type ConfigProblem, fileProblem } from "../../config/config-problem.ts";
import { referencedKeyNames } from "../config/warnings/misnamed-files.ts";
import { errnoOf } from "../../process/io/os-error.ts";
import { escapeForTerminal } from "../../process/io/terminal-escaping.ts";
import { readTokens } from "../config/credentials/tokens-file.ts";
import type { ServerCredentials } from "../../crypto/auth/keyring.ts";
import { printFingerprint } from "../../crypto/ssh-keys/public-keys.ts";

export type ConfigCheckReport = {
  /** The summary, for stdout. */
  readonly lines: readonly string[];
  /** Problems with their positions and remedies, for stderr. */
  readonly problems: readonly ConfigProblem[];
};

export type ConfigCheckOptions = {
  readonly dbDir: string;
  readonly host: string;
  readonly cantal: boolean;
  readonly trusted: ServerCredentials;
};

/** Builds the `--check-config` report. `problems` are the warnings found while loading the configuration files. */
export function checkConfig(
  path: string,
  { directories, keys, peers, settings }: LoadedConfig,
  { dbDir, host, cantal, trusted }: ConfigCheckOptions,
  problems: readonly ConfigProblem[],
  wall: number,
): ConfigCheckReport {
  const masters = validUploadKeys(keys, null, wall);
  const withoutUploadKeys = directories.filter(
    ({ uploadKeys }) =>
      masters.length === 0 && uploadKeys.every((name) => validUploadKeys(keys, name, wall).length === 0),
  );
  const named = readTokens(path);
  const all = [
    ...problems,
    ...named.problems,
    ...keepListProblems(directories),
    ...(cantal ? [] : unreachablePeerWarnings(join(path, "peers.txt"), peers, host)),
    ...withoutUploadKeys.map(({ key }) => noUploadKeyProblem(path, key)),
    ...databaseWarnings(dbDir),
  ];
  const counts = `directories: ${directories.length}, master keys: ${masters.length}, peers: ${peers.length}`;
  const significant = all.filter((each) => !isMissingPeersFile(path, each));
  const verdict =
    significant.length === 0
      ? `sound (${counts})`
      : `starts, but: ${significant.map(summariseProblem).join("; ")} (${counts})`;
  const lines = [
    ...directories.flatMap((each) => describeDirectory(each, settings)),
    ...describeKeys(keys, referencedKeyNames(directories)),
    ...(cantal ? ["peers: provided by the local Cantal agent"] : peers.map(({ text }) => `peer ${text}`)),
    ...(settings.zone === null ? [] : [`zone ${settings.zone}`]),
    ...describeRates(settings),
    ...describeSecurity(trusted),
    ...named.tokens.map(({ name, kind }) => `page token ${name}, for ${kind}`),
    `database ${dbDir}`,
    `${path}: ${verdict}`,
  ];
  return { lines: lines.map(escapeForTerminal), problems: all };
}

function describeSecurity({ mode, keys, certificate }: ServerCredentials): readonly string[] {
  const [first, ...others] = keys.map(({ id }) => id);
  return [
    `mode ${mode}`,
    ...(mode === "closed" ? [] : ["anyone who can connect can read the deployed files"]),
    ...(first === undefined ? [] : [`cluster key ${first}`]),
    ...others.map((id) => `cluster key ${id}, also accepted`),
    ...(certificate === null ? [] : [`certificate ${describeCertificate(certificate.chain)}`]),
  ];
}

function describeCertificate(chain: string): string {
  const { subject, subjectAltName, validTo } = new X509Certificate(chain);
  const names = subjectAltName ?? subject.split("\n").join(", ");
  return `for ${names}, until ${new Date(Date.parse(validTo)).toISOString()}`;
}

function describeRates({ uploadRate, downloadRate }: ServerSettings): readonly string[] {
  return [
    ...(uploadRate === null ? [] : [`upload rate limit: ${uploadRate} bytes per second`]),
    ...(downloadRate === null ? [] : [`download rate limit: ${downloadRate} bytes per second`]),
  ];
}

function summariseProblem({ file, line, what }: ConfigProblem): string {
  return `${basename(file)}${line > 1 ? `:${line}` : ""}: ${what}`;
}

/** Returns true for the warning about a missing `peers.txt`, which a standalone server does not need. */
function isMissingPeersFile(path: string, { file, what }: ConfigProblem): boolean {
  return file === join(path, "peers.txt") && what === "no such file";
}

function describeDirectory(directory: DirectoryConfig, settings: ServerSettings): readonly string[] {
  const { key, root, appendOnly, numLevels, uploadKeys, autoClean, keepListFile } = directory;
  const names = "/NAME".repeat(numLevels);
  const change = appendOnly ? "append-only" : "replaceable";
  const keyFiles = ["master.key", ...uploadKeys.map((name) => `keys/${name}.key`)].join(", ");
  const rules = `keeps at least ${directory.keepMin}, and up to ${directory.keepMax} if newer than ${formatDuration(directory.keepRecentMs)}`;
  const list = keepListFile === null ? "" : `, plus those listed in ${keepListFile}`;
  return [
    `/${key}: paths /${key}${names} are stored in ${root}, ${change}, deploy keys in ${keyFiles}`,
    ...(restrictsReads(settings, directory)
      ? [`/${key}: in a closed cluster, readable only by ${describeReaders(directory)}`]
      : []),
    ...describeHooksAndHistory(key, settings),
    `/${key}: ${autoClean ? `auto-clean ${rules}${list}` : "auto-clean is off, so paths are never removed"}`,
  ];
}

function describeVoterCount(count: number, isPinned: boolean): string {
  if (isPinned) return "voter-count has no effect, because voters is set";
  return count === 0
    ? "voters are not added or replaced automatically"
    : `voters are replaced automatically, and their number grows to ${count}`;
}

function describeHooksAndHistory(key: string, settings: ServerSettings): readonly string[] {
  const own = settingsOf(settings, key);
  const { keepVersions, voters, voterCount, forceVoters, requiredSignatures = 1, environment } = own;
  const describeHook = (event: HookEvent): readonly string[] => {
    if (own[event] === null) return [];
    const { command, units = [], timeoutMs, directory } = own[event];
    const { when } = hookEventLabels(event);
    const place = directory === VERSION_DIRECTORY ? "the deployed files" : directory;
    const where = ` in ${place ?? "an empty directory"}`;
    const steps = [
      ...units.map(({ verb, unit }) => `systemd ${verb}s ${unit}`),
      ...(command.length === 0 ? [] : [`\`${command.join(" ")}\` runs${where}`]),
    ];
    return [`/${key}: ${when}, ${steps.join(", then ")} with a timeout of ${formatDuration(timeoutMs)}`];
  };
  return [
    ...HOOK_EVENTS.flatMap(describeHook),
    ...(runsHooksInVersion(own)
      ? [
          `/${key}: hooks run inside the deployed files: if a hook loads code from there, anyone who can deploy gains the server's privileges (see hook-directory)`,
        ]
      : []),
    ...(voters === undefined ? [] : [`/${key}: the voters for conditional changes are ${voters.join(", ")}`]),
    ...(voterCount === undefined ? [] : [`/${key}: ${describeVoterCount(voterCount, voters !== undefined)}`]),
    ...(forceVoters === undefined
      ? []
      : [
          `/${key}: the voters of epoch ${forceVoters} may be replaced without a majority, which can lose recent conditional changes`,
        ]),
    ...(keepVersions === 0 ? [] : [`/${key}: previous versions kept for each path: ${keepVersions}`]),
    ...(own.versionsDirectory === undefined
      ? []
      : [
          `/${key}: each path is a symbolic link to a version in ${own.versionsDirectory}${existsSync(own.versionsDirectory) ? "" : ", which the server will create"}`,
        ]),
    ...(own.mtimeStepMs === 1
      ? [`/${key}: file times may differ by only 1 ms, so HTTP caches can miss a change`]
      : []),
    ...(requiredSignatures === 1
      ? []
      : [`/${key}: a change needs the signatures of ${requiredSignatures} different keys`]),
    ...(environment === undefined
      ? []
      : [`/${key}: a change must be signed for the environment ${environment}`]),
  ];
}

function describeReaders({ downloadKeys = [] }: DirectoryConfig): string {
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

function formatDuration(ms: number): string {
  const [size, unit] = UNITS.find(([each]) => ms >= each && ms % each === 0) ?? [1, "ms"];
  const count = ms / size;
  const [larger = size] = UNITS.find(([each]) => ms >= each) ?? [];
  // Format a long duration with two units, such as "1 month 2 d", instead of as a large number of seconds.
  if (count >= 1_000 && size < DAY_MS && larger > size)
    return `${formatDuration(ms - (ms % larger))} ${formatDuration(ms % larger)}`;
  return `${count} ${unit.replace("(s)", count === 1 ? "" : "s")}`;
}

function describeKeys(
  { master, named, ending: expiring, comments }: KeyRing,
  names: ReadonlySet<string>,
): readonly string[] {
  const lineOf = (key: PublicKey, file: string, end = ""): string => {
    const comment = comments?.get(key);
    return `key ${printFingerprint(key)}${comment === undefined ? "" : ` ${comment}`} in ${file}${end}`;
  };
  return [
    ...master.map((key) => lineOf(key, "master.key")),
    ...[...named].flatMap(([name, keys]) => keys.map((key) => lineOf(key, `keys/${name}.key`))),
    ...expiring.map(({ key, name, uploads, until }) => {
      const directory = uploads ? (name === null ? "" : "keys/") : "retired-keys/";
      const isUsed = uploads || name === null || names.has(name);
      const end = isUsed
        ? `${uploads ? ", until" : ", retired since"} ${new Date(until).toISOString()}`
        : ", unused: no upload-keys setting lists it";
      return lineOf(key, `${directory}${name ?? "master"}.key`, end);
    }),
  ];
}

/** Returns the unexpired upload keys in `keys/NAME.key`, or in `master.key` if `name` is null. */
function validUploadKeys(
  { master, named, ending: expiring }: KeyRing,
  name: string | null,
  wall: number,
): readonly PublicKey[] {
  const permanent = name === null ? master : (named.get(name) ?? []);
  const others = expiring.filter((each) => each.name === name && each.uploads && wall < each.until);
  return [...permanent, ...others.map(({ key }) => key)];
}

function noUploadKeyProblem(path: string, key: string): ConfigProblem {
  const remedy = `add a public key to ${join(path, "master.key")}, or list a file from keys/ in upload-keys`;
  return fileProblem(join(path, "configs", `${key}.yaml`), "no key is allowed to deploy here", remedy);
}

/**
 * Checks the database directory. An error here stops a real start, but is only a warning since the check may precede
 * its creation.
 */
function databaseWarnings(dbDir: string): readonly ConfigProblem[] {
  const remedy =
    "create it and make the server's user its owner, or specify another directory with --db-dir DIR";
  try {
    if (!statSync(dbDir).isDirectory())
      return [fileProblem(dbDir, "the database path is not a directory", remedy)];
    accessSync(dbDir, constants.R_OK | constants.W_OK | constants.X_OK);
    return [];
  } catch (error) {
    const code = errnoOf(error);
    const what =
      code === "ENOENT"
        ? "the database directory does not exist"
        : `the database directory is not writable (${code})`;
    return [fileProblem(dbDir, what, remedy)];
  }
}
