/** `ciruela audit`: downloads the index of a path from every server and compares it with the expected version. */
import { existsSync, renameSync, writeFileSync } from "node:fs";
import { setTimeout } from "node:timers/promises";
import {
  type AuditExpectation,
  chooseExpectedImage,
  type AuditFinding,
  auditServerIndex,
  adjustFinding,
  mayBeChanging,
  reasonNothingToAudit,
  resultForRelayedServer,
  stalledImageOf,
  findImageOfBuild,
} from "../../../kernel/client/survey/audit.ts";
import type { ReadResult } from "../../../kernel/client/read/reader.ts";
import { isIsolationProblem } from "../../../kernel/boundary/status/problem-symptoms.ts";
import { formatConnectivityError } from "../../../kernel/boundary/status/connectivity-errors.ts";
import { type ImageId, parseImageId, type VPath } from "../../../kernel/core/model/ids.ts";
import { entryOf } from "../../../kernel/core/index/accessors.ts";
import type { PackedIndex } from "../../../kernel/core/index/packed.ts";
import { okResult, errorResult, type Result } from "../../../kernel/core/base/result.ts";
import { errnoOf } from "../../process/io/os-error.ts";
import { defineCommand, type ParsedCommand } from "../command.ts";
import { DEFAULT_STATUSES, SYSEXIT } from "../session/exit-status.ts";
import { withTrustedKeys } from "../session/load-credentials.ts";
import { jsonObject } from "../../client/report/json-schema.ts";
import {
  provenanceToJson,
  formatProvenance,
  type VersionSigners,
} from "../../client/report/notices/version-provenance.ts";
import {
  formatServerName,
  serverToJson,
  formatServerProblems,
  connectivityToJson,
  describeConnectivity,
  noteIncompleteServerList,
} from "../../client/report/notices/server-descriptions.ts";
import { printable, quoted, textOfPath } from "../../client/report/text-formatting.ts";
import type { Reporter } from "../../client/report/reporter.ts";
import { combineResults, parseDirOption } from "../args/path-arguments.ts";
import { parseEntryPoints, parseClusters } from "../args/hosts.ts";
import {
  DIR_OPTION,
  COPY_OUTSIDE_LINKS_OPTION,
  EXCLUDE_OPTION,
  EXECUTABLE_OPTION,
  flag,
  optional,
  readOptions,
  repeated,
  type OptionValues,
  optionParser,
  BLOCK_SIZE_OPTION,
} from "../args/options.ts";
import { isReadAccessDenied, type SurveyedServerAccess } from "../../client/connection/access-denials.ts";
import { readIndexFile, scanDirectoryIndex } from "../../client/local/local-index.ts";
import { excludingStorage } from "../../client/local/source-exclusions.ts";
import { surveyWithRetry, readImage } from "../../client/read/read-image.ts";
import { lookUpUntrustedSigner } from "../../client/trust/identify-signer.ts";
import type { TrustPolicy } from "../../client/trust/trusted-keys.ts";
import { markIndex, planExecutables } from "../../client/upload/plan-executables.ts";
import { describeDenial, isCausedByUserKey, reasonOfDenial } from "../../client/connection/diagnostics.ts";
import { failRead, failWithReason } from "../output/failures.ts";
import { READ_ACCESS_DENIED, formatReadError } from "../../client/read/read-errors.ts";
import { mapConcurrently } from "../../client/connection/status-client.ts";
import { printEntry } from "../output/entry-output.ts";
import { NOT_COMPARED_NOTE } from "../output/entry-changes.ts";
import { formatBlockSize } from "../../client/input/block-size.ts";

const CONCURRENT_SERVERS_MAX = 8; // Maximum number of servers to read from concurrently. Each may send an index of several megabytes.
/**
 * Timeout for reading one server's index. If the index and the server's listing still name different images after this
 * time, the audit reports the mismatch.
 */
const SERVER_TIMEOUT_MS = 10_000;
/** Delays before repeating the audit when servers differ, since they may be about to converge. */
const RETRY_DELAYS_MS = [2_000, 4_000];
/** Maximum number of differing entries printed for each server in text output. JSON output lists them all. */
const DIFFERENCE_LINES_MAX = 1_000;

type AuditedServer = { readonly server: SurveyedServerAccess; readonly reading: ReadResult };
type ExpectedVersion = AuditExpectation & { readonly name: string };
type AuditRow = AuditedServer & { readonly finding: AuditFinding | null };
/**
 * The comparison of all servers with one expected version, which is null if none was specified and no server sent a
 * valid index.
 */
