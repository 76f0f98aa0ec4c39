/**
 * Domain events: notifies the server's modules when an image is committed, aborted, superseded, removed or re-signed,
 * or a directory is dropped.
 *
 * `HEARS` lists the handlers of each event. They run synchronously, and their order matters. To make a module react to
 * an event, add its handler to that table.
 */
import { unreachable } from "../assert.ts";
import {
  abortPromise,
  commitPromise,
  forgetKey,
  getEntry,
  putCommitted,
  putPromise,
  removeCommitted,
  setWork,
} from "../catalog/catalog.ts";
import { isPast, isRemoved } from "../catalog/offer.ts";
import { putRare, rareAt } from "../catalog/rare.ts";
import { type Rank, takesBack, type Version } from "../catalog/version.ts";
import { cleanUp } from "../chores/cleaning.ts";
import { endGrace, keepOldTree } from "../chores/old-trees.ts";
import { forgetLineage, forgetLineages, heirCommitted, heirEnded } from "../chores/spares.ts";
import { indexStored, indexUnused, leaveIndexes, perhapsHere } from "../chores/state.ts";
import type { DirectoryConfig } from "../config.ts";
import { avoid, forgetAvoided } from "../downloads/avoided.ts";
import { endDownload, shareLines } from "../downloads/state.ts";
import { endFollowing } from "../downloads/following.ts";
import { commitOf, type Download, placeOf } from "../fetch/state.ts";
import { sendWave } from "../gossip/rounds.ts";
import { forgetDeleted, tellDeleted } from "../gossip/state.ts";
import {
  dropVersions,
  forgetVersions,
  keepAfterCheck,
  keepReplaced,
  keepUnreleased,
} from "../history/history.ts";
import { isKept } from "../history/state.ts";
import { CANARY_FAILED, canaryGivenUp, canaryOf } from "../canary/plans.ts";
import { CHECK_FAILED, CHECK_REFUSED } from "../hook-report.ts";
import { afterAgain, afterDue, endCheck, forgetHooks, forgetReport, isOwing } from "../hooks/owed.ts";
import { completeOf } from "../hooks/telling.ts";
import { tellTrouble } from "../hooks/trouble.ts";
import { keyOf, parentOf, type VPath } from "../ids.ts";
import { cacheIndex } from "../index/cache.ts";
import { problem } from "../problems/state.ts";
import { directoryMended, keyForgotten, missingOver, startMended } from "../problems/texts.ts";
import { sendReceipts, tellAborted } from "../receipts/receipts.ts";
import { forgetBasesOf, forgetContained } from "../reconcile/state.ts";
import { isListed, type Removal, rulesChanged } from "../retention/state.ts";
import { scrubFirst, scrubForget } from "../scrub/state.ts";
import { forgetLack } from "../standstill/paths.ts";
import { refreshMounts } from "../problems/mounts.ts";
import { type NodeState, trace } from "./state.ts";

export type Fact =
  /** A download was committed, and its image is now live. */
  | { readonly kind: "committed"; readonly download: Download }
  | { readonly kind: "given_up"; readonly download: Download; readonly reason: string }
  /** A newer version superseded a running download. */
  | { readonly kind: "superseded"; readonly download: Download; readonly by: Rank }
  | { readonly kind: "removed"; readonly removal: Removal }
  /** A stored image, or an image being downloaded, received additional signatures. */
  | {
      readonly kind: "resigned";
      readonly path: VPath;
      readonly version: Version;
      readonly at: "committed" | "pending";
    }
  /** A directory is no longer served. */
  | { readonly kind: "directory_gone"; readonly directory: DirectoryConfig };

type Of<Kind extends Fact["kind"]> = Extract<Fact, { kind: Kind }>;
type Hears<Kind extends Fact["kind"]> = (node: NodeState, fact: Of<Kind>) => void;

