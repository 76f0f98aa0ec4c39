/** `ciruela audit`: compares the image of every server at a path with the expected one. */
import { existsSync, renameSync, writeFileSync } from "node:fs";
import { setTimeout } from "node:timers/promises";
import {
  type Expectation,
  expectationOf,
  type Finding,
  findingOf,
  mayBeChanging,
  judged,
  nowhere,
  stalledAt,
} from "../../../kernel/client/audit.ts";
import { contactWords } from "../../../kernel/contact.ts";
import type { ImageId, VPath } from "../../../kernel/ids.ts";
import { entryOf } from "../../../kernel/index/view.ts";
import type { Reading } from "../../../kernel/client/reader.ts";
import { type Result, accepted, refused } from "../../../kernel/result.ts";
import { isCutOff } from "../../../kernel/client/survey.ts";
import { errnoOf } from "../../config/text-file.ts";
import type { AuditCommand } from "../words/audit-line.ts";
import { SYSEXIT } from "../exit.ts";
import { indexInFile, indexOfDirectory } from "../work/local-index.ts";
import { failed, lineOf, objectOf } from "./look.ts";
import { jsonObject } from "../output/objects.ts";
import { originObject, originSentence } from "../output/origin.ts";
import { mayNotRead, type Seen } from "../work/denials.ts";
import { MAY_NOT_READ, patientSurvey, read, readingSentence } from "../work/read.ts";
import { type Trust, trustOf } from "../work/trust.ts";
import {
  nameOfServer,
  objectOfServer,
  problemsSentence,
  silenceObject,
  silenceSentence,
  tellUncounted,
} from "../output/servers.ts";
import type { Teller } from "../output/teller.ts";
import { printable, quoted, textOfPath } from "../output/text.ts";
import { denialWords, isOfUser, reasonOfDenial } from "../output/unreachable.ts";

const AT_ONCE = 8; // servers; each may send an index of some megabytes
const SERVER_MS = 10_000; // that a server lists another image than it sends for longer is a finding
/** Servers that differ may be about to agree: so long after one look follows the next. */
const AGAIN_MS = [2_000, 4_000];
const LINES_MAX = 1_000; // entries of one image that differ, for people; programs get all

type Audited = { readonly server: Seen; readonly reading: Reading };
type Expected = Expectation & { readonly name: string };
type Row = Audited & { readonly finding: Finding | null };
/** `expected`: null when none is named and no server has sent a sound index. */
type Compared = { readonly expected: Expected | null; readonly rows: readonly Row[] };

/** The exit status. */
export async function audit(command: AuditCommand, tell: Teller): Promise<number> {
  const until = performance.now() + command.deadlineMs;
  const trust = await trustOf(command, command.path);
  if (!trust.ok) return tell.fail("keys", trust.detail, SYSEXIT.config);
  const named = await expectationsOf(command, trust.value);
  if (!named.ok) return tell.fail(named.code, named.detail, STATUS_OF[named.code]);
  let found = compare(named.value, await readAll(command, trust.value));
  for (const ms of AGAIN_MS) {
    const isOver = performance.now() + ms + SERVER_MS > until;
    if (isOver || !found.some(({ rows }) => mayBeChanging(rows.map(({ finding }) => finding)))) break;
    await setTimeout(ms);
    found = compare(named.value, await readAll(command, trust.value));
  }
  const rows = found.flatMap((each) => each.rows);
  const readings = (found[0]?.rows ?? []).map(({ reading }) => reading);
  if (mayNotRead(rows.map(({ server }) => server))) return failed(tell, command.path, MAY_NOT_READ);
  if (readings.every(isSilent)) {
    const message = readingSentence(command.path, {
      ok: false,
      code: "unreachable",
      detail: detailOf(readings),
    });
    return tell.fail("unreachable", message, SYSEXIT.unreachable);
  }
  for (const each of found) tellCompared(each, tell);
  tellNowhere(command.path, found[0]?.rows ?? [], tell);
  tellUncounted(
    (found[0]?.rows ?? []).map(({ server }) => server),
    tell,
  );
  const index = found[0]?.expected?.index ?? null;
  if (command.list && index !== null)
    for (let at = 0; at < index.entryCount; at++) {
      const entry = entryOf(index, at);
      tell.data(lineOf(entry), objectOf(entry));
    }
  const kinds = new Set(rows.map(({ finding }) => finding?.kind ?? "ok"));
  const open = ["silent", "arriving"].filter((kind) => kinds.delete(kind as Finding["kind"]));
  const isHere = kinds.delete("ok");
  const isElsewhere = kinds.delete("not_configured");
  if (kinds.size > 0 || (isElsewhere && !isHere && open.length === 0)) return SYSEXIT.different;
  if (open.includes("arriving")) return SYSEXIT.again;
  const remembered = remember(command, readings, tell);
  if (remembered !== SYSEXIT.ok || open.length === 0) return remembered;
  const isForKeys = rows.every(
    ({ server, finding }) => finding?.kind !== "silent" || isOfUser(server.denial),
  );
  return isForKeys ? SYSEXIT.refused : SYSEXIT.again;
}

