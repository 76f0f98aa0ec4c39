/** `ciruela audit`: downloads the index of a path from every server and compares it with the expected version. */
import { existsSync, renameSync, writeFileSync } from "node:fs";
import { setTimeout } from "node:timers/promises";
import { InvalidArgumentError } from "commander";
import {
  type Expectation,
  expectationOf,
  type Finding,
  findingOf,
  judged,
  mayBeChanging,
  nowhere,
  readingOfRelayed,
  stalledAt,
} from "../../../kernel/client/audit.ts";
import type { Reading } from "../../../kernel/client/reader.ts";
import { isCutOff } from "../../../kernel/client/survey.ts";
import { contactWords } from "../../../kernel/contact.ts";
import { type ImageId, parseImageId, type VPath } from "../../../kernel/ids.ts";
import { entryOf } from "../../../kernel/index/view.ts";
import { accepted, refused, type Result } from "../../../kernel/result.ts";
import { errnoOf } from "../../os-error.ts";
import { command, type Decided } from "../command.ts";
import { STATUSES, SYSEXIT } from "../exit.ts";
import { reading } from "../opening.ts";
import { jsonObject } from "../output/objects.ts";
import { originObject, originSentence } from "../output/origin.ts";
import {
  nameOfServer,
  objectOfServer,
  problemsSentence,
  silenceObject,
  silenceSentence,
  tellUncounted,
} from "../output/servers.ts";
import { printable, quoted, textOfPath } from "../output/text.ts";
import { denialWords, isOfUser, reasonOfDenial } from "../output/unreachable.ts";
import type { Voice } from "../output/voice.ts";
import { allOf, dirOf } from "../words/arguments.ts";
import { entryPointsOf, parseClusters } from "../words/entry-points.ts";
import { DIR, flag, optional, readOptions, repeated, type Values } from "../words/options.ts";
import { mayNotRead, type Seen } from "../steps/denials.ts";
import { indexInFile, indexOfDirectory } from "../steps/local-index.ts";
import { lineOf, objectOf } from "../steps/look.ts";
import { failed, MAY_NOT_READ, patientSurvey, read, readingSentence } from "../steps/read.ts";
import type { Trust } from "../steps/trust.ts";

const AT_ONCE = 8; // Maximum number of servers to read from concurrently. Each may send an index of several megabytes.
/** Time limit for reading one server. A server that still sends a different image than it lists is then reported. */
const SERVER_MS = 10_000;
/** Delays before repeating the audit when servers differ, since they may be about to converge. */
const AGAIN_MS = [2_000, 4_000];
/** Maximum number of differing entries printed for each server in text output. JSON output lists them all. */
const LINES_MAX = 1_000;

type Audited = { readonly server: Seen; readonly reading: Reading };
type Expected = Expectation & { readonly name: string };
type Row = Audited & { readonly finding: Finding | null };
/**
 * The comparison of all servers with one expected version, which is null if none was specified and no server sent a
 * valid index.
 */
type Compared = { readonly expected: Expected | null; readonly rows: readonly Row[] };

const OPTIONS = {
  ...readOptions("30s"),
  dir: DIR,
  expect: optional("--expect <HASH>", "expect the version with this image ID", imageId),
  local: optional("--local <DIR>", "expect the contents of this local directory"),
  index: optional("--index <FILE>", "expect the index in this file, such as one saved by --remember"),
  remember: optional(
    "--remember <FILE>",
    "save the index to FILE on the first run, and expect that index on later runs",
  ),
  against: repeated("--against <HOST>", "expect the version deployed on the cluster of HOST"),
  list: flag("--list", "list the entries of the expected version"),
};
type AuditCommand = Decided<typeof OPTIONS, typeof parse>;

export default command({
  options: OPTIONS,
  common: ["--dir", "--expect", "--local"],
  examples: [
    "ciruela audit -d /site/current web1",
    "ciruela audit -d /site/current --local ./build --trusted-keys deploy.pub web1",
  ],
  remarks: [
    "The client downloads the index (the list of files and their hashes) from every server, verifies it and compares it with the expected index. By default it expects the most recently signed version. It does not read file contents from the servers.",
    "Each server is reported in one of these states: ok, wrong_image (it has a different version), corrupt_index (its index does not match its hash), wrong_id (the entries match but the image ID does not), not_as_listed (it lists one version and sends another), not_signed, absent, stalled (it has no version and its download is not progressing; reported as absent with --json), not_configured (it does not serve the path, which does not count as a difference), arriving (it is downloading the version), refused (it rejected your keys, or has an unexpected cluster key) or silent (it is unreachable, or reachable only through a relay, which an audit does not trust).",
    "If a server differs, each differing entry is listed below it as missing, extra, type, mode (the executable bit), content or target (of a symbolic link).",
  ],
  statuses: {
    ...STATUSES,
    [SYSEXIT.ok]: "every server that is configured for the path has the expected version",
    [SYSEXIT.different]: "at least one server differs from the expected version",
    [SYSEXIT.noInput]: "a local directory or index cannot be read",
    [SYSEXIT.unreachable]: "no server responded, or the version on the `--against` cluster cannot be read",
    [SYSEXIT.local]: "the `--remember` file or stdout cannot be written",
    [SYSEXIT.again]:
      "no difference was found, but a server is unreachable or still downloading; try again later",
  },
  parse,
  run: reading(audit, ({ against }) => against.length === 0),
});

