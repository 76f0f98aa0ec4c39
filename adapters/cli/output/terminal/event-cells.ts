/** The cells that describe an event in the tables of `history` and `history --all`. */
import { buildIdOf, type BuildIds } from "../../../../kernel/client/deployment/build-ids.ts";
import type { EventOutcome, JudgedEvent } from "../../../../kernel/client/records/timeline.ts";
import type { ListedEvent } from "../../../client/records/read-log.ts";
import { printable } from "../../../client/report/text-formatting.ts";
import { labelOf, type VersionLabel } from "../../../client/report/version-label.ts";
import type { Cell } from "./fitted-table.ts";

export type HistoryEvent = Pick<
  ListedEvent,
  "action" | "time" | "timestamp" | "image" | "signers" | "annotations"
> &
  JudgedEvent;

const PAST_TENSES: ReadonlyMap<string, string> = new Map([
  ["deploy", "deployed"],
  ["change", "changed"],
  ["rollback", "rolled back"],
  ["retry", "retried"],
  ["delete", "deleted"],
  ["stop", "stopped"],
  ["approve", "approved"],
]);
const OUTCOMES: Readonly<Record<Exclude<EventOutcome, "live">, string>> = {
  hook_failed: "hook failed",
  rejected: "rejected",
  test_failed: "test failed",
  canary_failed: "canary failed",
  undone: "failed",
  cancelled: "cancelled",
  pending: "in progress",
  unknown: "unknown",
};

export function isChange({ action, origin }: HistoryEvent): boolean {
  return action === "deploy" && origin?.parent !== undefined;
}

/** Returns what happened, such as `deployed`, `rejected` or `6 changes: hook failed`. */
export function eventCellOf(event: HistoryEvent, count = 1): Cell {
  const action = count > 1 ? `${count} changes` : isChange(event) ? "change" : event.action;
  if (event.outcome === null || event.outcome === "live") return PAST_TENSES.get(action) ?? printable(action);
  const outcome = OUTCOMES[event.outcome];
  return action === "deploy" ? outcome : [`${printable(action)}: ${outcome}`, outcome];
}

export function labelOfEvent(
  { image, annotations, origin }: HistoryEvent,
  builds: BuildIds,
): VersionLabel | undefined {
  return image === null
    ? annotations
    : labelOf({ image: buildIdOf(builds, image), annotations, ...(origin && { origin }) });
}

export function explainUnknown(events: readonly HistoryEvent[]): readonly string[] {
  return events.some(({ outcome }) => outcome === "unknown")
    ? ["An outcome is unknown if no server remembers whether the version went live."]
    : [];
}
