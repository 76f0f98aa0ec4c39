/**
 * Coalesces the TLS records that arrive in one event loop iteration into a single chunk, as on a plaintext connection.
 * Node emits each record separately, and a frame that carries a block spans three. WebSocket framing costs more per
 * chunk than decryption does.
 */
import type { Readable } from "node:stream";
import { markBufferShared } from "../../../kernel/core/base/shared-buffers.ts";
import { SHARED_BYTES_MAX } from "../../process/frame-transfer.ts";

/**
 * Maximum size of a coalesced chunk. It is larger than one read of a plaintext socket, so there are fewer chunks and
 * fewer frames that span two of them.
 */
export const COALESCED_BYTES_MAX = 256 * 1024;

export function coalesceTlsRecords(session: Readable): void {
  const push = session.push.bind(session);
  let records: Buffer[] = [];
  let size = 0;
  let wantsMore = true;

  function flush(): void {
    if (size === 0) return;
    const [first] = records;
    const chunk = records.length === 1 && first !== undefined ? first : Buffer.concat(records, size);
    records = [];
    size = 0;
    if (chunk.length > SHARED_BYTES_MAX) markBufferShared(chunk.buffer); // It may hold several frames.
    if (!session.destroyed) wantsMore = push(chunk);
  }

  session.push = (record: Buffer | null): boolean => {
    if (record === null) {
      flush();
      return push(null);
    }
    if (size + record.length > COALESCED_BYTES_MAX) flush();
    if (size === 0) setImmediate(flush);
    records.push(record);
    size += record.length;
    return wantsMore;
  };
}
