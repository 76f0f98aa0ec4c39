/** Checks a disk against the guarantees in `docs/guarantees.md` that apply to a single server and a single path. */
import { readdirSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { SENTINEL_CONTENT, type ScenarioImageIds, type CrashFixture } from "./scenarios/fixture.ts";
import { ABSENT_PATH, type DiskInspection, type PathInspection } from "./disk-inspection.ts";
import type { CrashScenario } from "./scenarios/definitions.ts";

/** The disk state right after a scenario, after one restart and after a second restart, plus the client's reports. */
export type CrashObservations = {
  readonly before: DiskInspection;
  readonly after: DiskInspection;
  readonly again: DiskInspection;
  readonly reports: readonly string[];
};

/** Returns a description of each violated guarantee, or an empty list if all hold. */
export function findViolations(
  { images }: CrashFixture,
  scenario: CrashScenario,
  observations: CrashObservations,
): readonly string[] {
  const { before, after, again, reports } = observations;
  const out = [...before.wrong, ...after.wrong, ...again.wrong];
  const first = before.paths[scenario.path] ?? ABSENT_PATH;
  const last = after.paths[scenario.path] ?? ABSENT_PATH;
  for (const [when, snapshot] of [
    ["before", first],
    ["after", last],
  ] as const) {
    const { tree, state, promised } = snapshot;
    if (![null, images.old, images.young].includes(tree))
      out.push(`${when}: the tree is not an uploaded image`);
    if (tree !== null && state !== tree && promised !== tree)
      out.push(`${when}: the tree does not match the pending upload`);
  }
  const unrelated = [before, after].map((snapshot) => snapshot.paths["/site/beside"]);
  if (unrelated.some((each) => each?.tree !== images.beside || each.state !== images.beside))
    out.push("an unrelated image has changed");
  out.push(
    ...findLostAcknowledgements(images, last, reports),
    ...findUnfinishedRecovery(images, scenario, last),
  );
  if (scenario.name !== "upload" && !isRemoval(scenario) && (first.tree === null || last.tree === null))
    out.push("the image has disappeared");
  if (isRemoval(scenario)) out.push(...findRemovalViolations(images.old, first, last));
  if (last.tree !== null && last.state !== last.tree) out.push("the state file does not match the tree");
  if (last.tree === null && last.state !== null) out.push("a state file has no tree");
  if (isLower(last.floor, first.floor) || isLower(last.published, first.published))
    out.push("a floor has decreased");
  // The only temporary entry allowed to remain is the stage of a pending upload.
  const stage = last.promised === null ? null : `.tmp.${scenario.path.slice("/site/".length)}.`;
  const unexpected = after.left.filter((name) => stage === null || !name.startsWith(stage));
  if (unexpected.length > 0 || after.left.length > 1) out.push(`left over: ${after.left.join(" ")}`);
  if (JSON.stringify(after) !== JSON.stringify(again)) out.push("a second restart changes the disk");
  return out;
}

/** Checks that the disk alone backs every acceptance and receipt that the client received. */
export function findLostAcknowledgements(
  { young: newImage }: ScenarioImageIds,
  last: PathInspection,
  reports: readonly string[],
): readonly string[] {
  const out: string[] = [];
  if (reports.includes("accepted") && ![last.state, last.promised].includes(newImage))
    out.push("acceptance lost");
  if (reports.includes("received") && (last.tree !== newImage || last.state !== newImage))
    out.push("receipt lost");
  if (reports.includes("received") && last.published?.[1] !== newImage)
    out.push("a receipt was sent, but no floor records it");
  return out;
}

/** Checks that start-up completed any interrupted upload that needed no further data. */
function findUnfinishedRecovery(
  { young: newImage }: ScenarioImageIds,
  { name }: CrashScenario,
  last: PathInspection,
): readonly string[] {
  if (name === "start_upload" && last.tree !== newImage) return ["a complete image was not committed"];
  if (name === "start_replace" && last.state !== newImage)
    return ["an interrupted replace was not completed"];
  return [];
}

/** Returns true if the scenario has completed: the path has the expected image, and nothing is pending or left over. */
export function isScenarioComplete(
  { old, young: newImage }: ScenarioImageIds,
  scenario: CrashScenario,
  { paths, left }: DiskInspection,
): boolean {
  const { state, promised, tree } = paths[scenario.path] ?? ABSENT_PATH;
  const wanted = isRemoval(scenario)
    ? null
    : scenario.name === "start" || scenario.name === "start_old"
      ? old
      : newImage;
  return state === wanted && tree === wanted && promised === null && left.length === 0;
}

function findRemovalViolations(old: string, first: PathInspection, last: PathInspection): readonly string[] {
  if (first.floor !== null && (last.tree !== null || last.state !== null))
    return ["an interrupted removal was not completed"];
  return last.tree === null && last.floor?.[1] !== old ? ["an image was removed without a tombstone"] : [];
}

function isRemoval({ name }: CrashScenario): boolean {
  return name === "removal" || name === "start_removal";
}

function isLower(last: PathInspection["floor"], first: PathInspection["floor"]): boolean {
  return first !== null && (last === null || last[0] < first[0]);
}

/** Checks that nothing outside the server's own directories was created or modified. */
export function findOutsideChanges(root: string): readonly string[] {
  const names = readdirSync(root).filter((name) => name !== "lost+found" && name !== "versions");
  const out =
    names.toSorted().join(" ") === "canary db site" ? [] : [`unexpected entries: ${names.join(" ")}`];
  return readFileSync(join(root, "canary/file"), "utf8") === SENTINEL_CONTENT
    ? out
    : [...out, "the canary has changed"];
}
