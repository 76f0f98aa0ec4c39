/**
 * Which replaced tree the next version of a large image is made of (`storage/spare.ts`).
 *
 *   displaced -> old, or kept and then old -> spare, and trimmed -> taken by a stage -> its rest is deleted
 *
 * All of it rests on the lineage of a path: what this process has learnt at its own commits there. At any doubt the lineage is
 * forgotten. Then its spares are deleted, its other trees are deleted when their time comes, and the next version is linked and read.
 */
import { getEntry } from "../catalog/catalog.ts";
import { rareAt } from "../catalog/rare.ts";
import type { DirectoryConfig } from "../config.ts";
import type { Download } from "../fetch/state.ts";
import type { MonoMs, VPath } from "../ids.ts";
import { disk, type NodeState } from "../node/state.ts";
import { AGE_MAX, NOTHING_INHERITED, type Present, type Spare } from "../storage/descent.ts";
import type { DiskRequest, DiskResult } from "../storage/request.ts";
import type { ChoresWaiting, Lineage, OldTree } from "./state.ts";

/** Paths whose lineage is known; the one that was updated longest ago goes first. Each has a spare, and a byte of memory an entry. */
const LINEAGES_MAX = 1_000;
/** The stage of a superseded download waits so long for the newer download to fetch its index. */
const SUPERSEDED_MS = 5_000;

/** The request of a download, with what its stage can inherit. */
export function withSpare(node: NodeState, download: Download, request: DiskRequest): DiskRequest {
  const { path, promised } = download;
  const { heirs } = node.chores;
  const heir = heirs.get(path);
  if (request.kind === "prepare_stage") {
    if (!isLarge(node, download) || isInDoubt(node, download)) forgetLineage(node, path);
    if (!isLarge(node, download)) return request;
    // A stage that is prepared again is resumed: what was settled in it is not any more.
    const lineage = heir?.stage === promised.stage ? undefined : node.chores.lineages.get(path);
    heirs.set(path, {
      stage: promised.stage,
      inherited: lineage === undefined ? null : "awaited",
      ready: null,
    });
    if (lineage === undefined) return request;
    // A version that comes back is linked from its own tree.
    const spare = request.kept === undefined ? takeSpare(node, path, lineage) : null;
    return { ...request, heritage: { present: presentOf(lineage), spare } };
  }
  if ((request.kind !== "ready_stage" && request.kind !== "commit") || heir?.stage !== promised.stage)
    return request;
  if (request.kind === "commit" && request.isReady === true) return request;
  // It counts once: after a failure, or a check that may have written, the whole tree is read.
  const inherited = isInDoubt(node, download) || heir.inherited === "awaited" ? null : heir.inherited;
  heirs.set(path, { ...heir, inherited: null, ready: null });
  if (inherited === null) forgetLineage(node, path);
  // A check would see a file that another program has changed, and be blamed for it: such a tree is read before.
  const unsettled = request.kind === "ready_stage" ? { settled: NOTHING_INHERITED.settled } : {};
  return { ...request, inherited: { ...(inherited ?? NOTHING_INHERITED), ...unsettled } };
}

function isLarge({ config }: NodeState, { directory, index }: Download): boolean {
  return !directory.appendOnly && (index?.entryCount ?? 0) >= config.limits.spareEntriesMin;
}

/** Something has failed, another tree than the one of the lineage may be at the path, or that one may be damaged. */
function isInDoubt({ catalog, chores, scrub }: NodeState, { path, promised, failures }: Download): boolean {
  const present = getEntry(catalog, path).committed?.image;
  const isSure = !chores.perhapsHere.has(path) && !rareAt(catalog.rare, path).isMissing;
  const isRepair = present === promised.image;
  const isOther = present !== chores.lineages.get(path)?.image;
  return failures > 0 || !isSure || isRepair || isOther || scrub.damaged.has(path);
}

function presentOf({ image, descent }: Lineage): Present {
  return { image, ages: descent.ages };
}

/** The one that would go soonest, or an old tree whose time is just over. Its rest is deleted behind the request that takes it. */
function takeSpare(node: NodeState, path: VPath, lineage: Lineage): Spare | null {
  const taken = lineage.spares.shift();
  if (taken !== undefined) {
    node.chores.oldTrees.push({
      path,
      directory: lineage.directory,
      stage: taken.spare.stage,
      at: node.now.mono,
    });
    return taken.spare;
  }
  const over = node.chores.oldTrees.find(
    (each) => each.path === path && each.at <= node.now.mono && lineage.replaced.has(each.stage),
  );
  return over === undefined ? null : release(lineage, over.stage);
}

function release({ replaced }: Lineage, stage: string): Spare | null {
  const spare = replaced.get(stage) ?? null;
  replaced.delete(stage);
  return spare;
}

/** The disk has answered a download. */
export function heirAnswered({ chores: { heirs } }: NodeState, download: Download, result: DiskResult): void {
  const heir = heirs.get(download.path);
  if (heir?.stage !== download.promised.stage || !result.ok) return;
  const { value } = result;
  if (value.kind === "stage" && heir.inherited === "awaited")
    heirs.set(download.path, { ...heir, inherited: value.inherited ?? null });
  if ((value.kind === "ready" || value.kind === "committed") && value.descent !== undefined)
    heirs.set(download.path, { ...heir, ready: value.descent });
}

