/**
 * Source scan: lists and hashes a local directory, and guarantees that the result is a state that the directory really
 * had.
 *
 *   waiting -> walking -> digesting -> verifying -> ended
 *      ^          |           |            |
 *      +----------+-----------+------------+   the source changed: back off and scan again, up to `SCANS_MAX` scans
 *
 * The caller runs the disk requests from `planScan` and passes each result to `finishScanStep`. A rescan reuses the
 * hashes of files whose stat fingerprints are unchanged. It verifies every entry, and no sooner than `SETTLE_MS` after
 * its walk, because a fast scan can fit between two writes of a running build.
 */
import { assert, unreachable } from "../../core/base/assert.ts";
import type { MonoMs } from "../../core/model/ids.ts";
import type { IndexBody } from "../../core/index/builder.ts";
import { sliceIndex } from "../../core/index/format/slice.ts";
import { firstBlockOf, sizeOf } from "../../core/index/accessors.ts";
import { type ByteString, textOfByteString } from "../../core/base/text.ts";
import { type RootName, FINGERPRINT_WORDS } from "../io/syscall-types.ts";
import { FILE_AS_BYTES, reuseDigests, type FingerprintedTree } from "./digest-cache.ts";
import type { DiskRequest } from "../disk-requests.ts";
import type { DiskResult, DiskValue } from "../disk-results.ts";
import { clearFingerprint, RACY, fingerprintsWithout } from "./stat-fingerprints.ts";

/** Maximum number of times that we scan a source that keeps changing before we give up. */
export const SCANS_MAX = 4;
/** Delay before the first rescan. It doubles with each further rescan. */
const RESCAN_DELAY_MS = 250;
/** Once a change has been seen, the source must stay unchanged for this long before a scan is accepted. */
export const SETTLE_MS = 500;
/** Target number of file bytes to hash in one disk request. A larger file is split, so that several threads can hash it. */
const DIGEST_CHUNK_BYTES = 8 * 1024 * 1024;
const CONCURRENT_DIGESTS_MAX = 8;
/**
 * A hashing pass counts as brief if it reads at most this many bytes per tree entry, which is a fraction of the cost of
 * the walk.
 */
const BRIEF_BYTES_PER_ENTRY = 256;

export type ScannedTree = Extract<DiskValue, { kind: "tree" }>;

export type SourceScan = {
  readonly root: RootName;
  /** The prescribed block size, if any. */
  readonly blockBytes: number | undefined;
  /** The number of the current scan attempt, starting at 1. */
  attempt: number;
  /** The hashes from the last failed scan, which the next attempt reuses for unchanged files. */
  previous: FingerprintedTree | null;
  phase:
    | { readonly kind: "waiting"; readonly until: MonoMs }
    | { readonly kind: "walking" | "ended" }
    | { readonly kind: "digesting" | "verifying"; readonly pass: DigestPass };
};

type DigestPass = {
  readonly walked: ScannedTree;
  /** The earliest time at which the verification pass may start. */
  readonly verifyAt: MonoMs;
  /**
   * One byte per entry: 1 if it is already hashed or has no blocks to hash, and otherwise 0. Null if every file has to
   * be read.
   */
  readonly found: Uint8Array | null;
  /** Hashing has been requested for all entries before this entry number. */
  requested: number;
  /** The bytes of entry `requested` for which hashing has been requested too. */
  requestedBytes: number;
  running: number;
  digestedBytes: number;
  /**
   * The estimated work of hashing the files, measured as their bytes plus a fixed number of bytes per file for
   * overhead.
   */
  cost: number;
  /**
   * The ranges of entries in which a file changed while it was being hashed. We still hash the other ranges, so that
   * the rescan can reuse their hashes.
   */
  readonly failed: (DigestRange & { readonly file: string })[];
};

