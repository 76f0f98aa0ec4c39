/** Collects the version history of a path from the `/history/PATH/` endpoint of every server in a cluster. */
import {
  type VersionSigner,
  type VersionHistory,
  signingsOf,
  buildHistory,
  type HistoryRefusal,
  type HistoryVersion,
  filterTrustedVersions,
  findVersion,
  hasCommit,
  type SignatureInfo,
} from "../../../kernel/client/deployment/history.ts";
import { splitServers } from "../../../kernel/client/records/commands.ts";
import type { VPath } from "../../../kernel/core/model/ids.ts";
import { releaseIdOf } from "../../../kernel/core/model/release.ts";
import { type ErrorResult, type Result, okResult, errorResult } from "../../../kernel/core/base/result.ts";
import { readableAddressesOf } from "../../../kernel/client/survey/survey.ts";
import { isHistoryIncomplete, mergeReleaseHistories } from "../../../kernel/client/survey/release-history.ts";
import { classifyFailedRead } from "../../../kernel/client/survey/retry-rules.ts";
import type { ReadTarget } from "../../../kernel/client/read/reader.ts";
import { recordSurvey } from "../../../kernel/client/deployment/build-ids.ts";
import { printFingerprint, printPublicKey } from "../../crypto/ssh-keys/public-keys.ts";
import { COMMAND_REASONS, formatReasonText } from "../report/reason-codes.ts";
import { describeRemoval } from "../report/notices/record-messages.ts";
import { noteRelayedResponses } from "../report/notices/relayed-responses.ts";
import { formatServerNames } from "../report/notices/server-descriptions.ts";
import { describeVersion } from "../report/version-label.ts";
import { printable, quoted, shortId } from "../report/text-formatting.ts";
import type { Reporter } from "../report/reporter.ts";
import { isReadAccessDenied, withDenials } from "../connection/access-denials.ts";
import { type ReadSource, surveyCluster, surveyWithRetry, readImage } from "./read-image.ts";
import { identifySigner, describeSigner } from "../trust/identify-signer.ts";
import { NO_TRUST, type TrustPolicy, withTrustedKeysWarning } from "../trust/trusted-keys.ts";
import type { ReadSettings } from "../settings.ts";
import { isCausedByUserKey } from "../connection/diagnostics.ts";
import { readErrorTextOf } from "./read-errors.ts";

export type HistoryErrorCode =
  | "unreachable"
  | "may_not_read"
  | "not_signed"
  | "no_history"
  | "servers_silent"
  | "no_such_version"
  | "ambiguous";
/** The `detail` is a complete message. */
export type HistoryError = ErrorResult<HistoryErrorCode>;
type HistorySource = Pick<ReadSettings, "access"> & {
  readonly path: VPath;
  /** The arguments that select this path in a suggested command, with a leading space, unless the user's own do. */
  readonly selector?: string;
};

/** Fetches a path's history from all servers, and verifies its signatures. */
export async function fetchVersionHistory(
  source: HistorySource & Pick<ReadSettings, "entryPoints" | "deadlineMs">,
  trust: TrustPolicy,
  reporter: Reporter,
): Promise<Result<VersionHistory, HistoryErrorCode>> {
  const servers = await surveyWithRetry(source.path, source);
  const { responding } = splitServers(servers);
  noteRelayedResponses(responding, reporter);
  const releases = mergeReleaseHistories(responding);
  if (reporter.terminal !== undefined) recordSurvey(reporter.terminal.builds, servers);
  const signers = await Promise.all(signingsOf(releases.versions).map((each) => identifySigner(each, trust)));
  const history = buildHistory(servers, releases, signers, trust.mustBeSigned);
  return "kind" in history ? describeHistoryRefusal(source, history, trust, reporter) : okResult(history);
}

export async function describeHistoryRefusal(
  source: HistorySource & Pick<ReadSettings, "entryPoints">,
  refusal: HistoryRefusal,
  trust: TrustPolicy,
  reporter: Reporter,
): Promise<HistoryError> {
  if (refusal.kind === "none_trusted")
    return historyError(source, "not_signed", explainUntrustedVersion(refusal.newest, trust));
  if (refusal.kind !== "no_history")
    return refusal.kind === "ambiguous"
      ? ambiguousVersionError(refusal.history, refusal.prefix, source, reporter)
      : unlistedVersionError(refusal.history, refusal.prefix, source, reporter);
  const { history, servers } = refusal;
  if (isReadAccessDenied(withDenials(servers))) return historyError(source, "may_not_read");
  if (!servers.some(({ answered }) => answered))
    return historyError(source, "unreachable", `no response from ${source.entryPoints.join(" ")}`);
  return incompleteHistoryError(source, history) ?? noHistoryError(source, history.responding);
}

