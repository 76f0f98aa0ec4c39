/**
 * Reads the payload of a long WebSocket frame from the socket straight into one buffer.
 *
 * By default, Node allocates a buffer for every read of 64 KiB, and `ws` copies them into the payload. Here the
 * operating system fills the payload itself, in fewer reads, and `ws` receives it as one chunk that it need not copy.
 *
 * A connection switches to direct reads at its first long frame, and cannot switch back. `ws` still parses and
 * validates every frame: this module only finds their boundaries, and never changes or reorders a byte.
 */
import type { Socket } from "node:net";
import { LARGE_RESPONSE_BYTES_MAX } from "../../../kernel/core/wire/limits.ts";
import { readIntoOwnBuffers } from "../tcp/socket-internals.ts";
import { SHARED_BYTES_MAX } from "../../process/frame-transfer.ts";

const DIRECT_BYTES_MIN = 2 * SHARED_BYTES_MAX;
/** A longer payload is not allocated in advance, because its header alone proves nothing. */
const DIRECT_BYTES_MAX = LARGE_RESPONSE_BYTES_MAX + 1_024;
const HEADER_BYTES_MAX = 14;

/** Receives everything but long payloads. All connections share it, because each read is copied at once. */
const scratch = Buffer.allocUnsafeSlow(SHARED_BYTES_MAX);

/** Finds frame boundaries in a byte stream (RFC 6455, section 5.2). */
class FrameScanner {
  readonly #header = Buffer.alloc(HEADER_BYTES_MAX);
  #headerBytes = 0;
  /** The length of the current frame's payload, and how much of it has not been scanned yet. */
  payloadBytes = 0;
  remainingBytes = 0;

  scan(bytes: Uint8Array): void {
    for (let at = 0; at < bytes.length;) {
      const skipped = Math.min(this.remainingBytes, bytes.length - at);
      this.remainingBytes -= skipped;
      at += skipped;
      if (at < bytes.length) this.#addHeaderByte(bytes[at++] as number);
    }
  }

  /** Returns true if the stream has stopped within the payload of a long frame. */
  isInLongPayload(): boolean {
    return (
      this.remainingBytes > 0 &&
      this.payloadBytes >= DIRECT_BYTES_MIN &&
      this.payloadBytes <= DIRECT_BYTES_MAX
    );
  }

  #addHeaderByte(byte: number): void {
    const header = this.#header;
    header[this.#headerBytes++] = byte;
    if (this.#headerBytes < 2) return;
    const second = header[1] as number;
    const code = second & 0x7f;
    const lengthBytes = code === 127 ? 8 : code === 126 ? 2 : 0;
    const maskBytes = (second & 0x80) === 0 ? 0 : 4;
    if (this.#headerBytes < 2 + lengthBytes + maskBytes) return;
    this.#headerBytes = 0;
    this.payloadBytes =
      code === 127 ? Number(header.readBigUInt64BE(2)) : code === 126 ? header.readUInt16BE(2) : code;
    this.remainingBytes = this.payloadBytes;
  }
}

/**
 * Enables direct reads on a plaintext socket that has just been upgraded.
 *
 * @param onWithheld  called with the number of bytes that have arrived without a `data` event. It is called with the
 *   negated total just before the event that delivers them.
 */
export function enableDirectReads(socket: Socket, onWithheld: (bytes: number) => void): void {
  const scanner = new FrameScanner();
  let payload: Buffer | null = null;
  let filled = 0;

  function watch(bytes: Buffer): void {
    scanner.scan(bytes);
    // Switch only if no chunk is queued in the stream, so that the scanner has seen every byte read so far.
    if (!scanner.isInLongPayload() || socket.readableLength > 0) return;
    socket.off("data", watch);
    readIntoOwnBuffers(socket, () => payload?.subarray(filled) ?? scratch, onRead);
  }

  /** Returns false to stop reading until the stream asks for more. */
  function onRead(count: number): boolean {
    if (payload === null) return onScratchRead(scratch.subarray(0, count));
    filled += count;
    if (filled < payload.length) {
      onWithheld(count);
      return true;
    }
    const complete = payload;
    payload = null;
    scanner.remainingBytes = 0;
    onWithheld(count - filled);
    return socket.push(complete);
  }

  function onScratchRead(bytes: Buffer): boolean {
    scanner.scan(bytes);
    const received = scanner.payloadBytes - scanner.remainingBytes;
    // If the payload began in an earlier read, `ws` already has its first part.
    if (!scanner.isInLongPayload() || received >= bytes.length) return socket.push(Buffer.from(bytes));
    const start = bytes.length - received;
    payload = Buffer.allocUnsafeSlow(scanner.payloadBytes);
    filled = bytes.copy(payload, 0, start);
    const wantsMore = socket.push(Buffer.from(bytes.subarray(0, start)));
    onWithheld(received);
    return wantsMore;
  }

  socket.on("data", watch);
}
