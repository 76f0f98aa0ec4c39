/**
 * `ciruela watch`: runs a command, or prints a line, for each new version of a local directory or a path on a cluster.
 *
 * Versions are handled one at a time. If several arrive while the command is running, only the latest is handled next.
 */
import { type Stats, statSync } from "node:fs";
import { dirname, resolve } from "node:path";
import { setTimeout } from "node:timers/promises";
import { ANSWER_MS } from "../../../kernel/client/reader.ts";
import type { VPath } from "../../../kernel/ids.ts";
import { accepted, refused, type Result } from "../../../kernel/result.ts";
import { type Version, watchVersions } from "../../../readers/ciruela-reader.js";
import { errnoOf } from "../../os-error.ts";
import { command, type Decided } from "../command.ts";
import { STATUSES, SYSEXIT, type Trouble } from "../exit.ts";
import { withAccess } from "../opening.ts";
import { jsonObject, type Members } from "../output/objects.ts";
import { printable, quoted } from "../output/text.ts";
import { lastingRefusal } from "../output/unreachable.ts";
import type { Voice } from "../output/voice.ts";
import { allOf, dirOf } from "../words/arguments.ts";
import { parseClusters } from "../words/entry-points.ts";
import { accessOptions, flag, required, type Values } from "../words/options.ts";
import { type Answer, createVersionQuestion } from "../steps/ask-version.ts";
import { MAY_NOT_READ, readingSentence } from "../steps/read.ts";
import { runCommand } from "../steps/run-command.ts";
import { isLater, type There } from "../steps/version-there.ts";

/** Minimum interval between polls. The interval grows in proportion to the server's response time. */
const ASK_MS = 1_000;
const REST_FACTOR = 20;
/** Placeholder in the user's command that is replaced by the watched path. */
const PLACEHOLDER = "{}";
const [STDOUT, STDERR] = [1, 2];

type Arrived = {
  readonly location: string;
  readonly line: string;
  readonly fields: Members<"version">;
  readonly environment: Readonly<Record<string, string>>;
};
/** Handles a new version. Resolves to an exit status if the client must exit, or to null to keep watching. */
type Deal = (arrived: Arrived) => Promise<number | null>;

const OPTIONS = {
  ...accessOptions("authenticate to closed clusters with"),
  dir: required(
    "-d, --dir <PATH>",
    "local directory, such as /srv/ciruela/site/current, or with HOST a path on the servers, such as /site/current",
  ),
  onlyNew: flag("--only-new", "skip the version that is already deployed when the command starts"),
};
type WatchCommand = Decided<typeof OPTIONS, typeof parse>;
type Watched =
  | { readonly kind: "directory"; readonly directory: string }
  | { readonly kind: "path"; readonly path: VPath; readonly entryPoints: readonly string[] };

export default command({
  usage: "[options] -d PATH [HOST...] [-- COMMAND [ARGUMENT...]]",
  options: OPTIONS,
  common: ["--dir", "--only-new"],
  examples: [
    "ciruela watch -d /srv/ciruela/site/current -- systemctl reload my-application",
    "ciruela watch -d /site/current web1 -- ./deployed.sh",
    "ciruela watch -d /site/current --json web1",
  ],
  remarks: [
    "Without HOST, the client watches a local directory that a server on this machine manages, and makes no network connection. With HOST, it polls one server of the cluster every second.",
    "COMMAND runs once at start-up if a version is deployed, and then once for each new version. If several versions arrive while it is running, it runs once more for the latest. If it fails, the client reports the failure and waits for the next version. Without COMMAND, the client prints a line for each version.",
    "COMMAND runs without a shell. Any {} in an argument is replaced by PATH. For a local directory, the environment contains CIRUELA_DIR. With HOST, it contains CIRUELA_PATH, CIRUELA_IMAGE and CIRUELA_OLD_IMAGE (empty for the first version).",
  ],
  statuses: {
    ...STATUSES,
    [SYSEXIT.ok]: "the program that was reading the output has exited",
    [SYSEXIT.noInput]:
      "the local directory cannot be watched, no server is configured for the path, or COMMAND cannot be started for the first version",
    [SYSEXIT.unreachable]: "no server responded at start-up",
    [SYSEXIT.local]: "stdout could not be written",
  },
  parse,
  run(command, run) {
    run.behaviour.stopsOnClosedStdout = true;
    return withAccess(command, run, true, () => watch(command, run.reporter, run.stop));
  },
});

/**
 * Splits the arguments at the first `--` into hosts and the command to run. Without a command, each version is only
 * printed.
 */
