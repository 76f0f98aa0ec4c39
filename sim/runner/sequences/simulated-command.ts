/** Runs one command of a sequence with the kernel's routines, and maps its result as the command line does. */
import type { DeploymentNotice, UndoResult } from "../../../kernel/client/deployment/outcome.ts";
import type { DeploymentContent } from "../../../kernel/client/deployment/request.ts";
import { runDeployment } from "../../../kernel/client/deployment/run.ts";
import { approveImages, deletePath } from "../../../kernel/client/records/commands.ts";
import { applyChange } from "../../../kernel/client/update/change.ts";
import type { UpdateRoutine } from "../../../kernel/client/update/routine.ts";
import type { UploadJob } from "../../../kernel/client/upload/uploader.ts";
import { okResult } from "../../../kernel/core/base/result.ts";
import { utf8Encode } from "../../../kernel/core/base/text.ts";
import type { ConfirmRequirement } from "../../../kernel/core/model/confirm-requirement.ts";
import type { VPath, ImageId } from "../../../kernel/core/model/ids.ts";
import { annotationsOf } from "../../../kernel/core/model/record.ts";
import { releaseIdOf } from "../../../kernel/core/model/release.ts";
import { needsApproval } from "../../../kernel/core/model/record-reasons.ts";
import { deploymentExitStatusOf } from "../../../kernel/client/outcome/exit-status.ts";
import { recordIndex, recordSurvey } from "../../../kernel/client/deployment/build-ids.ts";
import type { CommandOption } from "../../model/commands/operations.ts";
import type { Files } from "../../model/commands/path-model.ts";
import type { Signer, Invocation, Statement } from "../../model/commands/sequence-driver.ts";
import { type SigningKey, SIGNING_KEYS } from "../../scenarios/script/operator-verbs.ts";
import type { Content, ContentEntry } from "../../world/disk/content/content-types.ts";
import { fileOf } from "../../world/disk/content/generated-trees.ts";
import { MILLISECOND } from "../../world/hosts/timeline.ts";
import { sealedTreeOf } from "../clients/change-process.ts";
import { startUpdateClient } from "../clients/changing-clients.ts";
import { type CommandTools, commandProcess } from "../clients/deploy-process.ts";
import { requestOptionsOf } from "../clients/deployment-host.ts";
import { recordSettingsOf } from "../clients/record-commands.ts";
import { immediately } from "../clients/routine-machine.ts";
import type { UpdateClient } from "../clients/update-process.ts";
import { type SimulatedCluster, secretOf } from "../cluster/cluster-state.ts";
import { CommandFacts } from "./command-facts.ts";
import { CommandReports } from "./command-reports.ts";
import { isMinorAmbiguity } from "../../../kernel/client/deployment/release/ambiguity.ts";
import { sleep } from "../../../kernel/client/update/routine.ts";

const TEST_MS = 700;

export const SEQUENCE_PATHS = { site: "/site/app" as VPath, staging: "/site/staging" as VPath };
const [owner, colleague, approver] = SIGNING_KEYS;
export const SEQUENCE_KEYS: Readonly<Record<Signer, SigningKey>> = { owner, colleague, approver };

const DEADLINE_MS = 120_000;
export const MISSED_DEADLINE_MS = 5_000;
const APPROVAL_MS = 86_400_000;
const WARNING_CODES: Partial<Record<DeploymentNotice["kind"], string>> = {
  retained_files_removed: "assets_deleted",
  restored_as_kept: "not_retained",
  current_unusable: "not_retained",
};

export type CommandSettings = {
  readonly client: string;
  readonly to: readonly string[];
  readonly periodMs: number;
  readonly confirm: ConfirmRequirement | null;
  readonly dryRun?: boolean;
  /** A `command` line has its own path, deadline and clock error, which is in microseconds. */
  readonly path?: VPath;
  readonly deadlineMs?: number;
  readonly skew?: number;
  readonly isOlderClient?: boolean;
  /** The source of `promote`. */
  readonly staging?: VPath | undefined;
  readonly namesTarget?: boolean;
  /** Returns the arguments of `--from` and `--to`, instead of the invocation. */
  namesOf?(idOf: (build: Files) => string): Readonly<Record<"faulty" | "to", string | null>>;
  /** The build that `--from` names. */
  readonly faulty?: Files;
  /** True for a `rollback` that chooses its own target, and that no model of a sequence predicts. */
  readonly isPlainRollback?: boolean;
};
/** `target` is the image that a dry run has chosen. */
export type SimulatedResult = {
  status: number;
  warnings: string[];
  unapproved: readonly string[];
  output: string;
  target?: ImageId;
  statement?: Statement | undefined;
  image?: string | undefined;
  advisedTarget?: string | undefined;
};

