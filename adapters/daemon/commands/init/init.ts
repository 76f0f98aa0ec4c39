/**
 * Implements `ciruela-server init`, which writes the configuration directory of a closed cluster. The directory has no
 * per-server settings, so the operator copies it unchanged to the other servers.
 */
import { join, relative, resolve } from "node:path";
import { quoteShellArgument } from "../../../../kernel/core/base/shell-quote.ts";
import { pluralise } from "../../../plural.ts";
import { escapeForTerminal } from "../../../process/io/terminal-escaping.ts";
import { DEFAULT_CONFIG_DIRECTORY, type InitCommand } from "../../config/command-line/init-command-args.ts";
import { CLUSTER_KEY_FILE, readClusterKeys } from "../../config/credentials/cluster-key-file.ts";
import { loadConfigDirectory } from "../../config/load-config.ts";
import { unreachablePeerWarnings } from "../../config/peers-file.ts";
import { type ConfigProblem, fileProblem, formatConfigProblem } from "../../../config/config-problem.ts";
import { findObstacle, listConfigEntries, READ, WRITE } from "./config-entries.ts";
import { type FileOwner, findOwner, readDeployKeys, readGivenClusterKeys } from "./inputs.ts";
import { PACKAGED_ROOT } from "./default-files.ts";
import { type InitPlan, planInit } from "./plan.ts";
import { PUBLIC_DIRECTORY_MODE, writePlannedFiles } from "./write-files.ts";

export type InitResult = { readonly out: string; readonly err: string; readonly exit: 0 | 64 | 74 | 78 };

const DATABASE_MODE = 0o750;
const DEFAULT_LISTEN_ADDRESS = "0.0.0.0";
/** Number of servers that the suggested `ciruela init` command names. The client discovers the others. */
const ENTRY_POINTS_MAX = 3;

export async function runInit(command: InitCommand): Promise<InitResult> {
  const owner = findOwner(command.user);
  if (owner === "unknown") {
    const err = `ciruela-server: --user: there is no user ${command.user}: create the user, or give a numeric ID\n`;
    return { out: "", err, exit: 64 };
  }
  const inputProblems: ConfigProblem[] = [];
  const deployKeys = await readDeployKeys(command.deployKeyFiles, inputProblems);
  const clusterKeys = await readGivenClusterKeys(command.clusterKeyFile, inputProblems);
  if (inputProblems.length > 0) return failure(78, inputProblems, "Nothing was changed.");
  const plan = planInit(command, { deployKeys, clusterKeys });
  if (!plan.ok) return failure(78, plan.problems, "Nothing was changed.");
  const directories = [
    { path: plan.root, mode: PUBLIC_DIRECTORY_MODE },
    { path: command.dbDir, mode: DATABASE_MODE },
  ];
  const writeProblem = writePlannedFiles(plan.files, command.isForThisMachine ? directories : [], owner);
  if (writeProblem !== null) return failure(74, [writeProblem], "The configuration was not written.");
  // Load the result as a server would, so that exit status 0 means that a server starts with it.
  const written = loadConfigDirectory(command.configBaseDir, command.dbDir);
  if (!written.ok) return failure(78, written.problems, "Fix these files before you start a server.");
  const warnings = [
    ...written.warnings,
    ...written.toleratedProblems,
    ...readClusterKeys(command.configBaseDir).warnings,
    ...unreachablePeerWarnings(`${command.configBaseDir}/peers.txt`, command.servers, DEFAULT_LISTEN_ADDRESS),
    ...findAccessProblems(command, plan, owner),
  ];
  const lines = [
    ...warnings.map((each) => `warning: ${formatConfigProblem(each)}`),
    ...describeOutcome(command, plan),
    ...describeNextSteps(command, plan, owner !== null),
  ];
  return { out: `${plan.fingerprint}\n`, err: `${lines.map(escapeForTerminal).join("\n")}\n`, exit: 0 };
}

/** Finds what the server's user cannot use. Loading the configuration misses that, because it runs as the caller. */
function findAccessProblems(
  command: InitCommand,
  { root }: InitPlan,
  owner: FileOwner | null,
): readonly ConfigProblem[] {
  const { configBaseDir, dbDir, user, isForThisMachine } = command;
  if (owner === null || (user === null && !isForThisMachine)) return [];
  const readable = [
    configBaseDir,
    ...listConfigEntries(configBaseDir).map(({ name }) => join(configBaseDir, name)),
  ];
  const obstacles = new Set([
    ...readable.flatMap((path) => findObstacle(path, READ, owner) ?? []),
    ...(isForThisMachine ? [root, dbDir] : []).flatMap(
      (path) => findObstacle(path, READ | WRITE, owner) ?? [],
    ),
  ]);
  return [...obstacles].map((path) =>
    fileProblem(
      path,
      `its owner and mode deny the server's user (ID ${owner.uid}) access`,
      "grant the permission with chown or chmod before you start a server here",
    ),
  );
}

