/**
 * Turns a source directory into a signed image: scans it (`source/source-scan.ts`), serialises the index, and signs
 * the image ID.
 *
 *   walking -> digesting -> sealing -> sealed -> ready
 *
 * Walking is the first directory walk, and digesting is the rest of the scan, including any rescans. Sealing serialises
 * and hashes the index. A sealed source is signed once the latest timestamp of its paths is known.
 */
import { assert } from "../../../core/base/assert.ts";
import type { ImageId, VPath } from "../../../core/model/ids.ts";
import type { IndexBody } from "../../../core/index/builder.ts";
import { KIND_LINK, type PackedIndex } from "../../../core/index/packed.ts";
import { overlayWithRanges } from "../../../core/index/trees/overlay.ts";
import type { ReusableIndexText } from "../../../core/index/format/print.ts";
import { composeRanges } from "../../../core/index/trees/common-ranges.ts";
import { fileCount } from "../../../core/index/accessors.ts";
import { uploadPayload } from "../../../signatures/payload.ts";
import { ROLLBACK_OFFSET_MS } from "../../../reconciliation/version.ts";
import type { DiskResult } from "../../../storage/disk-requests.ts";
import {
  finishScanStep,
  planScan,
  type ScannedTree,
  scanProgress,
} from "../../../storage/source/source-scan.ts";
import { type ByteString, textOfByteString } from "../../../core/base/text.ts";
import { chooseSigningTime } from "./query-latest-signature.ts";
import { blockTableOfFiles, blockTableOfRanges } from "./block-lookup.ts";
import {
  emitReport,
  type UploadSource,
  type UploadTransfer,
  type UploaderState,
  type UploaderOperation,
} from "../state.ts";
import { registerOperation } from "../../../boundary/pending-operations.ts";

const NAMES_MAX = 100;
/** Error code for a source that contains no file or symlink, if the upload requires at least one. */
export const SOURCE_EMPTY = "source_empty";

/** Starts the disk requests that the scan of a source needs next. */
export function advanceScan(state: UploaderState, source: UploadSource): void {
  if (source.phase !== "walking" && source.phase !== "digesting") return;
  if (source.prepared !== null) return beginSeal(state, source, source.prepared.tree);
  for (const { step, request } of planScan(source.scan, state.now.mono))
    state.effects.push({
      kind: "disk",
      op: registerOperation(state, { kind: "scan", source, step }),
      request,
    });
}

function beginSeal(
  state: UploaderState,
  source: UploadSource,
  tree: IndexBody,
  older?: ReusableIndexText,
): void {
  source.phase = "sealing";
  state.effects.push({
    kind: "disk",
    op: registerOperation(state, { kind: "seal", source }),
    request: { kind: "seal_index", tree, ...(older === undefined ? {} : { older }) },
  });
}

/** Handles the result of a scan step. Returns the error if the source cannot be uploaded, and null otherwise. */
export function handleScanStep(
  state: UploaderState,
  { source, step }: Extract<UploaderOperation, { kind: "scan" }>,
  result: DiskResult,
): { readonly code: string; readonly detail: string } | null {
  const outcome = finishScanStep(source.scan, step, result, state.now.mono);
  source.phase = "digesting";
  if (outcome.kind === "complete") sealScanned(state, source, outcome.scanned);
  if (outcome.kind === "rescan")
    emitReport(state, { type: "rescan", source: source.root, ...outcome.rescan });
  return outcome.kind === "failed" ? outcome : null;
}

function sealScanned(state: UploaderState, source: UploadSource, scanned: ScannedTree): void {
  const { tree, known: digestCache = null } = scanned;
  source.tree = tree;
  source.digestCache = digestCache;
  source.skipped = namesOf(scanned.skipped);
  // Do not warn about private files if the source holds only changes to an existing image, because those files are
  // temporary copies with their own permissions.
  const privateFiles = source.base === null ? scanned.closed : [];
  source.closed = namesOf(privateFiles);
  source.closedCount = privateFiles.length;
  source.privileged = source.base === null ? namesOf(scanned.privileged ?? []) : [];
  if (source.base === null) return beginSeal(state, source, tree, digestCache?.older);
  const { tree: merged, runs } = overlayWithRanges(source.base, tree);
  const { baseText } = source;
  const older = baseText === null ? undefined : { ...baseText, runs: composeRanges(baseText.runs, runs) };
  beginSeal(state, source, merged, older);
}

export function reportScan(state: UploaderState, source: UploadSource): void {
  const progress = scanProgress(source.scan);
  if (progress === null) return;
  const { tree, bytes } = progress;
  emitReport(state, {
    type: "scan",
    source: source.root,
    bytes,
    bytesTotal: tree.totalBytes,
    files: tree.entryCount,
  });
}

