/** Collects what a simulated command has seen, and derives what the concise format would tell its user. */
import type { UploaderReport } from "../../../kernel/boundary/upload-events.ts";
import { buildIdOfTree, type BuildIds, recordSurvey } from "../../../kernel/client/deployment/build-ids.ts";
import { buildHistory, findRelease } from "../../../kernel/client/deployment/history.ts";
import type { DeploymentNotice } from "../../../kernel/client/deployment/outcome.ts";
import { deriveBuildOutcome } from "../../../kernel/client/outcome/derive-outcome.ts";
import { isSameServer } from "../../../kernel/client/outcome/server-identity.ts";
import { surveyFailures } from "../../../kernel/client/outcome/survey-failures.ts";
import {
  asContinuedReport,
  createUploadRecord,
  recordReport,
  recordSteps,
  type UploadRecord,
} from "../../../kernel/client/outcome/upload-record.ts";
import { mergeReleaseHistories } from "../../../kernel/client/survey/release-history.ts";
import type { SurveyedServer } from "../../../kernel/client/survey/survey.ts";
import { runTask, type UpdateRoutine } from "../../../kernel/client/update/routine.ts";
import { releaseIdOf } from "../../../kernel/core/model/release.ts";
import type { Statement } from "../../model/commands/sequence-driver.ts";

const HISTORY_DEADLINE_MS = 5_000;

export class CommandReports {
  readonly builds: BuildIds = new Map();
  #upload: UploadRecord | null = null;
  #undeployed: string | null = null;

  report(report: UploaderReport): void {
    if (!("cluster" in report && "image" in report)) return;
    if (this.#upload?.image !== report.image) this.#upload = createUploadRecord(report);
    recordReport(this.#upload, report);
  }

  notify(notice: DeploymentNotice): void {
    if (notice.kind === "failure_judged" && notice.continuation !== null && this.#upload?.finished)
      this.report(asContinuedReport(this.#upload.finished, notice.continuation));
    if (notice.kind !== "steps_ended") return;
    if (notice.ended.kind !== "uploaded") this.#undeployed = buildIdOfTree(notice.build);
    else if (this.#upload !== null) recordSteps(this.#upload, notice);
  }

  /** Returns null if the command has named no version. */
  *conclude(
    succeeded: boolean,
    entryPoints: readonly string[],
  ): UpdateRoutine<Pick<Statement, "id" | "mayGoLive" | "live" | "unlisted"> | null> {
    const upload = this.#upload;
    if (this.#undeployed !== null)
      return { id: this.#undeployed, mayGoLive: false, live: new Map(), unlisted: [] };
    // A command that succeeds prints nothing about an upload that has lost a race.
    if (upload === null || (succeeded && upload.finished?.ok !== true)) return null;
    if (!succeeded) yield* surveyFailures([upload], [{ name: upload.cluster, entryPoints }]);
    recordSurvey(this.builds, upload.survey);
    const outcome = deriveBuildOutcome(upload, this.builds);
    // This survey stands for a later `ciruela history`, so the outcome must not depend on it.
    const servers = yield* runTask("survey", { entryPoints, deadlineMs: HISTORY_DEADLINE_MS });
    const live = new Map(
      outcome.live.map(({ server, image }) => [
        servers.find((each) => isSameServer(each, server))?.hostname ?? "an unknown server",
        image,
      ]),
    );
    const unlisted = [...new Set(live.values())].flatMap((id) =>
      id === null || isListed(servers, id) ? [] : id,
    );
    return { id: outcome.image, mayGoLive: !succeeded && outcome.mayGoLive, live, unlisted };
  }
}

function isListed(servers: readonly SurveyedServer[], id: string): boolean {
  const releases = mergeReleaseHistories(servers.filter(({ answered }) => answered));
  const history = buildHistory(servers, releases, [], false);
  const found = "kind" in history ? history : findRelease(history, id);
  return !("kind" in found) && releaseIdOf(found) === id;
}
