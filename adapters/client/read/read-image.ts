/** Reads images and surveys servers by running the kernel's client state machines, and reports read failures. */
import { randomBytes } from "node:crypto";
import type { Address, ImageId, VPath } from "../../../kernel/core/model/ids.ts";
import {
  createReader,
  type ReaderConfig,
  type ReadResult,
  type ReadErrorCode,
  readResultOf,
  step,
  type ReadTarget,
  wakeAt,
} from "../../../kernel/client/read/reader.ts";
import { PAGE_TIMEOUT_MS } from "../../../kernel/boundary/status/status-page-parser.ts";
import { nextPageTimeoutMs } from "../../../kernel/client/survey/retry-rules.ts";
import { type SurveyConfig, surveyResults } from "../../../kernel/client/survey/survey.ts";
import type { FailedRead } from "../../../kernel/client/update/read-base.ts";
import { type Result, errorResult, okResult } from "../../../kernel/core/base/result.ts";
import { now } from "../../runtime/clock.ts";
import {
  type SurveyedServerAccess,
  annotateAccessDenials,
  isReadAccessDenied,
} from "../connection/access-denials.ts";
import type { ClientDriverOptions } from "../connection/client-driver.ts";
import { describeCurrentSigner } from "../trust/identify-signer.ts";
import { trustScopeOf, type TrustPolicy, withTrustedKeysWarning } from "../trust/trusted-keys.ts";
import type { UploadSettings, ReadSettings } from "../settings.ts";
import type { ClusterAccess } from "../connection/cluster-access.ts";
import type { PageOptions } from "../connection/pool-lease.ts";
import { READ_ACCESS_DENIED } from "./read-errors.ts";

/** Specifies which servers to read from. If `asksOthers` is false, only the given hosts are contacted. */
export type ReadSource = Pick<ReadSettings, "access" | "features" | "entryPoints" | "deadlineMs"> &
  Pick<ReaderConfig, "wantsNewest" | "attempt" | "calledAt"> & {
    readonly asksOthers?: boolean;
    /** The retained version whose index should be read. The default is the current version. */
    readonly version?: ImageId;
    /** If set, the index is cached locally, so that the next command downloads only the difference. */
    readonly keepsIndex?: boolean;
    /** The hosts that the user named, which identify the cluster in that cache. The default is `entryPoints`. */
    readonly namedHosts?: readonly string[];
    /** The text of a similar index, against which the server sends a delta. */
    readonly last?: Uint8Array | undefined;
  };

/** Reads an image's index, one of its files, or the whole tree from a cluster, and verifies the result. */
export async function readImage(
  path: VPath,
  wanted: ReadTarget,
  options: ReadSource,
  trust: TrustPolicy,
  hooks: Pick<ClientDriverOptions, "stop" | "report"> = {},
): Promise<ReadResult> {
  const [{ pool, signal }, startedAt] = [options.access, performance.now()];
  const result = await pool.limit("read", options.deadlineMs, signal, async (deadlineMs) => {
    const { run } = await prepareReader(path, wanted, { ...options, deadlineMs }, trust);
    return run(hooks);
  });
  if (result.ok || hooks.stop?.aborted === true) return result;
  if (result.code === "not_signed" && options.asksOthers !== false)
    return withSignerDetail(result, path, options, trust);
  const reason = await refineReadFailure(result, startedAt, options.access);
  return reason ?? readImage(path, wanted, options, trust, hooks);
}

/** Creates the kernel's reader, and a function that runs it until it stops. */
export async function prepareReader(path: VPath, wanted: ReadTarget, source: ReadSource, trust: TrustPolicy) {
  const { runClientMachine } = await import("../connection/client-driver.ts");
  const { openIndexCache } = await import("../local/index-cache.ts");
  const { entryPoints, deadlineMs, access, features, attempt, asksOthers = true, version = null } = source;
  const startedAt = performance.now();
  const from = {
    entryPoints,
    deadlineMs,
    asksOthers,
    features,
    wantsNewest: source.wantsNewest === true,
    calledAt: source.calledAt,
  };
  const cacheKey =
    source.keepsIndex === true ? { access, hosts: source.namedHosts ?? entryPoints, path } : null;
  const { last, storage } = await openIndexCache(cacheKey, version === null);
  const config = {
    path,
    version,
    wanted,
    ...(attempt && { attempt }),
    ...trust,
    ...from,
    ...last,
    ...(source.last && { last: source.last }),
    memory: access.pool.memory,
  };
  const state = createReader(config, randomBytes(16).toString("hex"), now());
  const run = async (hooks: Partial<ClientDriverOptions>): Promise<ReadResult> => {
    await runClientMachine(
      { step: (event, at) => step(state, event, at), wakeAt: () => wakeAt(state) },
      { access, features, storage, ...hooks },
    ).finally(() => {
      storage.close();
      return storage.stopWorkers();
    });
    return readResultOf(state) ?? errorResult("unreachable");
  };
  return { state, startedAt, run };
}

