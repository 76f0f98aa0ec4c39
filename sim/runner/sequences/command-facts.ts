/** Translates what a command sees, signs and reports into the facts of `invariants/guarantees/undone.ts`, and marks its undo. */
import type { UploaderReport } from "../../../kernel/boundary/upload-events.ts";
import type { DeploymentNotice, UndoResult } from "../../../kernel/client/deployment/outcome.ts";
import type { SurveyedServer } from "../../../kernel/client/survey/survey.ts";
import type { UploadJob } from "../../../kernel/client/upload/uploader.ts";
import { type Survey, UNDO_ENDINGS } from "../../model/facts.ts";
import { serversWithId } from "../../model/rollouts.ts";
import type { Content } from "../../world/disk/content/generated-trees.ts";
import { recordRollbackPlan } from "../clients/deployment-host.ts";
import type { SimulatedCluster } from "../cluster/cluster-state.ts";
import type { RareEvent } from "../faults/fault-coverage.ts";

export type ObservedCommand = {
  readonly host: string;
  readonly path: string;
  /** The build that the command deploys with `--rollback-on-failure`, and the one that it names in `--from`. */
  readonly undoable: Content | null;
  readonly faulty: Content | null;
  readonly isPlainRollback: boolean;
};

export class CommandFacts {
  readonly #cluster: SimulatedCluster;
  readonly #command: ObservedCommand;
  #survey: Survey;
  #previousSurvey: Survey | null = null;
  /** When the previous task ended. The next survey starts no earlier. */
  #taskEndedAt: number;
  #hasDeployed = false;
  /** The servers that an upload has reported as unreachable since the last survey. */
  #unreachable: readonly string[] = [];
  /** Set from the failure of the build's upload until the result of its undo. */
  #undo: { readonly faultsBefore: number; hasSurveyed: boolean; hasMissedServer: boolean } | null = null;

  constructor(cluster: SimulatedCluster, command: ObservedCommand) {
    this.#cluster = cluster;
    this.#command = command;
    this.#taskEndedAt = cluster.model.env.now();
    this.#survey = { startedAt: this.#taskEndedAt, responding: [], kept: [] };
  }

  surveyed(servers: readonly SurveyedServer[]): void {
    const { model } = this.#cluster;
    const responses = servers.flatMap(({ answered, isConfigured, machine, versions }) => {
      const [holder, clone] = answered && isConfigured !== false ? serversWithId(model, machine ?? "") : [];
      return holder === undefined || clone !== undefined ? [] : { holder, versions: versions ?? [] };
    });
    this.#previousSurvey = this.#survey;
    this.#unreachable = [];
    this.#survey = {
      startedAt: this.#taskEndedAt,
      responding: responses.map(({ holder }) => holder),
      kept: responses.flatMap(({ holder, versions }) =>
        versions.map(({ image, timestamp }) => ({ image, timestamp, holder })),
      ),
    };
    this.#taskEndedAt = model.env.now();
    if (this.#undo === null) return;
    this.#undo.hasSurveyed = true;
    this.#undo.hasMissedServer ||= servers.some(({ answered }) => !answered);
  }

  /** The client takes no version from the survey that precedes the log, so it still decides from the one before. */
  readingLog(): void {
    this.#survey = this.#previousSurvey ?? this.#survey;
  }

  uploading({ role, known, signedAt }: UploadJob): void {
    const { host, path, undoable: build } = this.#command;
    if (this.#undo === null) this.#hasDeployed = role === undefined || role === "deploy";
    else if (role === "cancel" && known !== undefined && signedAt !== undefined && build !== null) {
      const cancellation = { image: known, timestamp: signedAt };
      this.#markOnce("undo_signed");
      this.#cluster.monitor.record({
        kind: "undo_signed",
        host,
        path,
        build,
        cancellation,
        survey: this.#survey,
      });
    }
  }

  reported(report: UploaderReport): void {
    if (report.type === "unguarded" && report.isUnconditional) this.#recordWarning("unconditional");
    if (report.type !== "finished") return;
    const { model } = this.#cluster;
    this.#taskEndedAt = model.env.now();
    this.#unreachable = (report.missing ?? []).flatMap(({ cause, machine }) =>
      cause === "unreachable" ? serversWithId(model, machine ?? "") : [],
    );
    if (report.ok || !this.#hasDeployed || this.#command.undoable === null || this.#undo !== null) return;
    this.beginUndo();
  }

  #recordWarning(warning: string): void {
    const deployment = this.#cluster.model.deployments.get(this.#command.host);
    if (deployment === undefined) return;
    const warnings = [...deployment.warnings, warning];
    this.#cluster.monitor.record({ kind: "deployment_updated", deployment: { ...deployment, warnings } });
  }

  beginUndo(): void {
    const faultsBefore = this.#cluster.coverage.injected();
    this.#undo = { faultsBefore, hasSurveyed: false, hasMissedServer: false };
    this.#setUndoing(true);
  }

  notify(notice: DeploymentNotice): void {
    const { host, path, faulty: build, isPlainRollback } = this.#command;
    if (notice.kind === "failure_judged") {
      // The undo starts only now, if at all.
      this.#undo = null;
      this.#setUndoing(false);
      if (notice.continuation === null && this.#hasDeployed && this.#command.undoable !== null)
        this.beginUndo();
    }
    if (notice.kind === "undo_ended") this.#endUndo(notice.result);
    if (notice.kind !== "releasing") return;
    const { from, target } = notice.plan;
    if (isPlainRollback) recordRollbackPlan(this.#cluster, host, path, notice.plan);
    else if (build !== null)
      this.#cluster.monitor.record({
        kind: "recall_planned",
        host,
        path,
        build,
        from,
        target: target.image,
        survey: this.#survey,
      });
  }

  /** Call this when `rollback --from` has succeeded, and its `confirm` requires every responding server. */
  recalled(): void {
    const { host, path, faulty: build } = this.#command;
    const [survey, unreachable] = [this.#survey, this.#unreachable];
    if (build !== null)
      this.#cluster.monitor.record({ kind: "recall_succeeded", host, path, build, survey, unreachable });
  }

  #endUndo(result: UndoResult): void {
    const [{ host, path, undoable: build }, { coverage, monitor }] = [this.#command, this.#cluster];
    const undo = this.#undo;
    this.#undo = null;
    this.#setUndoing(false);
    if (undo?.hasSurveyed !== true || build === null) return;
    this.#markOnce("undo_ran");
    if (undo.hasMissedServer || coverage.injected() > undo.faultsBefore) this.#markOnce("undo_met_fault");
    const hasHolders = result.kind === "undone" && result.holders.length > 0;
    const ending = UNDO_ENDINGS.find((each) => each === result.kind && !hasHolders) ?? "other";
    monitor.record({ kind: "undo_ended", host, path, build, ending, survey: this.#survey });
  }

  #setUndoing(isUndoing: boolean): void {
    const { undoing, nodes, triggers } = this.#cluster;
    undoing[isUndoing ? "add" : "delete"](this.#command.host);
    for (const name of nodes.keys()) triggers.changed(name);
  }

  /** A hunt adds up the marks of its runs, so these count seeds. */
  #markOnce(mark: RareEvent): void {
    const { coverage } = this.#cluster;
    if (!(mark in coverage.rareEvents())) coverage.countRareEvent(mark);
  }
}