function parse({ dir }: Values<typeof OPTIONS>, words: readonly string[]) {
  const end = words.includes("--") ? words.indexOf("--") : words.length;
  return allOf({ watched: watchedBy(dir, words.slice(0, end)), run: accepted(words.slice(end + 1)) });
}

function watchedBy(dir: string, hosts: readonly string[]): Result<Watched, Trouble> {
  const clusters = parseClusters(hosts, true);
  if (!clusters.ok) return refused(clusters.code, `${clusters.detail}; to run a command, put it after --`);
  const [cluster] = clusters.value;
  if (cluster === undefined) {
    if (dir === "" || dir.includes("\0"))
      return refused("destination", `--dir ${quoted(dir)} is not a valid directory name`);
    return accepted({ kind: "directory", directory: dir });
  }
  const path = dirOf(dir);
  return path.ok ? accepted({ kind: "path", path: path.value, entryPoints: cluster.entryPoints }) : path;
}

/** Watches until stopped, waits for any running command to finish, and returns the exit status. */
function watch(command: WatchCommand, voice: Voice, stop: AbortSignal): Promise<number> {
  const { watched } = command;
  // A command that cannot be started is fatal only the first time. Later, no user is watching and the error may be
  // temporary.
  let isFirst = !command.onlyNew;
  const deal: Deal = (arrived) => {
    const mayEnd = isFirst;
    isFirst = false;
    return dealWith(arrived, command, { reporter: voice, stop, isFatalOnError: mayEnd });
  };
  return watched.kind === "directory"
    ? watchDirectory(resolve(watched.directory), command, deal, voice, stop)
    : watchPath(watched, command, deal, voice, stop);
}

async function dealWith(
  { location: place, line, fields: members, environment }: Arrived,
  { run, json }: WatchCommand,
  { reporter: voice, stop, isFatalOnError: mayEnd }: { readonly reporter: Voice; readonly stop: AbortSignal; readonly isFatalOnError: boolean },
): Promise<number | null> {
  if (run.length === 0) {
    voice.data(line, jsonObject("version", members));
    return null;
  }
  const words = run.map((word) => word.replaceAll(PLACEHOLDER, place));
  const ran = await runCommand(words, { environment, stdout: json ? STDERR : STDOUT, stop });
  const program = quoted(words[0] ?? "");
  if (ran.kind === "not_started") {
    const message = `${program} ${ran.how}`;
    if (mayEnd) return voice.fail("source", message, SYSEXIT.noInput);
    voice.note(`warning: ${message}`, jsonObject("warning", { reason: "source", message }));
    return null;
  }
  const { status, signal } = ran;
  voice.data(null, jsonObject("version", { ...members, status }));
  const how = status === null ? `was terminated by ${signal}` : `exited with status ${status}`;
  if (status !== 0 && !stop.aborted) voice.note(`warning: ${program} ${how}`);
  return null;
}

function watchDirectory(
  directory: string,
  { onlyNew }: WatchCommand,
  deal: Deal,
  voice: Voice,
  stop: AbortSignal,
): Promise<number> {
  const wrong = wrongIn(directory);
  if (wrong !== null)
    return Promise.resolve(voice.fail("source", `${quoted(directory)} ${wrong}`, SYSEXIT.noInput));
  return new Promise((done, fail) => {
    let dealing: Promise<number | null> = Promise.resolve(null);
    let isStart = true;
    let isThere = false;
    const end = (status: number): void => {
      watching.close();
      dealing.then(() => done(status), fail);
    };
    const arrived = async (version: Version): Promise<void> => {
      isThere = true;
      if (isStart && onlyNew) return;
      const modified = modifiedAt(version).toISOString();
      dealing = deal({
        location: directory,
        line: `${printable(directory)}  modified ${modified}`,
        fields: { directory, modified },
        environment: { CIRUELA_DIR: directory },
      });
      const status = await dealing;
      if (status !== null) end(status);
    };
    const onError = (bug: unknown): void => {
      watching.close();
      fail(bug);
    };
    const watching = watchVersions(directory, arrived, { onError });
    isStart = false;
    if (!isThere) tellWaiting(quoted(directory), voice);
    stop.addEventListener("abort", () => end(SYSEXIT.ok), { once: true });
  });
}

/**
 * Returns the version's modification time, or the current time if `stat` fails, so that a disk error does not end the
 * watch.
 */
function modifiedAt({ path }: Version): Date {
  try {
    return statSync(path).mtime;
  } catch {
    return new Date();
  }
}