/** The image of a download is visible, and the tree before it has the name of its stage. */
export function heirCommitted(node: NodeState, { path, directory, promised }: Download): void {
  const { heirs, lineages } = node.chores;
  const { stage, image } = promised;
  const heir = heirs.get(path);
  heirs.delete(path);
  const descent = heir?.stage === stage ? heir.ready : null;
  if (descent === null) return forgetLineage(node, path);
  const before = lineages.get(path);
  const older = (spare: Spare): Spare => ({ ...spare, behind: spare.behind + 1 });
  const displaced = before === undefined ? [] : [{ stage, behind: 0, stamps: before.descent.stamps }];
  const trees = [...(before?.replaced.values() ?? []), ...displaced].map(older);
  const replaced = new Map(trees.filter(({ behind }) => behind < AGE_MAX).map((each) => [each.stage, each]));
  const spares = (before?.spares ?? []).map((each) => ({ ...each, spare: older(each.spare) }));
  lineages.delete(path);
  lineages.set(path, { image, directory, descent, replaced, spares });
  const [oldest] = lineages.keys();
  if (oldest !== undefined && lineages.size > LINEAGES_MAX) forgetLineage(node, oldest);
}

/**
 * A download ends without a commit. True when its stage stays as a spare: it has taken one, and a newer download is about to begin.
 * The folders that it has moved are those of the present version.
 */
export function heirEnded(node: NodeState, download: Download, isSuperseded: boolean): boolean {
  const { path, promised, phase } = download;
  const heir = node.chores.heirs.get(path);
  node.chores.heirs.delete(path);
  if (phase.kind === "held" && phase.isTouched) forgetLineage(node, path); // a check may have written into shared files
  const lineage = node.chores.lineages.get(path);
  const inherited = heir?.stage === promised.stage && heir.inherited !== "awaited" ? heir.inherited : null;
  if (!isSuperseded || lineage === undefined || inherited === null || inherited.stamps.length === 0)
    return false;
  const spare = { stage: promised.stage, behind: 0, stamps: inherited.stamps };
  lineage.spares.unshift({ spare, until: (node.now.mono + SUPERSEDED_MS) as MonoMs });
  return true;
}

/**
 * The time of an old tree is over. True when it stays as a spare. The spare before it stays for one more such time: where versions
 * come about as often as trees end, two trees may end between two versions, and none between the next two.
 */
export function becomesSpare(node: NodeState, { path, stage }: OldTree): boolean {
  const lineage = node.chores.lineages.get(path);
  if (lineage === undefined || !lineage.replaced.has(stage)) return false;
  const spare = release(lineage, stage);
  const isUseful = spare !== null && 2 * sharedBy(lineage, spare) >= node.config.limits.spareEntriesMin;
  if (isUseful) {
    const last = lineage.spares.at(-1);
    dropSpares(node, path, (each) => each !== last);
    if (last !== undefined) last.until ??= (node.now.mono + node.config.limits.oldTreeGraceMs) as MonoMs;
    lineage.spares.push({ spare, until: null });
  } else dropSpares(node, path, () => true);
  // An older spare has files of this tree, too.
  const place = { path, root: lineage.directory.root };
  for (const { spare: each } of lineage.spares) {
    const request = { kind: "trim_spare", place, spare: each, present: presentOf(lineage) } as const;
    disk(node, { kind: "trim_spare", path, stage: each.stage }, request);
  }
  return isUseful;
}

/** Entries that a tree has of the present version. */
function sharedBy({ descent: { ages } }: Lineage, { behind }: Spare): number {
  let count = 0;
  for (let at = 0; at < ages.length; at++) if ((ages[at] ?? 0) >= behind) count += 1;
  return count;
}

/** A spare that could not be trimmed is deleted; if that fails as well, the operator is told. */
export function spareTrimmed(
  node: NodeState,
  { path, stage }: Extract<ChoresWaiting, { kind: "trim_spare" }>,
  result: DiskResult,
): void {
  const held = node.chores.lineages.get(path)?.spares.find(({ spare }) => spare.stage === stage);
  if (held === undefined) return;
  if (result.ok && result.value.kind === "trimmed")
    held.spare = { ...held.spare, stamps: result.value.stamps };
  else dropSpares(node, path, (each) => each === held);
}

/** Spares that were to stay for a while only. */
export function expireSpares(node: NodeState): void {
  for (const [path, { spares }] of node.chores.lineages)
    if (spares.length > 0) dropSpares(node, path, ({ until }) => until !== null && until <= node.now.mono);
}

function dropSpares(
  { chores, now }: NodeState,
  path: VPath,
  isMeant: (held: Lineage["spares"][number]) => boolean,
): void {
  const lineage = chores.lineages.get(path);
  if (lineage === undefined) return;
  for (const held of lineage.spares.splice(0)) {
    if (!isMeant(held)) lineage.spares.push(held);
    else chores.oldTrees.push({ path, directory: lineage.directory, stage: held.spare.stage, at: now.mono });
  }
}

export function forgetLineage(node: NodeState, path: VPath): void {
  dropSpares(node, path, () => true);
  node.chores.lineages.delete(path);
}

/** Whether these directories had any spares. */
export function forgetLineages(node: NodeState, isMeant: (directory: DirectoryConfig) => boolean): boolean {
  const meant = [...node.chores.lineages].filter(([, { directory }]) => isMeant(directory));
  const hadSpares = meant.some(([, { spares }]) => spares.length > 0);
  for (const [path] of meant) forgetLineage(node, path);
  return hadSpares;
}

/** The stages of the spares of a path. */
export function sparesAt({ chores }: NodeState, path: VPath): readonly string[] {
  return chores.lineages.get(path)?.spares.map(({ spare }) => spare.stage) ?? [];
}

/** Whether a commit at this path may leave files unread. */
export function isInheriting({ chores }: NodeState, path: VPath): boolean {
  return chores.lineages.has(path) || chores.heirs.has(path);
}
