/**
 * Performs the disk reads for scrubbing (`scrub/scrub.ts`) and for re-uploaded images, and repairs the damage that they
 * find. A repair is an ordinary download of the same version.
 */
import type { About } from "../about.ts";
import { assert } from "../assert.ts";
import { planOf } from "../canary/plans.ts";
import { getEntry, type Promised, putPromise } from "../catalog/catalog.ts";
import { directoryAt, directoryFor } from "../config.ts";
import type { ImageId, MonoMs, VPath } from "../ids.ts";
import { piecesOf } from "../index/pieces.ts";
import { next } from "../prng.ts";
import {
  foundWrong,
  readsAtOnce,
  restingAt,
  type ScrubAnswer,
  type ScrubAsk,
  scrubbed,
  scrubNext,
  type Wrong,
  wrongIn,
} from "./scrub.ts";
import { addRecheck, type Blocks, type Recheck, recheckEnded } from "./rechecks.ts";
import type { DiskRequest, DiskResult } from "../storage/request.ts";
import { namesOf, wordsOfDisk } from "../storage/words.ts";
import type { ByteString } from "../text.ts";
import { stateOf } from "../catalog/version.ts";
import { sendReceipts, tellAborted } from "../receipts/receipts.ts";
import { type NodeState, disk, trace } from "../node/state.ts";
import { problem } from "../problems/state.ts";
import { isKnownWrong, scrubAgainAt } from "./state.ts";

/** Maximum number of concurrent repairs, so that a failing disk leaves download slots for new versions. */
const REPAIRS_MAX = 5;
/** Delay before a damaged image is scrubbed again if its repair could not start. */
const REPAIR_LATER_MS = 60_000;

export function scrub(node: NodeState): void {
  const asked = scrubNext(node);
  if (asked !== null) disk(node, { kind: "scrub", path: asked.path }, requestOf(node, asked));
}

function requestOf(node: NodeState, asked: ScrubAsk): DiskRequest {
  const { path } = asked;
  const directory = directoryAt(node.config, path);
  assert(directory !== undefined, "a scrubbed image belongs to a configured directory");
  const place = { path, root: directory.root };
  if (asked.kind === "shape") return { kind: "scrub_shape", place, image: asked.image };
  return { kind: "scrub_blocks", place, ...piecesOf(asked.index, asked.from, asked.end) };
}

/**
 * Handles a scrub result. Damage is reported and repaired: intact files are linked, and the rest are downloaded again.
 */
export function scrubAnswered(node: NodeState, asked: VPath, result: DiskResult): void {
  // An image that is itself a mount point cannot be read, but is not damaged. It is reported as the problem
  // `mount in PATH`.
  const isMounted = !result.ok && result.code === "other_device";
  if (!result.ok && result.code !== "index_missing")
    trace(node, "disk_failed", { what: "scrub", path: asked, code: result.code, detail: result.detail });
  const read = scrubbed(node, answerOf(result));
  if (read === null) return;
  const { path, image, verdict: is } = read;
  if (is.kind === "whole") return problem(node, aboutDamage(path), null);
  if (is.kind === "unread") {
    if (isMounted || isKnownWrong(node.scrub, path)) return;
    const why = result.ok ? "unexpected" : wordsOfDisk(result);
    const what = `cannot read the stored version: ${why}; the server retries later`;
    return problem(node, aboutDamage(path), what);
  }
  tellWrong(node, path, image, is, result);
  repairInTurn(node, path);
}

function repairInTurn(node: NodeState, path: VPath): void {
  if (repairsOf(node) < REPAIRS_MAX) repair(node, path);
  else scrubAgainAt(node.scrub, path, (node.now.mono + REPAIR_LATER_MS) as MonoMs);
}

/**
 * Reports and repairs a live image whose files a `check` hook modified through hard links in the new version's stage.
 */
export function writtenByCheck(
  node: NodeState,
  { path, image }: { readonly path: VPath; readonly image: ImageId },
  files: readonly ByteString[],
): void {
  if (getEntry(node.catalog, path).committed?.image !== image) return;
  const what = `the \`check\` hook modified ${namesOf(files)}`;
  const { isNew: isNews } = foundWrong(node, path, what);
  if (isNews) trace(node, "image_damaged", { path, image, what, detail: "" });
  tellDamage(node, path, what, "change the hook so that it writes elsewhere");
  if (restingAt(node, path) === image) repairInTurn(node, path);
  else scrubAgainAt(node.scrub, path, (node.now.mono + REPAIR_LATER_MS) as MonoMs);
}

function answerOf(result: DiskResult): ScrubAnswer {
  if (!result.ok) return { kind: result.code === "index_missing" ? "no_index" : "failed" };
  const { value } = result;
  if (value.kind === "shape") return value;
  return value.kind === "scrubbed" ? { kind: "blocks", wrong: value.wrong } : { kind: "failed" };
}

function repairsOf(node: NodeState): number {
  return [...node.scrub.damaged.keys()].filter((path) => isRepaired(node, path)).length;
}

/**
 * Returns true if a damaged image is being downloaded again. Downloading a different image does not count as a repair.
 */
function isRepaired(node: NodeState, path: VPath): boolean {
  const { committed, pending: promised } = getEntry(node.catalog, path);
  return isKnownWrong(node.scrub, path) && promised !== null && promised.image === committed?.image;
}