function noHistoryError(source: HistorySource, servers: VersionHistory["responding"]): HistoryError {
  const [removal, path] = [describeRemoval(servers), printable(source.path)];
  return removal === null
    ? historyError(source, "no_history")
    : errorResult(
        "no_history",
        `${path}: no_history: the path ${removal}, and no server has kept a version: deploy it again, or list its past with \`ciruela history --all -d ${path}\``,
      );
}

/**
 * Returns the error to report instead of "no such version" if too many servers are unreachable to be sure, or else
 * null.
 */
export function incompleteHistoryError(
  source: HistorySource,
  { historyServerCount, silent }: Pick<VersionHistory, "historyServerCount" | "silent">,
): HistoryError | null {
  // Exclude servers that rejected the user's keys, because retrying will not help with them.
  const waitingFor = withDenials(silent).filter(({ denial }) => !isCausedByUserKey(denial));
  if (!isHistoryIncomplete(historyServerCount, waitingFor.length)) return null;
  return historyError(source, "servers_silent", `no response from ${formatServerNames(waitingFor)}`);
}

/** Explains why `--trusted-keys` excludes a version. */
export function explainUntrustedVersion(version: HistoryVersion, trust: TrustPolicy): string {
  return withTrustedKeysWarning(describeSigner(version.image, version), trust);
}

const OTHER_PATHS_TIMEOUT_MS = 3_000;

/** Returns a kept release with the ID and signature that its deployment printed, instead of those of a derived image. */
export function asDeployed(version: HistoryVersion): HistoryVersion {
  const { source, isPresent, afterFailed, isTakenBack } = version;
  return source === undefined || isPresent ? version : { ...source, afterFailed, isTakenBack };
}

export async function findVersionByPrefix(
  history: VersionHistory,
  prefix: string,
  source: HistorySource & Pick<ReadSettings, "entryPoints">,
  reporter: Reporter,
): Promise<Result<HistoryVersion, HistoryErrorCode>> {
  const found = findVersion(history, prefix);
  return "kind" in found ? describeHistoryRefusal(source, found, NO_TRUST, reporter) : okResult(found);
}

/** Finds a version by its ID or commit, if `--trusted-keys` allows it. */
export async function findKeptVersion(
  source: Parameters<typeof fetchVersionHistory>[0],
  prefix: string,
  trust: TrustPolicy,
  reporter: Reporter,
): Promise<Result<HistoryVersion, HistoryErrorCode>> {
  const history = await fetchVersionHistory(source, trust, reporter);
  const found = history.ok ? await findVersionByPrefix(history.value, prefix, source, reporter) : history;
  return found.ok && filterTrustedVersions([found.value], trust).length === 0
    ? historyError(source, "not_signed", explainUntrustedVersion(found.value, trust))
    : found;
}

/** Prints the versions between which the user must choose, with their commits and messages. */
function ambiguousVersionError(
  { versions }: VersionHistory,
  prefix: string,
  source: HistorySource,
  reporter: Reporter,
): HistoryError {
  const imagesOf = (each: HistoryVersion): readonly string[] => [
    releaseIdOf(each),
    each.image,
    ...(each.aliases ?? []),
  ];
  const isMatch = (each: HistoryVersion): boolean =>
    hasCommit(each, prefix) || imagesOf(each).some((id) => id.startsWith(prefix));
  for (const version of versions.filter(isMatch)) {
    const [id, label] = [shortId(releaseIdOf(version), versions.flatMap(imagesOf)), describeVersion(version)];
    reporter.note(`note: ${quoted(prefix)} matches ${id}${label === null ? "" : `, ${label}`}`);
  }
  return historyError(source, "ambiguous", `${quoted(prefix)} matches more than one version`);
}

