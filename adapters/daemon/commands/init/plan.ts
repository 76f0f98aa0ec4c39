/**
 * Decides which files `ciruela-server init` writes, without changing anything.
 *
 * Each file of the configuration directory is in one of three states. A missing file, or an unmodified default of the
 * package, is written. A file that already agrees with the arguments is kept. Any other file is a conflict, and one
 * conflict cancels the whole plan.
 *
 * `cluster.key` comes first and `server.yaml` last, so that an interrupted run never leaves `mode: closed` without a key,
 * and the next run completes it. Once the mode is closed, no file counts as a default any more.
 */
import { existsSync, statSync } from "node:fs";
import { join, resolve } from "node:path";
import type { KeyId } from "../../../../kernel/boundary/security-mode.ts";
import { formatClusterKey, newClusterKey, type ClusterKey } from "../../../crypto/auth/cluster-key.ts";
import { parsePublicKeys, printFingerprint } from "../../../crypto/ssh-keys/public-keys.ts";
import { type InitCommand, isSameServer } from "../../config/command-line/init-command-args.ts";
import { CLUSTER_KEY_FILE, readClusterKeys } from "../../config/credentials/cluster-key-file.ts";
import { MASTER_KEY_FILE } from "../../config/credentials/key-files.ts";
import { parseDirectoryFile } from "../../config/directory-file.ts";
import { type LoadedConfig, loadConfigDirectory } from "../../config/load-config.ts";
import { parseServerFile, type SecurityOptions } from "../../config/server-file.ts";
import { type ConfigProblem, fileProblem, quoteForMessage } from "../../../config/config-problem.ts";
import { readTextFile } from "../../../config/text-file.ts";
import { overlapOf, resolveRealPath } from "../../config/warnings/directory-overlap.ts";
import { readSavedMode } from "../../lifecycle/security-mode-file.ts";
import {
  DATA_DIRECTORY,
  formatDirectoryFile,
  formatServerFile,
  isPackagedFile,
  MASTER_KEY_HEADER,
  PEERS_HEADER,
} from "./default-files.ts";
import type { DeployKey } from "./inputs.ts";

export type InitInputs = {
  readonly deployKeys: readonly DeployKey[];
  /** The keys of `--cluster-key`. Empty without that option. */
  readonly clusterKeys: readonly ClusterKey[];
};

export type PlannedFile = { readonly path: string; readonly content: Buffer; readonly isSecret?: true };

export type InitPlan = {
  readonly files: readonly PlannedFile[];
  readonly fingerprint: KeyId;
  /** Where the servers store the base directory. */
  readonly root: string;
};

export type PlanResult =
  ({ readonly ok: true } & InitPlan) | { readonly ok: false; readonly problems: readonly ConfigProblem[] };

/** The existing configuration, and the plan so far. */
type Planner = {
  readonly command: InitCommand;
  readonly config: LoadedConfig;
  readonly security: SecurityOptions;
  readonly files: PlannedFile[];
  readonly problems: ConfigProblem[];
};

export function planInit(command: InitCommand, { deployKeys, clusterKeys }: InitInputs): PlanResult {
  if (existsSync(command.configBaseDir) && !statSync(command.configBaseDir).isDirectory()) {
    const problem = fileProblem(command.configBaseDir, "not a directory", "specify a directory with -c DIR");
    return { ok: false, problems: [problem] };
  }
  const existing = loadConfigDirectory(command.configBaseDir, command.dbDir);
  if (!existing.ok) return { ok: false, problems: existing.problems };
  const { config, security } = existing;
  const planner: Planner = { command, config, security, files: [], problems: [] };
  const fingerprint = planClusterKey(planner, clusterKeys);
  const root = planBaseDirectory(planner);
  planDeployKeys(planner, deployKeys);
  planPeers(planner);
  planServerFile(planner);
  const { files, problems } = planner;
  return problems.length > 0 ? { ok: false, problems } : { ok: true, files, fingerprint, root };
}

function planClusterKey(
  { command, security, files, problems }: Planner,
  given: readonly ClusterKey[],
): KeyId {
  const path = join(command.configBaseDir, CLUSTER_KEY_FILE);
  const existing = readClusterKeys(command.configBaseDir);
  problems.push(...existing.problems);
  const [current] = existing.value;
  const [wanted] = given;
  if (current !== undefined) {
    if (wanted !== undefined && !existing.value.some(({ id }) => id === wanted.id))
      problems.push(
        fileProblem(
          path,
          `already holds the key ${current.id}, but --cluster-key gives ${wanted.id}`,
          "omit --cluster-key to keep this key, or rotate it as the security guide describes",
        ),
      );
    return current.id;
  }
  const savedMode = command.isForThisMachine ? readSavedMode(command.dbDir) : "open";
  const hadKey = [security.mode, savedMode].some((mode) => mode === "mixed" || mode === "closed");
  if (wanted === undefined && hadKey && existing.problems.length === 0)
    problems.push(
      fileProblem(
        path,
        "no such file, but this server belongs to a cluster that has a key",
        "a new key would cut it off, so copy the file from another server, or give the key with --cluster-key",
      ),
    );
  const { line, id } =
    wanted === undefined
      ? newClusterKey()
      : { line: given.map((each) => formatClusterKey(each.secret, each.id)).join(""), id: wanted.id };
  files.push({ path, content: Buffer.from(line), isSecret: true });
  return id;
}

