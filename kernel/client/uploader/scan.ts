/**
 * From a directory to a signed image: listed, digested a run of entries at a time, printed, signed.
 *
 *   walking -> digesting -> sealing -> sealed (until the newest signature is known) -> ready
 */
import { assert } from "../../assert.ts";
import type { Effect } from "../../effect.ts";
import type { ImageId, Now, VPath } from "../../ids.ts";
import type { IndexBody } from "../../index/builder.ts";
import { KIND_LINK, type PackedIndex } from "../../index/packed.ts";
import { overlaid } from "../../index/overlay.ts";
import type { Printed } from "../../index/print.ts";
import { chainedRuns } from "../../index/runs.ts";
import { sliceOf } from "../../index/slice.ts";
import { fileCount, firstBlockOf, sizeOf } from "../../index/view.ts";
import { uploadPayload } from "../../signature/payload.ts";
import { WAY_BACK_MS } from "../../catalog/version.ts";
import type { Known } from "../../storage/known-digests.ts";
import type { DiskValue } from "../../storage/request.ts";
import { type ByteString, textOfByteString } from "../../text.ts";
import { momentOf } from "./newest.ts";
import { blocksIn, blocksOfRuns } from "./own-blocks.ts";
import { report, type Source, type Transfer, type UploaderState, type Waiting } from "./state.ts";
import { operation } from "../../operations.ts";

/** Bytes of files that are digested as one request. */
const DIGEST_CHUNK_BYTES = 8 * 1024 * 1024;
const DIGESTS_AT_ONCE = 8;
const NAMES_MAX = 100;
/** The code of a source that has neither file nor link, where an upload has asked for some. */
export const SOURCE_EMPTY = "source_empty";

type Scanning = Extract<Waiting, { kind: "walk" | "seal" | "digest" }>;

export function beginScan(state: UploaderState, source: Source, out: Effect[]): void {
  if (source.prepared !== null) return beginSeal(state, source, source.prepared.tree, out);
  out.push({
    kind: "disk",
    op: operation(state, { kind: "walk", source }),
    request: { kind: "walk", root: source.root },
  });
}

function beginSeal(
  state: UploaderState,
  source: Source,
  tree: IndexBody,
  out: Effect[],
  older?: Printed,
): void {
  source.phase = "sealing";
  out.push({
    kind: "disk",
    op: operation(state, { kind: "seal", source }),
    request: { kind: "seal_index", tree, ...(older === undefined ? {} : { older }) },
  });
}

/** What the disk has found out about a source. */
export function scanned(state: UploaderState, waiting: Scanning, value: DiskValue, out: Effect[]): void {
  const { source } = waiting;
  if (waiting.kind === "walk" && value.kind === "tree") {
    source.tree = value.tree;
    source.known = value.known ?? null;
    source.skipped = namesOf(value.skipped);
    // What is put over a tree was prepared for that, with modes of its own.
    const closed = source.base === null ? value.closed : [];
    source.closed = namesOf(closed);
    source.closedCount = closed.length;
    source.privileged = source.base === null ? namesOf(value.privileged ?? []) : [];
    source.phase = "digesting";
    source.dealt = 0;
    source.digestedBytes +=
      value.tree.totalBytes - unknownBytes(value.tree, source.known, 0, value.tree.entryCount);
  } else if (waiting.kind === "digest" && value.kind === "digests") {
    const { tree } = source;
    assert(tree !== null, "digests are of a tree");
    putDigests(tree, waiting, source.known?.found ?? null, value.hashes);
    source.running -= 1;
    source.digestedBytes += unknownBytes(tree, source.known, waiting.from, waiting.to);
  } else if (waiting.kind === "seal" && value.kind === "sealed") {
    sealed(state, source, value.index, value.text, out);
  }
}

/** Deals out ranges of files to digest, then has the index printed. */
export function planScan(state: UploaderState, source: Source, out: Effect[]): void {
  const { tree, known } = source;
  if (source.phase !== "digesting" || tree === null) return;
  while (source.dealt < tree.entryCount && source.running < DIGESTS_AT_ONCE) {
    const from = nextUnknown(tree, known, source.dealt);
    let to = from;
    for (let at = from, bytes = 0; at < tree.entryCount && bytes < DIGEST_CHUNK_BYTES; ) {
      bytes += sizeOf(tree, at) + 1024;
      to = at + 1;
      at = nextUnknown(tree, known, to);
    }
    source.dealt = to;
    if (to === from) break;
    source.running += 1;
    const op = operation(state, { kind: "digest", source, from, to });
    const slice = sliceOf(tree, from, to); // the request travels to another thread, and a tree may be large
    out.push({
      kind: "disk",
      op,
      request: {
        kind: "digest_files",
        root: source.root,
        tree: slice,
        from: 0,
        to: slice.entryCount,
        ...(known === null ? {} : { found: known.found.slice(from, to) }),
      },
    });
  }
  if (source.dealt < tree.entryCount || source.running > 0) return;
  if (source.base === null) return beginSeal(state, source, tree, out, known?.older);
  const { tree: all, runs } = overlaid(source.base, tree);
  const { baseText } = source;
  const older = baseText === null ? undefined : { ...baseText, runs: chainedRuns(baseText.runs, runs) };
  beginSeal(state, source, all, out, older);
}

/** The first entry from one on that has to be digested, or the end. */
function nextUnknown({ entryCount }: IndexBody, known: Known | null, from: number): number {
  const entry = known?.found.indexOf(0, from) ?? from;
  return entry < 0 ? entryCount : entry;
}

