/**
 * Runs one invocation of the client: parses the command line, chooses the output format, handles signals and crashes,
 * and returns the exit status.
 */
import { getEventListeners } from "node:events";
import { isatty } from "node:tty";
import { type ErrorResult, errorResult } from "../../kernel/core/base/result.ts";
import { readVersion } from "../process/package-version.ts";
import { findCommandName, loadCommand } from "./command-list.ts";
import type { CommandContext } from "./command.ts";
import { EXIT, EXIT_BY_ERROR, SYSEXIT, SYSEXIT_BY_ERROR, type ErrorClass } from "./session/exit-status.ts";
import { createOutput } from "./output/sync-writer.ts";
import type { Reporter } from "../client/report/reporter.ts";
import { ConnectionDiagnostics } from "../client/connection/diagnostics.ts";
import { classifyError } from "../client/report/classify-error.ts";
import { onTerminationSignal } from "./session/signals.ts";
import { loadAllCommands, parseCommandLine, type CommandInvocation } from "./args/command-line.ts";
import { buildHelpModel } from "./args/help-model.ts";
import type { ClusterOptions } from "./args/options.ts";
import { checkArgumentEncoding } from "./args/raw-argv.ts";
import { pathConversionHint } from "./args/windows-paths.ts";
import type { CommandEnvironment } from "./project/choose-target.ts";

const STDOUT = 1;
const STDERR = 2;
const LINE_INTERVAL_MS = 30_000; // Default interval between progress lines, as in 0.6.12.
const JSON_INTERVAL_MS = 1_000;
const REDRAW_INTERVAL_MS = 250;

const version = readVersion();
const environment: CommandEnvironment = {
  variables: process.env,
  findTarget: async (name) =>
    (await import("../client/project/find-target.ts")).findTargetFromWorkingDirectory(name),
};
const stop = new AbortController();
const behaviour: CommandContext["behaviour"] = {
  reportsUploads: false,
  keepsStatusOnSignal: false,
  stopsOnClosedStdout: false,
  printsResult: true,
};
let isStdoutTruncated = false;
const stderr = createOutput(STDERR);
const stdout = createOutput(STDOUT, (code) => {
  if (behaviour.stopsOnClosedStdout) stop.abort();
  if (code === null) return;
  isStdoutTruncated = true;
  stderr.write(
    `error: stdout cannot be written (${code}): the output is incomplete; redirect it elsewhere and try again\n`,
  );
});

/**
 * Runs the client and returns its exit status. A failed write to stdout turns success into an error, so that scripts
 * notice truncated output.
 */
export async function runCli(args: readonly string[]): Promise<number> {
  const status = await parseAndRun(args);
  return status === EXIT.ok && isStdoutTruncated ? SYSEXIT.local : status;
}

async function parseAndRun(args: readonly string[]): Promise<number> {
  const unreadable = checkArgumentEncoding(args);
  const line =
    unreadable === null
      ? await parseCommandLine(args, version, environment)
      : errorResult("usage", unreadable);
  if (!line.ok) return reportUsageError(args, line);
  if (!("text" in line.value)) return executeWithTarget(line.value, args);
  (line.value.kind === "text" ? stdout : stderr).write(line.value.text);
  return EXIT.ok;
}

/**
 * Reports an invalid command line. Since parsing failed, the command name and `--json` are looked up in the raw
 * arguments.
 */
async function reportUsageError(
  args: readonly string[],
  { code, detail }: ErrorResult<ErrorClass>,
): Promise<number> {
  const name = findCommandName(args);
  const exits = name === undefined ? EXIT_BY_ERROR : ((await loadCommand(name)).exits ?? SYSEXIT_BY_ERROR);
  // Ignore `--json` after `--`, where the arguments are hosts or belong to another program.
  const json = args.find((arg) => arg === "--json" || arg === "--") === "--json";
  const reporter = await createReporter({ json, progressMs: 0 }, exits === EXIT_BY_ERROR);
  for (const line of code === "project" ? detail.split("\n") : [detail + pathConversionHint(args)])
    reporter.error(code, line);
  return printResult(reporter, exits[code]);
}

/** Runs the command, once it is clear which target of the project file it means. */
async function executeWithTarget(parsed: CommandInvocation, args: readonly string[]): Promise<number> {
  const { project, json = false } = parsed;
  if (project?.nearerTargets === undefined) return executeCommand(parsed, null);
  const { decideTarget } = await import("./project/ambiguous-target.ts");
  const { choicePromptOf } = await import("./session/editor-and-prompts.ts");
  const decision = await decideTarget(parsed, args, choicePromptOf(parsed));
  if (decision === null) return executeCommand(parsed, null);
  // The background process of a mount parses the command line again, and inherits the decision.
  process.env["CIRUELA_TARGET"] = decision.kind === "chosen" ? decision.name : project.name;
  if (decision.kind === "chosen") return parseAndRun(args);
  if (decision.kind === "warned") return executeCommand(parsed, decision.message);
  const { exits = SYSEXIT_BY_ERROR, uploads = false } = await loadCommand(parsed.kind);
  const reporter = await createReporter({ json, progressMs: 0 }, uploads);
  return printResult(reporter, reporter.fail("ambiguous_target", decision.message, exits.usage));
}

