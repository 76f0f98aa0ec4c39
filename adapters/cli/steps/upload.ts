/** Runs the kernel's uploader in this process, with real storage and network connections. */
import { randomBytes } from "node:crypto";
import { availableParallelism } from "node:os";
import type { Report } from "../../../kernel/report.ts";
import {
  createUploader,
  SOURCE_EMPTY,
  step,
  succeeded,
  UPLOADER_DEFAULTS,
  type UploaderConfig,
  type UploaderState,
  type UploadJob,
  wakeAt,
} from "../../../kernel/client/uploader.ts";
import { now } from "../../clock.ts";
import type { Storage } from "../../port.ts";
import type { SigningKey } from "../../keys/private.ts";
import { EXIT } from "../exit.ts";
import type { Voice } from "../output/voice.ts";
import { withoutTemporary } from "./closed.ts";
import type { ClusterOptions } from "../words/options.ts";
import { NOT_TEXT, withoutOddNames } from "./old-servers.ts";
import { timeSignersOf } from "./trust.ts";

const LOOK_MS = 2_000; // Time limit for status queries during an upload, equal to the timeout of one HTTP request.

export type Ended = {
  readonly succeeded: boolean;
  /** True if a source could not be read, either during the scan or later, when servers requested its blocks. */
  readonly sourceFailed: boolean;
  /** The final state of each upload. Absent if no upload was started. */
  readonly transfers?: Readonly<UploaderState["transfers"]>;
};

/** Maps an upload result to the exit status of `ciruela sync`, `ciruela edit` and `ciruela put-file`. */
export function exitOf({ succeeded, sourceFailed }: Ended): number {
  if (sourceFailed) return EXIT.destination;
  return succeeded ? EXIT.ok : EXIT.upload;
}

/**
 * Uploads local directories. Unless `allowEmpty` is set, an empty source replaces an image only after a check that no
 * files are lost unintentionally.
 */
export async function uploadSources(
  jobs: readonly UploadJob[],
  options: ClusterOptions & { readonly allowEmpty: boolean },
  keys: readonly SigningKey[],
  voice: Voice,
): Promise<Ended> {
  const agreed = new Set<string>();
  for (;;) {
    let empty = null as string | null;
    const careful = jobs.map((job) =>
      job.mode !== "replace" || options.allowEmpty || agreed.has(job.source)
        ? job
        : { ...job, mustHaveFiles: true },
    );
    const ended = await upload(careful, options, voice.progressMs, keys, (report) => {
      if (report.type === "error" && report.code === SOURCE_EMPTY) empty = report.source;
      else voice.report(report);
    });
    if (empty === null) return ended;
    const { refusedLoss } = await import("./empty-source.ts");
    const loss = await refusedLoss(empty, jobs, options, voice);
    if (loss !== null) return { succeeded: false, sourceFailed: loss.isKnown };
    agreed.add(empty);
  }
}

export async function upload(
  uploads: readonly UploadJob[],
  options: ClusterOptions,
  progressMs: number,
  keys: readonly SigningKey[],
  report: (report: Report) => void,
  more: {
    readonly connections?: number;
    readonly stop?: AbortSignal;
    /** Wraps the disk storage, for sources whose contents do not come from the local disk alone. */
    readonly storage?: (disk: Storage) => Storage;
  } = {},
): Promise<Ended> {
  const { drive } = await import("./drive.ts");
  const { createSourceStorage } = await import("./source-storage.ts");
  const jobs: UploadJob[] = [];
  for (const job of uploads) jobs.push({ ...job, trusted: await timeSignersOf(options, job.path, keys) });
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
    features: options.features,
    lookMs: Math.min(LOOK_MS, options.deadlineMs),
    ...(more.connections === undefined ? {} : { connections: more.connections }),
  };
  const state = createUploader(config, randomBytes(16).toString("hex"), now());
  const disk = await createSourceStorage(
    Math.min(options.diskThreads, availableParallelism()),
    options.cache,
  );
  const paths = uploads.map(({ path }) => path);
  let sourceFailed = false;
  await drive(
    { step: (event, at) => step(state, event, at), wakeAt: () => wakeAt(state) },
    {
      port: options.port,
      features: config.features,
      storage: withoutOddNames(more.storage?.(disk) ?? disk, paths, options),
      keys,
      ...(more.stop === undefined ? {} : { stop: more.stop }),
      report(what) {
        // A non-UTF-8 name is a server limitation, not a failure to read the source.
        if (what.type === "error" && what.code !== NOT_TEXT) sourceFailed = true;
        report(what.type === "scanned" ? withoutTemporary(what) : what);
      },
    },
  );
  await rememberChanges(state);
  return { succeeded: succeeded(state), sourceFailed, transfers: state.transfers };
}

/** Caches the new index after an upload that modified a downloaded index. */
async function rememberChanges({ transfers }: UploaderState): Promise<void> {
  const changed = new Map(
    transfers.flatMap(({ job, source }) => (source.base === null ? [] : [[job.path, source] as const])),
  );
  for (const [path, { index, text }] of changed) {
    const { rememberUploaded } = await import("./last-indexes.ts");
    if (index !== null && text !== null) await rememberUploaded(path, { index, text });
  }
}
