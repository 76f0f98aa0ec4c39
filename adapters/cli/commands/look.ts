/** The commands that change nothing: `ls`, `cat`, `get`, `status`. Data goes to stdout, everything else to stderr. */
import { randomBytes } from "node:crypto";
import { existsSync, statSync } from "node:fs";
import { basename, dirname, resolve } from "node:path";
import { unreachable } from "../../../kernel/assert.ts";
import type { Entry, PackedIndex } from "../../../kernel/index/packed.ts";
import { contactWords } from "../../../kernel/contact.ts";
import { entryOf } from "../../../kernel/index/view.ts";
import { IMAGE_NAME_BYTES_MAX } from "../../../kernel/catalog/image-name.ts";
import type { Reading, ReadingCode } from "../../../kernel/client/reader.ts";
import type { RootName } from "../../../kernel/storage/call.ts";
import { type Hold, isCutOff, type Surveyed } from "../../../kernel/client/survey.ts";
import { errnoOf } from "../../config/text-file.ts";
import { SYSEXIT } from "../exit.ts";
import { createFetchProgress } from "../output/fetch-progress.ts";
import type { LookCommand } from "../words/look-line.ts";
import { originObject, originSentence } from "../output/origin.ts";
import { type JsonObject, jsonObject, type Members, type Part } from "../output/objects.ts";
import { createOutput } from "../output/output.ts";
import { mayNotRead, type Seen } from "../work/denials.ts";
import { MAY_NOT_READ, patientSurvey, read, readingSentence } from "../work/read.ts";
import { trustedKeysSentence, type Trust, trustOf } from "../work/trust.ts";
import {
  nameOfServer,
  objectOfServer,
  problemsSentence,
  silenceObject,
  silenceSentence,
  tellFeatures,
  tellUncounted,
} from "../output/servers.ts";
import type { Teller } from "../output/teller.ts";
import { formatBytes, printable, quoted, textOfPath } from "../output/text.ts";
import { denialWords, reasonOfDenial } from "../output/unreachable.ts";
import { beginsNowhere } from "../work/working-directory.ts";

const STDERR = 2;

export const EXIT_OF_READING: Readonly<Record<ReadingCode, number>> = {
  unreachable: SYSEXIT.unreachable,
  may_not_read: SYSEXIT.refused,
  nothing_there: SYSEXIT.noInput,
  no_such_file: SYSEXIT.noInput,
  is_a_directory: SYSEXIT.noInput,
  not_a_directory: SYSEXIT.noInput,
  is_a_link: SYSEXIT.noInput,
  index_invalid: SYSEXIT.data,
  not_signed: SYSEXIT.data,
  unsupported: SYSEXIT.data,
  not_as_listed: SYSEXIT.again,
  gone: SYSEXIT.again,
  incomplete: SYSEXIT.again,
  deadline: SYSEXIT.again,
  stopped: SYSEXIT.again, // a signal has a status of its own
  local_disk: SYSEXIT.local,
};

type Good = Extract<Reading, { ok: true }>;

/** The exit status. */
export async function look(command: LookCommand, tell: Teller, stop: AbortSignal): Promise<number> {
  const trust = await trustOf(command, command.path);
  if (!trust.ok) return tell.fail("keys", trust.detail, SYSEXIT.config);
  switch (command.kind) {
    case "ls":
      return list(command, trust.value, tell);
    case "cat":
      return cat(command, trust.value, tell);
    case "get":
      return get(command, trust.value, tell, stop);
    case "status":
      return status(command, tell);
    default:
      return unreachable(command);
  }
}

/** Reports why an image could not be read; returns the exit status. */
export function failed(tell: Teller, where: string, reading: Extract<Reading, { ok: false }>): number {
  return tell.fail(reading.code, readingSentence(where, reading), EXIT_OF_READING[reading.code]);
}

async function list(
  command: Extract<LookCommand, { kind: "ls" }>,
  trust: Trust,
  tell: Teller,
): Promise<number> {
  const { path, file } = command;
  const reading = await read(path, { kind: "index" }, command, trust);
  if (!reading.ok) return failed(tell, path, reading);
  const entries = entriesOf(reading.index).filter(
    (entry) => file === null || entry.path === file || entry.path.startsWith(`${file}/`),
  );
  if (entries.length === 0 && file !== null) {
    const code = "no_such_file";
    return failed(tell, `${path} ${quoted(textOfPath(file))}`, { ok: false, code, detail: "" });
  }
  tellOrigin(tell, path, reading, trust);
  for (const entry of entries) tell.data(lineOf(entry), objectOf(entry));
  return SYSEXIT.ok;
}