/** Returns the reason why a local directory cannot be watched, or null if it can be. */
function wrongIn(directory: string): string | null {
  const hint = "to watch a path on a cluster, add one of its servers as HOST";
  try {
    const above: Stats | undefined = statSync(dirname(directory), { throwIfNoEntry: false });
    if (above === undefined) return `cannot be watched: its parent directory does not exist; ${hint}`;
    const there = statSync(directory, { throwIfNoEntry: false });
    return there?.isDirectory() === false ? "is not a directory" : null;
  } catch (error) {
    return `cannot be read (${errnoOf(error)})`;
  }
}

function tellWaiting(where: string, voice: Voice): void {
  voice.note(`${where}: there is no version yet; waiting for the first one`);
}

async function watchPath(
  { path, entryPoints }: Extract<Watched, { kind: "path" }>,
  { port, onlyNew }: WatchCommand,
  deal: Deal,
  voice: Voice,
  stop: AbortSignal,
): Promise<number> {
  const waitsUntil = performance.now() + ANSWER_MS;
  const { poll: ask, lastResponseMs: answerMs, didTimeOut: wasLate, directoryOf } = createVersionQuestion(path, {
    port,
    entryPoints,
    allowsFallback: true,
  });
  const stopped = new Promise<void>((done) => stop.addEventListener("abort", () => done(), { once: true }));
  let told: There | null = null;
  let before: Answer["kind"] | null = null;
  while (!stop.aborted) {
    const answer = await Promise.race([ask(), stopped]);
    if (answer === undefined) break;
    if (before === null && answer.kind === "silent" && wasLate() && performance.now() < waitsUntil) continue;
    const restMs = Math.max(ASK_MS, answerMs() * REST_FACTOR);
    const failure = before === null ? failureOf(answer, path, entryPoints, voice) : null;
    if (failure !== null) return failure;
    if (answer.kind !== before) tellChange(answer.kind, before, path, voice);
    if (answer.kind === "version") {
      const { version, address } = answer;
      const old = told;
      const isNew = old === null || isLater(version, old);
      if (isNew || version.image === old.image) told = version;
      if (isNew && !(before === null && onlyNew)) {
        const status = await deal(arrivedAt(path, version, old?.image ?? null, await directoryOf(address)));
        if (status !== null) return status;
      }
    }
    before = answer.kind;
    await setTimeout(restMs, undefined, { signal: stop }).catch(() => {}); // The sleep is aborted when the watch stops.
  }
  return SYSEXIT.ok;
}

function arrivedAt(
  path: VPath,
  { image, signed: signedMs }: There,
  old: string | null,
  directory: string | null,
): Arrived {
  const signed = signedMs === 0 ? null : new Date(signedMs).toISOString();
  return {
    location: path,
    line: `${path}  ${image}  ${signed === null ? "not signed" : `signed ${signed}`}`,
    fields: { path, image, old_image: old, signed, ...(directory === null ? {} : { directory }) },
    environment: {
      CIRUELA_PATH: path,
      CIRUELA_IMAGE: image,
      CIRUELA_OLD_IMAGE: old ?? "",
      ...(directory === null ? {} : { CIRUELA_DIR: directory }),
    },
  };
}

/**
 * Returns an exit status if the first poll failed. A failure at start-up is more likely a user error than a temporary
 * outage.
 */
function failureOf(
  { kind }: Answer,
  path: VPath,
  entryPoints: readonly string[],
  voice: Voice,
): number | null {
  if (kind === "silent") {
    const sentence = readingSentence(path, { ok: false, code: "unreachable", detail: entryPoints.join(" ") });
    return voice.fail("unreachable", `${sentence}; to run a command, put it after --`, SYSEXIT.unreachable);
  }
  if (kind === "refused")
    return voice.fail("may_not_read", readingSentence(path, MAY_NOT_READ), SYSEXIT.refused);
  if (kind !== "not_configured") return null;
  const what = "the server is not configured for this path";
  const advice = "check the path, or omit the host to watch a local directory";
  return voice.fail("nothing_there", `${path}: ${what}; ${advice}`, SYSEXIT.noInput);
}

function tellChange(kind: Answer["kind"], before: Answer["kind"] | null, path: VPath, voice: Voice): void {
  const warn = (what: string): void => voice.note(`warning: ${path}: ${what}; retrying`);
  if (kind === "silent") warn(lastingRefusal() ?? "no server is responding");
  else if (kind === "refused") warn("your keys no longer have read access");
  else if (before === "silent" || before === "refused") voice.note(`${path}: a server is responding again`);
  else if (kind === "nothing" && before === null) tellWaiting(path, voice);
}
