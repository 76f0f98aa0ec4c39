/**
 * `ciruela watch`: runs a command, or prints a line, for each new version of a local directory or a path on a cluster.
 *
 * Versions are handled one at a time. If several arrive while the command is running, only the latest is handled next.
 */
import { existsSync, type Stats, statSync } from "node:fs";
import { dirname, join, resolve } from "node:path";
import type { VersionChange } from "../../../kernel/client/watch/watcher.ts";
import { suffixOf, type VPath } from "../../../kernel/core/model/ids.ts";
import { okResult, errorResult, type Result } from "../../../kernel/core/base/result.ts";
import type { ReadErrorCode } from "../../../kernel/client/read/reader.ts";
import { variablesOf } from "../../../kernel/core/model/record.ts";
import { type Version, watchVersions } from "../../../readers/ciruela-reader.js";
import { errnoOf, tryOr } from "../../process/io/os-error.ts";
import { defineCommand, type ParsedCommand } from "../command.ts";
import { failWithReason } from "../output/failures.ts";
import { DEFAULT_STATUSES, SYSEXIT, type ErrorClass } from "../session/exit-status.ts";
import { withClusterAccess } from "../session/load-credentials.ts";
import { jsonObject, type JsonFields } from "../../client/report/json-schema.ts";
import { printable, quoted } from "../../client/report/text-formatting.ts";
import { type Reporter, printWarning } from "../../client/report/reporter.ts";
import { combineResults, parseDirOption } from "../args/path-arguments.ts";
import { parseClusters } from "../args/hosts.ts";
import { accessOptions, dirOption, flag, type OptionValues } from "../args/options.ts";
import { runUserCommand } from "../session/run-user-command.ts";
import { ClusterWatcher, isLocalAddress, type WatcherSettings } from "../../client/read/cluster-watcher.ts";
import { noteNoVersionYet, watchPath } from "../../client/read/watch-path.ts";
import { formatAnnotations, recordJsonOf } from "../../client/report/notices/record-messages.ts";

/** Placeholder in the user's command that is replaced by the watched path. */
const PLACEHOLDER = "{}";
const [STDOUT, STDERR] = [1, 2];

type VersionEvent = {
  readonly location: string;
  readonly line: string;
  readonly fields: JsonFields<"version">;
  readonly environment: Readonly<Record<string, string>>;
};
/** Handles a new version. Resolves to an exit status if the client must exit, or to null to keep watching. */
type VersionHandler = (event: VersionEvent) => Promise<number | null>;

const OPTIONS = {
  ...accessOptions("authenticate to closed clusters with"),
  dir: dirOption(
    "local directory, such as /srv/ciruela/site/current, or with HOST a path on the servers, such as /site/current",
  ),
  onlyNew: flag("--only-new", "skip the version that is already deployed when the command starts"),
};
type WatchCommand = ParsedCommand<typeof OPTIONS, typeof parse>;
type WatchTarget =
  | { readonly kind: "directory"; readonly directory: string }
  | { readonly kind: "path"; readonly path: VPath; readonly entryPoints: readonly string[] };

export default defineCommand({
  usage: "[options] -d PATH [HOST...] [-- COMMAND [ARGUMENT...]]",
  options: OPTIONS,
  common: ["--dir", "--only-new"],
  examples: [
    "ciruela watch -d /srv/ciruela/site/current -- systemctl reload my-application",
    "ciruela watch -d /site/current web1 -- ./deployed.sh",
    "ciruela watch -d /site/current --json web1",
  ],
  remarks: [
    "Without HOST or --target, the client watches a local directory that a server on this machine manages, and makes no network connection. With HOST, a server notifies the client of each new version. If that server fails or is cut off from its peers, the client continues with another.",
    "COMMAND runs once at start-up if a version is deployed, and then once for each new version. If several versions arrive while COMMAND is running, COMMAND runs once more afterwards, for the newest version only. If COMMAND fails, the client reports the failure and waits for the next version. Without COMMAND, the client prints a line for each version.",
    "COMMAND runs without a shell. The client replaces {} in the arguments of COMMAND with the value of -d. When you watch a local directory, COMMAND receives that directory in the environment variable CIRUELA_DIR. When you watch a HOST, COMMAND receives the environment variables CIRUELA_PATH, CIRUELA_IMAGE, CIRUELA_OLD_IMAGE (empty for the first version) and CIRUELA_MESSAGE, and one for each metadata key, such as CIRUELA_META_COMMIT.",
  ],
  statuses: {
    ...DEFAULT_STATUSES,
    [SYSEXIT.ok]: "the program that was reading the output has exited",
    [SYSEXIT.noInput]:
      "the local directory cannot be watched, no server is configured for the path, or COMMAND cannot be started for the first version",
    [SYSEXIT.unreachable]: "no server responded at start-up",
    [SYSEXIT.local]: "stdout could not be written",
  },
  locateHosts(_, words) {
    const end = words.includes("--") ? words.indexOf("--") : words.length;
    return { hosts: words.slice(0, end), after: words.slice(end), needsTargetOption: true };
  },
  parse,
  run(command, context) {
    context.behaviour.stopsOnClosedStdout = true;
    return withClusterAccess(command, context, true, () => watch(command, context.reporter, context.stop));
  },
});

