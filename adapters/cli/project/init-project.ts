/**
 * Implements `ciruela init`. The new text is parsed before it is written, so the command never leaves a file that other
 * commands reject, and a repeated run changes nothing.
 */
import { existsSync, realpathSync, renameSync, statSync } from "node:fs";
import { basename, dirname, join, resolve } from "node:path";
import { isDeepStrictEqual } from "node:util";
import { PAIR_SIZE } from "../../../kernel/core/model/confirm-requirement.ts";
import { type Result, errorResult, okResult } from "../../../kernel/core/base/result.ts";
import type { VPath } from "../../../kernel/core/model/ids.ts";
import { knownClustersFile, readKnownClusters } from "../../net/tls/known-clusters.ts";
import { normaliseAddress } from "../../net/address.ts";
import { splitHostPort } from "../../net/dns/host-lookup.ts";
import { errnoOf } from "../../process/io/os-error.ts";
import { removeQuietly } from "../../disk/remove-directory.ts";
import { pathWithin } from "../../process/io/path-within.ts";
import { writeUtf8 } from "../../process/io/utf8-file.ts";
import { homeDirectoryOf } from "../../process/user-directories.ts";
import { jsonObject } from "../../client/report/json-schema.ts";
import type { Reporter } from "../../client/report/reporter.ts";
import { printable, quoted } from "../../client/report/text-formatting.ts";
import { loadFingerprints } from "../../client/connection/cluster-access.ts";
import { SYSEXIT, SYSEXIT_BY_ERROR } from "../session/exit-status.ts";
import {
  findProjectFileAbove,
  type ProjectFile,
  projectError,
  readProjectFile,
} from "../../client/project/find-target.ts";
import { NO_TARGET_PROBLEM, parseProjectFile, TARGET_KEYS } from "../../client/project/project-file.ts";
import { PROJECT_FILE_NAME, type Target } from "../../client/project/target.ts";
import { DEFAULT_PORT } from "../../client/input/hosts.ts";
import { addTarget, formatNewProject } from "./write-project-file.ts";
import { type Framework, detectFramework, escapePattern } from "./detect-assets.ts";

/** The command line of `ciruela init`. Local paths are as the user typed them, and `path` is the destination. */
export type InitCommand = Omit<
  Target,
  "on-ambiguity" | "source" | "destination" | "retain-for" | "block-size" | "environment" | "git" | "canary"
> & {
  readonly source: string;
  readonly path: VPath;
  readonly port: number;
};

const DEFAULT_EXCLUSIONS = [".git", ".env", ".env.*", ".ciruelaignore"];

/** @param onlyChecks  if true, reports why the target cannot be added, and otherwise does nothing */
export function initProject(command: InitCommand, reporter: Reporter, onlyChecks = false): number {
  const directory = process.cwd();
  const fail = ({ code, detail }: { code: "usage" | "project"; detail: string }): number => {
    for (const line of detail.split("\n")) reporter.error(code, line);
    return SYSEXIT_BY_ERROR[code];
  };
  const existing = readProjectFile(directory, directory);
  if (!existing.ok) return fail(existing);
  const file = existing.value?.file ?? PROJECT_FILE_NAME;
  const framework = command.retain.length > 0 ? null : detectFramework(directory, command.source);
  const isPair = new Set(command.hosts).size === PAIR_SIZE;
  const confirm =
    command.confirm ?? (isPair && mayAddAuto(existing.value, command.name) ? "auto" : "majority");
  const retain = framework?.retain ?? command.retain;
  const target = buildTarget({ ...command, confirm, retain }, directory, file);
  if (!target.ok) return fail(target);
  const text =
    existing.value === null
      ? okResult(formatNewProject(target.value))
      : extend(existing.value, target.value, command);
  if (!text.ok) return fail(text);
  const parsed = parseProjectFile(file, Buffer.from(text.value ?? existing.value?.bytes ?? ""));
  if (parsed.project === null) {
    const detail = parsed.problems.map(({ what, remedy }) => printable(`${what}: ${remedy}`)).join("\n");
    return fail({ code: "usage", detail });
  }
  if (onlyChecks) return SYSEXIT.ok;
  const failure = text.value === null ? null : writeAtomically(file, text.value);
  if (failure !== null) {
    const message = `${quoted(file)} cannot be written (${failure}): check the directory's permissions and free space`;
    return reporter.fail("local_disk", message, SYSEXIT.local);
  }
  const hidden = existing.value === null ? findProjectFileAbove(directory) : null;
  if (hidden !== null)
    reporter.note(
      `warning: commands in this directory now use the new file, not ${quoted(hidden)}; to add a target to that project, delete the new file and run \`ciruela init\` there`,
    );
  const { targets, defaultTarget } = parsed.project;
  const isDefault = targets.length === 1 || defaultTarget === command.name;
  const written = targets.find(({ name }) => name === command.name) ?? target.value;
  if (framework?.retain.length === 0 && written.retain.length === 0)
    reporter.note(
      `warning: the target retains nothing, because no hashed assets of ${framework.name} were found in ${quoted(command.source)}: add their directory to \`retain\` in ${file}, or open tabs may get a 404 after a deployment`,
    );
  if (isPair && command.confirm === null && written.confirm === "majority")
    reporter.note(
      `note: with two servers, \`confirm: majority\` needs both: to deploy while one is down, set \`confirm: auto\` in ${file}, which clients before 1.0.0-alpha.4 reject`,
    );
  printSummary(written, { file, isChanged: text.value !== null, isDefault, framework }, reporter);
  return SYSEXIT.ok;
}