function planBaseDirectory(planner: Planner): string {
  const { command, config, problems } = planner;
  const { name, directory } = command;
  const file = `configs/${name}.yaml`;
  const path = join(command.configBaseDir, file);
  const existing = config.directories.find(({ key }) => key === name)?.root;
  const root = directory === null ? (existing ?? `${DATA_DIRECTORY}/${name}`) : resolve(directory);
  if (root === existing) return root;
  if (!isReplaceable(planner, file)) {
    const what = `already stores /${name} in ${quoteForMessage(existing ?? "")}`;
    problems.push(fileProblem(path, what, "omit --directory, or edit this file"));
    return root;
  }
  const neighbours = [
    ["the configuration directory", command.configBaseDir],
    ["the database directory", command.dbDir],
    ...config.directories.flatMap((each) => (each.key === name ? [] : [[`/${each.key} in`, each.root]])),
  ];
  for (const [description = "", other = ""] of neighbours) {
    const overlap = overlapOf(resolveRealPath(root), resolveRealPath(other));
    const what = `directory ${quoteForMessage(root)} ${overlap} ${description} ${quoteForMessage(other)}`;
    if (overlap !== null) problems.push(fileProblem(path, what, "choose another one with --directory"));
  }
  const content = Buffer.from(formatDirectoryFile(name, root));
  const parsed = parseDirectoryFile(path, name, content);
  if (!parsed.ok) problems.push(...parsed.problems);
  planner.files.push({ path, content });
  return root;
}

function planDeployKeys(planner: Planner, deployKeys: readonly DeployKey[]): void {
  const path = join(planner.command.configBaseDir, MASTER_KEY_FILE);
  const existing = parsePublicKeys(path, readExisting(planner, MASTER_KEY_FILE) ?? Buffer.alloc(0));
  const listed = [...existing.keys, ...existing.ending.map(({ key }) => key)];
  planner.problems.push(...existing.problems);
  if (listed.length === 0) {
    const lines = deployKeys.map(({ line }) => line);
    return planList(planner, MASTER_KEY_FILE, MASTER_KEY_HEADER, lines);
  }
  for (const { key } of deployKeys.filter((each) => !listed.includes(each.key))) {
    const what = `already lists other deploy keys, but not ${printFingerprint(key)}`;
    planner.problems.push(fileProblem(path, what, "append the new key to this file on every server"));
  }
}

function planPeers(planner: Planner): void {
  const { command, config } = planner;
  const names = command.servers.map(({ text }) => text);
  if (config.peers.length === 0) return planList(planner, "peers.txt", PEERS_HEADER, names);
  const isSame =
    command.servers.every((server) => config.peers.some((each) => isSameServer(each, server))) &&
    config.peers.every((peer) => command.servers.some((each) => isSameServer(each, peer)));
  if (isSame) return;
  const what = `already lists other servers (${quoteForMessage(config.peers.map(({ text }) => text).join(" "))})`;
  const remedy = "give the same servers, or edit this file on every server to add or remove one";
  planner.problems.push(fileProblem(join(command.configBaseDir, "peers.txt"), what, remedy));
}

/** Plans the entries of a list that has none yet. Comments that the operator has written stay above them. */
function planList(planner: Planner, file: string, header: string, lines: readonly string[]): void {
  const comments = isReplaceable(planner, file) ? null : readExisting(planner, file);
  const start = comments ?? Buffer.from(header);
  const text = `${start.length === 0 || start.at(-1) === NEWLINE ? "" : "\n"}${lines.join("\n")}\n`;
  const content = Buffer.concat([start, Buffer.from(text)]);
  planner.files.push({ path: join(planner.command.configBaseDir, file), content });
}
const NEWLINE = 0x0a;

function planServerFile(planner: Planner): void {
  const { command, config, security, problems } = planner;
  const path = join(command.configBaseDir, "server.yaml");
  if (isReplaceable(planner, "server.yaml")) {
    const content = Buffer.from(formatServerFile(command.keepVersions ?? undefined));
    const parsed = parseServerFile(path, content);
    if (!parsed.ok) problems.push(...parsed.problems);
    planner.files.push({ path, content });
    return;
  }
  if (security.mode === "open" || security.mode === "mixed")
    problems.push(
      fileProblem(
        path,
        `sets mode: ${security.mode}, but this command creates a closed cluster`,
        "change it to mode: closed",
      ),
    );
  const { keepVersions } = config.settings.everywhere;
  if (command.keepVersions !== null && command.keepVersions !== keepVersions)
    problems.push(
      fileProblem(path, `already keeps ${keepVersions} versions`, "omit --keep-versions, or edit this file"),
    );
}

/** Returns true if a file is missing, or is an unmodified default in a directory that `init` has not completed. */
function isReplaceable(planner: Planner, file: string): boolean {
  const content = readExisting(planner, file);
  return content === null || (isPackagedFile(file, content) && planner.security.mode === null);
}

/** Returns a file's content, or null if it is missing. An unreadable file is a conflict. */
function readExisting({ command, problems }: Planner, file: string): Buffer | null {
  const path = join(command.configBaseDir, file);
  const read = readTextFile(path, command.configBaseDir);
  if (read.kind === "wrong" && !problems.some((each) => each.file === path))
    problems.push(fileProblem(path, read.what, read.remedy));
  return read.kind === "read" ? read.bytes : null;
}