const HEARS: { readonly [Kind in Fact["kind"]]: readonly Hears<Kind>[] } = {
  committed: [
    overtaken,
    history,
    hooks,
    downloads,
    catalog,
    missing,
    problems,
    serving,
    chores,
    log,
    receipts,
    gossip,
  ],
  given_up: [hooks, history, downloads, catalog, missing, chores, gossip, log, receipts],
  superseded: [hooks, history, downloads, log, problems, chores, receipts],
  removed: [hooks, history, catalog, problems, chores, gossip, reconcile, log],
  resigned: [catalog, hooksAgain, problems],
  directory_gone: [hooks, history, chores, downloads, catalog, reconcile, retention, problems, gossip],
};

export function happened<Kind extends Fact["kind"]>(node: NodeState, fact: Of<Kind>): void {
  for (const hears of HEARS[fact.kind]) hears(node, fact);
}

/** Notifies clients that are still waiting for the replaced version that the remaining servers will not receive it. */
function overtaken(node: NodeState, { download: { path, pending: promised } }: Of<"committed">): void {
  const { committed } = getEntry(node.catalog, path);
  if (committed !== null && committed.image !== promised.image)
    tellAborted(node, path, committed.image, whyReplaced(node, path, committed, promised));
}

function hooks(
  node: NodeState,
  fact: Of<"committed" | "given_up" | "superseded" | "removed" | "directory_gone">,
): void {
  if (fact.kind === "directory_gone") return forgetHooks(node, fact.directory.key);
  if (fact.kind === "removed") return forgetReport(node, fact.removal);
  if (fact.kind === "committed") return afterDue(node, fact.download);
  endCheck(node, fact.download);
  if (fact.kind === "given_up") canaryGivenUp(node, fact.download.path, fact.download.pending);
}

function hooksAgain(node: NodeState, { path, version, at }: Of<"resigned">): void {
  if (at === "committed") afterAgain(node, path, version);
}

function downloads(
  node: NodeState,
  fact: Of<"committed" | "given_up" | "superseded" | "directory_gone">,
): void {
  if (fact.kind === "directory_gone") {
    const isOfKey = (path: VPath): boolean => keyOf(path) === fact.directory.key;
    for (const download of node.downloads.running.values())
      if (isOfKey(download.path)) dropDownload(node, download);
    return forgetAvoided(node.downloads, isOfKey);
  }
  const { download, kind } = fact;
  endDownload(node.downloads, download);
  if (kind === "committed") shareLines(node.downloads, node.now);
  else setWork(node.catalog, download.path, "none");
  endFollowing(node, download, kind === "committed");
  if (kind === "given_up") avoid(node.downloads, download, fact.reason, node.now);
}

/** Reason code for uploads to a path that is not configured. */
const GONE = "no_config";

function dropDownload(node: NodeState, download: Download): void {
  const { path, pending: promised } = download;
  endDownload(node.downloads, download);
  heirEnded(node, download, false);
  endFollowing(node, download, false);
  problem(node, `download ${path}`, null);
  // Keep the stage if a commit is running or has failed. It may have stopped at any step, which the next recovery will
  // sort out.
  const request = { kind: "abort", place: placeOf(download), stage: promised.stage } as const;
  if (commitOf(download) === null) cleanUp(node, "abort", request);
  trace(node, "download_aborted", { path, image: promised.image, reason: GONE });
  tellAborted(node, path, promised.image, GONE);
}

/**
 * Updates the retained versions. Must run before the hook and catalog handlers, which discard the replaced version's
 * details.
 */
function history(
  node: NodeState,
  fact: Of<"committed" | "given_up" | "superseded" | "removed" | "directory_gone">,
): void {
  switch (fact.kind) {
    case "committed":
      return keepReplaced(node, fact.download);
    case "given_up":
      // These failures may be temporary. Retain the complete tree, so that it can be released again without its
      // uploader.
      if (fact.reason === CANARY_FAILED) keepUnreleased(node, fact.download);
      if (fact.reason === CHECK_REFUSED || fact.reason === CHECK_FAILED) keepAfterCheck(node, fact.download);
      return;
    case "superseded":
      if (takesBack(fact.by, fact.download.pending)) keepUnreleased(node, fact.download);
      return;
    case "removed":
      return dropVersions(node, fact.removal.path, () => true);
    case "directory_gone":
      return forgetVersions(node, fact.directory.key);
    default:
      return unreachable(fact);
  }
}