/** Nothing is known of what the server has. */
function isSilent(reading: Reading): boolean {
  return findingOf(NOTHING, reading)?.kind === "silent";
}

const STATUS_OF = { source: SYSEXIT.noInput, other_cluster: SYSEXIT.unreachable } as const;
/** No server has sent a sound index, and none is named: there is nothing to compare with. */
const NOTHING: Expectation = { image: "0".repeat(64) as ImageId, index: null };

function detailOf(readings: readonly Reading[]): string {
  const [first] = readings.flatMap((each) => (each.ok ? [] : [each.detail]));
  return first ?? "no address";
}

/** What is named, in the order of the help. */
async function expectationsOf(
  command: AuditCommand,
  trust: Trust,
): Promise<Result<Expected[], keyof typeof STATUS_OF>> {
  const { expect, local, index, remember: file, against, path } = command;
  const out: Expected[] = [];
  if (expect !== null) out.push({ name: "--expect", image: expect, index: null });
  const files = [index, file !== null && existsSync(file) ? file : null];
  const found = [
    ...(local === null ? [] : [[`--local ${quoted(local)}`, await indexOfDirectory(local)] as const]),
    ...(await Promise.all(
      files
        .flatMap((each) => (each === null ? [] : [each]))
        .map(async (each) => [quoted(each), await indexInFile(each)] as const),
    )),
  ];
  for (const [name, own] of found) {
    if (!own.ok) return own;
    out.push({ name, image: own.value.image, index: own.value });
  }
  if (against.length > 0) {
    const other = await read(path, { kind: "index" }, { ...command, entryPoints: against }, trust);
    if (!other.ok)
      return refused("other_cluster", readingSentence(`--against ${against.join(" ")}: ${path}`, other));
    out.push({ name: `--against ${against.join(" ")}`, image: other.index.image, index: other.index });
  }
  return accepted(out);
}

/** For an image that is known by its id alone, takes the index that a server has sent for it. */
function complete(expected: Expected, readings: readonly Reading[]): Expected {
  if (expected.index !== null) return expected;
  const holder = readings.find((each) => each.ok && each.index.image === expected.image);
  return holder?.ok === true ? { ...expected, index: holder.index } : expected;
}

async function readAll(command: AuditCommand, trust: Trust): Promise<readonly Audited[]> {
  const waiting = [...(await patientSurvey(command.path, command))];
  const out: Audited[] = [];
  const { port, features } = command;
  const deadlineMs = Math.min(SERVER_MS, command.deadlineMs);
  const work = async (): Promise<void> => {
    for (let server = waiting.shift(); server !== undefined; server = waiting.shift()) {
      const from = { port, features, entryPoints: [server.address], deadlineMs, asksOthers: false };
      const isUnheard = !server.answered && server.machine === null && server.silence !== null;
      const reading: Reading = isUnheard
        ? { ok: false, code: "unreachable", detail: `${server.address}: no answer` }
        : (readingOfDenied(server) ?? (await read(command.path, { kind: "index" }, from, trust)));
      out.push({ server, reading });
    }
  };
  await Promise.all(Array.from({ length: AT_ONCE }, work));
  return out.toSorted((a, b) => (a.server.address < b.server.address ? -1 : 1));
}

/** Null: the server is worth a question. */
function readingOfDenied({ denial, isConfigured }: Seen): Reading | null {
  if (denial === null) return null;
  return {
    ok: false,
    code: isConfigured === false ? "nothing_there" : "unreachable",
    detail: reasonOfDenial(denial),
  };
}