function describeOutcome({ configBaseDir, servers }: InitCommand, { files }: InitPlan): readonly string[] {
  const cluster = `a closed cluster of ${pluralise(servers.length, "server")}, with the fingerprint above`;
  if (files.length === 0) return [`${configBaseDir} already configures ${cluster}.`, "Nothing was changed."];
  const names = files.map(({ path }) => relative(configBaseDir, path)).join(", ");
  return [`${configBaseDir} now configures ${cluster}.`, `Wrote ${names}.`];
}

function describeNextSteps(command: InitCommand, plan: InitPlan, hasServerUser: boolean): readonly string[] {
  const { configBaseDir, dbDir, servers, name } = command;
  const isInstalled = resolve(configBaseDir) === DEFAULT_CONFIG_DIRECTORY;
  const hosts = servers.slice(0, ENTRY_POINTS_MAX).map(({ text }) => quoteShellArgument(text));
  const start = `ciruela-server -c ${quoteShellArgument(configBaseDir)} --db-dir ${quoteShellArgument(dbDir)}`;
  const steps: readonly (readonly string[])[] = [
    ...(command.isForThisMachine && !isInstalled
      ? [[`Start this server. Every other server needs the same ${CLUSTER_KEY_FILE}:`, start]]
      : describeInstallation(command, plan, isInstalled && hasServerUser)),
    [
      "In your project, create ciruela.yaml, check the cluster and deploy:",
      `ciruela init --cluster ${plan.fingerprint} --source build --dir /${name}/current ${hosts.join(" ")}`,
      "ciruela doctor",
      "ciruela sync",
    ],
  ];
  return steps.flatMap(([title, ...commands], at) => [
    `${at + 1}. ${title}`,
    ...commands.map((each) => `     ${each}`),
  ]);
}

/**
 * Describes how to copy the directory to the servers and activate it. A user that has only a number is a container's.
 *
 * @param isInPlace  true if this machine is one of the servers, and the files already have the right owners
 */
function describeInstallation(
  { configBaseDir, servers, user }: InitCommand,
  { root }: InitPlan,
  isInPlace: boolean,
): readonly (readonly string[])[] {
  const target = DEFAULT_CONFIG_DIRECTORY;
  const entries = listConfigEntries(configBaseDir);
  // Any other directory may hold unrelated files, and tar would also give its mode to the server's directory.
  const names = isInPlace
    ? "."
    : `-h --no-recursion ${entries.map(({ name }) => quoteShellArgument(name)).join(" ")}`;
  const restricted = entries.filter(({ name, isPublic }) => !isPublic || name === CLUSTER_KEY_FILE);
  const copy = [
    `Copy the configuration to ${isInPlace ? "each other server" : "each server"}. Keep ${CLUSTER_KEY_FILE} secret:`,
    `tar -cC ${quoteShellArgument(configBaseDir)} ${names} | ssh root@SERVER tar -x${isInPlace ? "" : "o"}C ${target}`,
  ];
  const inContainer = ["Start or restart the container on every server, as docs/containers.md shows."];
  const activate =
    isInPlace && /^\d+$/.test(user ?? "")
      ? inContainer
      : [
          "On every server, run:",
          ...(isInPlace
            ? []
            : [
                `chown ciruela ${restricted.map(({ name }) => quoteShellArgument(`${target}/${name}`)).join(" ")}`,
              ]),
          ...(root === PACKAGED_ROOT ? [] : [`install -d -o ciruela -g ciruela ${quoteShellArgument(root)}`]),
          ...(root.startsWith("/srv/ciruela/")
            ? ["systemctl reload-or-restart ciruela-server"]
            : [
                `systemctl edit ciruela-server    # under [Service], add ReadWritePaths=${quoteShellArgument(root)}`,
                "systemctl restart ciruela-server",
              ]),
        ];
  return isInPlace && servers.length === 1 ? [activate] : [copy, activate];
}

function failure(exit: 74 | 78, problems: readonly ConfigProblem[], outcome: string): InitResult {
  return { out: "", err: `${[...problems.map(formatConfigProblem), outcome].join("\n")}\n`, exit };
}