/** Older clients reject `confirm: auto`, so it goes only into a new file, or a new target of one that they already reject. */
function mayAddAuto(existing: ProjectFile | null, name: string): boolean {
  if (existing === null) return true;
  const targets = parseProjectFile(existing.file, existing.bytes).project?.targets ?? [];
  return (
    !targets.some((each) => each.name === name) &&
    targets.some((each) => each.confirm === "auto" || each["on-ambiguity"] !== null)
  );
}

function buildTarget(command: InitCommand, directory: string, file: string): Result<Target, "usage"> {
  const real = (path: string): string => (existsSync(path) ? realpathSync(path) : resolve(directory, path));
  const source = pathWithin(directory, resolve(command.source));
  if (source === null || pathWithin(real(directory), real(command.source)) === null)
    return errorResult(
      "usage",
      `--source ${quoted(command.source)} is outside this directory: run \`ciruela init\` in a directory that contains it`,
    );
  if (existsSync(command.source) && !statSync(command.source).isDirectory())
    return errorResult("usage", `--source ${quoted(command.source)} is not a directory`);
  const { identity, port } = command;
  if (identity !== null && !(existsSync(identity) && statSync(identity).isFile()))
    return errorResult(
      "usage",
      `--identity ${quoted(identity)} is not a file: give the path of a private key`,
    );
  const cluster = findGivenFingerprints(command);
  if (!cluster.ok) return cluster;
  const ownFiles = [file, ...(identity === null ? [] : [identity])].flatMap((each) => {
    const inner = pathWithin(resolve(command.source), resolve(each));
    return inner === null ? [] : [`/${escapePattern(inner)}`];
  });
  return okResult({
    name: command.name,
    hosts: port === DEFAULT_PORT ? command.hosts : addressesOf(command),
    cluster: cluster.value,
    identity: identity === null ? null : portablePathOf(resolve(identity), directory),
    source: source || ".",
    destination: command.path,
    exclude: [...new Set([...DEFAULT_EXCLUSIONS, ...ownFiles, ...command.exclude])],
    executable: command.executable,
    retain: command.retain,
    "retain-for": null,
    "block-size": null,
    environment: null,
    git: null,
    canary: null,
    "on-ambiguity": null,
    confirm: command.confirm,
    proxy: command.proxy,
  });
}

