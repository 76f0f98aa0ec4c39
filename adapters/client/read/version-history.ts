/** Collects the version history of a path from the `/history/PATH/` endpoint of every server in a cluster. */
import type { Address, VPath } from "../../../kernel/core/model/ids.ts";
import { type ErrorResult, type Result, okResult, errorResult } from "../../../kernel/core/base/result.ts";
import { type ListedSigning, readableAddressesOf } from "../../../kernel/client/survey/survey.ts";
import {
  isHistoryIncomplete,
  type ClusterReleases,
  type ClusterVersion,
  mergeReleaseHistories,
} from "../../../kernel/client/survey/release-history.ts";
import { classifyFailedRead } from "../../../kernel/client/survey/retry-rules.ts";
import type { ReadTarget } from "../../../kernel/client/read/reader.ts";
import { printFingerprint, printPublicKey } from "../../crypto/ssh-keys/public-keys.ts";
import { COMMAND_REASONS, formatReasonText } from "../report/reason-codes.ts";
import { describeRemoval } from "../report/notices/record-messages.ts";
import { noteRelayedResponses } from "../report/notices/relayed-responses.ts";
import { formatServerNames } from "../report/notices/server-descriptions.ts";
import { printable, quoted } from "../report/text-formatting.ts";
import type { Reporter } from "../report/reporter.ts";
import { isReadAccessDenied, type SurveyedServerAccess } from "../connection/access-denials.ts";
import { surveyCluster, surveyWithRetry, readImage } from "./read-image.ts";
import { type VersionSigner, identifySigner, describeSigner } from "../trust/identify-signer.ts";
import { NO_TRUST, type TrustPolicy, withTrustedKeysWarning } from "../trust/trusted-keys.ts";
import type { ReadSettings } from "../settings.ts";
import { isCausedByUserKey } from "../connection/diagnostics.ts";
import { readErrorTextOf } from "./read-errors.ts";

/** A signature's key and its time, in milliseconds since the Unix epoch. */
export type SignatureInfo = VersionSigner & { readonly timestamp: number };

/** A version in a path's history, with its most recent signature. */
export type HistoryVersion = SignatureInfo &
  Omit<ClusterVersion, keyof ListedSigning | "first" | "source"> & {
    /** If the image is derived, the deployment of its release by the author. */
    readonly source?: HistoryVersion;
    /** The original signature, if the version has been re-signed since. */
    readonly first: SignatureInfo | null;
    /** Addresses from which to read the index: directly reachable servers that have it, or else their relays. */
    readonly sources: readonly Address[];
  };

export type VersionHistory = Omit<ClusterReleases, "versions" | "responding"> & {
  /** The versions of the path, newest first. */
  readonly versions: readonly HistoryVersion[];
  /** The number of servers that responded, excluding those known not to be configured for the path. */
  readonly servers: number;
  /** The number of servers that report their retained versions, which 0.6.12 servers do not. */
  readonly historyServerCount: number;
  readonly responding: readonly SurveyedServerAccess[];
  readonly silent: readonly SurveyedServerAccess[];
};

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

/**
 * Fetches a path's history from all servers. Versions with untrusted signers are included, because trust does not
 * affect which one is current.
 */
export async function fetchVersionHistory(
  path: VPath,
  options: Pick<ReadSettings, "access" | "entryPoints" | "deadlineMs">,
  trust: TrustPolicy,
  reporter: Reporter,
): Promise<Result<VersionHistory, HistoryErrorCode>> {
  const source = { path, access: options.access };
  const all = await surveyWithRetry(path, options);
  if (isReadAccessDenied(all)) return historyError(source, "may_not_read");
  const servers = all.filter(({ answered }) => answered);
  const silent = all.filter(({ answered, isConfigured }) => !answered && isConfigured !== false);
  if (servers.length === 0)
    return historyError(source, "unreachable", `no response from ${options.entryPoints.join(" ")}`);
  noteRelayedResponses(servers, reporter);
  const found = mergeReleaseHistories(servers);
  const configured = servers.filter(({ isConfigured }) => isConfigured !== false);
  const historyServerCount = configured.filter((each) => each.versions !== null).length;
  if (found.versions.length === 0 && found.arriving === null)
    return incompleteHistoryError(source, { historyServerCount, silent }) ?? noHistoryError(source, servers);
  const resolve = async (version: ClusterVersion): Promise<HistoryVersion> => {
    const { first, source, revokedAuthor: _, ...facts } = version;
    return {
      ...facts,
      ...(source && { source: await resolve(source) }),
      ...(await resolveSignature(version, trust)),
      first: first === null ? null : await resolveSignature(first, trust),
      sources: readableAddressesOf(servers.filter(({ address }) => facts.holders.includes(address))),
    };
  };
  const versions: HistoryVersion[] = [];
  for (const version of found.versions) versions.push(await resolve(version));
  const [newest] = versions;
  if (newest !== undefined && filterTrustedVersions(versions, trust).length === 0)
    return historyError(source, "not_signed", explainUntrustedVersion(newest, trust));
  return okResult({
    ...found,
    versions,
    servers: configured.length,
    historyServerCount,
    responding: configured,
    silent,
  });
}

function noHistoryError(source: HistorySource, servers: readonly SurveyedServerAccess[]): HistoryError {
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
  const waitingFor = silent.filter(({ denial }) => !isCausedByUserKey(denial));
  if (!isHistoryIncomplete(historyServerCount, waitingFor.length)) return null;
  return historyError(source, "servers_silent", `no response from ${formatServerNames(waitingFor)}`);
}

/** Returns the versions that `--trusted-keys` allows, or all versions if that option is absent. */
export function filterTrustedVersions(
  versions: readonly HistoryVersion[],
  { mustBeSigned }: TrustPolicy,
): readonly HistoryVersion[] {
  return versions.filter(
    ({ trust, source }) => !mustBeSigned || (trust === "trusted" && (source?.trust ?? trust) === trust),
  );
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

/** Like `findReleaseByPrefix`, but returns the author's own image if `text` names that one. */
export async function findVersionByPrefix(
  ...args: Parameters<typeof findReleaseByPrefix>
): ReturnType<typeof findReleaseByPrefix> {
  const found = await findReleaseByPrefix(...args);
  return found.ok && found.value.source?.image.startsWith(args[1]) === true
    ? okResult(found.value.source)
    : found;
}

/** Finds the one entry of the history with an image ID that starts with `text`. If there is none, the error names a path that has it. */
export async function findReleaseByPrefix(
  all: VersionHistory,
  text: string,
  source: HistorySource,
  reporter: Reporter,
): Promise<Result<HistoryVersion, HistoryErrorCode>> {
  const { path, access } = source;
  const [one, other] = all.versions.filter(({ image, aliases = [] }) =>
    [image, ...aliases].some((id) => id.startsWith(text)),
  );
  if (other !== undefined)
    return historyError(source, "ambiguous", `${quoted(text)} matches more than one image ID`);
  if (one !== undefined) return okResult(one);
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

async function resolveSignature(signing: ListedSigning, trust: TrustPolicy): Promise<SignatureInfo> {
  return { timestamp: signing.timestamp, ...(await identifySigner(signing, trust)) };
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
  { path, access, features, deadlineMs }: HistorySource & Pick<ReadSettings, "features" | "deadlineMs">,
  { image, holders, sources }: Pick<HistoryVersion, "image" | "holders" | "sources">,
  wanted: ReadTarget = { kind: "index" },
): ReturnType<typeof readImage> {
  const from = { access, features, deadlineMs, entryPoints: sources, asksOthers: false, version: image };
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
