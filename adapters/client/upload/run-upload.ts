/** Runs the kernel's uploader in this process, with real storage and network connections. */
import { randomBytes } from "node:crypto";
import { availableParallelism } from "node:os";
import type { UploaderReport } from "../../../kernel/boundary/upload-events.ts";
import type { UploadsResult } from "../../../kernel/client/update/routine.ts";
import {
  createUploader,
  step,
  didUploadsSucceed,
  UPLOADER_DEFAULTS,
  type UploaderConfig,
  type UploaderState,
  type UploadJob,
  wakeAt,
  LARGE_BLOCKS_UNSUPPORTED,
} from "../../../kernel/client/upload/uploader.ts";
import { needsApproval } from "../../../kernel/core/model/record-reasons.ts";
import type { PackedIndex } from "../../../kernel/core/index/packed.ts";
import { now } from "../../runtime/clock.ts";
import type { Storage } from "../../runtime/ports.ts";
import type { SigningKey } from "../../crypto/ssh-keys/private-keys.ts";
import type { DeploymentCommand } from "../deployment/command.ts";
import { PERIOD_MS_DEFAULT } from "../input/retain.ts";
import { omitTemporaryRoot } from "../local/permission-exposure.ts";
import { NON_UTF8_NAME_CODE, withNonUtf8NameGuard } from "./legacy-servers.ts";
import { loadTimestampSigners } from "../trust/trusted-keys.ts";
import type { UploadSettings } from "../settings.ts";
import { formatApproveCommand } from "../report/notices/record-messages.ts";

const STATUS_TIMEOUT_MS = 2_000; // Time limit for status queries during an upload, equal to the timeout of one HTTP request.

/** These errors reject a source that the servers cannot handle, so they are no failures to read it. */
const SERVER_LIMITATIONS: readonly string[] = [NON_UTF8_NAME_CODE, LARGE_BLOCKS_UNSUPPORTED];

export type UploadRunResult = Omit<UploadsResult, "transfers">;
export type UploadOverrides = {
  /** Receives the index of each image before it is uploaded. */
  readonly onIndex?: (index: PackedIndex) => void;
  /** How many servers receive the upload from the client. With one, the index is sent once and passed on by servers. */
  readonly connections?: number;
  /** The hosts that the user named for the first cluster, if the upload goes to other servers of it. */
  readonly namedHosts?: readonly string[];
  /** Wraps the storage port, to apply exclusions or to supply files that are not on the local disk. */
  readonly storage?: (disk: Storage) => Storage;
};

function withApproveCommand(
  report: UploaderReport,
  jobs: readonly UploadJob[],
  options: UploadSettings,
): UploaderReport {
  if (report.type !== "rejected" || !needsApproval(report.reason)) return report;
  const { path, image, cluster } = report;
  const { nextImage = image, record, prepared } = jobs.find((job) => job.path === path) ?? {};
  const entryPoints = options.clusters.find(({ name }) => name === cluster)?.entryPoints ?? [];
  const images = [...new Set([image, nextImage])];
  // A planned tree has no ID yet, unless it is the unchanged index of a promotion's source.
  const source = sourceOptionsOf(options, entryPoints, prepared !== undefined && "image" in prepared.tree);
  return {
    ...report,
    images,
    command: formatApproveCommand({ ...options, entryPoints, record }, path, images, source),
  };
}

/** Returns the options with which `approve` repeats the plan of a promotion, unless it can find the image without them. */
function sourceOptionsOf(
  options: UploadSettings & Partial<Extract<DeploymentCommand, { intent: "promote" }>>,
  entryPoints: readonly string[],
  isSameImage: boolean,
): readonly string[] {
  const { origin, retention, project, access } = options;
  if (origin === undefined) return [];
  const { label, path, version } = origin;
  const isSameCluster =
    origin.access === access || origin.entryPoints.some((host) => entryPoints.includes(host));
  if (isSameImage && isSameCluster && version === null) return [];
  // The library labels a source with its path, even on another cluster.
  const words = ["--from", label === path && !isSameCluster ? `${origin.entryPoints[0]}:${path}` : label];
  if (version !== null) words.push("--from-version", version);
  if (!retention) return words;
  const { patterns, periodMs } = retention.policy;
  const inherited = project?.retain.length ? project : undefined;
  if (patterns.join("\n") !== inherited?.retain.join("\n"))
    words.push(...patterns.flatMap((pattern) => ["--retain", pattern]));
  if (periodMs !== (inherited?.["retain-for"] ?? PERIOD_MS_DEFAULT))
    words.push("--retain-for", `${periodMs}ms`);
  return retention.dropsRetained ? [...words, "--drop-retained"] : words;
}

