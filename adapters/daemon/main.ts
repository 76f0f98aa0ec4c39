/**
 * Entry point of `ciruela-server`. Validates the command line and the configuration directory before it changes
 * anything on disk.
 */
import { existsSync, statSync, writeSync } from "node:fs";
import { resolve } from "node:path";
import { featuresWithout } from "../../kernel/core/features/feature.ts";
import type { RootName } from "../../kernel/storage/io/syscall-types.ts";
import { formatConfigProblem, type ConfigProblem, fileProblem } from "../config/config-problem.ts";
import { EXIT_CONFIG, parseServerOptions, type ServerOptions } from "./config/command-line/server-options.ts";
import { describeOsError, errnoOf } from "../process/io/os-error.ts";
import { readVersion } from "../process/package-version.ts";
import { createOffsetClock, readClockOffset } from "./lifecycle/clock-override.ts";
import { connectionLimitFor, readOpenFilesLimit, watcherLimitFor } from "./lifecycle/descriptor-limit.ts";
import { startLibuvPool } from "./lifecycle/libuv-pool.ts";
import { installEarlySignalHandlers } from "./lifecycle/signals.ts";
import { explainMissingBindings, hasNativeBindings } from "../process/native-bindings.ts";

const EXIT_OK = 0;
const EXIT_IO = 74;
const STDOUT = 1;
const STDERR = 2;
const AGGRESSIVE_INDEX_GC_MS = 10_000; // Index GC interval with --aggressive-index-gc; the same as the auto-clean interval.
const PROC_SELF_FD = "/proc/self/fd";
const MACHINE_ID_FILE = "/etc/machine-id";

async function main(args: readonly string[]): Promise<number> {
  const version = readVersion();
  const warnings: string[] = [];
  const command = parseServerOptions(args, { version, machineIdFile: MACHINE_ID_FILE }, (each) =>
    warnings.push(each),
  );
  // A running server writes them to its log instead.
  if (command.kind !== "run" || command.options.checkConfig)
    for (const each of warnings) print(STDERR, `warning: ${each}\n`);
  if (command.kind === "print") {
    print(STDOUT, command.text);
    return EXIT_OK;
  }
  if (!(await hasNativeBindings())) {
    print(STDERR, `ciruela-server ${explainMissingBindings()}\n`);
    return EXIT_IO;
  }
  if (command.kind === "stop") {
    print(STDERR, command.text);
    return command.exit;
  }
  if (command.kind === "check_rest") {
    await start(command.options, version, warnings, false);
    print(STDERR, command.text);
    return EXIT_CONFIG;
  }
  if (command.kind === "run") return start(command.options, version, warnings);
  const { out, err, exit } =
    command.kind === "init"
      ? await (await import("./commands/init/init.ts")).runInit(command)
      : (await import("./commands/key-commands.ts")).runKeyCommand(command);
  print(STDOUT, out);
  print(STDERR, err);
  return exit;
}

/**
 * Loads the configuration, then checks it or runs the server. `hasVerdict` controls the last line of `--check-config`.
 */