async function cat(
  command: Extract<LookCommand, { kind: "cat" }>,
  trust: Trust,
  tell: Teller,
): Promise<number> {
  const { path, file } = command;
  const reading = await read(path, { kind: "file", file, mustExist: true }, command, trust);
  if (!reading.ok) return failed(tell, `${path} ${quoted(textOfPath(file))}`, reading);
  tellOrigin(tell, path, reading, trust);
  const bytes = reading.file?.bytes ?? new Uint8Array();
  const { executable = false } = reading.file ?? {};
  const base64 = () => Buffer.from(bytes).toString("base64");
  tell.bytes(bytes, () =>
    jsonObject("file", { path: textOfPath(file), executable, size: bytes.length, base64: base64() }),
  );
  return SYSEXIT.ok;
}

async function get(
  command: Extract<LookCommand, { kind: "get" }>,
  trust: Trust,
  tell: Teller,
  stop: AbortSignal,
): Promise<number> {
  const { path, output } = command;
  const wrong = wrongTarget(output);
  if (wrong !== null) return tell.fail("destination", `--output ${quoted(output)} ${wrong}`, SYSEXIT.local);
  const target = resolve(output);
  const stage = randomBytes(4).toString("hex");
  const root = dirname(target) as RootName;
  const progress = createFetchProgress(command.json, tell, createOutput(STDERR));
  const wanted = { kind: "tree", root, name: basename(target), stage } as const;
  const reading = await read(path, wanted, command, trust, stop, (report) => progress.report(report));
  progress.end();
  if (!reading.ok) return failed(tell, path, reading);
  tellOrigin(tell, path, reading, trust);
  const { totalBytes, entryCount, image } = reading.index;
  tell.data(
    `${quoted(output)}: ${entryCount} entries, ${formatBytes(totalBytes)}`,
    jsonObject("fetched", { output, image, entries: entryCount, bytes: totalBytes }),
  );
  return SYSEXIT.ok;
}

/** Null when the directory can be created. */
function wrongTarget(output: string): string | null {
  if (beginsNowhere(output))
    return "cannot be created: the working directory was removed; change to another one";
  const target = resolve(output);
  if (Buffer.byteLength(basename(target)) > IMAGE_NAME_BYTES_MAX || basename(target) === "")
    return "is not a valid name for a directory: choose another one";
  if (existsSync(target)) return "exists already: name a new directory";
  try {
    return statSync(dirname(target)).isDirectory()
      ? null
      : "cannot be created: its parent is not a directory";
  } catch (error) {
    return `cannot be created: its parent directory cannot be used (${errnoOf(error)}): create it first`;
  }
}

async function status(command: Extract<LookCommand, { kind: "status" }>, tell: Teller): Promise<number> {
  const servers = await patientSurvey(command.path, command);
  if (mayNotRead(servers)) return failed(tell, command.path ?? "status", MAY_NOT_READ);
  if (!servers.some(({ answered }) => answered)) {
    const reading = { ok: false, code: "unreachable", detail: command.entryPoints.join(" ") } as const;
    return failed(tell, command.path ?? "status", reading);
  }
  const newest = newestOf(servers);
  for (const server of servers) tellServer(server, newest, tell);
  tellUncounted(servers, tell);
  tellFeatures(servers, tell);
  return SYSEXIT.ok;
}