type AuditComparison = { readonly expected: ExpectedVersion | null; readonly rows: readonly AuditRow[] };

/** Rejects a prefix, because the servers under audit would resolve it, and a short one is easy to forge. */
const parseFullImageId = optionParser(
  (text) => parseImageId(text.toLowerCase()),
  "the full 64-digit image ID, which `ciruela status --plain -d PATH HOST` prints. For an earlier version, use `ciruela history --plain -d PATH HOST`",
);

const OPTIONS = {
  ...readOptions("30s"),
  dir: DIR_OPTION,
  expect: optional("--expect <HASH>", "expect the version with this full image ID", parseFullImageId),
  local: optional("--local <DIR>", "expect the contents of this local directory"),
  exclude: EXCLUDE_OPTION,
  executable: EXECUTABLE_OPTION,
  copyOutsideLinks: COPY_OUTSIDE_LINKS_OPTION,
  blockSize: BLOCK_SIZE_OPTION,
  index: optional("--index <FILE>", "expect the index in this file, such as one saved by --remember"),
  remember: optional(
    "--remember <FILE>",
    "save the index to FILE on the first run, and expect that index on later runs",
  ),
  against: repeated("--against <HOST>", "expect the version deployed on the cluster of HOST"),
  list: flag("--list", "list the entries of the expected version"),
};
type AuditCommand = ParsedCommand<typeof OPTIONS, typeof parse>;

export default defineCommand({
  options: OPTIONS,
  common: ["--dir", "--expect", "--local"],
  examples: [
    "ciruela audit -d /site/current web1",
    "ciruela audit -d /site/current --local ./build --trusted-keys deploy.pub web1",
  ],
  remarks: [
    "The client downloads the index (the list of files and their hashes) from every server, verifies it and compares it with the expected index. By default, the client expects every server to have the most recently signed version. An audit does not read file contents from the servers.",
    "The audit reports one state for each server. A server is `ok` if it has the expected version, `arriving` if it is downloading that version or verifying its files after a restore, and `wrong_image` if it has a different version. A server with no version of the path is `absent`, or `stalled` if its download is not progressing (--json reports both as `absent`). It is `unknown` if it may have files that it cannot identify. A server that does not serve the path is `not_configured`, which does not fail the audit.",
    "The state `corrupt_index` means that the server's index does not match its hash. The state `wrong_id` means that the index lists the expected files but does not match the image ID. The state `not_as_listed` means that the server claims one version but sent the index of another. The state `not_signed` means that no key in --trusted-keys signed the server's version.",
    "The state `refused` means that the server rejected your keys or has an unexpected cluster key. The state `silent` means that the client could not reach the server directly. An audit does not trust responses that another server relays.",
    "Under each server that differs, the audit lists the affected files and labels each difference: missing, extra, type (file, directory or link), mode (the executable bit), content or target (of a symbolic link).",
  ],
  statuses: {
    ...DEFAULT_STATUSES,
    [SYSEXIT.ok]: "every server that is configured for the path has the expected version",
    [SYSEXIT.different]: "at least one server differs from the expected version",
    [SYSEXIT.noInput]: "a local directory or index cannot be read",
    [SYSEXIT.unreachable]: "no server responded, or the version on the `--against` cluster cannot be read",
    [SYSEXIT.local]: "the `--remember` file or stdout cannot be written",
    [SYSEXIT.again]:
      "no difference was found, but a server is unreachable, cannot identify its files, or is still downloading or verifying the version; try again later",
  },
  parse,
  run: withTrustedKeys(audit, ({ against }) => against.length === 0),
});

function parse({ dir, against }: OptionValues<typeof OPTIONS>, hosts: readonly string[]) {
  const others = parseClusters(against, true);
  return combineResults({
    entryPoints: parseEntryPoints(hosts),
    path: parseDirOption(dir),
    against: others.ok ? okResult(others.value[0]?.entryPoints ?? []) : others,
  });
}