function imageId(text: string): ImageId {
  const image = parseImageId(text.toLowerCase());
  if (image === null)
    throw new InvalidArgumentError(
      "Expected the full 64-digit image ID, which `ciruela status --plain` prints.",
    );
  return image;
}

function parse({ dir, against }: Values<typeof OPTIONS>, hosts: readonly string[]) {
  const others = parseClusters(against, true);
  return allOf({
    entryPoints: entryPointsOf(hosts),
    path: dirOf(dir),
    against: others.ok ? accepted(others.value[0]?.entryPoints ?? []) : others,
  });
}

async function audit(command: AuditCommand, voice: Voice, trust: Trust): Promise<number> {
  const until = performance.now() + command.deadlineMs;
  const named = await expectationsOf(command, trust, voice);
  if (!named.ok) return voice.fail(named.code, named.detail, STATUS_OF[named.code]);
  let found = compare(named.value, await readAll(command, trust));
  for (const ms of AGAIN_MS) {
    const isOver = performance.now() + ms + SERVER_MS > until;
    if (isOver || !found.some(({ rows }) => mayBeChanging(rows.map(({ finding }) => finding)))) break;
    await setTimeout(ms);
    found = compare(named.value, await readAll(command, trust));
  }
  const rows = found.flatMap((each) => each.rows);
  const readings = (found[0]?.rows ?? []).map(({ reading }) => reading);
  if (mayNotRead(rows.map(({ server }) => server))) return failed(voice, command.path, MAY_NOT_READ);
  if (readings.every(isSilent) && rows.every(({ server }) => server.relayedBy === undefined))
    return failed(voice, command.path, refused("unreachable", detailOf(readings)));
  for (const each of found) tellCompared(each, voice);
  tellNowhere(command.path, found[0]?.rows ?? [], voice);
  tellUncounted(
    (found[0]?.rows ?? []).map(({ server }) => server),
    voice,
  );
  const index = found[0]?.expected?.index ?? null;
  if (command.list && index !== null)
    for (let at = 0; at < index.entryCount; at++) {
      const entry = entryOf(index, at);
      voice.data(lineOf(entry), objectOf(entry));
    }
  const kinds = new Set(rows.map(({ finding }) => finding?.kind ?? "ok"));
  const open = ["silent", "arriving"].filter((kind) => kinds.delete(kind as Finding["kind"]));
  const isHere = kinds.delete("ok");
  const isElsewhere = kinds.delete("not_configured");
  if (kinds.size > 0 || (isElsewhere && !isHere && open.length === 0)) return SYSEXIT.different;
  if (open.includes("arriving")) return SYSEXIT.again;
  const remembered = remember(command, readings, voice);
  if (remembered !== SYSEXIT.ok || open.length === 0) return remembered;
  const isForKeys = rows.every(
    ({ server, finding }) => finding?.kind !== "silent" || isOfUser(server.denial),
  );
  return isForKeys ? SYSEXIT.refused : SYSEXIT.again;
}

/** Returns true if the read failed without revealing anything about the server's version. */
function isSilent(reading: Reading): boolean {
  return findingOf(NOTHING, reading)?.kind === "silent";
}

const STATUS_OF = { source: SYSEXIT.noInput, other_cluster: SYSEXIT.unreachable } as const;
/** Placeholder for the expected version when the user specified none and no server sent a valid index. */
const NOTHING: Expectation = { image: "0".repeat(64) as ImageId, index: null };

function detailOf(readings: readonly Reading[]): string {
  const [first] = readings.flatMap((each) => (each.ok ? [] : [each.detail]));
  return first ?? "no address";
}

