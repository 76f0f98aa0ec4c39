/** Runs the kernel's deployment with `retain` (`kernel/client/deployment/retain/two-steps.ts`) against real clusters. */
import type { UploaderReport } from "../../../kernel/boundary/upload-events.ts";
import {
  deployWithRetention,
  type RetainSettings,
} from "../../../kernel/client/deployment/retain/two-steps.ts";
import { preparedTreeOf } from "../../../kernel/client/deployment/retain/retain-plan.ts";
import type { PreparedTree, UploadJob } from "../../../kernel/client/upload/uploader.ts";
import { assert } from "../../../kernel/core/base/assert.ts";
import type { IndexBody } from "../../../kernel/core/index/builder.ts";
import type { RetainPolicy } from "../../../kernel/core/index/retain-manifest.ts";
import type { SigningKey } from "../../crypto/ssh-keys/private-keys.ts";
import type { Storage } from "../../runtime/ports.ts";
import { formatUploadName } from "../report/notices/upload-messages.ts";
import { describeRetainFailure, printRetainNotice } from "../report/notices/retain-messages.ts";
import type { ReportOf } from "../report/report-types.ts";
import type { Reporter } from "../report/reporter.ts";
import type { UploadSettings } from "../settings.ts";
import { checkSignerOfRead } from "../trust/check-base-signer.ts";
import { loadTrustPolicy, trustScopeOf } from "../trust/trusted-keys.ts";
import { createReplaceSession, replaceSettingsOf } from "../update/conditional-replace.ts";
import { locally, runUpdateRoutine } from "../update/run-routine.ts";
import { printable } from "../report/text-formatting.ts";
import { finaliseCanaryRollouts } from "./finalise-canary.ts";
import { createStepReporter } from "./retain-reports.ts";
import type { UploadRunResult } from "./run-upload.ts";
import { type DeploySettings, uploadSources } from "./upload-sources.ts";

const CONCURRENT_DEPLOYMENTS_MAX = 8;

export type RetainOptions = { readonly policy: RetainPolicy; readonly dropsRetained: boolean };

/** A build, and the means to upload the images that contain it. */
export type RetainedBuild = Pick<RetainSettings, "isDerived"> & {
  readonly tree: IndexBody;
  readonly prepare: (image: IndexBody) => PreparedTree;
  /** The result of scanning the source, or null if the build comes from the servers. */
  readonly scanned: ReportOf<"scanned"> | null;
  /** Wraps the storage port, if the build's files are not on the local disk. */
  readonly storage?: (disk: Storage) => Storage;
};

/** Scans every source, and then deploys each one to each cluster separately, because each has its own current version. */
export async function deployRetaining(
  jobs: readonly UploadJob[],
  settings: DeploySettings,
  options: RetainOptions,
  keys: readonly SigningKey[],
  reporter: Reporter,
): Promise<UploadRunResult> {
  const scans = new Map<string, ReportOf<"scanned">>();
  const report = (each: UploaderReport): void =>
    each.type === "scanned" ? void scans.set(each.path, each) : reporter.report(each);
  const scanJobs = jobs.map((job) => ({ ...job, isScanOnly: true }));
  const scan = await uploadSources(scanJobs, settings, keys, { ...reporter, report });
  if (scan.sourceFailed || scan.transfers === undefined) return scan;
  const results: UploadRunResult[] = [];
  const pending = [...scan.transfers];
  const work = async (): Promise<void> => {
    for (let next = pending.shift(); next !== undefined; next = pending.shift()) {
      const { isScanOnly: _, mustHaveFiles: __, ...job } = next.job;
      const tree = next.source.index;
      assert(tree !== null, "a scan that has not failed has an index");
      const own = { ...settings, clusters: [next.cluster.job] };
      const prepare = (image: IndexBody): PreparedTree => preparedTreeOf(image, tree);
      const build = {
        tree,
        prepare,
        scanned: scans.get(job.path) ?? null,
        isDerived: false,
      };
      results.push(
        job.mode === "replace"
          ? await deployBuild(job, build, { ...own, ...options }, keys, reporter)
          : await uploadSources([job], own, keys, reporter),
      );
    }
  };
  await Promise.all(Array.from({ length: CONCURRENT_DEPLOYMENTS_MAX }, work));
  return {
    succeeded: results.every(({ succeeded }) => succeeded),
    sourceFailed: results.some(({ sourceFailed }) => sourceFailed),
    isUnswitched: results.every(({ isUnswitched }) => isUnswitched === true),
    transfers: results.flatMap(({ transfers = [] }) => transfers),
  };
}