/**
 * Splits the arguments at the first `--` into hosts and the command to run. Without a command, each version is only
 * printed.
 */
function parse({ dir }: OptionValues<typeof OPTIONS>, args: readonly string[]) {
  const end = args.includes("--") ? args.indexOf("--") : args.length;
  return combineResults({
    watched: parseWatchTarget(dir, args.slice(0, end)),
    run: okResult(args.slice(end + 1)),
  });
}

function parseWatchTarget(dir: string, hosts: readonly string[]): Result<WatchTarget, ErrorClass> {
  const clusters = parseClusters(hosts, true);
  if (!clusters.ok)
    return errorResult(clusters.code, `${clusters.detail}; to run a command, put it after --`);
  const [cluster] = clusters.value;
  if (cluster === undefined) {
    if (dir === "" || dir.includes("\0"))
      return errorResult("destination", `--dir ${quoted(dir)} is not a valid directory name`);
    return okResult({ kind: "directory", directory: dir });
  }
  const path = parseDirOption(dir);
  return path.ok ? okResult({ kind: "path", path: path.value, entryPoints: cluster.entryPoints }) : path;
}

/** Watches until stopped, waits for any running command to finish, and returns the exit status. */
function watch(command: WatchCommand, reporter: Reporter, stop: AbortSignal): Promise<number> {
  const { watched } = command;
  // Exit if the user's command cannot be started on its first run. On later runs keep watching, because nobody may be
  // at the terminal and the error may be temporary.
  let isFirst = !command.onlyNew;
  const handleVersion: VersionHandler = (event) => {
    const isFatalOnError = isFirst;
    isFirst = false;
    return runOrPrint(event, command, reporter, stop, isFatalOnError);
  };
  return watched.kind === "directory"
    ? watchDirectory(resolve(watched.directory), command, handleVersion, reporter, stop)
    : watchCluster({ ...command, ...watched }, handleVersion, reporter, stop);
}

async function runOrPrint(
  { location, line, fields, environment }: VersionEvent,
  { run, json }: WatchCommand,
  reporter: Reporter,
  stop: AbortSignal,
  isFatalOnError: boolean,
): Promise<number | null> {
  if (run.length === 0) {
    reporter.data(line, jsonObject("version", fields));
    return null;
  }
  const args = run.map((arg) => arg.replaceAll(PLACEHOLDER, location));
  const result = await runUserCommand(args, { environment, stdout: json ? STDERR : STDOUT, stop });
  const program = quoted(args[0] ?? "");
  if (result.kind === "not_started") {
    const message = `${program} ${result.how}`;
    if (isFatalOnError) return failWithReason(reporter, "source", message);
    printWarning(reporter, { reason: "source", message });
    return null;
  }
  const { status, signal } = result;
  reporter.data(null, jsonObject("version", { ...fields, status }));
  const how = status === null ? `was terminated by ${signal}` : `exited with status ${status}`;
  if (status !== 0 && !stop.aborted) reporter.note(`warning: ${program} ${how}`);
  return null;
}

