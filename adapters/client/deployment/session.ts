/** The host of one deployment: performs the tasks of the kernel's routine, and passes its notices to the reporter. */
import { LOG_ROUTE } from "../../../kernel/boundary/status/status-page-parser.ts";
import type { UploaderReport } from "../../../kernel/boundary/upload-events.ts";
import { GUARDS } from "../../../kernel/client/deployment/guards.ts";
import type { Place, DeploymentNotice } from "../../../kernel/client/deployment/outcome.ts";
import type { DeploymentRequest, DeploymentHost } from "../../../kernel/client/deployment/request.ts";
import type { UpdateRoutine } from "../../../kernel/client/update/routine.ts";
import { SOURCE_EMPTY, type ClusterJob } from "../../../kernel/client/upload/uploader.ts";
import type { VPath } from "../../../kernel/core/model/ids.ts";
import type { RootName } from "../../../kernel/storage/io/syscall-types.ts";
import { type ExclusionRules, createExclusionTest } from "../../../kernel/storage/source/exclusions.ts";
import { buildIdOfTree } from "../../../kernel/client/deployment/build-ids.ts";
import { recordSteps } from "../../../kernel/client/outcome/upload-record.ts";
import { type SigningKey, AgentRefused } from "../../crypto/ssh-keys/private-keys.ts";
import type { Storage } from "../../runtime/ports.ts";
import type { VersionReader } from "../blocks/version-reader.ts";
import { withVersionAsSource } from "../blocks/version-storage.ts";
import { createStatusClient } from "../connection/status-client.ts";
import { precompose } from "../local/precompose.ts";
import { excludingStorage, destinationRulesOf } from "../local/source-exclusions.ts";
import { surveyWithRetry } from "../read/read-image.ts";
import { findStoredSecrets } from "../read/sensitive-version.ts";
import { readVersionIndex } from "../read/version-history.ts";
import { createLogClient, recordSettingsOf, submitPerformer } from "../records/record-tasks.ts";
import { describeRetainFailure, describeUndeployedBuild } from "../report/notices/retain-messages.ts";
import { formatUploadName } from "../report/notices/upload-messages.ts";
import type { ReportOf } from "../report/report-types.ts";
import type { Reporter } from "../report/reporter.ts";
import { identifySigner, lookUpSigner } from "../trust/identify-signer.ts";
import { type TrustPolicy, loadTrustPolicy, trustScopeOf, NO_TRUST } from "../trust/trusted-keys.ts";
import { uploadPerformer } from "../update/cluster-tasks.ts";
import { type ReplaceSession, createReplaceSession } from "../update/conditional-replace.ts";
import { runUpdateRoutine, type StepPerformers, locally } from "../update/run-routine.ts";
import { runUpload } from "../upload/run-upload.ts";
import type { PlaceContext, DeploymentCommand } from "./command.ts";
import { inheritRecord } from "./deployment-record.ts";
import { printNotice, describeUntrusted } from "./notices.ts";
import { describeFileLoss } from "./refusals.ts";
import { type StepReporter, createStepReporter } from "./retain-reports.ts";
import { SupersededReports } from "./superseded-reports.ts";
import { indexObserverOf, observeBuilds } from "../update/observe-builds.ts";
import { uploadKeyOf } from "../report/upload-state.ts";
import { printable, shortId } from "../report/text-formatting.ts";
import { reportFailedTest, type UndoneDeployment } from "./rollback-messages.ts";

type PlaceSession = PlaceContext & {
  trust: TrustPolicy;
  readonly steps: StepReporter;
  readonly replace: ReplaceSession;
};

/** Stands in for the trusted keys until they have been loaded. */
const UNLOADED_TRUST: TrustPolicy = { keys: [], mustBeSigned: true };

export class DeploymentSession {
  readonly #command: DeploymentCommand;
  readonly #keys: readonly SigningKey[];
  readonly #reporter: Reporter;
  readonly #places = new Map<ClusterJob, Map<VPath, PlaceSession>>();
  readonly #origin: Place | null;
  /** By path, the scans whose reports wait for the image that `retain` composes. */
  readonly #scans = new Map<string, ReportOf<"scanned">>();
  /** By source, the exclusions of its scan, including its ignore files. */
  readonly #rules = new Map<string | null, ExclusionRules>();
  readonly #undone: UndoneDeployment[] = [];
  readonly #superseded: SupersededReports;
  #opened: VersionReader | null = null;
  /** Wraps the storage port, so that a scan applies the exclusions, and uploads can read a stored version. */
  readonly storage: (disk: Storage) => Storage;

