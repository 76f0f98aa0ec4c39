/** Builds an index by scanning a local directory, or parses an index from a file or from text. */
import { buffer } from "node:stream/consumers";
import { setTimeout } from "node:timers/promises";
import { assert } from "../../../kernel/core/base/assert.ts";
import type { IndexBody } from "../../../kernel/core/index/builder.ts";
import type { PackedIndex } from "../../../kernel/core/index/packed.ts";
import { type Result, okResult, errorResult } from "../../../kernel/core/base/result.ts";
import type { RootName } from "../../../kernel/storage/io/syscall-types.ts";
import type { DiskRequest } from "../../../kernel/storage/disk-requests.ts";
import {
  createScan,
  finishScanStep,
  planScan,
  scanResumesAt,
  type ScanRequest,
  type SourceScan,
} from "../../../kernel/storage/source/source-scan.ts";
import type { DiskResult } from "../../../kernel/storage/disk-results.ts";
import { openReadStream } from "../../process/io/open-read-stream.ts";
import { now } from "../../runtime/clock.ts";
import type { Storage } from "../../runtime/ports.ts";
import { errnoOf } from "../../process/io/os-error.ts";
import { quoted } from "../report/text-formatting.ts";
import type { Reporter } from "../report/reporter.ts";
import {
  formatSourceError,
  isSourceRefusal,
  type SourceRefusalCode,
} from "../report/notices/upload-messages.ts";
import { type BlockSize, prescribedBytesOf } from "../input/block-size.ts";

type ScanOptions = {
  readonly signal?: AbortSignal | undefined;
  readonly copyOutsideLinks?: boolean | undefined;
  readonly blockSize?: BlockSize | null | undefined;
  /** If true, the hashes that an upload has cached are used. The cache is not updated. */
  readonly cache?: boolean | undefined;
};

type ScanResult = Result<PackedIndex, "source" | SourceRefusalCode>;

/**
 * Scans a local directory and returns its index.
 *
 * @param reporter receives a warning for each rescan; omit it for a private temporary directory
 * @param wrap wraps the storage port, to apply exclusions
 * @param options.signal makes the scan reject
 */
export async function scanDirectoryIndex(
  directory: string,
  reporter?: Reporter,
  wrap = (disk: Storage): Storage => disk,
  { signal, copyOutsideLinks, blockSize, cache }: ScanOptions = {},
): Promise<ScanResult> {
  const disk = await (await import("./source-storage.ts")).createSourceStorage(1, cache, copyOutsideLinks);
  const scan = createScan(directory as RootName, prescribedBytesOf(blockSize));
  return runScan(scan, wrap(disk), reporter, signal).finally(() => disk.close());
}

async function runScan(
  scan: SourceScan,
  storage: Storage,
  reporter?: Reporter,
  signal?: AbortSignal,
): Promise<ScanResult> {
  const directory = scan.root;
  const queue: ScanRequest[] = [];
  for (;;) {
    signal?.throwIfAborted();
    queue.push(...planScan(scan, now().mono));
    const next = queue.shift();
    if (next === undefined) {
      await setTimeout(Math.max(1, scanResumesAt(scan) - now().mono));
      continue;
    }
    const result = await new Promise<DiskResult>((done) => storage.run(next.request, done));
    const outcome = finishScanStep(scan, next.step, result, now().mono);
    if (outcome.kind === "complete") return okResult(await buildIndex(outcome.scanned.tree));
    if (outcome.kind === "failed")
      return errorResult(
        isSourceRefusal(outcome.code) ? outcome.code : "source",
        formatSourceError({ source: directory, ...outcome }),
      );
    if (outcome.kind === "rescan") reporter?.report({ type: "rescan", source: directory, ...outcome.rescan });
  }
}

/** Builds the index of a tree whose block hashes are already known. */
export async function buildIndex(tree: IndexBody): Promise<PackedIndex> {
  return (await serialiseTree(tree)).index;
}

export type SerialisedIndex = { readonly index: PackedIndex; readonly text: Uint8Array };

/** Builds the index of a tree whose block hashes are already known, and also returns its serialised text. */
export async function serialiseTree(tree: IndexBody): Promise<SerialisedIndex> {
  const sealed = await runStorageRequest({ kind: "seal_index", tree });
  assert(sealed.ok && sealed.value.kind === "sealed", "a tree with known block hashes can be serialised");
  return sealed.value;
}

export async function readIndexFile(file: string): Promise<Result<PackedIndex, "source">> {
  let text: Buffer;
  try {
    text = await buffer(openReadStream(file));
  } catch (error) {
    return errorResult("source", `${quoted(file)} cannot be read (${errnoOf(error)})`);
  }
  const checked = await runStorageRequest({ kind: "check_index", text });
  if (checked.ok && checked.value.kind === "index") return okResult(checked.value.index);
  return errorResult(
    "source",
    `${quoted(file)} is not a Ciruela index (${checked.ok ? "" : checked.detail})`,
  );
}

/** Parses index text that this program wrote itself, and which must therefore be valid. */
export async function parseTrustedIndex(text: Uint8Array): Promise<PackedIndex> {
  const checked = await runStorageRequest({ kind: "check_index", text });
  assert(checked.ok && checked.value.kind === "index", "previously verified text parses as an index");
  return checked.value.index;
}

async function runStorageRequest(request: DiskRequest): Promise<DiskResult> {
  const storage = await (await import("./source-storage.ts")).createSourceStorage(1);
  return new Promise((done) => storage.run(request, done));
}