async function executeCommand(parsed: CommandInvocation, targetWarning: string | null): Promise<number> {
  const { ClusterAccess } = await import("../client/connection/cluster-access.ts");
  const { ClientPool } = await import("../client/connection/client-pool.ts");
  // Loading the program takes long on a busy machine, and must not cost a deployment its place in the order.
  const startedAt = Math.floor(Date.now() - performance.now());
  const access = new ClusterAccess(parsed.port, undefined, startedAt, new ClientPool(parsed.features));
  const invocation = { ...parsed, access };
  const command = await loadCommand(invocation.kind);
  const { exits = SYSEXIT_BY_ERROR, uploads = false } = command;
  const reporter = usesConciseFormat(invocation)
    ? await createConciseReporter(invocation)
    : await createReporter(invocation, uploads, invocation.access.diagnostics);
  if (targetWarning !== null) {
    const { printWarning } = await import("../client/report/reporter.ts");
    printWarning(reporter, { reason: "ambiguous_target", message: targetWarning });
  }
  behaviour.reportsUploads = uploads;
  let signalStatus: number | null = null;
  onTerminationSignal((signal, status) => {
    if (getEventListeners(stop.signal, "abort").length === 0) {
      if (behaviour.reportsUploads) reporter.interrupted(signal);
      process.exit(printResult(reporter, status));
    }
    if (!behaviour.keepsStatusOnSignal) signalStatus = status;
    stop.abort();
  });
  const reportCrash = (error: unknown): number => {
    const [code, message] = classifyError(error);
    if (code !== "local_disk") return reporter.fail(code, message, exits[code]);
    return reporter.fail(code, message, exits === EXIT_BY_ERROR ? exits.source : SYSEXIT.local);
  };
  const crash = (error: unknown): never => process.exit(printResult(reporter, reportCrash(error)));
  process.once("uncaughtException", crash);
  // If the event loop drains before the command finishes, Node would exit with status 0, which a script would take for
  // success.
  process.once("beforeExit", () => crash("the command is waiting for a response that can no longer arrive"));
  const loadHelpModel: CommandContext["loadHelpModel"] = async () => {
    const describe = await loadAllCommands();
    return buildHelpModel((write) => describe(version, write));
  };
  const status = await command
    .run(invocation, { reporter, exits, stop: stop.signal, behaviour, version, loadHelpModel })
    .then(async (code) => {
      if (uploads && code !== EXIT.ok) {
        const { surveyFailedUploads } = await import("../client/upload/post-upload-queries.ts");
        await surveyFailedUploads(reporter, invocation);
      }
      await reporter.terminal?.prepareSummary();
      return code;
    })
    .catch(reportCrash);
  return behaviour.printsResult ? printResult(reporter, signalStatus ?? status) : status;
}

function printResult(reporter: Reporter, status: number): number {
  reporter.result(status, elapsedMs());
  return status;
}

function elapsedMs(): number {
  return Math.round(performance.now());
}

/** Returns true if progress can be redrawn in place. `--print-progress` requests separate lines instead. */
function canRedraw(progressMs: number | null): boolean {
  return isatty(STDERR) && process.env["TERM"] !== "dumb" && progressMs === null;
}

/** The options that affect the concise format. Only some commands have them. */
type ConciseOptions = CommandInvocation &
  Pick<ClusterOptions, "access"> &
  Partial<Pick<ClusterOptions, "clusters">> & {
    readonly plain?: boolean | null;
  };

function usesConciseFormat({ plain, json }: ConciseOptions): boolean {
  return json !== true && (plain === null ? isatty(STDOUT) && isatty(STDERR) : plain === false);
}

async function createConciseReporter({
  kind,
  access,
  progressMs = null,
  clusters = [],
}: ConciseOptions): Promise<Reporter> {
  const { createTerminalReporter } = await import("./output/terminal/terminal-reporter.ts");
  const { currentScreen } = await import("./output/plain/progress-view.ts");
  return createTerminalReporter({
    stdout,
    stderr,
    diagnostics: access.diagnostics,
    screen: currentScreen,
    canRedraw: canRedraw(progressMs),
    progressMs: canRedraw(progressMs) ? REDRAW_INTERVAL_MS : (progressMs ?? LINE_INTERVAL_MS),
    showsScan: kind === "sync",
    hasSeveralClusters: clusters.length > 1,
    now: Date.now,
    async lookUpNames(servers) {
      const { lookUpHostnames } = await import("../client/upload/post-upload-queries.ts");
      return lookUpHostnames(servers, access);
    },
  });
}

/** Creates the JSON or plain-text reporter. Its module is imported lazily so that `--help` stays fast. */
async function createReporter(
  { json, progressMs = null }: Pick<CommandInvocation, "json" | "progressMs">,
  uploads: boolean,
  diagnostics = new ConnectionDiagnostics(),
): Promise<Reporter> {
  const common = { version, stdout, stderr, uploads, elapsedMs, diagnostics };
  if (json === true) {
    const { createJsonReporter } = await import("./output/json-reporter.ts");
    return createJsonReporter({ ...common, progressMs: progressMs ?? JSON_INTERVAL_MS });
  }
  if (!canRedraw(progressMs)) {
    const { createLineReporter } = await import("./output/plain/line-reporter.ts");
    return createLineReporter({ ...common, progressMs: progressMs ?? LINE_INTERVAL_MS });
  }
  const { createProgressBarReporter } = await import("./output/plain/progress-bar-reporter.ts");
  const { currentScreen } = await import("./output/plain/progress-view.ts");
  return createProgressBarReporter({ ...common, progressMs: REDRAW_INTERVAL_MS, screen: currentScreen });
}