function catalog(
  node: NodeState,
  fact: Of<"committed" | "given_up" | "removed" | "resigned" | "directory_gone">,
): void {
  switch (fact.kind) {
    case "committed":
      commitPromise(node.catalog, fact.download.path, fact.download.pending.stage);
      return;
    case "given_up":
      abortPromise(node.catalog, fact.download.path, fact.download.pending.stage);
      return;
    case "removed": {
      const { path, version } = fact.removal;
      removeCommitted(node.catalog, path, version);
      return putRare(node.catalog.sparse, path, {
        floor: { timestamp: version.timestamp, image: version.image },
      });
    }
    case "resigned": {
      const { path, version, at } = fact;
      const { committed, pending: promised } = getEntry(node.catalog, path);
      if (at === "committed" && committed?.image === version.image) putCommitted(node.catalog, path, version);
      if (at === "committed" || promised?.image !== version.image) return;
      putPromise(node.catalog, path, { ...promised, ...version });
      const download = node.downloads.running.get(path);
      if (download !== undefined) download.pending = { ...download.pending, ...version };
      return;
    }
    case "directory_gone":
      if (forgetKey(node.catalog, fact.directory.key)) leaveIndexes(node.gc, fact.directory);
      return;
    default:
      return unreachable(fact);
  }
}

/**
 * Updates an image that was missing from the disk at startup. Either it was restored, or its download was aborted. In
 * that case it is removed from the catalog, because its entry would block the versions that peers have.
 */
function missing(node: NodeState, { kind, download: { path } }: Of<"committed" | "given_up">): void {
  if (kind === "committed") missingOver(node, path);
  else forgetMissing(node, path);
}

export function forgetMissing(node: NodeState, path: VPath): void {
  const { committed } = getEntry(node.catalog, path);
  if (!missingOver(node, path) || committed === null) return;
  removeCommitted(node.catalog, path, committed);
  putRare(node.catalog.sparse, path, { published: null });
}

function problems(
  node: NodeState,
  fact: Of<"committed" | "superseded" | "removed" | "resigned" | "directory_gone">,
): void {
  switch (fact.kind) {
    case "superseded":
      return problem(node, `download ${fact.download.path}`, null);
    case "resigned": {
      const { path, version, at } = fact;
      const rare = rareAt(node.catalog.sparse, path);
      const isBack = isRemoved(rare, version, () => isListed(node.retention, path));
      if (at === "committed" && !isBack && !isPast(rare, version)) startMended(node, path);
      if (at === "committed") tellTrouble(node, path);
      return;
    }
    case "directory_gone":
      for (const path of node.stalls.paths.keys())
        if (keyOf(path) === fact.directory.key) forgetLack(node, path);
      keyForgotten(node, fact.directory.key);
      return directoryMended(node, fact.directory.root);
    case "committed":
    case "removed": {
      const { path, directory } = fact.kind === "committed" ? fact.download : fact.removal;
      // Scrub again if damage was suspected during the commit, because a commit that recycles a tree does not verify
      // every file.
      if (node.scrub.damaged.has(path) && node.gc.lineages.has(path)) scrubFirst(node.scrub, [path]);
      scrubForget(node.scrub, path);
      forgetLack(node, path);
      problem(node, `damage of ${path}`, null);
      problem(node, `download ${path}`, null);
      startMended(node, path);
      tellTrouble(node, path);
      if (fact.kind === "committed") directoryMended(node, directory.root);
      return;
    }
    default:
      return unreachable(fact);
  }
}

function serving(node: NodeState, { download: { index } }: Of<"committed">): void {
  if (index !== null) cacheIndex(node.serving.indexes, index);
}