/** Returns the fingerprints given by the user, or else those remembered for the first host that has any. */
export function findGivenFingerprints(command: InitCommand): Result<string | null, "usage"> {
  const option = command.cluster;
  const value = option ?? (process.env["CIRUELA_CLUSTER"] || null);
  if (value !== null) {
    const keys = loadFingerprints(option === null ? "CIRUELA_CLUSTER" : "--cluster", value);
    return keys.ok ? okResult([...new Set(keys.value)].join(" ")) : keys;
  }
  const known = readKnownClusters(knownClustersFile(process.env));
  const remembered = addressesOf(command).map((address) => known.keysOf(address)?.join(" ") ?? "");
  return okResult(remembered.find((keys) => keys !== "") ?? null);
}

function addressesOf({ hosts, port }: InitCommand): readonly string[] {
  return hosts.map((each) => {
    const split = splitHostPort(each, port);
    return normaliseAddress(split.host, split.port);
  });
}

/** Writes a path so that it also works in another user's clone. */
function portablePathOf(path: string, directory: string): string {
  const home = homeDirectoryOf(process.env);
  const [inProject, inHome] = [pathWithin(directory, path), home === null ? null : pathWithin(home, path)];
  if (inProject !== null && inProject !== inHome) return inProject;
  return inHome === null ? path : `~/${inHome}`;
}

/**
 * Returns the text of the file with the target added, or null if the file already has exactly this target.
 *
 * @param given the command line. A detected `retain` does not count as a difference, nor does the `confirm` of a new file.
 */
function extend(
  { file, bytes }: ProjectFile,
  target: Target,
  given: Pick<InitCommand, "retain" | "confirm">,
): Result<string | null, "project"> {
  const parsed = parseProjectFile(file, bytes);
  if (parsed.project === null && parsed.problems[0]?.what !== NO_TARGET_PROBLEM)
    return projectError(parsed.problems);
  const before = parsed.project?.targets.find(({ name }) => name === target.name);
  if (before === undefined) return okResult(addTarget(bytes.toString("utf8"), parsed.project, target));
  const different = TARGET_KEYS.filter(
    (key) =>
      !["retain-for", "block-size", "environment", "git", "canary", "on-ambiguity"].includes(key) &&
      (key !== "cluster" || target.cluster !== null) &&
      (key !== "retain" || given.retain.length > 0) &&
      (key !== "confirm" || given.confirm !== null || before.confirm !== "auto") &&
      !isDeepStrictEqual(before[key], target[key]),
  );
  if (different.length === 0) return okResult(null);
  return errorResult(
    "project",
    `${quoted(file)} already has a target ${target.name} with different settings (${different.join(", ")}): edit the file, or add another target with --target NAME`,
  );
}

/** Returns an error code, or null on success. */
export function writeAtomically(file: string, text: string): string | null {
  const temporary = join(dirname(file), `.${basename(file)}.${process.pid}.tmp`);
  try {
    writeUtf8(temporary, text, { flag: "wx" });
    renameSync(temporary, file);
    return null;
  } catch (error) {
    removeQuietly(temporary);
    return errnoOf(error);
  }
}

function printSummary(
  { name, hosts, cluster, source, destination, exclude, retain }: Target,
  {
    file,
    isChanged,
    isDefault,
    framework,
  }: { file: string; isChanged: boolean; isDefault: boolean; framework: Framework | null },
  reporter: Reporter,
): void {
  const heading = isChanged
    ? `Wrote the target ${name} to ${file}:`
    : `${file} already has the target ${name}:`;
  reporter.data(heading, jsonObject("target", { name, file, hosts, changed: isChanged }));
  const option = isDefault ? "" : ` --target ${name}`;
  const detected = framework !== null && isChanged ? ` (the hashed assets of ${framework.name})` : "";
  const lines = [
    `  deploys   ${source} to ${destination}`,
    `  hosts     ${hosts.join(", ")}`,
    `  cluster   ${cluster ?? "no fingerprint, because no host responded with TLS; CI jobs need one for a cluster that has a key"}`,
    `  excludes  ${exclude.join(" ")}`,
    ...(retain.length === 0 ? [] : [`  retains   ${retain.join(" ")}${detected}`]),
    `Preview with \`ciruela sync${option} --dry-run\`, and deploy with \`ciruela sync${option}\`.`,
  ];
  for (const line of lines) reporter.data(printable(line), null);
}