/** A line for each image of a server, or one that it has none, with the reasons why it lacks the newest one. */
function tellServer(server: Seen, newest: ReadonlyMap<string, string>, tell: Teller): void {
  const { answered, holdings, problems, denial } = server;
  const itself = objectOfServer(server);
  const tellOne = (line: string, more: Omit<Members<"server of status">, keyof typeof itself>): void =>
    tell.data(line, jsonObject("server of status", { ...itself, ...more }));
  const name = nameOfServer(server);
  const unheard = server.isHeard ? null : silenceSentence(server);
  const whyOf = (all: Surveyed["problems"]): string => {
    const why = [unheard ?? "", problemsSentence(all)].filter((each) => each !== "").join("; ");
    return why === "" ? "" : `  (${why})`;
  };
  const reasonsOf = (all: Surveyed["problems"]) => (all.length === 0 ? {} : { problems: all });
  const isElsewhere = server.isConfigured === false;
  if (denial !== null && !isElsewhere)
    return tellOne(`${name}  refused  ${denialWords(denial)}`, {
      state: "refused",
      reason: reasonOfDenial(denial),
    });
  if (!answered && denial === null) {
    const line = `${name}  unreachable  ${silenceSentence(server) ?? contactWords("unreachable", server.address)}`;
    return tellOne(line, { state: "unreachable", ...silenceObject(server) });
  }
  if (holdings.length === 0) {
    const line = `${name}  absent${isElsewhere ? "  (the server is not configured for this path)" : whyOf(problems)}`;
    const more = isElsewhere ? { configured: false } : reasonsOf(problems);
    return tellOne(line, { state: "absent", ...more });
  }
  for (const { path, image, since, state, hold } of holdings) {
    const lacks = state !== "complete" || since < (newest.get(path) ?? "");
    // The command `after` may have failed for the version that is there.
    const told = lacks
      ? problems
      : problems.filter((each) => each.about === `hooks of ${path}` || isCutOff(each));
    const signed = since === "" ? "not signed" : `signed ${printable(since)}`;
    tellOne(`${name}  ${printable(path)}  ${image}  ${state}  ${signed}${holdSentence(hold)}${whyOf(told)}`, {
      path,
      image,
      state,
      since, // the older name of the same time
      signed: since === "" ? null : since,
      ...(hold === undefined ? {} : { waits: waitsOf(hold) }),
      ...reasonsOf(told),
    });
  }
}

/** Why a version does not show, although the server has it. */
function holdSentence(hold: Hold | undefined): string {
  if (hold === undefined) return "";
  const { waitsFor, step, steps, isChecked } = hold;
  if (isChecked) return "  (its check looks at it)";
  const which = step === null ? "" : `, step ${step} of ${steps}`;
  return `  (canary release${which}: waits for ${printable(waitsFor.join(", "))})`;
}

function waitsOf({ waitsFor, step, steps, isChecked }: Hold): Part<"waits"> {
  return { check: isChecked, servers: waitsFor, step, steps };
}

/** By path, the newest time of signing that any server lists. */
function newestOf(servers: readonly Surveyed[]): ReadonlyMap<string, string> {
  const newest = new Map<string, string>();
  for (const { path, since } of servers.flatMap(({ holdings }) => holdings))
    if (since > (newest.get(path) ?? "")) newest.set(path, since);
  return newest;
}

function tellOrigin(tell: Teller, path: string, { index, origin }: Good, trust: Trust): void {
  const message = origin.signers.length === 0 ? trustedKeysSentence(trust) : null;
  if (message !== null) tell.note(message, jsonObject("warning", { reason: "trusted_keys_wrong", message }));
  tell.note(
    originSentence(path, index.image, origin),
    jsonObject("image", { path, image: index.image, ...originObject(origin) }),
  );
}

function entriesOf(index: PackedIndex): readonly Entry[] {
  return Array.from({ length: index.entryCount }, (_, at) => entryOf(index, at));
}

const SIZE_COLUMNS = 12;

export function lineOf(entry: Entry): string {
  const name = printable(textOfPath(entry.path));
  if (entry.kind === "directory") return `d ${"".padStart(SIZE_COLUMNS)} ${name}`;
  if (entry.kind === "link")
    return `l ${"".padStart(SIZE_COLUMNS)} ${name} -> ${printable(textOfPath(entry.target))}`;
  return `${entry.executable ? "x" : "f"} ${String(entry.size).padStart(SIZE_COLUMNS)} ${name}`;
}

export function objectOf(entry: Entry): JsonObject {
  const { kind } = entry;
  const path = textOfPath(entry.path);
  if (kind === "directory") return jsonObject("entry", { kind, path });
  if (kind === "link") return jsonObject("entry", { kind, path, target: textOfPath(entry.target) });
  return jsonObject("entry", { kind, path, size: entry.size, executable: entry.executable });
}