function watchDirectory(
  directory: string,
  { onlyNew }: WatchCommand,
  handleVersion: VersionHandler,
  reporter: Reporter,
  stop: AbortSignal,
): Promise<number> {
  const problem = validateWatchDirectory(directory);
  if (problem !== null)
    return Promise.resolve(failWithReason(reporter, "source", `${quoted(directory)} ${problem}`));
  return new Promise((done, fail) => {
    let handling: Promise<number | null> = Promise.resolve(null);
    let isStart = true;
    let hasVersion = false;
    const end = (status: number): void => {
      watcher.close();
      handling.then(() => done(status), fail);
    };
    const onVersion = async (version: Version): Promise<void> => {
      hasVersion = true;
      if (isStart && onlyNew) return;
      // Use the current time if `stat` fails, so that a disk error does not end the watch.
      const modified = tryOr(new Date(), () => statSync(version.path).mtime).toISOString();
      handling = handleVersion({
        location: directory,
        line: `${printable(directory)}  modified ${modified}`,
        fields: { directory, modified },
        environment: { CIRUELA_DIR: directory },
      });
      const status = await handling;
      if (status !== null) end(status);
    };
    const onError = (bug: unknown): void => {
      watcher.close();
      fail(bug);
    };
    const watcher = watchVersions(directory, onVersion, { onError });
    isStart = false;
    if (!hasVersion) noteNoVersionYet(quoted(directory), reporter);
    stop.addEventListener("abort", () => end(SYSEXIT.ok), { once: true });
  });
}

/** Returns the reason why a local directory cannot be watched, or null if it can be. */
function validateWatchDirectory(directory: string): string | null {
  const hint = "to watch a path on a cluster, add one of its servers as HOST";
  try {
    const parentStats: Stats | undefined = statSync(dirname(directory), { throwIfNoEntry: false });
    if (parentStats === undefined) return `cannot be watched: its parent directory does not exist; ${hint}`;
    const stats = statSync(directory, { throwIfNoEntry: false });
    return stats?.isDirectory() === false ? "is not a directory" : null;
  } catch (error) {
    return `cannot be read (${errnoOf(error)})`;
  }
}

/** Advice for the failures that suggest a misunderstanding of the arguments. */
const ADVICE: Partial<Record<ReadErrorCode, string>> = {
  unreachable: "; to run a command, put it after --",
  nothing_there: "; check the path, or omit the host to watch a local directory",
};

async function watchCluster(
  settings: WatcherSettings & { readonly path: VPath; readonly onlyNew: boolean },
  handleVersion: VersionHandler,
  reporter: Reporter,
  stop: AbortSignal,
): Promise<number> {
  // Without a listener, a signal would end the process while the user's command is running.
  stop.addEventListener("abort", () => {}, { once: true });
  for await (const found of watchPath(new ClusterWatcher(settings), settings, reporter, stop)) {
    if (!found.ok) return failWithReason(reporter, found.code, found.detail + (ADVICE[found.code] ?? ""));
    const status = await handleVersion(createVersionEvent(settings.path, found.value));
    if (status !== null) return status;
  }
  return SYSEXIT.ok;
}

/** Returns the local directory of the path, if the server runs on this machine and reports its directory. */
function findDirectory(path: VPath, { address, report: { root } }: VersionChange["source"]): string | null {
  const directory = root !== null && isLocalAddress(address) ? join(root, ...suffixOf(path)) : null;
  // Check that the directory also exists for this process, because a server in a container sees a different file system.
  return directory !== null && existsSync(directory) ? directory : null;
}

function createVersionEvent(
  path: VPath,
  { image, signed: signedMs, old, source, annotations }: VersionChange,
): VersionEvent {
  const directory = findDirectory(path, source);
  const signed = signedMs === 0 ? null : new Date(signedMs).toISOString();
  return {
    location: path,
    line: `${path}  ${image}  ${signed === null ? "not signed" : `signed ${signed}`}  ${formatAnnotations(annotations)}`.trimEnd(),
    fields: {
      path,
      image,
      old_image: old,
      signed,
      ...recordJsonOf(annotations),
      ...(directory === null ? {} : { directory }),
    },
    environment: {
      CIRUELA_PATH: path,
      CIRUELA_IMAGE: image,
      CIRUELA_OLD_IMAGE: old ?? "",
      ...variablesOf(annotations),
      ...(directory === null ? {} : { CIRUELA_DIR: directory }),
    },
  };
}