/** Runs the uploader as soon as the pool's limit allows. */
export const runUpload: typeof runUploader = (uploads, options, ...rest) =>
  options.access.pool.limit("upload", options.deadlineMs, options.access.signal, (deadlineMs) =>
    runUploader(uploads, { ...options, deadlineMs }, ...rest),
  );

async function runUploader(
  uploads: readonly UploadJob[],
  options: UploadSettings,
  progressMs: number,
  keys: readonly SigningKey[],
  report: (report: UploaderReport) => void,
  overrides: UploadOverrides & { readonly stop?: AbortSignal } = {},
): Promise<UploadsResult> {
  const { runClientMachine } = await import("../connection/client-driver.ts");
  const { createSourceStorage } = await import("../local/source-storage.ts");
  const jobs: UploadJob[] = [];
  const fallback = options.withoutMajority === true ? ({ withoutMajority: "conditional" } as const) : {};
  for (const job of uploads)
    jobs.push({
      ...fallback,
      ...(typeof options.blockSize === "number" && { blockBytes: options.blockSize }),
      ...(options.record && { record: options.record }),
      ...job,
      trusted: await loadTimestampSigners(options, job.path, keys),
    });
  const config: UploaderConfig = {
    ...UPLOADER_DEFAULTS,
    uploads: jobs,
    clusters: options.clusters,
    earlyMs: options.earlyMs,
    earlyShare: options.earlyShare,
    earlyHosts: options.earlyHosts,
    deadlineMs: options.deadlineMs,
    confirm: options.confirm,
    progressMs,
    memory: options.access.pool.memory,
    features: options.features,
    lookMs: Math.min(options.access.withTunnelTime(STATUS_TIMEOUT_MS), options.deadlineMs),
    tunnelMs: options.access.withTunnelTime(0),
    ...(overrides.connections === undefined ? {} : { connections: overrides.connections }),
  };
  const state = createUploader(config, randomBytes(16).toString("hex"), now());
  const disk = await createSourceStorage(
    Math.min(options.diskThreads, availableParallelism()),
    options.cache,
    options.copyOutsideLinks,
  );
  const paths = uploads.map(({ path }) => path);
  let sourceFailed = false;
  await runClientMachine(
    { step: (event, at) => step(state, event, at), wakeAt: () => wakeAt(state) },
    {
      access: options.access,
      features: config.features,
      storage: withNonUtf8NameGuard(overrides.storage?.(disk) ?? disk, paths, options),
      keys,
      stop: overrides.stop,
      report(event) {
        if (event.type === "scanned")
          for (const { source } of state.transfers)
            if (source.index?.image === event.image) overrides.onIndex?.(source.index);
        if (event.type === "error" && !SERVER_LIMITATIONS.includes(event.code)) sourceFailed = true;
        report(
          event.type === "scanned" ? omitTemporaryRoot(event) : withApproveCommand(event, jobs, options),
        );
      },
    },
  ).finally(() => {
    disk.close();
    return disk.stopWorkers();
  });
  await updateIndexCache(state, options, overrides.namedHosts);
  return { succeeded: didUploadsSucceed(state), sourceFailed, transfers: state.transfers };
}

/**
 * Stores the index of each changed image in the local index cache, and drops the entries that small images have
 * replaced. It does so only for the first cluster, from which changes read their base version.
 */
async function updateIndexCache(
  state: UploaderState,
  { access, clusters }: UploadSettings,
  hosts = clusters[0]?.entryPoints ?? [],
): Promise<void> {
  const { cacheUploadedIndex, dropReplacedIndex } = await import("../local/index-cache.ts");
  const hasSucceeded = didUploadsSucceed(state);
  for (const [path, { base, baseText, index, text }] of new Map(
    state.transfers.map(({ job, source }) => [job.path, source]),
  )) {
    if (index === null) continue;
    if (hasSucceeded) dropReplacedIndex({ access, hosts, path }, index, baseText?.text);
    if (base !== null && text !== null) await cacheUploadedIndex({ access, hosts, path }, { index, text });
  }
}