  constructor(
    command: DeploymentCommand,
    keys: readonly SigningKey[],
    reporter: Reporter,
    wrap = (disk: Storage): Storage => disk,
  ) {
    [this.#command, this.#keys, this.#reporter] = [command, keys, reporter];
    this.#superseded = new SupersededReports(reporter);
    const origin = command.intent === "promote" ? command.origin : null;
    this.#origin = origin && {
      path: origin.path,
      cluster: { name: origin.label, entryPoints: origin.entryPoints },
    };
    const exclude = excludingStorage(
      { exclude: [], ...command },
      reporter,
      GUARDS.deploy.sensitive === "refuse",
      this.#rules,
    );
    this.storage = (disk) =>
      this.#opened
        ? withVersionAsSource(disk, this.#opened)
        : wrap(command.isStaged === true ? disk : exclude(disk));
  }

  run<Value>(
    routineOf: (request: DeploymentRequest, host: DeploymentHost) => UpdateRoutine<Value>,
  ): Promise<Value> {
    const command = this.#command;
    const content =
      command.intent === "promote"
        ? { ...command, from: this.#origin as Place, version: command.origin.version }
        : command;
    const request = {
      ...content,
      startedAt: command.access.startedAt,
      now: Date.now(),
      hasTest: command.runTest !== undefined,
      mustBeSigned: command.trustedKeys !== null,
    };
    const host = this.#createHost();
    return runUpdateRoutine(routineOf(request, host), this.#commonPerformers()).finally(() => {
      this.#superseded.releaseAll();
      return this.#opened?.close();
    });
  }

  async contextOf(place: Place): Promise<PlaceSession> {
    const session = this.#sessionAt(place);
    const loaded =
      session.trust === UNLOADED_TRUST && (await loadTrustPolicy(session.settings, place.path, this.#keys));
    if (loaded && loaded.ok) session.trust = loaded.value;
    return session;
  }

  #sessionAt({ path, cluster }: Place): PlaceSession {
    const known = this.#places.get(cluster)?.get(path);
    if (known !== undefined) return known;
    const [command, keys, reporter] = [this.#command, this.#keys, this.#reporter];
    const origin = command.intent === "promote" && cluster === this.#origin?.cluster && command.origin;
    const settings = { ...command, ...origin, path, clusters: [cluster], entryPoints: cluster.entryPoints };
    const steps = createStepReporter({ ...reporter, report: (each) => this.#report(each, true) }, path, () =>
      this.#scans.get(path),
    );
    const replace = createReplaceSession(settings, {
      keys,
      reporter: steps.reporter,
      trust: () => session.trust,
      storage: this.storage,
      onReport: (report) => steps.count(report),
    });
    const session: PlaceSession = {
      command,
      settings,
      where: { cluster: cluster.name, path },
      trust: UNLOADED_TRUST,
      reporter,
      steps,
      replace,
    };
    this.#places.set(cluster, (this.#places.get(cluster) ?? new Map()).set(path, session));
    return session;
  }

  #report(report: UploaderReport, isComposed: boolean): void {
    const { intent } = this.#command;
    if (intent === "deploy" || intent === "promote")
      return (isComposed ? this.#reporter : this.#superseded).report(report);
    const facts = { isSignedAgain: true, isRollback: intent !== "retry" } as const;
    if (report.type !== "scanned" || !isComposed)
      this.#reporter.report(report.type === "finished" ? { ...report, ...facts } : report);
  }

  #commonPerformers(): StepPerformers {
    const { signal } = this.#command.access;
    return {
      signal,
      branch: async ({ place, routine }, stop) => {
        const performers = this.#performersAt(await this.contextOf(place));
        return runUpdateRoutine(routine, { ...observeBuilds(this.#reporter, performers), signal: stop }).then(
          () => null,
        );
      },
      uploads: ({ jobs, ...rules }) => {
        const report = (each: UploaderReport): void => {
          if (each.type === "scanned" && jobs[0]?.isScanOnly === true) this.#scans.set(each.path, each);
          else if (each.type !== "error" || each.code !== SOURCE_EMPTY) this.#report(each, false);
        };
        return runUpload(
          jobs,
          { ...this.#command, ...rules },
          this.#reporter.progressMs,
          this.#keys,
          report,
          { storage: this.storage, onIndex: indexObserverOf(this.#reporter) },
        );
      },
    };
  }

  #performersAt({ settings, steps, replace, reporter, where }: PlaceSession): StepPerformers {
    const { path, access } = settings;
    const uploadSilently = uploadPerformer(settings, { keys: this.#keys, progressMs: settings.deadlineMs });
    return {
      ...replace.performers,
      ...this.#commonPerformers(),
      survey: (from) =>
        surveyWithRetry(path, {
          ...from,
          access,
          deadlineMs: Math.min(access.withTunnelTime(from.deadlineMs), settings.deadlineMs),
        }),
      page: ({ address, target }) =>
        (target.startsWith(LOG_ROUTE) ? createLogClient(access) : createStatusClient(access)).get(
          address,
          target,
        ),
      index: ({ version, deadlineMs, last }) =>
        readVersionIndex({ ...settings, last, deadlineMs: access.withTunnelTime(deadlineMs) }, version),
      submit: submitPerformer(settings),
      upload(request, stop) {
        const { role } = request.job;
        if (request.isSilent === true && role === "cancel" && reporter.terminal !== undefined)
          reporter.note(`The deployment has failed. Rolling back ${reporter.terminal.labelOf(where)}.`);
        if (request.isSilent === true)
          return uploadSilently(request, stop).catch((error: unknown) =>
            error instanceof AgentRefused
              ? { succeeded: false, sourceFailed: false, index: null }
              : Promise.reject(error),
          );
        steps.begin(role === "assets" || role === "cancel" ? "interim" : "next");
        return replace.performers.upload(request, stop);
      },
    };
  }

  #createHost(): DeploymentHost {
    const command = this.#command;
    const at = <Value>(
      place: Place,
      work: (context: PlaceSession) => Value | Promise<Value>,
    ): UpdateRoutine<Value> => locally(async () => work(await this.contextOf(place)));
    return {
      notify: (place, notice) => {
        const context = this.#sessionAt(place);
        if (notice.kind === "undo_ended") this.#undone.push({ context, result: notice.result });
        if (notice.kind === "steps_ended") reportSteps(context, notice);
        else if (notice.kind === "failure_judged")
          this.#superseded.release(uploadKeyOf(context.where), notice.continuation);
        else printNotice(context, notice);
      },
      identify: (place, signings) =>
        at(place, ({ trust }) => Promise.all(signings.map((each) => identifySigner(each, trust)))),
      identifyBase: (place, { index, provenance }) =>
        at(place, ({ settings, trust }) =>
          lookUpSigner(trustScopeOf(settings, place.path), index.image, provenance, trust),
        ),
      inheritRecord: (version) => at(this.#origin as Place, (context) => inheritRecord(context, version)),
      signRecord: (place, payload) =>
        recordSettingsOf(this.#sessionAt(place).settings, this.#keys).sign(payload),
      open: (place, { image, sources }, { text }) =>
        at(place, async ({ settings }) => {
          const { openVersion } = await import("../blocks/open-version.ts");
          const opened = await openVersion(
            place.path,
            { ...settings, entryPoints: sources, version: image },
            NO_TRUST,
            { text },
          );
          this.#opened = opened.ok ? opened.value : null; // Otherwise the upload reports the blocks that it cannot read.
          return "" as RootName;
        }),
      findSecrets: (place, stored) => at(place, (context) => findStoredSecrets(context, stored)),
      exclusionsOf: (source) =>
        createExclusionTest(this.#rules.get(source) ?? destinationRulesOf(command.project), precompose),
      compareCommits: (live, own) =>
        locally(async () => {
          const { compareCommits } = await import("../project/git-metadata.ts");
          return command.project ? compareCommits(command.project.directory, live, own) : null;
        }),
      runTest: (timeoutMs) =>
        locally(async () => {
          this.#reporter.terminal?.clearProgress();
          this.#reporter.note("The servers have confirmed the deployment. Running the test.");
          return (await command.runTest?.(timeoutMs)) ?? null;
        }),
      reportTest: (failure) => reportFailedTest(this.#reporter, failure, this.#undone),
      confirm: (place, finding) =>
        at(
          place,
          (context) => command.prompt?.(`${describeFileLoss(context, finding)}. Upload it anyway?`) ?? false,
        ),
    };
  }
}

function reportSteps(
  context: PlaceSession,
  notice: Extract<DeploymentNotice, { kind: "steps_ended" }>,
): void {
  const { ended, build } = notice;
  const { reporter, where, steps, replace, settings } = context;
  if (ended.kind === "untrusted")
    return reporter.error("not_signed", describeUntrusted(context, ended), where);
  if (ended.kind !== "uploaded")
    return reporter.error(
      ...(reporter.terminal === undefined
        ? describeRetainFailure(formatUploadName(where), ended, settings.access.diagnostics)
        : describeUndeployedBuild(
            buildIdOfTree(build),
            reporter.terminal.labelOf(where),
            ended,
            settings.access.diagnostics,
          )),
      where,
    );
  if (ended.step === "interim" || ended.result.outcome.kind !== "made") steps.reveal();
  // A person who reads a job's log needs this ID to find the build in a terminal.
  if (reporter.terminal === undefined && context.command.intent === "deploy")
    reporter.note(
      `note: ${printable(where.path)}: a terminal shows this build as ${shortId(buildIdOfTree(build))}`,
    );
  replace.reportResult(ended.result, null);
  const upload = reporter.uploads?.get(uploadKeyOf(where));
  if (upload !== undefined) recordSteps(upload, notice);
}