function chores(
  node: NodeState,
  fact: Of<"committed" | "given_up" | "superseded" | "removed" | "directory_gone">,
): void {
  if (fact.kind === "removed") {
    forgetLineage(node, fact.removal.path);
    return indexUnused(node.gc);
  }
  if (fact.kind === "directory_gone") {
    forgetLineages(node, ({ key }) => key === fact.directory.key);
    // Delete the old trees now, because the directory cannot be scanned again until they are gone.
    endGrace(node, ({ path }) => keyOf(path) === fact.directory.key);
    return;
  }
  const { path, directory, pending: promised, index } = fact.download;
  const { stage } = promised;
  if (index !== null) indexStored(node.gc, index);
  const isUnsure =
    fact.kind !== "committed" && commitOf(fact.download) === "failed" && fact.download.mayBePublished;
  perhapsHere(node.gc, path, isUnsure ? promised.image : null, fact.kind === "committed");
  refreshMounts(node, path);
  const isStaying = isKept(node.history, path, stage);
  if (fact.kind === "committed") heirCommitted(node, fact.download);
  else if (heirEnded(node, fact.download, fact.kind === "superseded" && !isStaying)) return;
  const place = placeOf(fact.download);
  const kept = isStaying ? ({ isKept: true } as const) : {};
  if (fact.kind === "given_up") return cleanUp(node, "abort", { kind: "abort", place, stage, ...kept });
  if (isStaying) return;
  if (fact.kind === "committed") keepOldTree(node, { path, directory, stage });
  else cleanUp(node, "superseded", { kind: "delete_old", place, stage });
}

function log(node: NodeState, fact: Of<"committed" | "given_up" | "superseded" | "removed">): void {
  if (fact.kind === "removed") {
    const { path, version } = fact.removal;
    return trace(node, "image_removed", { path, image: version.image, timestamp: version.timestamp });
  }
  const { path, pending: promised, fetchedBytes, linkedBytes } = fact.download;
  const { image, timestamp } = promised;
  const moved = { fetched_bytes: fetchedBytes, linked_bytes: linkedBytes };
  if (fact.kind === "committed") trace(node, "download_done", { path, image, timestamp, ...moved });
  else if (fact.kind === "given_up") trace(node, "download_aborted", { path, image, reason: fact.reason });
  else trace(node, "download_superseded", { path, image });
}

function receipts(node: NodeState, fact: Of<"committed" | "given_up" | "superseded">): void {
  const { path, pending: promised } = fact.download;
  if (fact.kind === "committed") return sendReceipts(node, path, promised.image);
  const reason = fact.kind === "given_up" ? fact.reason : whyReplaced(node, path, promised, fact.by);
  tellAborted(node, path, promised.image, reason);
}

/** Returns the reason code that is sent to a client whose version was replaced by version `by`. */
function whyReplaced(node: NodeState, path: VPath, version: Rank, by: Rank): string {
  const hasFailed = (canaryOf(node, path, version)?.failed ?? null) !== null;
  if (hasFailed) return CANARY_FAILED;
  return takesBack(by, version) ? "taken_back" : "superseded_by_newer";
}

function gossip(node: NodeState, fact: Of<"committed" | "given_up" | "removed" | "directory_gone">): void {
  if (fact.kind === "directory_gone")
    return forgetDeleted(node.gossip, (path) => keyOf(path) === fact.directory.key);
  const [path, image] =
    fact.kind === "removed"
      ? [fact.removal.path, fact.removal.version.image]
      : [fact.download.path, fact.download.pending.image];
  if (fact.kind !== "committed") return tellDeleted(node.gossip, path, image, node.now);
  if (!isOwing(node, path, image))
    sendWave(node.gossip.view, path, completeOf(node, path, image), node.runtime.prng, node.effects);
}

function reconcile(node: NodeState, fact: Of<"removed" | "directory_gone">): void {
  if (fact.kind === "directory_gone") return forgetBasesOf(node.antiEntropy, fact.directory.key);
  const { path, directory } = fact.removal;
  const base = parentOf(path);
  // Listings that were already reconciled may now offer something new: another image that conflicted with the removed
  // one, or the removed image itself if it was added to the keep list during the removal.
  const mayWantPath = directory.appendOnly || isListed(node.retention, path);
  if (mayWantPath && base !== null) forgetContained(node.antiEntropy, base);
}

function retention(node: NodeState, { directory }: Of<"directory_gone">): void {
  rulesChanged(node.retention, directory.key);
}