async function audit(command: AuditCommand, reporter: Reporter, trust: TrustPolicy): Promise<number> {
  const deadline = performance.now() + command.deadlineMs;
  const expected = await loadExpectedVersions(command, trust, reporter);
  if (!expected.ok) return failWithReason(reporter, expected.code, expected.detail);
  let found = compare(expected.value, await readAllIndexes(command, trust));
  for (const ms of RETRY_DELAYS_MS) {
    const isOutOfTime = performance.now() + ms + SERVER_TIMEOUT_MS > deadline;
    if (isOutOfTime || !found.some(({ rows }) => mayBeChanging(rows.map(({ finding }) => finding)))) break;
    await setTimeout(ms);
    found = compare(expected.value, await readAllIndexes(command, trust));
  }
  const rows = found.flatMap((each) => each.rows);
  const firstRows = found[0]?.rows ?? [];
  const readings = firstRows.map(({ reading }) => reading);
  const servers = firstRows.map(({ server }) => server);
  if (isReadAccessDenied(rows.map(({ server }) => server)))
    return failRead(command, reporter, command.path, READ_ACCESS_DENIED);
  const [detail = "no address"] = readings.flatMap((each) => (each.ok ? [] : [each.detail]));
  if (readings.every(isUnreachable) && servers.every(({ relayedBy }) => relayedBy === undefined))
    return failRead(command, reporter, command.path, errorResult("unreachable", detail));
  const signers = await lookUpSigners(command, readings);
  for (const each of found) printComparison(each, signers, reporter);
  noteIfPathMissing(command.path, firstRows, reporter);
  noteIncompleteServerList(servers, reporter);
  const index = found[0]?.expected?.index ?? null;
  if (command.list && index !== null)
    for (let at = 0; at < index.entryCount; at++) printEntry(entryOf(index, at), reporter);
  const kinds = new Set(rows.map(({ finding }) => finding?.kind ?? "ok"));
  const unresolvedKinds = ["silent", "arriving", "unknown"].filter((kind) =>
    kinds.delete(kind as AuditFinding["kind"]),
  );
  const hasMatch = kinds.delete("ok");
  const hasUnconfigured = kinds.delete("not_configured");
  if (kinds.size > 0 || (hasUnconfigured && !hasMatch && unresolvedKinds.length === 0))
    return SYSEXIT.different;
  if (unresolvedKinds.some((kind) => kind !== "silent")) return SYSEXIT.again;
  const saveStatus = saveIndex(command, readings, reporter);
  if (saveStatus !== SYSEXIT.ok || unresolvedKinds.length === 0) return saveStatus;
  const isCausedByUserKeys = rows.every(
    ({ server, finding }) => finding?.kind !== "silent" || isCausedByUserKey(server.denial),
  );
  return isCausedByUserKeys ? SYSEXIT.refused : SYSEXIT.again;
}

/**
 * Returns true if reading a server's index failed because the server did not respond, so that its version is unknown.
 */
function isUnreachable(reading: ReadResult): boolean {
  return auditServerIndex(NO_EXPECTATION, reading)?.kind === "silent";
}

/** Placeholder for the expected version when the user specified none and no server sent a valid index. */
const NO_EXPECTATION: AuditExpectation = { image: "0".repeat(64) as ImageId, index: null };

/** Loads the expected versions that the options specify, in the order in which `--help` lists those options. */
async function loadExpectedVersions(
  command: AuditCommand,
  trust: TrustPolicy,
  reporter: Reporter,
): Promise<Result<ExpectedVersion[], "source" | "other_cluster">> {
  const { expect, local, index, remember: file, against, path } = command;
  const out: ExpectedVersion[] = [];
  if (expect !== null) out.push({ name: "--expect", image: expect, index: null });
  if (local !== null) {
    const scanned = await scanLocalDirectory(local, command, reporter);
    if (!scanned.ok) return scanned;
    out.push({
      name: `--local ${quoted(local)}`,
      image: scanned.value.image,
      index: scanned.value,
      isBuild: true,
    });
  }
  for (const each of [index, file !== null && existsSync(file) ? file : null]) {
    if (each === null) continue;
    const read = await readIndexFile(each);
    if (!read.ok) return read;
    out.push({ name: quoted(each), image: read.value.image, index: read.value });
  }
  if (against.length > 0) {
    const other = await readImage(path, { kind: "index" }, { ...command, entryPoints: against }, trust);
    const name = `--against ${against.join(" ")}`;
    if (!other.ok)
      return errorResult(
        "other_cluster",
        formatReadError(`${name}: ${path}`, other, command.access.diagnostics),
      );
    out.push({ name, image: other.index.image, index: other.index });
  }
  return okResult(out);
}

/** Returns the index that `sync` would upload from the directory. */
async function scanLocalDirectory(
  source: string,
  command: AuditCommand,
  reporter: Reporter,
): Promise<Result<PackedIndex, "source">> {
  const scanned = await scanDirectoryIndex(source, reporter, excludingStorage(command, reporter, false), {
    copyOutsideLinks: command.copyOutsideLinks,
    blockSize: command.blockSize,
  });
  if (!scanned.ok) return errorResult("source", scanned.detail);
  const marker = await planExecutables(
    [{ source, path: command.path }],
    [command],
    command.executable,
    reporter,
  );
  // If no server supplies the current version, the audit itself reports why.
  return okResult(await markIndex(marker.ok ? marker.value : null, source, scanned.value));
}