/** @param digests  of the files in a range that were not known, one after the other */
function putDigests(
  tree: IndexBody,
  { from, to }: { readonly from: number; readonly to: number },
  known: Uint8Array | null,
  digests: Uint8Array,
): void {
  if (known === null) return tree.hashes.set(digests, firstBlockOf(tree, from) * 32);
  let start = 0;
  for (let entry = known.indexOf(0, from); entry >= 0 && entry < to; entry = known.indexOf(0, entry + 1)) {
    const end = start + (firstBlockOf(tree, entry + 1) - firstBlockOf(tree, entry)) * 32;
    tree.hashes.set(digests.subarray(start, end), firstBlockOf(tree, entry) * 32);
    start = end;
  }
}

export function reportScan(source: Source, out: Effect[]): void {
  const { tree } = source;
  if (tree === null) return;
  report(out, {
    type: "scan",
    source: source.root,
    bytes: source.digestedBytes,
    bytesTotal: tree.totalBytes,
    files: tree.entryCount,
  });
}

function unknownBytes(tree: IndexBody, known: Known | null, from: number, to: number): number {
  let bytes = 0;
  for (let entry = nextUnknown(tree, known, from); entry < to; entry = nextUnknown(tree, known, entry + 1))
    bytes += sizeOf(tree, entry);
  return bytes;
}

function sealed(
  state: UploaderState,
  source: Source,
  index: PackedIndex,
  text: Uint8Array,
  out: Effect[],
): void {
  source.phase = "sealed";
  source.index = index;
  source.text = text;
  if (source.prepared !== null) source.blocks = blocksOfRuns(index, source.prepared.runs);
  else source.blocks = source.base === null || source.tree === null ? null : blocksIn(index, source.tree);
  const { known } = source;
  if (known?.isStale === true && source.base === null) {
    const op = operation(state, { kind: "keep" }); // however it ends
    out.push({ kind: "disk", op, request: { kind: "keep_digests", known, tree: index, text } });
  }
  source.tree = null;
  source.known = null;
  let links = 0;
  for (let at = index.kinds.indexOf(KIND_LINK); at >= 0; at = index.kinds.indexOf(KIND_LINK, at + 1))
    links += 1;
  const counts = { directories: index.entryCount - fileCount(index), links, files: fileCount(index) - links };
  const transfers = state.transfers.filter((transfer) => transfer.source === source);
  for (const path of new Set(transfers.map(({ job }) => job.path))) {
    const { image, totalBytes: bytes } = index;
    report(out, {
      type: "scanned",
      source: source.root,
      path,
      image,
      bytes,
      skipped: source.skipped,
      closed: source.closed,
      closedCount: source.closedCount,
      ...(source.privileged.length === 0 ? {} : { privileged: source.privileged }),
      ...counts,
    });
  }
}

function namesOf(names: readonly ByteString[]): readonly string[] {
  return names.slice(0, NAMES_MAX).map((name) => textOfByteString(name) ?? name);
}

export function isRefusedAsEmpty(state: UploaderState, source: Source): boolean {
  const { index } = source;
  return (
    index !== null &&
    fileCount(index) === 0 &&
    state.transfers.some((each) => each.source === source && each.job.mustHaveFiles === true)
  );
}

/** Signs what is sealed, later than what was seen of its paths. */
export function planSign(state: UploaderState, source: Source, now: Now, out: Effect[]): void {
  const { index } = source;
  if (source.phase !== "sealed" || index === null) return;
  const transfers = state.transfers.filter((transfer) => transfer.source === source);
  source.phase = "ready";
  const { timestamp, doubted } = momentOf(transfers, now);
  if (doubted > 0) report(out, { type: "slow_clock", behindMs: doubted - now.wall, isDoubted: true });
  else if (timestamp > now.wall) report(out, { type: "slow_clock", behindMs: timestamp - now.wall });
  out.push({
    kind: "sign",
    op: operation(state, { kind: "sign", transfers }),
    timestamp,
    payloads: [
      ...transfers.map(({ job }) => uploadPayload(job.path, index.image, timestamp)),
      ...retreatsOf(transfers).map(({ path, before }) =>
        uploadPayload(path, before, timestamp + WAY_BACK_MS),
      ),
    ],
  });
}

type Retreating = { readonly transfer: Transfer; readonly path: VPath; readonly before: ImageId };

/** What is signed beside the uploads: the images that come back if those are bad. */
function retreatsOf(transfers: readonly Transfer[]): readonly Retreating[] {
  return transfers.flatMap((transfer) => {
    const { path, canary } = transfer.job;
    const before = canary?.before ?? null;
    return before === null ? [] : [{ transfer, path, before }];
  });
}

/** The signatures are there, in the order of `planSign`. */
export function signed(
  transfers: readonly Transfer[],
  timestamp: number,
  signatures: readonly (readonly Uint8Array[])[],
): void {
  const retreats = new Map(
    retreatsOf(transfers).map(({ transfer, before }, at) => {
      const own = signatures[transfers.length + at] ?? [];
      return [transfer, { image: before, timestamp: timestamp + WAY_BACK_MS, signatures: own }];
    }),
  );
  for (const [at, transfer] of transfers.entries()) {
    const { canary } = transfer.job;
    const plan = canary && { steps: canary.steps, retreat: retreats.get(transfer) ?? null };
    const own = signatures[at] ?? [];
    transfer.signed = { timestamp, signatures: own, ...(plan === undefined ? {} : { canary: plan }) };
  }
}