/** The result is complete once the client's process has exited. */
export function startCommand(
  cluster: SimulatedCluster,
  invocation: Invocation,
  settings: CommandSettings,
): SimulatedResult {
  const result: SimulatedResult = { status: -1, warnings: [], unapproved: [], output: "" };
  const key = SEQUENCE_KEYS[invocation.signer];
  const { confirm, path = SEQUENCE_PATHS[invocation.path], deadlineMs = DEADLINE_MS, skew = 0 } = settings;
  const line = {
    client: settings.client,
    to: settings.to,
    path,
    content: 0,
    skew,
    deadline: deadlineMs * MILLISECOND,
  };
  const has = (option: CommandOption): boolean => invocation.options.includes(option);
  const isExcluded = (name: string): boolean => has("exclude") && name.endsWith(".map");
  const reports = new CommandReports();
  let nextImage: ImageId | undefined;

  function* run(client: UpdateClient, tools: CommandTools, facts: CommandFacts): UpdateRoutine<number> {
    const { command } = invocation;
    const records = recordSettingsOf(cluster, client, key);
    if (command === "approve")
      return (yield* approveImages(records, invocation.images as ImageId[], APPROVAL_MS)).kind === "stored"
        ? 0
        : 77;
    if (command === "delete") {
      const deletion = yield* deletePath({
        ...records,
        deadlineMs: DEADLINE_MS,
        allowsOlderServers: false,
        confirm: () => immediately(true),
      });
      result.output = deletion.kind;
      if (deletion.kind === "nothing_there") return deletion.deletedAt === null ? 66 : 0;
      return deletion.kind === "stored" && deletion.lagging.length + deletion.refusals.length === 0 ? 0 : 75;
    }
    if (command === "patch") {
      const source = tools.write(contentOfFiles(invocation.files));
      const change = yield* applyChange<never>(
        { ...client.settings, mustConfirm: confirm !== null, redo: 0, oldImage: null },
        {
          prepare: ({ index }) => immediately({ kind: "ready", source: { source, base: index } }),
          beforeRedo() {},
        },
      );
      if (change.kind === "unreadable") return change.error.code === "nothing_there" ? 66 : 75;
      return change.kind === "refused"
        ? 65
        : change.kind === "uploaded" && change.result.outcome.kind === "made"
          ? 0
          : 75;
    }
    const names = settings.namesOf?.((build) => sealedTreeOf(client, contentOfFiles(build)).image) ?? {
      to: invocation.to ?? null,
      faulty: invocation.commit ?? null,
    };
    const from = {
      path: settings.staging ?? SEQUENCE_PATHS.staging,
      cluster: { name: "staging", entryPoints: settings.to },
    };
    const content: DeploymentContent =
      command === "sync"
        ? {
            intent: "deploy",
            uploads: [
              {
                source: tools.write(contentOfFiles(invocation.files, isExcluded)),
                path,
                mode: "replace",
                oldImage: null,
              },
            ],
          }
        : command === "promote"
          ? { intent: command, path, mode: "replace", from, version: null }
          : { intent: command, path, ...names };
    const { periodMs, dryRun = false } = settings;
    const outcome = yield* runDeployment(
      {
        ...requestOptionsOf(settings.to, records.startedAt),
        ...content,
        confirm,
        dryRun,
        deadlineMs: invocation.missesDeadline ? MISSED_DEADLINE_MS : deadlineMs,
        allowEmpty: "allowEmpty" in invocation,
        rollbackOnFailure: has("undo"),
        hasTest: invocation.test !== undefined,
        refusesAmbiguity: invocation.refusesAmbiguity === true,
        ...(command === "sync" && invocation.commit && { record: { meta: { commit: invocation.commit } } }),
        canary: has("canary") ? [{ kind: "count", servers: 1 }] : null,
        expiresMs: has("expires") ? periodMs : null,
        retention: has("retain")
          ? { policy: { patterns: ["assets/**"], periodMs }, dropsRetained: false }
          : null,
      },
      {
        ...tools.host,
        exclusionsOf: () => isExcluded,
        *runTest() {
          yield* sleep(TEST_MS);
          const { test = "passed" } = invocation;
          if (test === "failed") facts.beginUndo();
          return test === "passed" ? null : { kind: test, how: test };
        },
        inheritRecord: ({ annotations }) => immediately(okResult(annotationsOf({ meta: annotations?.meta }))),
        notify(_, notice) {
          reports.notify(notice);
          facts.notify(notice);
          const isMinor = notice.kind === "ambiguous_rollback" && isMinorAmbiguity(notice.ambiguity);
          if (!isMinor && notice.kind !== "failure_judged")
            result.warnings.push(WARNING_CODES[notice.kind] ?? notice.kind);
          if (notice.kind === "steps_ended") result.output += ` ${notice.ended.kind}`;
          if (notice.kind === "undo_ended") recordUndo(result, notice.result);
        },
      },
    );
    if (outcome.kind === "release_planned") result.target = outcome.plan.target.image;
    if (outcome.kind === "refused")
      result.output = outcome.refusal.kind === "guard" ? outcome.refusal.finding.guard : outcome.refusal.kind;
    if (outcome.kind === "refused" && outcome.refusal.kind === "faulty_changed" && outcome.refusal.target)
      result.advisedTarget = releaseIdOf(outcome.refusal.target);
    if (outcome.kind === "not_live" && outcome.holders.length === 0) facts.recalled();
    else if (
      (outcome.kind === "unchanged" || (outcome.kind === "uploaded" && outcome.succeeded)) &&
      confirm === null
    )
      facts.recalled();
    return deploymentExitStatusOf(content.intent, outcome);
  }

  function observe(host: string): CommandFacts {
    // `deploy` lines and the model of a sequence check the retained files, so the invariants need only the client's hosts.
    const unchecked = { build: new Map(), periodMs: null, drops: true, responding: [], warnings: [] };
    cluster.monitor.record({
      kind: "deployment_updated",
      deployment: { ...line, ...unchecked, client: host, startedAt: cluster.model.env.now() },
    });
    const { faulty, isPlainRollback = false } = settings;
    if (settings.isOlderClient === true && invocation.commit === undefined)
      cluster.monitor.record({ kind: "origin_omitted", host, path });
    return new CommandFacts(cluster, {
      host,
      path,
      undoable:
        invocation.command === "sync" && has("undo") ? contentOfFiles(invocation.files, isExcluded) : null,
      faulty: faulty === undefined ? null : contentOfFiles(faulty),
      isPlainRollback,
    });
  }

  startUpdateClient(cluster, line, secretOf(cluster.script, key), (host) => {
    const facts = observe(host);
    return (client) =>
      commandProcess(cluster, client, {
        key,
        confirm,
        isRetry: invocation.command === "retry" || settings.namesTarget === true,
        rewrite(job) {
          ({ nextImage } = job);
          facts.uploading(job);
          return settings.isOlderClient === true ? withoutOrigin(job) : job;
        },
        noticed: (kind) => void result.warnings.push(kind),
        indexed: (index) => recordIndex(reports.builds, index),
        surveyed(servers) {
          recordSurvey(reports.builds, servers);
          facts.surveyed(servers);
        },
        readingLog: () => facts.readingLog(),
        reported(report, isSilent) {
          if (!isSilent) reports.report(report);
          facts.reported(report);
          if (report.type === "rejected" && needsApproval(report.reason))
            result.unapproved = [report.image, nextImage ?? report.image];
          if (report.type === "rejected" || report.type === "aborted") result.output += ` ${report.reason}`;
          if (report.type === "finished") result.output += ` ${report.why}`;
        },
        *routineOf(tools) {
          const status = yield* run(client, tools, facts);
          const told = yield* reports.conclude(status === 0, settings.to);
          result.statement = told === null ? undefined : { ...told, invocation, succeeded: status === 0 };
          result.image = told?.id;
          result.status = status;
          return result.status === 0 ? "made" : "unknown";
        },
      });
  });
  return result;
}

function withoutOrigin(job: UploadJob): UploadJob {
  const { step: _, ...record } = job.record ?? {};
  return { ...job, origin: undefined, ...(job.record && { record }) };
}

function recordUndo(result: SimulatedResult, undo: UndoResult): void {
  result.output += ` ${undo.kind}`;
  if (undo.kind === "undone" ? undo.holders.length > 0 : undo.kind !== "not_live")
    result.warnings.push("not_rolled_back");
  if (undo.kind === "undone" && undo.faults.some(({ kind }) => kind !== "check_rejected"))
    result.warnings.push("restored_unhealthy");
  if (undo.kind === "changed" && undo.target !== null) result.advisedTarget = releaseIdOf(undo.target);
}

export function contentOfFiles(files: Files, isExcluded: (name: string) => boolean = () => false): Content {
  const content = new Map<string, ContentEntry>();
  for (const [name, text] of Object.entries(files).filter(([each]) => !isExcluded(each))) {
    if (name.includes("/")) content.set(name.slice(0, name.indexOf("/")), { kind: "directory" });
    content.set(name, fileOf(utf8Encode(text)));
  }
  return content;
}