/** Deploys one build to one cluster, and reports any failure. `mustResign` is the kernel's `resign_instead`, which is no failure yet. */
export async function deployBuild(
  { path, source, oldImage, canary, role, inheritedExpiry, isExclusive = false }: UploadJob,
  build: RetainedBuild,
  settings: UploadSettings & RetainOptions,
  keys: readonly SigningKey[],
  reporter: Reporter,
): Promise<UploadRunResult & { readonly mustResign?: true }> {
  const command = { ...settings, path };
  const where = { cluster: settings.clusters[0]?.name ?? "", path };
  const trust = await loadTrustPolicy(command, path, keys);
  if (!trust.ok) {
    reporter.error(trust.code, trust.detail, where);
    return { succeeded: false, sourceFailed: false };
  }
  const steps = createStepReporter(reporter, path, build.scanned);
  let transfers: UploadRunResult["transfers"] = [];
  let hasInterim = false;
  const session = createReplaceSession(command, {
    keys,
    reporter: steps.reporter,
    trust: () => trust.value,
    ...(build.storage && { storage: build.storage }),
    connections: 1, // The index lists every retained file, so it is sent once, and the servers pass it on.
    onReport: (report) => steps.count(report),
    onEnded: (run) => void (transfers = run.transfers),
  });
  const routine = deployWithRetention<string>(
    {
      ...replaceSettingsOf(command),
      policy: settings.policy,
      dropsRetained: settings.dropsRetained,
      isDerived: build.isDerived,
      confirm: settings.confirm,
      earlyMs: settings.earlyMs,
      withoutMajority: settings.withoutMajority === true,
      oldImage,
      isExclusive,
      canary,
      ...(role && { role }),
      inheritedExpiry,
      record: settings.record ?? {},
      startedAt: Date.now(),
    },
    build.tree,
    {
      checkBase: (base) =>
        locally(() => checkSignerOfRead(trustScopeOf(command, path), base, trust.value, reporter)),
      sourceOf(tree, step) {
        hasInterim ||= step === "interim";
        steps.begin(step);
        return { source, prepared: build.prepare(tree) };
      },
      notify: (notice) => printRetainNotice(reporter, where, notice),
    },
  );
  const ended = await runUpdateRoutine(routine, session.performers);
  if (ended.kind === "resign_instead") return { succeeded: false, sourceFailed: false, mustResign: true };
  const isUnswitched = ended.kind !== "uploaded" || ended.step === "interim";
  if (ended.kind !== "uploaded") {
    reporter.error(
      ...describeRetainFailure(formatUploadName(where), ended, settings.access.diagnostics),
      where,
    );
    return { succeeded: false, sourceFailed: false, isUnswitched };
  }
  const { result, step } = ended;
  if (step === "interim") steps.reveal();
  else if (result.outcome.kind !== "made" && hasInterim)
    reporter.note(
      `note: ${printable(path)}: the first step has added the new assets to the previous version, which therefore has a new ID`,
    );
  session.reportResult(result, null);
  const run = {
    succeeded: step === "next" && result.outcome.kind === "made",
    sourceFailed: result.sourceFailed,
    transfers,
    isUnswitched,
  };
  await finaliseCanaryRollouts(run, settings, keys, reporter);
  return run;
}