/** The error names a path that has the version, if there is one. */
async function unlistedVersionError(
  all: VersionHistory,
  text: string,
  source: HistorySource,
  reporter: Reporter,
): Promise<HistoryError> {
  const { path, access } = source;
  const changed = all.versions.find(({ origin }) =>
    [origin?.root?.commit, origin?.root?.id].some((each) => each?.startsWith(text)),
  );
  if (changed !== undefined) {
    const id = shortId(releaseIdOf(changed));
    const detail = `the servers keep ${quoted(text)} only with changes to its files, as ${id}`;
    return errorResult(
      "no_such_version",
      `${printable(path)}: no_such_version: ${detail}: use that ID, or deploy the build again`,
    );
  }
  const entryPoints = readableAddressesOf(all.responding);
  const servers = await surveyCluster(null, { access, entryPoints, deadlineMs: OTHER_PATHS_TIMEOUT_MS });
  const elsewhere = servers
    .flatMap(({ holdings }) => holdings)
    .find((each) => each.path !== path && each.image.startsWith(text));
  const detail = `version ${quoted(text)} is not in the history of this path`;
  if (elsewhere === undefined)
    return (
      incompleteHistoryError(source, all) ??
      noSuchVersionError(
        source,
        reporter,
        detail,
        `list the versions with \`ciruela history${source.selector ?? ""}\``,
      )
    );
  const remedy = "check the path, or copy the version with `ciruela promote`";
  return noSuchVersionError(source, reporter, `${detail}, but is deployed at ${elsewhere.path}`, remedy);
}

/** Formats a signature's time and key, such as `2026-12-21T18:00:00.000Z by deploy@build`. */
export function formatSignature(signature: SignatureInfo): string {
  return `${new Date(signature.timestamp).toISOString()} by ${formatKey(signature)}`;
}

function formatKey({ key, comment, isRevoked, revokedAuthor }: VersionSigner): string {
  const name = key === null ? "an unknown key" : (comment ?? printPublicKey(key));
  if (revokedAuthor !== undefined) return `${name}, deployed by ${formatKey(revokedAuthor)}`;
  return isRevoked ? `${name} (${key === null ? "" : `${printFingerprint(key)}, `}revoked)` : name;
}

export function formatSignedBy(version: SignatureInfo): string {
  return `signed ${formatSignature(version)}`;
}

export async function readVersionIndex(
  {
    path,
    access,
    features,
    deadlineMs,
    last,
  }: HistorySource & Pick<ReadSource, "features" | "deadlineMs" | "last">,
  { image, holders, sources }: Pick<HistoryVersion, "image" | "holders" | "sources">,
  wanted: ReadTarget = { kind: "index" },
): ReturnType<typeof readImage> {
  const from = {
    access,
    features,
    deadlineMs,
    last,
    entryPoints: sources,
    asksOthers: false,
    version: image,
  };
  for (let reads = 1; ; reads++) {
    // Do not check the signature again, because it was verified when the version history was fetched.
    const result = await readImage(path, wanted, from, NO_TRUST);
    const verdict = result.ok ? "final" : classifyFailedRead(result.code, reads, { holders, sources });
    if (verdict === "final") return result;
    if (verdict === "retry") continue;
    const detail = `this version is kept only on ${holders.join(", ")}, and indexes cannot be relayed through ${sources.join(", ")}`;
    return { ok: false, code: "unreachable", detail };
  }
}

export const KEEP_VERSIONS_ADVICE =
  "a server has earlier versions of a path only after it has received a second deployment, and `keep-versions` in server.yaml sets how many are kept";

export function historyError(
  { path, access }: HistorySource,
  code: HistoryErrorCode,
  detail?: string,
): HistoryError {
  const reasonText =
    code === "unreachable" || code === "not_signed" || code === "may_not_read"
      ? readErrorTextOf(code, access.diagnostics)
      : COMMAND_REASONS[code];
  const more = detail === undefined ? "" : ` (${printable(detail)})`;
  return errorResult(code, `${printable(path)}: ${code}: ${formatReasonText(reasonText)}${more}`);
}

/** The concise format names only the actual cause and its `remedy`. */
export function noSuchVersionError(
  source: HistorySource,
  reporter: Reporter,
  detail: string,
  remedy: string,
): HistoryError {
  return reporter.terminal === undefined
    ? historyError(source, "no_such_version", detail)
    : errorResult("no_such_version", `${printable(source.path)}: ${printable(detail)}: ${remedy}`);
}