/** Loads the expected versions that the options specify, in the order in which `--help` lists those options. */
async function expectationsOf(
  command: AuditCommand,
  trust: Trust,
  voice: Voice,
): Promise<Result<Expected[], keyof typeof STATUS_OF>> {
  const { expect, local, index, remember: file, against, path } = command;
  const out: Expected[] = [];
  if (expect !== null) out.push({ name: "--expect", image: expect, index: null });
  const files = [index, file !== null && existsSync(file) ? file : null];
  const found = [
    ...(local === null ? [] : [[`--local ${quoted(local)}`, await indexOfDirectory(local, voice)] as const]),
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

/** If only the ID of the expected image is known, fills in its index from a server that has that image. */
function complete(expected: Expected, readings: readonly Reading[]): Expected {
  if (expected.index !== null) return expected;
  const holder = readings.find((each) => each.ok && each.index.image === expected.image);
  return holder?.ok === true ? { ...expected, index: holder.index } : expected;
}

async function readAll(command: AuditCommand, trust: Trust): Promise<readonly Audited[]> {
  const waiting = [...(await patientSurvey(command.path, { ...command, prefersDirect: true }))];
  const out: Audited[] = [];
  const { port, features } = command;
  const deadlineMs = Math.min(SERVER_MS, command.deadlineMs);
  const work = async (): Promise<void> => {
    for (let server = waiting.shift(); server !== undefined; server = waiting.shift()) {
      const from = { port, features, entryPoints: [server.address], deadlineMs, asksOthers: false };
      const isUnheard = !server.answered && server.machine === null && server.silence !== null;
      const reading: Reading = isUnheard
        ? { ok: false, code: "unreachable", detail: `${server.address}: no response` }
        : (readingOfDenied(server) ??
          readingOfRelayed(server) ??
          (await read(command.path, { kind: "index" }, from, trust)));
      out.push({ server, reading });
    }
  };
  await Promise.all(Array.from({ length: AT_ONCE }, work));
  return out.toSorted((a, b) => (a.server.address < b.server.address ? -1 : 1));
}

/** Returns a failed read result if the server denied access, or null if its index should be requested. */
function readingOfDenied({ denial, isConfigured }: Seen): Reading | null {
  if (denial === null) return null;
  return {
    ok: false,
    code: isConfigured === false ? "nothing_there" : "unreachable",
    detail: reasonOfDenial(denial),
  };
}

/**
 * Compares every server with every expected version. If none was specified, expects the most recently signed version.
 */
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
  return [compared(among === null ? null : { ...among, name: "the most recently signed version" }, null)];
}

/** Prints the expected version, followed by the result for each server. */
function tellCompared({ expected, rows }: Compared, voice: Voice): void {
  if (expected !== null)
    voice.note(
      `compared with ${expected.name}: ${expected.image}`,
      jsonObject("expected", { by: expected.name, image: expected.image }),
    );
  for (const row of rows) tellRow(row, expected, voice);
}

function tellNowhere(path: VPath, rows: readonly Row[], voice: Voice): void {
  const why = nowhere(rows);
  if (why === null) return;
  const none = rows.some(({ finding }) => finding?.kind === "silent") ? "no reachable server" : "no server";
  const what = why === "absent" ? "has a version at this path" : "is configured for this path";
  voice.note(
    `${printable(path)}: ${none} ${what}: check the path, or run \`ciruela status\` to list the deployed paths`,
  );
}

function tellRow({ server, reading, finding }: Row, expected: Expected | null, voice: Voice): void {
  const { address, problems } = server;
  const denial = finding?.kind === "silent" ? server.denial : null;
  const state = denial === null ? (finding?.kind ?? "ok") : "refused";
  const stalled = finding === null ? null : stalledAt(server);
  const standing = stalled === null ? "" : `its download of ${stalled} has stalled`;
  const detail = finding !== null && "detail" in finding ? finding.detail : standing;
  const image = reading.ok ? reading.index.image : null;
  const said = reading.ok ? `  ${originSentence("sent", reading.index.image, reading.origin)}` : "";
  const reasons = finding === null ? problems.filter(isCutOff) : problems; // An unreachable server reports no problems.
  const isSilent = finding?.kind === "silent";
  const unknown =
    denial === null ? contactWords(server.answered ? "slow" : "unreachable", address) : denialWords(denial);
  const silence =
    isSilent && server.answered && server.relayedBy === undefined
      ? unknown
      : (silenceSentence(server) ?? unknown);
  // For an unreachable server, omit the read error, because the connectivity message below is more informative.
  const about = isSilent && !server.answered ? "" : printable(detail);
  const why = [
    about,
    (isSilent && server.relayedBy === undefined) || (server.answered && !server.isHeard) ? silence : "",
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
  voice.data(line, object);
  const differences = finding !== null && "differences" in finding ? finding.differences : [];
  for (const [at, { kind, path }] of differences.entries()) {
    const differing = at < LINES_MAX ? `  ${kind}  ${printable(textOfPath(path))}` : null;
    voice.data(differing, jsonObject("difference", { address, kind, path: textOfPath(path) }));
  }
  if (differences.length > LINES_MAX)
    voice.note(`  and ${differences.length - LINES_MAX} more (use --json to list them all)`);
}

/**
 * Saves the index to the `--remember` file after a clean audit. An existing file was already compared, so it is left
 * unchanged.
 */
function remember({ remember: file }: AuditCommand, readings: readonly Reading[], voice: Voice): number {
  const sound = readings.find((each) => each.ok);
  if (file === null || existsSync(file) || sound?.ok !== true) return SYSEXIT.ok;
  try {
    const aside = `${file}.${process.pid}.tmp`;
    writeFileSync(aside, sound.text, { flag: "wx" });
    renameSync(aside, file);
  } catch (error) {
    return voice.fail("local_disk", `${quoted(file)} cannot be written (${errnoOf(error)})`, SYSEXIT.local);
  }
  const { image } = sound.index;
  voice.note(`${quoted(file)}: saved the index of ${image}`, jsonObject("remembered", { file, image }));
  return SYSEXIT.ok;
}
