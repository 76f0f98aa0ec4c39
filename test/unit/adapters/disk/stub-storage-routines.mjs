// Stub storage routines that replace `kernel/storage/request-table.ts` in tests. They are plain JavaScript, because a worker
// thread loads this file directly.
import { threadId } from "node:worker_threads";

/** Blocks the thread as a slow system call does, without using the CPU. */
const blockThread = (ms) => Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, ms);

export function* programOf(request, context) {
  switch (request.kind) {
    case "write_block": {
      const hash = yield { call: "digest", algorithm: "blake2b/256", bytes: request.bytes };
      if (Buffer.from(hash).toString("hex") !== request.hash) {
        return { ok: false, code: "block_hash_mismatch", detail: request.file };
      }
      const dir = yield { call: "root", root: request.place.root, isPinned: true };
      const file = yield { call: "open_for_write", dir, name: request.file };
      yield { call: "write", handle: file, offset: request.offset, bytes: request.bytes };
      yield { call: "close", handle: file };
      return { ok: true, value: { kind: "done" } };
    }
    case "write_blocks": {
      const dir = yield { call: "root", root: request.place.root, isPinned: true };
      const file = yield { call: "open_for_write", dir, name: request.files[0] };
      yield { call: "write", handle: file, offset: 0, bytes: request.bytes };
      yield { call: "close", handle: file };
      return { ok: true, value: { kind: "done" } };
    }
    case "read_block": {
      const dir = yield { call: "root", root: request.place.root, isPinned: true };
      const file = yield { call: "open_file", dir, name: request.file };
      const bytes = yield { call: "read", handle: file, offset: request.offset, length: request.length };
      yield { call: "close", handle: file };
      return { ok: true, value: { kind: "bytes", bytes } };
    }
    case "load_index": {
      const kinds = Uint8Array.of(0, 1);
      return { ok: true, value: { kind: "index", index: { image: context.image, kinds } } };
    }
    case "delete_old": // runs for a second, with 1,000 checkpoints
      for (let piece = 0; piece < 1000; piece++) {
        blockThread(1);
        yield { call: "checkpoint" };
      }
      return { ok: true, value: { kind: "done" } };
    case "list_index_folders": // returns the thread ID as its error detail
      yield { call: "checkpoint" };
      return { ok: false, code: "missing", detail: String(threadId) };
    case "recover": {
      for (const end = performance.now() + 300; performance.now() < end;) yield { call: "checkpoint" };
      if (context.locked) return { ok: false, code: "locked", detail: "another server" };
      const transfer = Object.fromEntries(
        ["fetched", "reused", "linked", "served"].map((name) => [name, { bytes: 0, blocks: 0 }]),
      );
      return { ok: true, value: { kind: "recovered", transfer, problems: [] } };
    }
    default:
      throw new Error("planted bug");
  }
}