/** If only the ID of the expected image is known, fills in its index from a server that has that image. */
function withIndexFromServers(expected: ExpectedVersion, readings: readonly ReadResult[]): ExpectedVersion {
  if (expected.index !== null) return expected;
  const holder = readings.find((each) => each.ok && each.index.image === expected.image);
  return holder?.ok === true ? { ...expected, index: holder.index } : expected;
}

async function readAllIndexes(command: AuditCommand, trust: TrustPolicy): Promise<readonly AuditedServer[]> {
  const servers = await surveyWithRetry(command.path, { ...command, prefersDirect: true });
  const { access, features } = command;
  const deadlineMs = Math.min(command.access.withTunnelTime(SERVER_TIMEOUT_MS), command.deadlineMs);
  const read = async (server: SurveyedServerAccess): Promise<AuditedServer> => {
    const from = { access, features, entryPoints: [server.address], deadlineMs, asksOthers: false };
    const reading =
      predictReadFailure(server) ?? (await readImage(command.path, { kind: "index" }, from, trust));
    return { server, reading };
  };
  const audited = await mapConcurrently(servers, read, CONCURRENT_SERVERS_MAX);
  return audited.toSorted((a, b) => (a.server.address < b.server.address ? -1 : 1));
}

/**
 * Returns a failed read result for a server that is down, denied the user access or was reached only through a relay.
 * Returns null if the audit should request the server's index.
 */
function predictReadFailure(server: SurveyedServerAccess): ReadResult | null {
  const { answered, machine, silence, address, denial, isConfigured } = server;
  if (!answered && machine === null && silence !== null)
    return errorResult("unreachable", `${address}: no response`);
  if (denial === null) return resultForRelayedServer(server);
  return errorResult(isConfigured === false ? "nothing_there" : "unreachable", reasonOfDenial(denial));
}

/**
 * Compares every server with every expected version. If none was specified, expects the most recently signed version.
 */
function compare(
  expectedVersions: readonly ExpectedVersion[],
  auditedServers: readonly AuditedServer[],
): readonly AuditComparison[] {
  const readings = auditedServers.map(({ reading }) => reading);
  const servers = auditedServers.map(({ server }) => server);
  const newest = chooseExpectedImage(readings);
  const compareWith = (expected: ExpectedVersion | null, image: ImageId | null): AuditComparison => ({
    expected,
    rows: auditedServers.map(({ server, reading }) => {
      const finding = auditServerIndex(expected ?? NO_EXPECTATION, reading);
      return { server, reading, finding: adjustFinding(finding, server, image, servers) };
    }),
  });
  if (expectedVersions.length > 0)
    return expectedVersions
      .map((each) => ({ ...each, ...findImageOfBuild(each, readings) }))
      .map((each) => compareWith(withIndexFromServers(each, readings), each.image));
  return [
    // `--json` prints this name in the field `by`, so its wording is frozen.
    compareWith(newest === null ? null : { ...newest, name: "the newest signature" }, null),
  ];
}

/** Asks one server for each signing that no trusted key made. Keyed by `signingKeyOf`. */
async function lookUpSigners(
  command: AuditCommand,
  readings: readonly AuditRow["reading"][],
): Promise<ReadonlyMap<string, VersionSigners>> {
  const signers = new Map<string, VersionSigners>();
  for (const reading of readings) {
    if (!reading.ok) continue;
    const key = signingKeyOf(reading);
    if (!signers.has(key))
      signers.set(key, await lookUpUntrustedSigner(command, reading.index.image, reading.provenance));
  }
  return signers;
}

function signingKeyOf({ index, provenance }: Extract<ReadResult, { ok: true }>): string {
  return `${index.image} ${provenance.timestamp} ${provenance.signatures.join()}`;
}

/** Prints the expected version, followed by the result for each server. */
function printComparison(
  { expected, rows }: AuditComparison,
  signers: ReadonlyMap<string, VersionSigners>,
  reporter: Reporter,
): void {
  if (expected !== null)
    reporter.note(
      `compared with ${expected.name}: ${expected.image}`,
      jsonObject("expected", { by: expected.name, image: expected.image }),
    );
  for (const row of rows) printRow(row, expected, signers, reporter);
  const { reading } = rows.find(({ finding }) => hasUncomparedFiles(finding)) ?? {};
  if (reading?.ok !== true) return;
  const remedy = `; to compare them, add --block-size ${formatBlockSize(reading.index.blockBytes)}`;
  reporter.note(`${NOT_COMPARED_NOTE}${expected?.isBuild === true ? remedy : ""}`);
}