type DigestRange = Pick<DiskRequest<"digest_files">, "from" | "to" | "part">;
export type ScanStep =
  { readonly kind: "walk" } | { readonly kind: "verify" } | ({ readonly kind: "digest" } & DigestRange);
export type ScanRequest = { readonly step: ScanStep; readonly request: DiskRequest };

/** Reports that `file` changed during a scan, and that attempt number `attempt` of `attempts` will follow. */
export type Rescan = { readonly file: string; readonly attempt: number; readonly attempts: number };

export type ScanOutcome =
  | { readonly kind: "continues" }
  | { readonly kind: "rescan"; readonly rescan: Rescan }
  | { readonly kind: "complete"; readonly scanned: ScannedTree }
  | { readonly kind: "failed"; readonly code: string; readonly detail: string };

const CONTINUES: ScanOutcome = { kind: "continues" };

export function createScan(root: RootName, blockBytes?: number): SourceScan {
  return { root, blockBytes, attempt: 1, previous: null, phase: { kind: "waiting", until: 0 as MonoMs } };
}

/** Returns the delay before rescanning after attempt number `attempt`, or null if that was the last attempt. */
export function rescanDelayMs(attempt: number): number | null {
  return attempt < SCANS_MAX ? RESCAN_DELAY_MS * 2 ** (attempt - 1) : null;
}

/** Returns how long the source must stay unchanged during attempt number `attempt`. */
export function settleMs(attempt: number): number {
  return attempt > 1 ? SETTLE_MS : 0;
}

/** For a scan with no requests in flight, returns the time at which `planScan` will have more work. */
export function scanResumesAt({ phase }: SourceScan): MonoMs {
  if (phase.kind === "waiting") return phase.until;
  assert(phase.kind === "digesting", "an idle scan is waiting for its next attempt or for its verification");
  return phase.pass.verifyAt;
}

/** Advances the scan, and returns the disk requests to start now. */
export function planScan(scan: SourceScan, now: MonoMs): readonly ScanRequest[] {
  const { root, blockBytes, phase } = scan;
  if (phase.kind === "waiting" && now >= phase.until) {
    scan.phase = { kind: "walking" };
    return [
      {
        step: { kind: "walk" },
        request: { kind: "walk", root, ...(blockBytes !== undefined && { blockBytes }) },
      },
    ];
  }
  if (phase.kind !== "digesting") return [];
  const { pass } = phase;
  const requests = planDigests(root, pass);
  if (pass.running > 0 || now < pass.verifyAt) return requests;
  scan.phase = { kind: "verifying", pass };
  const { tree, observed, skipped, exclusions } = pass.walked;
  const skipsCached = scan.attempt === 1 && canSkipCached(pass);
  return [
    {
      step: { kind: "verify" },
      request: {
        kind: "verify_source",
        root,
        tree,
        observed,
        skipped,
        skipsCached,
        ...(exclusions === undefined ? {} : { exclusions }),
      },
    },
  ];
}

/**
 * Returns true if verification may skip the entries that matched the cache.
 *
 * Such an entry was in its cached state when the walk began. If the other entries predate the walk too, verifying only
 * those proves that the tree is the state of that moment, so a small update needs no second stat of every file. After a
 * long hashing pass that state may be outdated, and the stat calls cost little in comparison.
 */
function canSkipCached({ walked: { tree, observed }, cost }: DigestPass): boolean {
  return observed.predatesWalk && cost <= tree.entryCount * BRIEF_BYTES_PER_ENTRY;
}

