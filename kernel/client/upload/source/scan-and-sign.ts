/**
 * Turns a source directory into a signed image: scans it (`source/source-scan.ts`), serialises the index, and signs
 * the image ID.
 *
 *   walking -> digesting -> sealing -> sealed -> ready
 *
 * Walking is the first directory walk, and digesting is the rest of the scan, including any rescans. Sealing serialises
 * and hashes the index. A sealed source is signed once the latest timestamp of its paths is known.
 */
import { registerOperation } from "../../../boundary/pending-operations.ts";
import { type IndexBody, createBuilder, addDirectory, addFile, build } from "../../../core/index/builder.ts";
import { KIND_LINK, BLOCK_BYTES } from "../../../core/index/packed.ts";
import { adoptWrittenFiles } from "../../../core/index/retain-manifest.ts";
import { overlayWithRanges } from "../../../core/index/trees/overlay.ts";
import type { ReusableIndexText } from "../../../core/index/format/print.ts";
import { composeRanges } from "../../../core/index/trees/common-ranges.ts";
import { fileCount } from "../../../core/index/accessors.ts";
import type { Digest } from "../../../core/model/ids.ts";
import { ORDER_GAP_MS } from "../../../reconciliation/version-role.ts";
import { emptinessOf } from "../../deployment/empty-tree.ts";
import { finishScanStep, planScan, scanProgress } from "../../../storage/source/source-scan.ts";
import { type ByteString, textOfByteString, fromHex } from "../../../core/base/text.ts";
import { chooseSigningTime } from "./query-latest-signature.ts";
import { blockTableOfFiles, blockTableOfRanges } from "./block-lookup.ts";
import type { UploadSource, UploaderState, OperationOf, SourceTree } from "../state.ts";
import { emitReport, startDiskRequest } from "../effects.ts";
import { INDEX_FRAME_BYTES_MAX } from "../../../core/wire/limits.ts";
import type { DiskResult } from "../../../storage/disk-results.ts";
import { signTransfers } from "./sign-transfers.ts";
import { passesPreflight } from "./preflight.ts";
import { bytesPerSecond, recordThroughputSample } from "../progress/throughput.ts";

const NAMES_MAX = 100;
/** Error code for a source that contains no file or symlink, if the upload requires at least one. */
export const SOURCE_EMPTY = "source_empty";

/** The reason why a source cannot be uploaded. */
type SourceFailure = { readonly code: string; readonly detail: string };

/** Starts the disk requests that the scan of a source needs next. */
export function advanceScan(state: UploaderState, source: UploadSource): void {
  if (source.phase !== "walking" && source.phase !== "digesting") return;
  if (state.failed || !passesPreflight(state, source)) return;
  if (source.prepared !== null) return beginSeal(state, source, null, source.prepared.tree);
  const { content } = source;
  if (content !== null) {
    source.phase = "sealing";
    const op = registerOperation(state, { kind: "hash", source, content });
    return void state.effects.push({ kind: "digest", op, bytes: content.bytes });
  }
  for (const { step, request } of planScan(source.scan, state.now.mono))
    startDiskRequest(state, { kind: "scan", source, step }, request);
}

function beginSeal(
  state: UploaderState,
  source: UploadSource,
  scanned: SourceTree | null,
  tree: IndexBody,
  older?: ReusableIndexText,
): void {
  source.phase = "sealing";
  const request = { kind: "seal_index", tree, ...(older === undefined ? {} : { older }) } as const;
  startDiskRequest(state, { kind: "seal", source, scanned }, request);
}

/** Handles the result of a scan step. Returns the error if the source cannot be uploaded, and null otherwise. */
export function handleScanStep(
  state: UploaderState,
  { source, step }: OperationOf<"scan">,
  result: DiskResult,
): SourceFailure | null {
  const outcome = finishScanStep(source.scan, step, result, state.now.mono);
  source.phase = "digesting";
  if (outcome.kind === "complete") sealScanned(state, source, outcome.scanned);
  if (outcome.kind === "rescan")
    emitReport(state, { type: "rescan", source: source.root, ...outcome.rescan });
  return outcome.kind === "failed" ? outcome : null;
}

export function handleContentHashed(
  state: UploaderState,
  { source, content }: OperationOf<"hash">,
  hash: Digest,
): void {
  const builder = createBuilder("blake2b/256", BLOCK_BYTES, true, { entries: 4, directories: 4, blocks: 1 });
  const names = content.file.split("/");
  for (let depth = 1; depth < names.length; depth++)
    addDirectory(builder, (names.slice(0, depth).join("/") || "/") as ByteString);
  addFile(builder, names.at(-1) as ByteString, content.executable, content.bytes.length);
  sealScanned(state, source, { tree: { ...build(builder), hashes: fromHex(hash) } });
}

