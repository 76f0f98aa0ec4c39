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
import { printFingerprint, printPublicKey } from "../../crypto/ssh-keys/public-keys.ts";
import type { ReadOptions } from "../../cli/args/options.ts";
import { DEFAULT_STATUSES, SYSEXIT } from "../../cli/session/exit-status.ts";
import { COMMAND_REASONS, formatReasonText } from "../report/reason-codes.ts";
import { noteRelayedResponses } from "../report/notices/relayed-responses.ts";
import { formatServerNames } from "../report/notices/server-descriptions.ts";
import { printable, quoted } from "../report/text-formatting.ts";
import { isCausedByUserKey, readErrorTextOf } from "../connection/auth-failures.ts";
import type { Reporter } from "../report/reporter.ts";
import { isReadAccessDenied, type SurveyedServerAccess } from "../connection/access-denials.ts";
import { surveyCluster, surveyWithRetry, readImage } from "./read-image.ts";
import { type VersionSigner, identifySigner, describeSigner } from "../trust/identify-signer.ts";
import { NO_TRUST, type TrustPolicy, withTrustedKeysWarning } from "../trust/trusted-keys.ts";

/** A signature's key and its time, in milliseconds since the Unix epoch. */
export type SignatureInfo = VersionSigner & { readonly timestamp: number };

/** A version in a path's history, with its most recent signature. */
export type HistoryVersion = SignatureInfo &
  Omit<ClusterVersion, keyof ListedSigning | "first"> & {
    /** The original signature, if the version has been re-signed since. */
    readonly first: SignatureInfo | null;
    /** Addresses from which to read the index: directly reachable servers that have it, or else their relays. */
    readonly sources: readonly Address[];
  };

export type VersionHistory = Omit<ClusterReleases, "versions"> & {
  /** The versions of the path, newest first. */
  readonly versions: readonly HistoryVersion[];
  /** The number of servers that responded, excluding those known not to be configured for the path. */
  readonly servers: number;
  /** The number of servers that report their retained versions, which 0.6.12 servers do not. */
  readonly historyServerCount: number;
  readonly responding: readonly SurveyedServerAccess[];
  readonly silent: readonly SurveyedServerAccess[];
};

type HistoryErrorCode = "unreachable" | "may_not_read" | "no_history" | "servers_silent" | "not_signed";

/**
 * Fetches a path's history from all servers. Versions with untrusted signers are included, because trust does not
 * affect which one is current.
 */
export async function fetchVersionHistory(
  path: VPath,
  options: Pick<ReadOptions, "port" | "entryPoints" | "deadlineMs">,
  trust: TrustPolicy,
  reporter: Reporter,
): Promise<Result<VersionHistory, HistoryErrorCode>> {
  const all = await surveyWithRetry(path, options);
  if (isReadAccessDenied(all)) return errorResult("may_not_read", path);
  const servers = all.filter(({ answered }) => answered);
  const silent = all.filter(({ answered, isConfigured }) => !answered && isConfigured !== false);
  if (servers.length === 0)
    return errorResult("unreachable", `no response from ${options.entryPoints.join(" ")}`);
  noteRelayedResponses(servers, reporter);
  const found = mergeReleaseHistories(servers);
  const configured = servers.filter(({ isConfigured }) => isConfigured !== false);
  const historyServerCount = configured.filter((each) => each.versions !== null).length;
  if (found.versions.length === 0 && found.arriving === null)
    return incompleteHistoryError({ historyServerCount, silent }) ?? errorResult("no_history", path);
  const versions: HistoryVersion[] = [];
  for (const version of found.versions) {
    const { first, revokedAuthor: _, ...facts } = version;
    versions.push({
      ...facts,
      ...(await resolveSignature(version, trust)),
      first: first === null ? null : await resolveSignature(first, trust),
      sources: readableAddressesOf(servers.filter(({ address }) => facts.holders.includes(address))),
    });
  }
  const [newest] = versions;
  if (newest !== undefined && filterTrustedVersions(versions, trust).length === 0)
    return errorResult("not_signed", explainUntrustedVersion(newest, trust));
  return okResult({
    ...found,
    versions,
    servers: configured.length,
    historyServerCount,
    responding: configured,
    silent,
  });
}

/**
 * Returns the error to report instead of "no such version" if too many servers are unreachable to be sure, or else
 * null.
 */
export function incompleteHistoryError({
  historyServerCount,
  silent,
}: Pick<VersionHistory, "historyServerCount" | "silent">): ErrorResult<"servers_silent"> | null {
  // Exclude servers that rejected the user's keys, because retrying will not help with them.
  const waitingFor = silent.filter(({ denial }) => !isCausedByUserKey(denial));
  if (!isHistoryIncomplete(historyServerCount, waitingFor.length)) return null;
  return errorResult("servers_silent", `no response from ${formatServerNames(waitingFor)}`);
}

/** Returns the versions that `--trusted-keys` allows, or all versions if that option is absent. */
export function filterTrustedVersions(
  versions: readonly HistoryVersion[],
  { mustBeSigned }: TrustPolicy,
): readonly HistoryVersion[] {
  return versions.filter(({ trust }) => !mustBeSigned || trust === "trusted");
}

