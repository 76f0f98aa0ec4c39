/** Lets an upload take its files from a deployed version, whose blocks are downloaded only when a server requests them. */
import { findFile, firstBlockOf } from "../../../kernel/core/index/accessors.ts";
import { type ByteString, concatChunks } from "../../../kernel/core/base/text.ts";
import type { DiskResult } from "../../../kernel/storage/disk-results.ts";
import { ErrnoError } from "../../process/io/os-error.ts";
import type { Storage } from "../../runtime/ports.ts";
import { textOfPath } from "../report/text-formatting.ts";
import type { VersionReader } from "./version-reader.ts";

/** Serves the reads of an upload's source from `version`. Each read lies within one block. */
export function withVersionAsSource(storage: Storage, version: VersionReader): Storage {
  const { index } = version;
  async function readRange(file: ByteString, offset: number, length: number): Promise<Uint8Array> {
    const block = firstBlockOf(index, findFile(index, file)) + Math.floor(offset / index.blockBytes);
    try {
      const [bytes = new Uint8Array()] = await version.read(block, 1, block + 1);
      return bytes.subarray(offset % index.blockBytes, (offset % index.blockBytes) + length);
    } catch (error) {
      throw error instanceof ErrnoError ? new UnreadableFile(describeFailure(file, error)) : error;
    }
  }
  async function join(reads: readonly Promise<Uint8Array>[]): Promise<DiskResult> {
    try {
      return { ok: true, value: { kind: "bytes", bytes: concatChunks(await Promise.all(reads)) } };
    } catch (error) {
      if (!(error instanceof UnreadableFile)) throw error;
      return { ok: false, code: "io", detail: error.message };
    }
  }
  return {
    run(request, done) {
      if (request.kind === "read_source")
        void join([readRange(request.file, request.offset, request.length)]).then(done);
      else if (request.kind === "read_sources")
        void join(
          request.files.map((file, at) =>
            readRange(file, request.offsets[at] ?? 0, request.lengths[at] ?? 0),
          ),
        ).then(done);
      // A checksum would need the whole block too, so the server is left to request that instead.
      else if (request.kind === "sum_source" || request.kind === "summarise_sources")
        setImmediate(done, { ok: false, code: "unsupported", detail: "" });
      else storage.run(request, done);
    },
  };
}

class UnreadableFile extends Error {}

function describeFailure(file: ByteString, { errno }: ErrnoError): string {
  const name = `${textOfPath(file)} of this version`;
  return errno === "ESTALE"
    ? `no reachable server has an intact copy of ${name}: choose another version from \`ciruela history\`, or deploy its build again`
    : `${name} could not be downloaded (${errno}): check \`ciruela status\`, then try again`;
}