function planDigests(root: RootName, pass: DigestPass): readonly ScanRequest[] {
  const { found } = pass;
  const { tree, observed } = pass.walked;
  const requests: ScanRequest[] = [];
  while (pass.running < CONCURRENT_DIGESTS_MAX) {
    const from = nextUnknown(pass, pass.requested);
    if (from === tree.entryCount) break;
    const range = sizeOf(tree, from) > DIGEST_CHUNK_BYTES ? takeFilePart(pass, from) : takeFiles(pass, from);
    const { to } = range;
    pass.running += 1;
    requests.push({
      step: { kind: "digest", ...range },
      // Send only the relevant slices of the arrays, because the request may be copied to another thread.
      request: {
        kind: "digest_files",
        root,
        tree: sliceIndex(tree, from, to),
        ...range,
        from: 0,
        to: to - from,
        backlogBytes: tree.totalBytes - pass.digestedBytes,
        stamps: observed.stamps.slice(from * FINGERPRINT_WORDS, to * FINGERPRINT_WORDS),
        ...(found === null ? {} : { found: found.slice(from, to) }),
      },
    });
  }
  return requests;
}

function takeFiles(pass: DigestPass, from: number): DigestRange {
  const { tree } = pass.walked;
  for (
    let at = from, bytes = 0;
    at < tree.entryCount && Math.max(bytes, sizeOf(tree, at)) <= DIGEST_CHUNK_BYTES;
  ) {
    bytes += sizeOf(tree, at) + 1024;
    pass.cost += sizeOf(tree, at) + FILE_AS_BYTES;
    pass.requested = at + 1;
    at = nextUnknown(pass, at + 1);
  }
  return { from, to: pass.requested };
}

function takeFilePart(pass: DigestPass, entry: number): DigestRange {
  const { tree } = pass.walked;
  const offset = pass.requestedBytes;
  const remaining = sizeOf(tree, entry) - offset;
  const length = Math.min(Math.ceil(DIGEST_CHUNK_BYTES / tree.blockBytes) * tree.blockBytes, remaining);
  pass.cost += length + FILE_AS_BYTES;
  [pass.requested, pass.requestedBytes] = length < remaining ? [entry, offset + length] : [entry + 1, 0];
  return { from: entry, to: entry + 1, part: { offset, length } };
}

export function finishScanStep(
  scan: SourceScan,
  step: ScanStep,
  result: DiskResult,
  now: MonoMs,
): ScanOutcome {
  const { phase } = scan;
  if (phase.kind === "ended") return CONTINUES;
  const changed = result.ok ? null : changedPath(scan, step, result);
  if (!result.ok && changed === null) return fail(scan, result.code, result.detail);
  if (step.kind === "walk") {
    if (changed !== null) return rescan(scan, changed, now);
    assert(result.ok && result.value.kind === "tree", "a walk returns a tree");
    scan.phase = { kind: "digesting", pass: beginPass(scan, result.value, now) };
    return CONTINUES;
  }
  assert("pass" in phase, "hashing and verification run only after a walk");
  const { pass } = phase;
  switch (step.kind) {
    case "digest": {
      pass.running -= 1;
      pass.digestedBytes += step.part?.length ?? unknownBytes(pass, step);
      if (changed !== null) pass.failed.push({ from: step.from, to: step.to, file: changed });
      else if (result.ok && result.value.kind === "digests") putDigests(pass, step, result.value.hashes);
      const [first] = pass.failed;
      const isLast = pass.running === 0 && nextUnknown(pass, pass.requested) === pass.walked.tree.entryCount;
      return first !== undefined && isLast ? rescan(scan, first.file, now) : CONTINUES;
    }
    case "verify":
      if (changed !== null) return rescan(scan, changed, now);
      end(scan);
      return { kind: "complete", scanned: pass.walked };
    default:
      return unreachable(step);
  }
}

/** Returns the path whose change caused a failure, or null if the failure has another cause. */
function changedPath(
  scan: SourceScan,
  step: ScanStep,
  { code, detail }: Extract<DiskResult, { ok: false }>,
): string | null {
  if (code === "source_changed") return textOfByteString(detail as ByteString) ?? detail;
  // The source directory is briefly missing while another process replaces it with two renames, so rescan if it has
  // existed before. If it stays missing, the last attempt reports the error.
  const hasExisted = scan.attempt > 1 || step.kind !== "walk";
  return code === "missing" && hasExisted && scan.attempt < SCANS_MAX ? "/" : null;
}