async function start(
  options: ServerOptions,
  version: string,
  notes: readonly string[],
  hasVerdict = true,
): Promise<number> {
  const onHangup = installEarlySignalHandlers();
  const concurrentFlushes = startLibuvPool();
  // The other modules are imported lazily, so that `--help` and `--version` respond at once.
  const path = options.configBaseDir;
  const preflightProblems = [
    ...directoryProblems(path, "-c DIR"),
    ...(options.checkConfig ? [] : await dbProblems(options.dbDir)),
  ];
  if (!options.checkConfig && !existsSync(PROC_SELF_FD))
    preflightProblems.push(
      fileProblem(PROC_SELF_FD, "does not exist", "mount procfs at /proc: the server opens files through it"),
    );
  const { clockFile } = options;
  if (clockFile !== null && readClockOffset(clockFile) === null)
    preflightProblems.push(
      fileProblem(clockFile, "not a number of milliseconds", "write one whole number, such as -60000"),
    );
  if (preflightProblems.length > 0) return failWithProblems(preflightProblems);
  const { createVersionsDirectories, loadConfigDirectory } = await import("./config/load-config.ts");
  const { hookWarnings } = await import("./config/warnings/hook-warnings.ts");
  const { baseDirectoryWarnings } = await import("./config/warnings/directory-warnings.ts");
  const { readSavedMode } = await import("./lifecycle/security-mode-file.ts");
  const { fatalSecurityProblems, loadSecurity, toKernelSecurity, toCredentials } = await import(
    "./lifecycle/security-mode.ts"
  );
  const read = loadConfigDirectory(path, options.dbDir);
  const wall = clockFile === null ? Date.now : createOffsetClock(clockFile);
  const sources = { path, options: read.security, isForcedOpen: options.mode === "open", host: options.host };
  const security = loadSecurity({ ...sources, wall: wall() }, readSavedMode(options.dbDir));
  const errors = [...(read.ok ? [] : read.problems), ...fatalSecurityProblems(security)];
  if (!read.ok || errors.length > 0)
    return failWithProblems([...read.warnings, ...(read.ok ? read.toleratedProblems : []), ...errors]);
  const { config } = read;
  const warnings = [...read.warnings, ...baseDirectoryWarnings(path, config), ...hookWarnings(path, config)];
  if (options.checkConfig) {
    const { checkConfig } = await import("./commands/check-config.ts");
    const { keys, certificate } = security;
    const securityWarnings = [...keys.warnings, ...certificate.problems, ...certificate.warnings];
    const allWarnings = [...warnings, ...read.toleratedProblems, ...securityWarnings];
    const checkOptions = { ...options, trusted: toCredentials(security) };
    const { lines, problems } = checkConfig(path, config, checkOptions, allWarnings, Date.now());
    for (const problem of problems) print(STDERR, `${formatConfigProblem(problem)}\n`);
    print(STDOUT, `${(hasVerdict ? lines : lines.slice(0, -1)).join("\n")}\n`);
    return EXIT_OK;
  }
  const uncreated = createVersionsDirectories(path, config);
  if (uncreated.length > 0) return failWithProblems(uncreated);
  const { DEFAULT_LIMITS } = await import("../../kernel/boundary/config.ts");
  const { createKeyring } = await import("../crypto/auth/keyring.ts");
  const { createLiveConfig } = await import("./watchers/live-config.ts");
  const { createLiveSecurity } = await import("./watchers/live-security.ts");
  const { runDaemon } = await import("./run-server.ts");
  const keyring = createKeyring(toCredentials(security));
  const live = createLiveSecurity({ ...sources, db: options.dbDir, keyring, wall });
  const files = readOpenFilesLimit();
  const connectionsMax = connectionLimitFor(options.maxConnections, files);
  const connectionWarnings =
    connectionsMax < options.maxConnections
      ? [
          `connections are limited to ${connectionsMax} because the process can open only ${files} files: raise that limit (LimitNOFILE= in the systemd unit)`,
        ]
      : [];
  return runDaemon({
    config: {
      machine: options.machineId,
      hostname: options.hostname,
      port: options.port,
      directories: config.directories,
      acceptUnlisted: options.acceptUnlisted,
      features: featuresWithout(options.disableFeature),
      settings: config.settings,
      security: toKernelSecurity(keyring.now()),
      limits: {
        ...DEFAULT_LIMITS,
        watchersMax: watcherLimitFor(DEFAULT_LIMITS.watchersMax, files),
        oldTreeGraceMs: options.keepReplaced,
        scrubEveryMs: options.scrubEvery,
        scrubAfterMs: Math.min(DEFAULT_LIMITS.scrubAfterMs, options.scrubEvery),
        ...(options.aggressiveIndexGc ? { indexCollectMs: AGGRESSIVE_INDEX_GC_MS } : {}),
      },
    },
    concurrentFlushes,
    host: options.host,
    db: resolve(options.dbDir) as RootName,
    diskThreads: options.diskThreads,
    connectionsMax,
    version,
    logMachineId: options.logMachineId,
    cantal: options.cantal,
    wall,
    warnings: [...notes, ...warnings.map(formatConfigProblem), ...connectionWarnings],
    keyring,
    pageNames: () => live.options().pageNames,
    files: createLiveConfig({
      path,
      db: options.dbDir,
      start: config,
      host: options.cantal ? null : options.host,
      security: live,
    }),
    onHangup,
    recordFile: options.record === undefined ? null : resolve(options.record),
  });
}

function failWithProblems(problems: readonly ConfigProblem[]): number {
  for (const problem of problems) print(STDERR, `${formatConfigProblem(problem)}\n`);
  return EXIT_CONFIG;
}

/**
 * Returns a problem if the directory does not exist, so that a mistyped path is not taken for an empty configuration.
 */
function directoryProblems(path: string, option: string): readonly ConfigProblem[] {
  try {
    if (statSync(path).isDirectory()) return [];
    return [fileProblem(path, "not a directory", `specify a directory with ${option}`)];
  } catch (error) {
    const code = errnoOf(error);
    const what = code === "ENOENT" ? "no such directory" : `cannot be read (${code})`;
    return [fileProblem(path, what, `create it, or specify another directory with ${option}`)];
  }
}

async function dbProblems(path: string): Promise<readonly ConfigProblem[]> {
  const problems = directoryProblems(path, "--db-dir DIR");
  if (problems.length > 0 || !existsSync(PROC_SELF_FD)) return problems;
  const { databaseProblems } = await import("./lifecycle/database-directory.ts");
  return databaseProblems(path);
}

function print(fd: number, text: string): void {
  try {
    writeSync(fd, text);
  } catch {
    // The process that reads our output has closed the pipe. The exit status still reports the result.
  }
}

/** Reports an operating system error that prevents start-up. Any other exception is a bug, and is rethrown. */
function failStart(error: unknown): number {
  const failure = describeOsError(error);
  if (failure === null) throw error;
  print(STDERR, `cannot start: ${failure}: check this machine's disks and resource limits\n`);
  return EXIT_IO;
}

void main(process.argv.slice(2))
  .catch(failStart)
  .then((status) => process.exit(status));
