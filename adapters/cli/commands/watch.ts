/**
 * `ciruela watch`: runs a command for each version of a directory that stays, or prints a line. One version is dealt with at a time;
 * of those that come meanwhile the last one follows.
 */
import { type Stats, statSync } from "node:fs";
import { dirname, resolve } from "node:path";
import { setTimeout } from "node:timers/promises";
import { ANSWER_MS } from "../../../kernel/client/reader.ts";
import type { VPath } from "../../../kernel/ids.ts";
import { type Version, watchVersions } from "../../../readers/ciruela-reader.js";
import { errnoOf } from "../../config/text-file.ts";
import { SYSEXIT } from "../exit.ts";
import { jsonObject, type Members } from "../output/objects.ts";
import type { Teller } from "../output/teller.ts";
import { printable, quoted } from "../output/text.ts";
import { lastingRefusal } from "../output/unreachable.ts";
import type { WatchCommand } from "../words/watch-line.ts";
import { type Answer, createVersionQuestion } from "../work/ask-version.ts";
import { MAY_NOT_READ, readingSentence } from "../work/read.ts";
import { runCommand } from "../work/run-command.ts";
import { isLater, type There } from "../work/version-there.ts";

/** Between two questions; and more where the answer is long. */
const ASK_MS = 1_000;
const REST_FACTOR = 20;
/** Where an argument of the command names the directory. */
const PLACEHOLDER = "{}";
const [STDOUT, STDERR] = [1, 2];

type Arrived = {
  readonly place: string;
  readonly line: string;
  readonly members: Members<"version">;
  readonly environment: Readonly<Record<string, string>>;
};
/** Returns a status where the client has to end. */
type Deal = (arrived: Arrived) => Promise<number | null>;

/** The exit status. Ends when it is stopped, after a command that still runs. */
export function watch(command: WatchCommand, tell: Teller, stop: AbortSignal): Promise<number> {
  const { watched } = command;
  let isFirst = !command.onlyNew; // later no user looks on, and the command may come back
  const deal: Deal = (arrived) => {
    const mayEnd = isFirst;
    isFirst = false;
    return dealWith(arrived, command, { tell, stop, mayEnd });
  };
  return watched.kind === "directory"
    ? watchDirectory(resolve(watched.directory), command, deal, tell, stop)
    : watchPath(watched, command, deal, tell, stop);
}

async function dealWith(
  { place, line, members, environment }: Arrived,
  { run, json }: WatchCommand,
  { tell, stop, mayEnd }: { readonly tell: Teller; readonly stop: AbortSignal; readonly mayEnd: boolean },
): Promise<number | null> {
  if (run.length === 0) {
    tell.data(line, jsonObject("version", members));
    return null;
  }
  const words = run.map((word) => word.replaceAll(PLACEHOLDER, place));
  const ran = await runCommand(words, { environment, stdout: json ? STDERR : STDOUT, stop });
  const program = quoted(words[0] ?? "");
  if (ran.kind === "not_started") {
    const message = `${program} ${ran.how}`;
    if (mayEnd) return tell.fail("source", message, SYSEXIT.noInput);
    tell.note(`warning: ${message}`, jsonObject("warning", { reason: "source", message }));
    return null;
  }
  const { status, signal } = ran;
  tell.data(null, jsonObject("version", { ...members, status }));
  const how = status === null ? `was ended by ${signal}` : `ended with status ${status}`;
  if (status !== 0 && !stop.aborted) tell.note(`warning: ${program} ${how}`, null);
  return null;
}

function watchDirectory(
  directory: string,
  { onlyNew }: WatchCommand,
  deal: Deal,
  tell: Teller,
  stop: AbortSignal,
): Promise<number> {
  const wrong = wrongIn(directory);
  if (wrong !== null)
    return Promise.resolve(tell.fail("source", `${quoted(directory)} ${wrong}`, SYSEXIT.noInput));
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
      const modified = statSync(version.path).mtime.toISOString();
      dealing = deal({
        place: directory,
        line: `${printable(directory)}  modified ${modified}`,
        members: { directory, modified },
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
    if (!isThere) tellWaiting(quoted(directory), tell);
    stop.addEventListener("abort", () => end(SYSEXIT.ok), { once: true });
  });
}

