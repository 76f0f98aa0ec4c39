/** The index of a local directory, and of a local file that holds one. */
import { buffer } from "node:stream/consumers";
import { assert } from "../../../kernel/assert.ts";
import type { IndexBody } from "../../../kernel/index/builder.ts";
import type { PackedIndex } from "../../../kernel/index/packed.ts";
import { type Result, accepted, refused } from "../../../kernel/result.ts";
import type { RootName } from "../../../kernel/storage/call.ts";
import type { DiskRequest, DiskResult } from "../../../kernel/storage/request.ts";
import { streamOf } from "../../byte-stream.ts";
import { errnoOf } from "../../os-error.ts";
import { sourceSentence } from "../output/sentences.ts";
import { quoted } from "../output/text.ts";

export async function indexOfDirectory(directory: string): Promise<Result<PackedIndex, "source">> {
  const root = directory as RootName;
  const wrong = (result: DiskResult): Result<never, "source"> => {
    const { code, detail } = result.ok ? { code: "io", detail: "" } : result;
    return refused("source", sourceSentence({ source: directory, code, detail }));
  };
  const walked = await ask({ kind: "walk", root });
  if (!walked.ok || walked.value.kind !== "tree") return wrong(walked);
  const { tree } = walked.value;
  const digested = await ask({ kind: "digest_files", root, tree, from: 0, to: tree.entryCount });
  if (!digested.ok || digested.value.kind !== "digests") return wrong(digested);
  tree.hashes.set(digested.value.hashes);
  return accepted(await sealTree(tree));
}

/** The index of a tree whose block hashes are known. */
export async function sealTree(tree: IndexBody): Promise<PackedIndex> {
  return (await printTree(tree)).index;
}

export type Printed = { readonly index: PackedIndex; readonly text: Uint8Array };

/** The same with its text. */
export async function printTree(tree: IndexBody): Promise<Printed> {
  const sealed = await ask({ kind: "seal_index", tree });
  assert(sealed.ok && sealed.value.kind === "sealed", "what is known can be printed");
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
  return refused(
    "source",
    `${quoted(file)} is not an index of ciruela (${checked.ok ? "" : checked.detail})`,
  );
}

/** The index of a text that this program has written itself. */
export async function indexOfText(text: Uint8Array): Promise<PackedIndex> {
  const checked = await ask({ kind: "check_index", text });
  assert(checked.ok && checked.value.kind === "index", "what was verified is an index");
  return checked.value.index;
}

async function ask(request: DiskRequest): Promise<DiskResult> {
  const storage = await (await import("./source-storage.ts")).createSourceStorage(1);
  return new Promise((done) => storage.run(request, done));
}
