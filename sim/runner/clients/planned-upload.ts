/**
 * A client process that surveys the cluster before it uploads, as `sync --canary` and `rollback` do. Its plan can then
 * depend only on the responses that reached it over the simulated network.
 */
import type { Effect } from "../../../kernel/boundary/effect.ts";
import { ROLLOUT_SURVEY_TIMEOUT_MS } from "../../../kernel/client/survey/release-plan.ts";
import * as survey from "../../../kernel/client/survey/survey.ts";
import type { Now, OpId, VPath } from "../../../kernel/core/model/ids.ts";
import type { UploadVerb } from "../../scenarios/script/script.ts";
import type { Process } from "../../world/hosts/host-types.ts";

/** Separates the survey's operations from the uploader's, because a response may arrive after the survey has ended. */
const SURVEY_OP_OFFSET = 1_000_000_000;

/** @param startUploader returns the process that takes over, or null if the command fails without an upload */
export function surveyFirst(
  { path, to }: UploadVerb,
  startedAt: Now,
  startUploader: (servers: readonly survey.SurveyedServer[], now: Now) => Process | null,
): Pick<Process, "machine" | "inspect"> {
  const config = {
    path: path as VPath,
    entryPoints: to,
    deadlineMs: ROLLOUT_SURVEY_TIMEOUT_MS,
    history: true,
  };
  const state = survey.createSurvey(config, startedAt);
  let uploader: Process | null = null;

  function handOver(now: Now): readonly Effect[] {
    uploader = startUploader(survey.surveyResults(state), now);
    return uploader?.machine.step({ kind: "wake" }, now) ?? [{ kind: "stopped" }];
  }

  return {
    inspect: () => uploader?.inspect?.() ?? state,
    machine: {
      wakeAt: () => uploader?.machine.wakeAt() ?? survey.wakeAt(state),
      step(event, now) {
        const isResponse = "op" in event && event.op >= SURVEY_OP_OFFSET;
        if (uploader !== null) return isResponse ? [] : uploader.machine.step(event, now);
        if (event.kind === "stop") return [{ kind: "stopped" }];
        const own = isResponse ? { ...event, op: (event.op - SURVEY_OP_OFFSET) as OpId } : event;
        return survey.step(state, own, now).flatMap((effect) => {
          if (effect.kind === "stopped") return handOver(now);
          return "op" in effect ? { ...effect, op: (effect.op + SURVEY_OP_OFFSET) as OpId } : effect;
        });
      },
    },
  };
}