function hasUncomparedFiles(finding: AuditFinding | null): boolean {
  return (
    finding !== null &&
    "differences" in finding &&
    finding.differences.some(({ kind }) => kind === "not_compared")
  );
}

function noteIfPathMissing(path: VPath, rows: readonly AuditRow[], reporter: Reporter): void {
  const why = reasonNothingToAudit(rows);
  if (why === null) return;
  const none = rows.some(({ finding }) => finding?.kind === "silent") ? "no reachable server" : "no server";
  const what = why === "absent" ? "has a version at this path" : "is configured for this path";
  reporter.note(
    `${printable(path)}: ${none} ${what}: check the path, or run \`ciruela status\` to list the deployed paths`,
  );
}

function printRow(
  { server, reading, finding }: AuditRow,
  expected: ExpectedVersion | null,
  signers: ReadonlyMap<string, VersionSigners>,
  reporter: Reporter,
): void {
  const { address, problems } = server;
  const denial = finding?.kind === "silent" ? server.denial : null;
  const state = denial === null ? (finding?.kind ?? "ok") : "refused";
  const stalled = finding === null ? null : stalledImageOf(server);
  const stallMessage = stalled === null ? "" : `its download of ${stalled} has stalled`;
  const detail = finding !== null && "detail" in finding ? finding.detail : stallMessage;
  const image = reading.ok ? reading.index.image : null;
  const originText = reading.ok
    ? `  ${formatProvenance("sent", reading.index.image, reading.provenance, signers.get(signingKeyOf(reading)))}`
    : "";
  const reasons = finding === null ? problems.filter(isIsolationProblem) : problems; // An unreachable server reports no problems.
  const isUnreachable = finding?.kind === "silent";
  const unknown =
    denial === null
      ? formatConnectivityError(server.answered ? "slow" : "unreachable", address)
      : describeDenial(denial);
  const silence =
    isUnreachable && server.answered && server.relayedBy === undefined
      ? unknown
      : (describeConnectivity(server) ?? unknown);
  // For an unreachable server, omit the read error, because the connectivity message below is more informative.
  const about = isUnreachable && !server.answered ? "" : printable(detail);
  const why = [
    about,
    (isUnreachable && server.relayedBy === undefined) || (server.answered && !server.isHeard) ? silence : "",
    formatServerProblems(reasons),
  ]
    .filter((each) => each !== "")
    .join("; ");
  const word = state === "absent" && stalled !== null ? "stalled" : state;
  const line = `${formatServerName(server)}  ${word}${originText}${why === "" ? "" : `  (${why})`}`;
  const object = jsonObject("server of audit", {
    ...serverToJson(server),
    state,
    image,
    expected: expected?.image ?? null,
    ...(detail === "" ? {} : { detail }),
    ...(finding?.kind === "silent" ? connectivityToJson(server) : {}),
    ...(reasons.length === 0 ? {} : { problems: reasons }),
    ...(reading.ok ? provenanceToJson(reading.provenance) : {}),
  });
  reporter.data(line, object);
  const differences = finding !== null && "differences" in finding ? finding.differences : [];
  for (const [at, { kind, path }] of differences.entries()) {
    const differing = at < DIFFERENCE_LINES_MAX ? `  ${kind}  ${printable(textOfPath(path))}` : null;
    reporter.data(differing, jsonObject("difference", { address, kind, path: textOfPath(path) }));
  }
  if (differences.length > DIFFERENCE_LINES_MAX)
    reporter.note(`  and ${differences.length - DIFFERENCE_LINES_MAX} more (use --json to list them all)`);
}

/**
 * Saves the index to the `--remember` file after a clean audit. An existing file was already compared, so it is left
 * unchanged.
 */
function saveIndex(
  { remember: file }: AuditCommand,
  readings: readonly ReadResult[],
  reporter: Reporter,
): number {
  const validRead = readings.find((each) => each.ok);
  if (file === null || existsSync(file) || validRead?.ok !== true) return SYSEXIT.ok;
  try {
    const temporaryFile = `${file}.${process.pid}.tmp`;
    writeFileSync(temporaryFile, validRead.text, { flag: "wx" });
    renameSync(temporaryFile, file);
  } catch (error) {
    return failWithReason(reporter, "local_disk", `${quoted(file)} cannot be written (${errnoOf(error)})`);
  }
  const { image } = validRead.index;
  reporter.note(`${quoted(file)}: saved the index of ${image}`, jsonObject("remembered", { file, image }));
  return SYSEXIT.ok;
}