/** Starts a repair by downloading the committed version of a path again. */
function repair(node: NodeState, path: VPath): void {
  const { committed } = getEntry(node.catalog, path);
  assert(committed !== null, "only a committed image is repaired");
  const directory = directoryAt(node.config, path);
  assert(directory !== undefined, "a repaired image belongs to a configured directory");
  const promised: Promised = { ...committed, stage: next(node.runtime.prng).toString(16), mode: "replace" };
  const place = { path, root: directory.root };
  const { stage, mode } = promised;
  const state = stateOf(promised);
  const plan = planOf(node, path, promised);
  const request: DiskRequest = { kind: "put_promise", place, state, stage, mode, ...plan };
  putPromise(node.catalog, path, promised);
  disk(node, { kind: "restore", path, directory, promised }, request);
}

/**
 * Verifies a stored image that a client has uploaded again. The client relies on the receipt, but another process may
 * have removed or modified files. So the file names are compared first and then, unless the image is large, the blocks.
 * Each directory runs one such check at a time, since any client that has seen a signature can replay it.
 */
export function recheckUploaded(node: NodeState, path: VPath, image: ImageId): void {
  const { committed, pending: promised } = getEntry(node.catalog, path);
  if (isKnownWrong(node.scrub, path) && committed?.image === image && promised === null)
    return repair(node, path);
  const directory = directoryAt(node.config, path);
  if (directory === undefined) return;
  const recheck = { path, root: directory.root, image };
  if (addRecheck(node.scrub, recheck)) compareNames(node, recheck);
}

function compareNames(node: NodeState, recheck: Recheck): void {
  const { path, root, image } = recheck;
  const request: DiskRequest = { kind: "scrub_shape", place: { path, root }, image };
  disk(node, { kind: "recheck", recheck, reading: null }, request);
}

function readBlocks(node: NodeState, recheck: Recheck, reading: Blocks): void {
  const { path, root } = recheck;
  const { index, from } = reading;
  const end = Math.min(from + node.config.limits.scrubBlocks, index.blockCount);
  const request: DiskRequest = { kind: "scrub_blocks", place: { path, root }, ...piecesOf(index, from, end) };
  disk(node, { kind: "recheck", recheck, reading }, request);
}

/**
 * Returns the next blocks to verify before the receipt is sent. Null if verification is complete or has found damage.
 */
function nextBlocks(node: NodeState, path: VPath, last: Blocks | null, answer: ScrubAnswer): Blocks | null {
  if (answer.kind === "shape") {
    const { index, wrong } = answer;
    const isRead = wrong === null && readsAtOnce(node, path, index);
    return isRead ? { index, from: 0 } : null;
  }
  if (answer.kind !== "blocks" || answer.wrong !== null || last === null) return null;
  const from = last.from + node.config.limits.scrubBlocks;
  return from < last.index.blockCount ? { index: last.index, from } : null;
}

/**
 * Handles a verification result for a re-uploaded image. At the end, it sends the receipt or repairs the image from the
 * uploader.
 */
export function recheckAnswered(
  node: NodeState,
  { recheck, reading }: { readonly recheck: Recheck; readonly reading: Blocks | null },
  result: DiskResult,
): void {
  const { path, image } = recheck;
  const { committed, pending: promised } = getEntry(node.catalog, path);
  const isHere = committed?.image === image;
  const answer = answerOf(result);
  const blocks = isHere ? nextBlocks(node, path, reading, answer) : null;
  if (blocks !== null) return readBlocks(node, recheck, blocks);
  const following = recheckEnded(node.scrub, recheck);
  if (following !== undefined) compareNames(node, following);
  if (!isHere) {
    if (promised?.image === image) return; // a new download of it will send the receipt
    const directory = directoryFor(node.config, path);
    const reason = typeof directory === "string" ? directory : "superseded_by_newer";
    return tellAborted(node, path, image, reason);
  }
  if (answer.kind === "failed") {
    const { code, detail } = result.ok ? { code: "unexpected", detail: "" } : result;
    trace(node, "disk_failed", { what: "uploaded_again", path, code, detail });
    return tellAborted(node, path, image, code);
  }
  const wrong = wrongIn(answer);
  if (wrong === null) return sendReceipts(node, path, image);
  tellWrong(node, path, image, foundWrong(node, path, wrong), result);
  // Repair only an idle path. If the work in progress there is aborted, the image is scrubbed again later.
  if (restingAt(node, path) === image) repair(node, path);
}

function tellWrong(
  node: NodeState,
  path: VPath,
  image: ImageId,
  { what, isNew: isNews }: Wrong,
  result: DiskResult,
): void {
  if (!isNews) return; // keep the first message, which may name the cause
  trace(node, "image_damaged", { path, image, what, detail: result.ok ? "" : result.detail });
  tellDamage(node, path, what, "look for a program that writes there, or check the disk");
}

function tellDamage(node: NodeState, path: VPath, what: string, remedy: string): void {
  const next = `the server downloads it again as soon as a peer has it; ${remedy}`;
  problem(node, aboutDamage(path), `the stored version is damaged, ${what}: ${next}`);
}

function aboutDamage(path: VPath): About {
  return `damage of ${path}`;
}
