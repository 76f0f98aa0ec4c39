/** Builds an index by scanning a local directory, or parses an index from a file or from text. */
import { buffer } from "node:stream/consumers";
import { setTimeout } from "node:timers/promises";
import { assert } from "../../../kernel/assert.ts";
import type { IndexBody } from "../../../kernel/index/builder.ts";
import type { PackedIndex } from "../../../kernel/index/packed.ts";
import { type Result, accepted, refused } from "../../../kernel/result.ts";
import type { RootName } from "../../../kernel/storage/call.ts";
import type { DiskRequest, DiskResult } from "../../../kernel/storage/request.ts";
import {
  createScan,
  finishScanStep,
  planScan,
  resumesAt,
  type ScanRequest,
} from "../../../kernel/storage/source-scan.ts";
import { streamOf } from "../../byte-stream.ts";
import { now } from "../../clock.ts";
import { errnoOf } from "../../os-error.ts";
import { sourceSentence } from "../output/sentences.ts";
import { quoted } from "../output/text.ts";
import type { Voice } from "../output/voice.ts";

/**
 * Scans a local directory and returns its index.
 *
 * @param voice receives a warning for each rescan; omit it for a private temporary directory
 */
export async function indexOfDirectory(
  directory: string,
  voice?: Voice,
): Promise<Result<PackedIndex, "source">> {
  const storage = await (await import("./source-storage.ts")).createSourceStorage(1);
  const scan = createScan(directory as RootName);
  const queue: ScanRequest[] = [];
  for (;;) {
    queue.push(...planScan(scan, now().mono));
    const next = queue.shift();
    if (next === undefined) {
      await setTimeout(Math.max(1, resumesAt(scan) - now().mono));
      continue;
    }
    const result = await new Promise<DiskResult>((done) => storage.run(next.request, done));
    const outcome = finishScanStep(scan, next.step, result, now().mono);
    if (outcome.kind === "complete") return accepted(await sealTree(outcome.scanned.tree));
    if (outcome.kind === "failed")
      return refused("source", sourceSentence({ source: directory, ...outcome }));
    if (outcome.kind === "rescan") voice?.report({ type: "rescan", source: directory, ...outcome.rescan });
  }
}

/** Builds the index of a tree whose block hashes are already known. */
export async function sealTree(tree: IndexBody): Promise<PackedIndex> {
  return (await printTree(tree)).index;
}

export type Printed = { readonly index: PackedIndex; readonly text: Uint8Array };

/** Builds the index of a tree whose block hashes are already known, and also returns its serialised text. */
export async function printTree(tree: IndexBody): Promise<Printed> {
  const sealed = await ask({ kind: "seal_index", tree });
  assert(sealed.ok && sealed.value.kind === "sealed", "a tree with known block hashes can be serialised");
  return sealed.value;
}

export async function indexInFile(file: string): Promise<Result<PackedIndex, "source">> {
  let text: Buffer;
  try {
    text = await buffer(streamOf(file));
  } catch (error) {
    return refused("source", `${quoted(file)} cannot be read (${errnoOf(error)})`);
  }
  const checked = await ask({ kind: "check_index", text });
  if (checked.ok && checked.value.kind === "index") return accepted(checked.value.index);
  return refused("source", `${quoted(file)} is not a Ciruela index (${checked.ok ? "" : checked.detail})`);
}

/** Parses index text that this program wrote itself, and which must therefore be valid. */
export async function indexOfText(text: Uint8Array): Promise<PackedIndex> {
  const checked = await ask({ kind: "check_index", text });
  assert(checked.ok && checked.value.kind === "index", "previously verified text parses as an index");
  return checked.value.index;
}

async function ask(request: DiskRequest): Promise<DiskResult> {
  const storage = await (await import("./source-storage.ts")).createSourceStorage(1);
  return new Promise((done) => storage.run(request, done));
}
