/**
 * The `check` hook: inspects the complete tree of a version before it is committed, and may reject it.
 *
 *   download complete -> hook runs -> commit
 *                                 \-> rejection persisted -> download aborted
 */
import { mayTake } from "../canary/plans.ts";
import { getEntry } from "../catalog/catalog.ts";
import { fetchOuts, fetchView } from "../downloads/downloads.ts";
import { letGo } from "../fetch/download.ts";
import type { Download } from "../fetch/state.ts";
import { CHECK_FAILED, CHECK_REFUSED, type HookEnd, NO_REPORT } from "../hook-report.ts";
import { happened } from "../node/facts.ts";
import { type NodeState, trace } from "../node/state.ts";
import { problem } from "../problems/state.ts";
import { NO_MARK } from "../wire/hook-file.ts";
import type { Handler } from "./handler.ts";
import { findWritten, isRefused, keepReport, putMark, refusalOf, remember } from "./owed.ts";
import type { Due } from "./state.ts";
import { tellRefusals } from "./telling.ts";
import { refusedSentence, wordsOf } from "./trouble.ts";

export const CHECK: Handler<"check"> = {
  targetOf(node, due) {
    const image = downloadOf(node, due)?.pending.image;
    const old = getEntry(node.catalog, due.path).committed?.image ?? null;
    return image === undefined ? null : { image, old, stage: due.stage };
  },
  /** In a canary release, the `check` hook waits until the servers in earlier steps have succeeded. */
  mustWait(node, due) {
    const download = downloadOf(node, due);
    return download !== null && !mayTake(node, due.path, download.pending);
  },
  tryResolve(node, due) {
    const download = downloadOf(node, due);
    if (download === null || !isRefused(node, due.path, download.pending)) return false;
    giveUp(node, download, CHECK_REFUSED);
    return true;
  },
  onStart(node, due) {
    const download = downloadOf(node, due);
    if (download?.phase.kind === "held") download.phase = { ...download.phase, isTouched: true };
  },
  onFinish(node, due, end) {
    const download = downloadOf(node, due);
    if (download === null) return;
    if (end === null) goOn(node, download);
    else findWritten(node, download, end); // `written.ts` then calls `checkEnded`
  },
};

/** Returns the download that is waiting for this `check` hook, or null if it has ended. */
export function downloadOf(
  { downloads }: NodeState,
  { path, stage }: Omit<Due<"check">, "kind">,
): Download | null {
  const download = downloads.running.get(path);
  return download?.phase.kind === "held" && download.pending.stage === stage ? download : null;
}

export function checkEnded(node: NodeState, download: Download, end: HookEnd): void {
  const { path, pending: promised, directory } = download;
  const { timestamp, image, stage } = promised;
  const { kind, how, output } = end;
  if (kind === "ok") {
    keepReport(node, path, promised, { ...NO_REPORT, check: "passed" });
    return goOn(node, download);
  }
  const reason = kind === "failed" ? CHECK_FAILED : refusalOf(download);
  keepReport(node, path, promised, { ...NO_REPORT, check: "refused", how, output }, reason);
  trace(node, "hook_failed", { hook: "check", path, image, how, output });
  const refused = { timestamp, image, why: wordsOf(end) };
  problem(node, `hooks of ${path}`, refusedSentence(refused));
  // The hook did not run to completion. That may be transient, so the version is retried when a peer offers it again.
  if (kind === "failed") return giveUp(node, download, reason);
  const mark = { ...(node.hooks.persisted.get(path) ?? NO_MARK), refused };
  remember(node, path, mark);
  putMark(node, { path, image, stage }, mark, directory);
}

function goOn(node: NodeState, download: Download): void {
  fetchOuts(node, letGo(download, fetchView(node)));
}

export function giveUp(node: NodeState, download: Download, reason: string): void {
  happened<"given_up">(node, { kind: "given_up", download, reason });
  tellRefusals(node, download.path);
}