/** Explains why `--trusted-keys` excludes a version. */
export function explainUntrustedVersion(version: HistoryVersion, trust: TrustPolicy): string {
  return withTrustedKeysWarning(describeSigner(version.image, version), trust);
}

const OTHER_PATHS_TIMEOUT_MS = 3_000;

/** Finds the one version of the path whose image ID starts with `text`. If there is none, the error names a path that has it. */
export async function findVersionByPrefix(
  all: VersionHistory,
  text: string,
  { path, port }: { readonly path: VPath; readonly port: number },
): Promise<{ readonly ok: true; readonly value: HistoryVersion } | (HistoryError & { readonly ok: false })> {
  const [one, other] = all.versions.filter(({ image }) => image.startsWith(text));
  if (other !== undefined) return errorResult("ambiguous", `${quoted(text)} matches more than one image ID`);
  if (one !== undefined) return okResult(one);
  const entryPoints = readableAddressesOf(all.responding);
  const servers = await surveyCluster(null, { port, entryPoints, deadlineMs: OTHER_PATHS_TIMEOUT_MS });
  const elsewhere = servers
    .flatMap(({ holdings }) => holdings)
    .find((each) => each.path !== path && each.image.startsWith(text));
  const detail = `version ${quoted(text)} is not in the history of this path`;
  if (elsewhere === undefined) return incompleteHistoryError(all) ?? errorResult("no_such_version", detail);
  return {
    ...errorResult("no_such_version", `${detail}, but is deployed at ${elsewhere.path}`),
    remedy: "check --dir, or copy the version with `ciruela get` and `ciruela sync`",
  };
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

/**
 * Maximum number of reads through a relay. If the relay is a load balancer, a later connection may reach a server that
 * has the version.
 */
const RELAY_READS_MAX = 4;

export async function readVersionIndex(
  {
    path,
    port,
    features,
    deadlineMs,
  }: Pick<ReadOptions, "port" | "features" | "deadlineMs"> & { readonly path: VPath },
  { image, holders, sources }: Pick<HistoryVersion, "image" | "holders" | "sources">,
): ReturnType<typeof readImage> {
  const from = { port, features, deadlineMs, entryPoints: sources, asksOthers: false, version: image };
  const isDirect = sources.some((address) => holders.includes(address));
  for (let reads = 1; ; reads++) {
    // Do not check the signature again, because it was verified when the version history was fetched.
    const result = await readImage(path, { kind: "index" }, from, NO_TRUST);
    if (result.ok || isDirect || (result.code !== "gone" && result.code !== "nothing_there")) return result;
    if (reads < RELAY_READS_MAX) continue;
    const detail = `this version is kept only on ${holders.join(", ")}, and indexes cannot be relayed through ${sources.join(", ")}`;
    return { ok: false, code: "unreachable", detail };
  }
}

/** Exit status descriptions for `ciruela history` and `ciruela diff`. */
export const VERSION_STATUSES = {
  ...DEFAULT_STATUSES,
  [SYSEXIT.ok]: "the versions were read",
  [SYSEXIT.data]: "a server sent invalid data, or a version is not signed by a key in `--trusted-keys`",
  [SYSEXIT.noInput]: "no server has the requested version",
  [SYSEXIT.again]:
    "the deadline passed, servers that may have the version are unreachable, or a version was deleted while it was being read; try again",
};

const EXIT_BY_HISTORY_ERROR = {
  unreachable: SYSEXIT.unreachable,
  may_not_read: SYSEXIT.refused,
  no_history: SYSEXIT.noInput,
  servers_silent: SYSEXIT.again,
  not_signed: SYSEXIT.data,
  no_such_version: SYSEXIT.noInput,
  ambiguous: SYSEXIT.usage,
} as const;

type HistoryError = {
  readonly code: keyof typeof EXIT_BY_HISTORY_ERROR;
  readonly detail: string;
  /** For `no_such_version`, the remedy for this particular cause. */
  readonly remedy?: string;
};

export const KEEP_VERSIONS_ADVICE =
  "a path has earlier versions only after a second deployment, and `keep-versions` in server.yaml sets how many are kept";

export function formatHistoryError(path: string, { code, detail }: HistoryError): string {
  const reasonText =
    code === "unreachable" || code === "not_signed" || code === "may_not_read"
      ? readErrorTextOf(code)
      : COMMAND_REASONS[code];
  const more = detail === path ? "" : ` (${printable(detail)})`;
  return `${printable(path)}: ${code}: ${formatReasonText(reasonText)}${more}`;
}

/** Formats a failure to look up a version. The concise format names only the actual cause of `no_such_version`. */
export function formatLookupError(reporter: Reporter, path: string, error: HistoryError): string {
  if (reporter.terminal === undefined || error.code !== "no_such_version")
    return formatHistoryError(path, error);
  const { detail, remedy = "list the versions with `ciruela history`" } = error;
  return `${printable(path)}: ${printable(detail)}: ${remedy}`;
}

/** Reports a failure to look up a version, and returns the exit status. */
export function failVersionLookup(reporter: Reporter, path: string, refusal: HistoryError): number {
  return reporter.fail(
    refusal.code,
    formatLookupError(reporter, path, refusal),
    EXIT_BY_HISTORY_ERROR[refusal.code],
  );
}
