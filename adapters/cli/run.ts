/**
 * Runs one invocation of the client: parses the command line, chooses the output format, handles signals and crashes,
 * and returns the exit status.
 */
import { getEventListeners } from "node:events";
import { isatty } from "node:tty";
import { type Refused, refused } from "../../kernel/result.ts";
import { describeOsError } from "../os-error.ts";
import { readVersion } from "../version.ts";
import { commandIn, loadCommand } from "./command-list.ts";
import type { Run } from "./command.ts";
import { EXIT, EXIT_OF, SYSEXIT, SYSEXIT_OF, type Trouble } from "./exit.ts";
import { createOutput } from "./output/output.ts";
import type { Voice } from "./output/voice.ts";
import { onSignal } from "./signals.ts";
import { loadClient, parseCommandLine, type Typed } from "./words/command-line.ts";
import { tableOf } from "./words/option-table.ts";
import type { ClusterOptions } from "./words/options.ts";
import { unreadableWord } from "./words/raw-words.ts";

const STDOUT = 1;
const STDERR = 2;
/**
 * Key errors are matched by name rather than by class, so that commands that sign nothing need not load the key module.
 */
const AGENT_REFUSED = "AgentRefused";
const KEYS_WRONG = "KeysWrong";
const LINE_MS = 30_000; // Default interval between progress lines, as in 0.6.12.
const JSON_MS = 1_000;
const DRAW_MS = 250;

const version = readVersion();
const stop = new AbortController();
const manner: Run["behaviour"] = {
  reportsUploads: false,
  keepsStatusOnSignal: false,
  stopsOnClosedStdout: false,
  printsResult: true,
};
let isCut = false;
const stderr = createOutput(STDERR);
const stdout = createOutput(STDOUT, (code) => {
  if (manner.stopsOnClosedStdout) stop.abort();
  if (code === null) return;
  isCut = true;
  stderr.write(
    `error: stdout cannot be written (${code}): the output is incomplete; redirect it elsewhere and try again\n`,
  );
});

/**
 * Runs the client and returns its exit status. A failed write to stdout turns success into an error, so that scripts
 * notice truncated output.
 */
export async function run(words: readonly string[]): Promise<number> {
  const status = await runWords(words);
  return status === EXIT.ok && isCut ? SYSEXIT.local : status;
}

async function runWords(words: readonly string[]): Promise<number> {
  const unreadable = unreadableWord(words);
  const line = unreadable === null ? await parseCommandLine(words, version) : refused("usage", unreadable);
  if (!line.ok) return refuse(words, line);
  if (!("text" in line.value)) return perform(line.value);
  (line.value.kind === "text" ? stdout : stderr).write(line.value.text);
  return EXIT.ok;
}

/**
 * Reports an invalid command line. Since parsing failed, the command name and `--json` are looked up in the raw
 * arguments.
 */
async function refuse(words: readonly string[], { code, detail }: Refused<Trouble>): Promise<number> {
  const name = commandIn(words);
  const exits = name === undefined ? EXIT_OF : ((await loadCommand(name)).exits ?? SYSEXIT_OF);
  // Ignore `--json` after `--`, where the arguments are hosts or belong to another program.
  const json = words.find((word) => word === "--json" || word === "--") === "--json";
  const voice = await voiceOf({ json, progressMs: 0 }, exits === EXIT_OF);
  return ended(voice, voice.fail(code, detail, exits[code]));
}