function beginPass({ attempt, previous }: SourceScan, walked: ScannedTree, now: MonoMs): DigestPass {
  const { tree, observed, known } = walked;
  const cached = known?.found ?? null;
  const found =
    previous === null ? cached : reuseDigests(previous, { tree, stamps: observed.stamps }, cached);
  const verifyAt = (now + settleMs(attempt)) as MonoMs;
  const pass: DigestPass = {
    walked,
    verifyAt,
    found,
    requested: 0,
    requestedBytes: 0,
    running: 0,
    digestedBytes: 0,
    cost: 0,
    failed: [],
  };
  if (found !== null)
    pass.digestedBytes = tree.totalBytes - unknownBytes(pass, { from: 0, to: tree.entryCount });
  return pass;
}

function rescan(scan: SourceScan, file: string, now: MonoMs): ScanOutcome {
  const delayMs = rescanDelayMs(scan.attempt);
  if (delayMs === null) return fail(scan, "source_changed", file);
  if ("pass" in scan.phase) scan.previous = reusableDigests(scan.phase.pass);
  scan.attempt += 1;
  scan.phase = { kind: "waiting", until: (now + delayMs) as MonoMs };
  return { kind: "rescan", rescan: { file, attempt: scan.attempt, attempts: SCANS_MAX } };
}

function reusableDigests(pass: DigestPass): FingerprintedTree {
  const stamps = fingerprintsWithout(pass.walked.observed, RACY);
  for (const { from, to } of pass.failed)
    for (let entry = nextUnknown(pass, from); entry < to; entry = nextUnknown(pass, entry + 1))
      clearFingerprint(stamps, entry);
  return { tree: pass.walked.tree, stamps };
}

function fail(scan: SourceScan, code: string, detail: string): ScanOutcome {
  end(scan);
  return { kind: "failed", code, detail };
}

function end(scan: SourceScan): void {
  scan.phase = { kind: "ended" };
  scan.previous = null;
}

/** Returns the tree and the number of bytes hashed so far, or null unless the scan is hashing or verifying. */
export function scanProgress({
  phase,
}: SourceScan): { readonly tree: IndexBody; readonly bytes: number } | null {
  return "pass" in phase ? { tree: phase.pass.walked.tree, bytes: phase.pass.digestedBytes } : null;
}

/** Returns the first entry at or after `from` that still has to be hashed, or the entry count if there is none. */
function nextUnknown({ walked, found }: DigestPass, from: number): number {
  const entry = found?.indexOf(0, from) ?? from;
  return entry < 0 ? walked.tree.entryCount : entry;
}

function unknownBytes(pass: DigestPass, { from, to }: DigestRange): number {
  let bytes = 0;
  for (let entry = nextUnknown(pass, from); entry < to; entry = nextUnknown(pass, entry + 1))
    bytes += sizeOf(pass.walked.tree, entry);
  return bytes;
}

/**
 * Stores the result of a hash request in the tree.
 * @param digests  the concatenated block hashes of the files in the range that had none
 */
function putDigests(pass: DigestPass, { from, to, part }: DigestRange, digests: Uint8Array): void {
  const { tree } = pass.walked;
  if (part !== undefined)
    return tree.hashes.set(digests, (firstBlockOf(tree, from) + part.offset / tree.blockBytes) * 32);
  if (pass.found === null) return tree.hashes.set(digests, firstBlockOf(tree, from) * 32);
  let start = 0;
  for (let entry = nextUnknown(pass, from); entry < to; entry = nextUnknown(pass, entry + 1)) {
    const stop = start + (firstBlockOf(tree, entry + 1) - firstBlockOf(tree, entry)) * 32;
    tree.hashes.set(digests.subarray(start, stop), firstBlockOf(tree, entry) * 32);
    start = stop;
  }
}
