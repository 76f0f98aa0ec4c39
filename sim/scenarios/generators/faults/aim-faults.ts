/**
 * Aims faults at the moments when something happens, because a fault at a random time rarely hits a phase that lasts
 * milliseconds. The faults of one operation share their trigger, so that the second hits the recovery from the first.
 */
import { canOccurInPhase } from "../../script/fault-kinds.ts";
import type { Verb, WhenPhase } from "../../script/script.ts";
import { PHASES } from "../../script/server-phases.ts";
import type { Sequence, Step } from "../generator-context.ts";
import { fault, type FAULTS } from "./fault-table.ts";

/** The phases that any upload causes. */
const UPLOAD_PHASES: readonly WhenPhase[] = [
  "promising",
  "indexing",
  "preparing",
  "fetching",
  "committing",
  "committing",
];
const STARTUP_PHASES: readonly WhenPhase[] = ["down", "recovering", "connecting", "reconciling"];
const OTHER_PHASES: readonly WhenPhase[] = [...STARTUP_PHASES, "serving", "cleaning", "idle"];
/** The number of disk calls that a trigger may skip in each phase. */
const DISK_CALLS: Partial<Record<WhenPhase, number>> = {
  promising: 24,
  indexing: 12,
  preparing: 20,
  fetching: 12,
  committing: 70,
  cleaning: 12,
  removing: 30,
  recovering: 100,
  serving: 4,
  running: 60,
};

/** Returns sequences that all start together with a client's `action`. `phases` are those that the world's features add. */
export function aimFaults(
  step: Step,
  action: Verb["kind"] | undefined,
  kinds: readonly string[],
  phases: readonly WhenPhase[],
): readonly Sequence[] {
  const { server, pick, below, oneIn } = step;
  const usual: readonly WhenPhase[] =
    action === "read" ? ["serving"] : action === undefined ? STARTUP_PHASES : UPLOAD_PHASES;
  const phase = pick(
    ...pick(usual, usual, usual, OTHER_PHASES, ...(phases.length > 0 ? [phases, phases] : [])),
  );
  // A tree cannot be changed by hand during a commit. `features/recovery.ts` aims those faults at its recovery.
  const changesTree = kinds.includes("remove") || kinds.includes("put");
  const isPossible =
    !(phase === "committing" && changesTree) &&
    PHASES.every((each) => each !== phase || kinds.every((kind) => canOccurInPhase(kind, each)));
  const [isTimed, delayMs] = [oneIn(3) || !isPossible, below(pick(1, 30, 100, 1_000))];
  const calls = DISK_CALLS[phase];
  const trigger = `when ${server} ${phase} ${calls === undefined ? (phase === "hooking" ? pick("", "", "nth=2") : "") : pick("", `call=*:${1 + below(calls)}`)}`;
  const [isHeld, gapMs] = [calls !== undefined && oneIn(2), pick(0, 1, 5, 30, 200)];
  const faults = kinds.map((kind, nth) => [nth * gapMs, ...fault(kind as keyof typeof FAULTS, step)]);
  if (isTimed) return faults.map((lines) => [delayMs, ...lines]);
  // A link fault needs traffic, so a hanging disk call holds the server in the phase.
  if (isHeld && faults.flat().some((line) => /^(link|cut|rate|upload) /.test(String(line))))
    faults.push([`hang ${server} * for=1500ms`]);
  const cause = STARTUP_PHASES.includes(phase)
    ? [[`crash ${server} disk=${pick("kept", "weak")}`, 1_000, `start ${server}`]]
    : [];
  return [...faults.map((lines) => triggered(trigger, lines)), ...cause];
}

function triggered(trigger: string, lines: Sequence): Sequence {
  let delayMs = 0;
  return lines.flatMap((line) => {
    if (typeof line === "string") return line === "" ? [] : [`${trigger} +${delayMs}ms ${line}`];
    delayMs += line;
    return [];
  });
}