/**
 * Adds the actual signer to a `not_signed` error, so that the user can see which key is missing from `--trusted-keys`.
 */
export async function withSignerDetail(
  result: FailedRead,
  path: VPath,
  options: ReadSource,
  trust: TrustPolicy,
): Promise<FailedRead> {
  const detail = (await describeCurrentSigner(trustScopeOf(options, path), trust)) ?? result.detail;
  return { ...result, detail: withTrustedKeysWarning(detail, trust) };
}

/**
 * Refines the reason for a failed read. Returns null if a prompt used up the time, in which case the read should be
 * retried.
 */
export async function refineReadFailure(
  result: FailedRead,
  startedAt: number,
  access: ClusterAccess,
): Promise<FailedRead | null> {
  if (await access.wasBlockedByPrompt(startedAt)) return null;
  const isRefused = result.code === "unreachable" && access.diagnostics.isKeyRefused();
  return isRefused ? { ...result, code: "may_not_read" } : result;
}

/** Derives read options from an upload command's options, for the given cluster or else the first one. */
export function readSourceOf(
  options: UploadSettings,
  readMs: number,
  cluster = options.clusters[0],
): ReadSource {
  const { access, features, deadlineMs } = options;
  return {
    access,
    features,
    entryPoints: cluster?.entryPoints ?? [],
    deadlineMs: Math.min(access.withTunnelTime(readMs), deadlineMs),
  };
}

/** Returns a copy of the command in which the first cluster's hosts are replaced by `entryPoints`. */
export function withEntryPoints<Command extends Pick<UploadSettings, "clusters">>(
  command: Command,
  entryPoints: readonly string[],
): Command {
  const [first, ...others] = command.clusters;
  return first === undefined ? command : { ...command, clusters: [{ ...first, entryPoints }, ...others] };
}

type SurveyOptions = Pick<ReadSettings, "access" | "entryPoints" | "deadlineMs"> &
  Pick<SurveyConfig, "prefersDirect" | "holdings" | "down" | "skipsUnheard">;

/** Surveys the cluster, and repeats the survey with a longer request timeout if the servers may just be slow. */
export async function surveyWithRetry(
  path: VPath | null,
  options: SurveyOptions,
): Promise<readonly SurveyedServerAccess[]> {
  const startedAt = performance.now();
  for (let pageMs = PAGE_TIMEOUT_MS, spentMs = 0; ;) {
    let hasTimedOut = false;
    const pages = { pageMs, onTimeout: () => (hasTimedOut = true) };
    const servers = await surveyCluster(
      path,
      { ...options, deadlineMs: options.deadlineMs - spentMs },
      pages,
    );
    spentMs = Math.ceil(performance.now() - startedAt);
    const hasResponse = servers.some(({ answered, denial }) => answered || denial !== null);
    const nextMs = nextPageTimeoutMs({ pageMs, hasResponse, hasTimedOut }, spentMs, options.deadlineMs);
    if (nextMs === null) return servers;
    pageMs = nextMs;
  }
}

/** Queries the status of every server that can be discovered from the given hosts. */
export async function surveyCluster(
  path: VPath | null,
  options: SurveyOptions,
  pages: Pick<PageOptions, "pageMs" | "onTimeout"> = {},
): Promise<readonly SurveyedServerAccess[]> {
  const { runSurveyMachine } = await import("../connection/client-driver.ts");
  const {
    entryPoints,
    deadlineMs,
    access,
    prefersDirect = false,
    holdings = true,
    down = [],
    skipsUnheard = false,
  } = options;
  const startedAt = performance.now();
  const forbiddenPages = new Set<string>();
  const onForbidden = (address: Address, page: string): void => void forbiddenPages.add(`${address} ${page}`);
  // Request the version history too, because that response also shows whether the user may read the path.
  const config = {
    path,
    entryPoints,
    deadlineMs,
    history: true,
    prefersDirect,
    holdings,
    down,
    skipsUnheard,
  };
  const servers = surveyResults(await runSurveyMachine(config, access, { ...pages, onForbidden }));
  const didAllRespond = servers.length > 0 && servers.every(({ answered }) => answered);
  if (!didAllRespond && (await access.wasBlockedByPrompt(startedAt)))
    return surveyCluster(path, options, pages);
  return annotateAccessDenials(servers, path, access, (address, page) =>
    forbiddenPages.has(`${address} ${page}`),
  );
}

/** Like `surveyWithRetry`, but fails unless at least one server lets the user see its state. */
export async function surveyStatus(
  path: VPath | null,
  options: SurveyOptions,
): Promise<Result<readonly SurveyedServerAccess[], ReadErrorCode>> {
  const servers = await surveyWithRetry(path, options);
  if (isReadAccessDenied(servers)) return READ_ACCESS_DENIED;
  return servers.some(({ answered }) => answered)
    ? okResult(servers)
    : errorResult("unreachable", options.entryPoints.join(" "));
}