/** Why no version can come to a directory of this machine; null where one can. */
function wrongIn(directory: string): string | null {
  const hint = "to watch a path of a cluster, name one of its servers";
  try {
    const above: Stats | undefined = statSync(dirname(directory), { throwIfNoEntry: false });
    if (above === undefined) return `cannot be watched: the folder above it does not exist; ${hint}`;
    const there = statSync(directory, { throwIfNoEntry: false });
    return there?.isDirectory() === false ? "is not a directory" : null;
  } catch (error) {
    return `cannot be read (${errnoOf(error)})`;
  }
}

function tellWaiting(where: string, tell: Teller): void {
  tell.note(`${where}: there is no version yet; waiting for the first one`, null);
}

async function watchPath(
  { path, entryPoints }: Extract<WatchCommand["watched"], { kind: "path" }>,
  { port, onlyNew }: WatchCommand,
  deal: Deal,
  tell: Teller,
  stop: AbortSignal,
): Promise<number> {
  const waitsUntil = performance.now() + ANSWER_MS;
  const { ask, answerMs, wasLate, directoryOf } = createVersionQuestion(path, {
    port,
    entryPoints,
    withOthers: true,
  });
  const stopped = new Promise<void>((done) => stop.addEventListener("abort", () => done(), { once: true }));
  let told: There | null = null;
  let before: Answer["kind"] | null = null;
  while (!stop.aborted) {
    const answer = await Promise.race([ask(), stopped]);
    if (answer === undefined) break;
    if (before === null && answer.kind === "silent" && wasLate() && performance.now() < waitsUntil) continue;
    const restMs = Math.max(ASK_MS, answerMs() * REST_FACTOR);
    const failure = before === null ? failureOf(answer, path, entryPoints, tell) : null;
    if (failure !== null) return failure;
    if (answer.kind !== before) tellChange(answer.kind, before, path, tell);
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
    await setTimeout(restMs, undefined, { signal: stop }).catch(() => {}); // ends early when it is stopped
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
    place: path,
    line: `${path}  ${image}  ${signed === null ? "not signed" : `signed ${signed}`}`,
    members: { path, image, old_image: old, signed, ...(directory === null ? {} : { directory }) },
    environment: {
      CIRUELA_PATH: path,
      CIRUELA_IMAGE: image,
      CIRUELA_OLD_IMAGE: old ?? "",
      ...(directory === null ? {} : { CIRUELA_DIR: directory }),
    },
  };
}

/** At the start a mistake of the user is likelier than one that ends by itself. */
function failureOf(
  { kind }: Answer,
  path: VPath,
  entryPoints: readonly string[],
  tell: Teller,
): number | null {
  if (kind === "silent") {
    const sentence = readingSentence(path, { ok: false, code: "unreachable", detail: entryPoints.join(" ") });
    return tell.fail("unreachable", `${sentence}; a command to run comes behind --`, SYSEXIT.unreachable);
  }
  if (kind === "refused")
    return tell.fail("may_not_read", readingSentence(path, MAY_NOT_READ), SYSEXIT.refused);
  if (kind !== "not_configured") return null;
  const what = "the server is not configured for it";
  const advice = "check the path; for a directory of this machine name no host";
  return tell.fail("nothing_there", `${path}: ${what}; ${advice}`, SYSEXIT.noInput);
}

function tellChange(kind: Answer["kind"], before: Answer["kind"] | null, path: VPath, tell: Teller): void {
  const warn = (what: string): void => tell.note(`warning: ${path}: ${what}; asking again`, null);
  if (kind === "silent") warn(lastingRefusal() ?? "no server answers");
  else if (kind === "refused") warn("none of your keys may read it any more");
  else if (before === "silent" || before === "refused") tell.note(`${path}: a server answers again`, null);
  else if (kind === "nothing" && before === null) tellWaiting(path, tell);
}