/** Stores the finished index of a source, updates the cache of block hashes, and reports the scan result. */
export function handleIndexSealed(
  state: UploaderState,
  source: UploadSource,
  index: PackedIndex,
  text: Uint8Array,
): void {
  source.phase = "sealed";
  source.index = index;
  source.text = text;
  if (source.prepared !== null) source.blocks = blockTableOfRanges(index, source.prepared.runs);
  else
    source.blocks =
      source.base === null || source.tree === null ? null : blockTableOfFiles(index, source.tree);
  const { digestCache } = source;
  if (digestCache?.isStale === true && source.base === null) {
    const op = registerOperation(state, { kind: "keep" }); // the result is ignored
    state.effects.push({
      kind: "disk",
      op,
      request: { kind: "keep_digests", known: digestCache, tree: index, text },
    });
  }
  source.tree = null;
  source.digestCache = null;
  let links = 0;
  for (let at = index.kinds.indexOf(KIND_LINK); at >= 0; at = index.kinds.indexOf(KIND_LINK, at + 1))
    links += 1;
  const counts = { directories: index.entryCount - fileCount(index), links, files: fileCount(index) - links };
  const transfers = state.transfers.filter((transfer) => transfer.source === source);
  for (const path of new Set(transfers.map(({ job }) => job.path))) {
    const { image, totalBytes: bytes } = index;
    emitReport(state, {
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

export function isRefusedAsEmpty(state: UploaderState, source: UploadSource): boolean {
  const { index } = source;
  return (
    index !== null &&
    fileCount(index) === 0 &&
    state.transfers.some((each) => each.source === source && each.job.mustHaveFiles === true)
  );
}

/** Requests signatures for a sealed source, with a timestamp later than every known version of its paths. */
export function requestSignatures(state: UploaderState, source: UploadSource): void {
  const { index } = source;
  if (source.phase !== "sealed" || index === null) return;
  const transfers = state.transfers.filter((transfer) => transfer.source === source);
  source.phase = "ready";
  const { timestamp, ignoredTimestamp } = chooseSigningTime(transfers, state.now);
  if (ignoredTimestamp > 0)
    emitReport(state, { type: "slow_clock", behindMs: ignoredTimestamp - state.now.wall, isDoubted: true });
  else if (timestamp > state.now.wall)
    emitReport(state, { type: "slow_clock", behindMs: timestamp - state.now.wall });
  signTransfers(state, transfers, timestamp);
}

/** Requests signatures with this timestamp for transfers that have the same source. */
export function signTransfers(
  state: UploaderState,
  transfers: readonly UploadTransfer[],
  timestamp: number,
): void {
  const index = transfers[0]?.source.index;
  assert(index !== undefined && index !== null, "only a sealed source is signed");
  state.effects.push({
    kind: "sign",
    op: registerOperation(state, { kind: "sign", transfers }),
    timestamp,
    payloads: [
      ...transfers.map(({ job }) => uploadPayload(job.path, index.image, timestamp)),
      ...plannedRollbacksOf(transfers).map(({ path, before }) =>
        uploadPayload(path, before, timestamp + ROLLBACK_OFFSET_MS),
      ),
    ],
  });
}

type PlannedRollback = { readonly transfer: UploadTransfer; readonly path: VPath; readonly before: ImageId };

/** Returns the pre-signed rollbacks to sign along with the uploads: the images to restore if a canary release fails. */
function plannedRollbacksOf(transfers: readonly UploadTransfer[]): readonly PlannedRollback[] {
  return transfers.flatMap((transfer) => {
    const { path, canary } = transfer.job;
    const before = canary?.before ?? null;
    return before === null ? [] : [{ transfer, path, before }];
  });
}

/** Attaches the signatures to their transfers. They arrive in the order of the payloads in `requestSignatures`. */
export function attachSignatures(
  transfers: readonly UploadTransfer[],
  timestamp: number,
  signatures: readonly (readonly Uint8Array[])[],
): void {
  const rollbacks = new Map(
    plannedRollbacksOf(transfers).map(({ transfer, before }, at) => {
      const own = signatures[transfers.length + at] ?? [];
      return [transfer, { image: before, timestamp: timestamp + ROLLBACK_OFFSET_MS, signatures: own }];
    }),
  );
  for (const [at, transfer] of transfers.entries()) {
    const { canary } = transfer.job;
    const plan = canary && { steps: canary.steps, retreat: rollbacks.get(transfer) ?? null };
    const own = signatures[at] ?? [];
    transfer.signed = { timestamp, signatures: own, ...(plan === undefined ? {} : { canary: plan }) };
  }
}