async function perform(typed: Typed): Promise<number> {
  const command = await loadCommand(typed.kind);
  const { exits = SYSEXIT_OF, uploads = false } = command;
  const voice = usesConciseFormat(typed) ? await conciseVoiceOf(typed) : await voiceOf(typed, uploads);
  manner.reportsUploads = uploads;
  let interrupted: number | null = null;
  onSignal((signal, status) => {
    if (getEventListeners(stop.signal, "abort").length === 0) {
      if (manner.reportsUploads) voice.interrupted(signal);
      process.exit(ended(voice, status));
    }
    if (!manner.keepsStatusOnSignal) interrupted = status;
    stop.abort();
  });
  const crashed = (error: unknown): number => {
    const [code, message] = causeOf(error);
    if (code !== "local_disk") return voice.fail(code, message, exits[code]);
    return voice.fail(code, message, exits === EXIT_OF ? exits.source : SYSEXIT.local);
  };
  const crash = (error: unknown): never => process.exit(ended(voice, crashed(error)));
  process.once("uncaughtException", crash);
  // If the event loop drains before the command finishes, Node would exit with status 0, which a script would take for
  // success.
  process.once("beforeExit", () => crash("the command is waiting for a response that can no longer arrive"));
  const table: Run["loadHelpModel"] = async () => {
    const describe = await loadClient();
    return tableOf((write) => describe(version, write));
  };
  const status = await command
    .run(typed, { reporter: voice, exits, stop: stop.signal, behaviour: manner, version, loadHelpModel: table })
    .then(async (code) => {
      await voice.terminal?.prepareSummary();
      return code;
    })
    .catch(crashed);
  return manner.printsResult ? ended(voice, interrupted ?? status) : status;
}

/**
 * Classifies an exception that ended a command. Anything other than a key error or an operating system error is a bug.
 */
function causeOf(error: unknown): readonly [code: "keys" | "local_disk" | "bug", message: string] {
  const failure = describeOsError(error);
  if (failure !== null)
    return [
      "local_disk",
      `${failure}: check this machine's disks and resource limits, then run the command again`,
    ];
  if (error instanceof Error && error.name === KEYS_WRONG) return ["keys", error.message];
  if (error instanceof Error && error.name === AGENT_REFUSED)
    return [
      "keys",
      `ssh-agent did not sign (${error.message}): list its keys with \`ssh-add -l\`, and choose one with -i KEY.pub`,
    ];
  const what = error instanceof Error ? (error.stack ?? error.message) : String(error);
  return ["bug", `internal error, please report it: ${what.replace(/\s*\n\s*/g, " ")}`];
}

function ended(voice: Voice, status: number): number {
  voice.result(status, elapsedMs());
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
type ConciseOptions = Typed &
  Partial<Pick<ClusterOptions, "clusters">> & { readonly plain?: boolean; readonly canary?: object | null };

function usesConciseFormat({ plain, json }: ConciseOptions): boolean {
  return plain === false && json !== true && isatty(STDOUT) && isatty(STDERR);
}

async function conciseVoiceOf({
  kind,
  port,
  progressMs = null,
  clusters = [],
  canary = null,
}: ConciseOptions): Promise<Voice> {
  const { createTerminalVoice } = await import("./output/terminal/terminal-voice.ts");
  const { screenNow } = await import("./output/picture.ts");
  return createTerminalVoice({
    stdout,
    stderr,
    screen: screenNow,
    canRedraw: canRedraw(progressMs),
    progressMs: canRedraw(progressMs) ? DRAW_MS : (progressMs ?? LINE_MS),
    showsScan: kind === "sync",
    hasSeveralClusters: clusters.length > 1,
    isCanary: canary !== null,
    now: Date.now,
    async surveyAfter(upload, awaitsRevert) {
      const { surveyAfterFailure } = await import("./steps/summary-queries.ts");
      return surveyAfterFailure({ port, clusters }, upload, awaitsRevert);
    },
    async lookUpNames(servers) {
      const { lookUpHostnames } = await import("./steps/summary-queries.ts");
      return lookUpHostnames(servers, port);
    },
  });
}

/** Creates the JSON or plain-text reporter. Its module is imported lazily so that `--help` stays fast. */
async function voiceOf(
  { json, progressMs = null }: Pick<Typed, "json" | "progressMs">,
  uploads: boolean,
): Promise<Voice> {
  if (json === true) {
    const { createJson } = await import("./output/json.ts");
    return createJson({ version, stdout, uploads, progressMs: progressMs ?? JSON_MS });
  }
  const lines = { version, stdout, stderr, elapsedMs };
  if (!canRedraw(progressMs)) {
    const { createLines } = await import("./output/lines.ts");
    return createLines({ ...lines, progressMs: progressMs ?? LINE_MS });
  }
  const { createBar } = await import("./output/bar.ts");
  const { screenNow } = await import("./output/picture.ts");
  return createBar({ ...lines, progressMs: DRAW_MS, screen: screenNow });
}
