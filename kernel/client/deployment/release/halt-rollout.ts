/**
 * Halts a path's first rollout, which has no version to return to.
 *
 *   publish a `stop` record -> the servers treat the rollout as failed -> wait until none of them is downloading the version
 *
 * The result is that of a failed first canary: the servers that have activated the version keep it, as an unverified one.
 * A deletion would remove it there too, but a deploy key often has no right to delete, and `release retry` could not follow.
 */
import type { ImageId } from "../../../core/model/ids.ts";
import { annotationsOf, RECORD_KINDS } from "../../../core/model/record.ts";
import { type PathServers, publishRecords } from "../../records/commands.ts";
import { mergeReleaseHistories, servedImageOf } from "../../survey/release-history.ts";
import type { SurveyedServer } from "../../survey/state.ts";
import { currentTime, sleep, type UpdateRoutine } from "../../update/routine.ts";
import { observePath } from "../observe.ts";
import { type DeploymentOutcome, type HaltedOutcome, type Place, refuse } from "../outcome.ts";
import type { DeploymentRun } from "../request.ts";
import { isConfirmed } from "./plan-rollback.ts";
import type { HaltPlan, ReleaseRequest } from "./planned-release.ts";

/** A server aborts at once unless it is committing, so one that takes longer is too old to know the record. */
const ABORT_WAIT_MS = 10_000;
const POLL_MS = 100;
const POLL_MS_MAX = 1_000;

export function* haltRollout(
  run: DeploymentRun,
  request: ReleaseRequest,
  place: Place,
  { history, version: { image, timestamp } }: HaltPlan,
): UpdateRoutine<DeploymentOutcome> {
  // An older server would store the record and continue, and then take a finished rollout for halted after its upgrade.
  const ignoresRecord = (server: SurveyedServer): boolean =>
    server.rules?.mayHalt !== true && server.holdings.some(({ hold }) => (hold?.waitsFor.length ?? 0) > 0);
  if (history.responding.some(ignoresRecord) || !history.responding.some(({ rules }) => rules?.mayHalt))
    return refuse(place, { kind: "halt_unsupported", image });
  if (request.dryRun === true) return haltedOutcomeOf(history, image);

  const settings = {
    path: place.path,
    annotations: annotationsOf(request.record ?? {}),
    sign: (payload: Uint8Array) => run.host.signRecord(place, payload),
  };
  const issued = Math.max(timestamp, Math.floor(request.startedAt));
  const stored = yield* publishRecords(settings, history, [
    { kind: RECORD_KINDS.stop, time: timestamp, image, issued },
  ]);
  if (stored.kind !== "stored") return refuse(place, { kind: "halt_rejected", failure: stored });

  const deadline = Math.min(run.deadline, (yield* currentTime()) + ABORT_WAIT_MS);
  for (let pollMs = POLL_MS; ; pollMs = Math.min(2 * pollMs, POLL_MS_MAX)) {
    const view = yield* observePath(run, place);
    const { versions, arriving } = mergeReleaseHistories(view.responding);
    const result = haltedOutcomeOf(view, image);
    const isEverywhere = result.holders.length === view.responding.length && view.silent.length === 0;
    if (view.responding.length > 0 && arriving?.image !== image) {
      // If every server is a canary, as a single server is, the version can be everywhere before it has passed.
      const live = versions.find((each) => each.image === image && each.isPresent);
      if (live === undefined ? isEverywhere : !live.isUnverified)
        return refuse(place, { kind: "halt_too_late", image });
      // `release stop` only asks that the version spreads no further, but `--from` that it is not live.
      const others = view.responding.length - result.holders.length;
      return request.intent === "stop" || isConfirmed(request, others, view)
        ? result
        : refuse(place, { kind: "halt_incomplete", halted: result });
    }
    if ((yield* currentTime()) >= deadline)
      return view.responding.length === 0
        ? refuse(place, { kind: "halt_rejected", failure: { kind: "unreachable", servers: view.servers } })
        : refuse(place, { kind: "halt_unsupported", image });
    yield* sleep(pollMs);
  }
}

function haltedOutcomeOf({ responding, silent }: PathServers, image: ImageId): HaltedOutcome {
  const holders = responding.filter((server) => servedImageOf(server) === image);
  return { kind: "halted", image, holders, silent };
}