/** Each server beside each thing that is expected; with none named, what the newest signature says. */
function compare(named: readonly Expected[], audited: readonly Audited[]): readonly Compared[] {
  const readings = audited.map(({ reading }) => reading);
  const servers = audited.map(({ server }) => server);
  const among = expectationOf(readings);
  const compared = (expected: Expected | null, image: ImageId | null): Compared => ({
    expected,
    rows: audited.map(({ server, reading }) => {
      const finding = findingOf(expected ?? NOTHING, reading);
      return { server, reading, finding: judged(finding, server, image, servers) };
    }),
  });
  if (named.length > 0) return named.map((each) => compared(complete(each, readings), each.image));
  return [compared(among === null ? null : { ...among, name: "the newest signature" }, null)];
}

/** The entries of one image are told once, for the first server that has sent it. */
function tellCompared({ expected, rows }: Compared, tell: Teller): void {
  if (expected !== null)
    tell.note(
      `compared with ${expected.name}: ${expected.image}`,
      jsonObject("expected", { by: expected.name, image: expected.image }),
    );
  for (const row of rows) tellRow(row, expected, tell);
}

function tellNowhere(path: VPath, rows: readonly Row[], tell: Teller): void {
  const why = nowhere(rows);
  if (why === null) return;
  const none = rows.some(({ finding }) => finding?.kind === "silent")
    ? "no server that answers"
    : "no server";
  const what = why === "absent" ? "has an image at this path" : "is configured for this path";
  tell.note(`${printable(path)}: ${none} ${what}: check the path; \`ciruela status\` lists all images`, null);
}

function tellRow({ server, reading, finding }: Row, expected: Expected | null, tell: Teller): void {
  const { address, problems } = server;
  const denial = finding?.kind === "silent" ? server.denial : null;
  const state = denial === null ? (finding?.kind ?? "ok") : "refused";
  const stalled = finding === null ? null : stalledAt(server);
  const standing = stalled === null ? "" : `its download of ${stalled} stands still`;
  const detail = finding !== null && "detail" in finding ? finding.detail : standing;
  const image = reading.ok ? reading.index.image : null;
  const said = reading.ok ? `  ${originSentence("sent", reading.index.image, reading.origin)}` : "";
  const reasons = finding === null ? problems.filter(isCutOff) : problems; // a server that does not answer says none
  const isSilent = finding?.kind === "silent";
  const unknown =
    denial === null ? contactWords(server.answered ? "slow" : "unreachable", address) : denialWords(denial);
  const silence = isSilent && server.answered ? unknown : (silenceSentence(server) ?? unknown);
  // Of a server without an answer the other words say more.
  const about = isSilent && !server.answered ? "" : printable(detail);
  const why = [
    about,
    isSilent || (server.answered && !server.isHeard) ? silence : "",
    problemsSentence(reasons),
  ]
    .filter((each) => each !== "")
    .join("; ");
  const word = state === "absent" && stalled !== null ? "stalled" : state;
  const line = `${nameOfServer(server)}  ${word}${said}${why === "" ? "" : `  (${why})`}`;
  const object = jsonObject("server of audit", {
    ...objectOfServer(server),
    state,
    image,
    expected: expected?.image ?? null,
    ...(detail === "" ? {} : { detail }),
    ...(finding?.kind === "silent" ? silenceObject(server) : {}),
    ...(reasons.length === 0 ? {} : { problems: reasons }),
    ...(reading.ok ? originObject(reading.origin) : {}),
  });
  tell.data(line, object);
  const differences = finding !== null && "differences" in finding ? finding.differences : [];
  for (const [at, { kind, path }] of differences.entries()) {
    const differing = at < LINES_MAX ? `  ${kind}  ${printable(textOfPath(path))}` : null;
    tell.data(differing, jsonObject("difference", { address, kind, path: textOfPath(path) }));
  }
  if (differences.length > LINES_MAX)
    tell.note(`  and ${differences.length - LINES_MAX} more, which --json lists`, null);
}

/** The index is written when nothing differs; one that is there has been compared with. */
function remember({ remember: file }: AuditCommand, readings: readonly Reading[], tell: Teller): number {
  const sound = readings.find((each) => each.ok);
  if (file === null || existsSync(file) || sound?.ok !== true) return SYSEXIT.ok;
  try {
    const aside = `${file}.${process.pid}.tmp`;
    writeFileSync(aside, sound.text, { flag: "wx" });
    renameSync(aside, file);
  } catch (error) {
    return tell.fail("local_disk", `${quoted(file)} cannot be written (${errnoOf(error)})`, SYSEXIT.local);
  }
  const { image } = sound.index;
  tell.note(`${quoted(file)}: saved the index of ${image}`, jsonObject("remembered", { file, image }));
  return SYSEXIT.ok;
}