function sealScanned(state: UploaderState, source: UploadSource, scanned: SourceTree): void {
  const { base, baseText } = source;
  if (base === null) return beginSeal(state, source, scanned, scanned.tree, scanned.known?.older);
  const { tree, runs } = overlayWithRanges(base, scanned.tree);
  const adopted = adoptWrittenFiles(tree, base, scanned.tree);
  if (adopted !== tree) return beginSeal(state, source, scanned, adopted);
  const older = baseText === null ? undefined : { ...baseText, runs: composeRanges(baseText.runs, runs) };
  beginSeal(state, source, scanned, tree, older);
}

export function reportScan(state: UploaderState, source: UploadSource): void {
  const progress = scanProgress(source.scan);
  if (progress === null) return;
  const { tree, bytes } = progress;
  recordThroughputSample(source.scanMeter, bytes, state.now.mono);
  const rate = bytesPerSecond(source.scanMeter);
  emitReport(state, {
    type: "scan",
    source: source.root,
    bytes,
    bytesTotal: tree.totalBytes,
    files: tree.entryCount,
    // A rescan starts again with fewer bytes.
    ...(rate > 0 && {
      bytesPerSecond: rate,
      remainingMs: Math.ceil(((tree.totalBytes - bytes) * 1_000) / rate),
    }),
  });
}

/**
 * Stores the finished index of a source, updates the cache of block hashes, and reports the scan result. Returns the
 * error if the source cannot be uploaded.
 */
export function handleIndexSealed(
  state: UploaderState,
  { source, scanned }: OperationOf<"seal">,
  result: DiskResult,
): SourceFailure | null {
  if (!result.ok) return result;
  if (result.value.kind !== "sealed") return null;
  const { index, text } = result.value;
  if (text.length > INDEX_FRAME_BYTES_MAX) {
    const detail = `the index is ${text.length} bytes, and the limit is ${INDEX_FRAME_BYTES_MAX}`;
    return { code: "index_too_large", detail };
  }
  source.phase = "sealed";
  source.index = index;
  source.text = text;
  if (source.prepared !== null) source.blocks = blockTableOfRanges(index, source.prepared.runs);
  else if (source.base !== null && scanned !== null) source.blocks = blockTableOfFiles(index, scanned.tree);
  // A source that holds only changes to an existing image consists of temporary copies with their own permissions, so
  // we neither cache their hashes nor warn about private files.
  const { known, closed = [], privileged = [] } = (source.base === null ? scanned : null) ?? {};
  // The result of this request is ignored.
  if (known?.isStale === true)
    startDiskRequest(state, { kind: "keep" }, { kind: "keep_digests", known, tree: index, text });
  let links = 0;
  for (let at = index.kinds.indexOf(KIND_LINK); at >= 0; at = index.kinds.indexOf(KIND_LINK, at + 1))
    links += 1;
  const counts = { directories: index.entryCount - fileCount(index), links, files: fileCount(index) - links };
  const jobs = state.transfers.flatMap((transfer) => (transfer.source === source ? [transfer.job] : []));
  for (const path of new Set(jobs.map((job) => job.path)))
    emitReport(state, {
      type: "scanned",
      source: source.root,
      path,
      image: index.image,
      bytes: index.totalBytes,
      skipped: namesOf(scanned?.skipped ?? []),
      closed: namesOf(closed),
      closedCount: closed.length,
      ...(privileged.length === 0 ? {} : { privileged: namesOf(privileged) }),
      ...counts,
    });
  const isRefusedAsEmpty = jobs.some((job) => job.mustHaveFiles === true) && emptinessOf(index) !== null;
  return isRefusedAsEmpty ? { code: SOURCE_EMPTY, detail: "not a regular file or symbolic link" } : null;
}

function namesOf(names: readonly ByteString[]): readonly string[] {
  return names.slice(0, NAMES_MAX).map((name) => textOfByteString(name) ?? name);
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
  else if (timestamp > state.now.wall + (transfers[0]?.job.startedAt === undefined ? 0 : 2 * ORDER_GAP_MS))
    emitReport(state, { type: "slow_clock", behindMs: timestamp - state.now.wall });
  signTransfers(state, transfers, timestamp);
}
