/** Tests that direct reads deliver the bytes of a socket unchanged, and long payloads as single chunks. */
import { createHash } from "node:crypto";
import { once } from "node:events";
import { type AddressInfo, connect, createServer, type Socket } from "node:net";
import { setImmediate } from "node:timers/promises";
import { expect, onTestFinished, test } from "vitest";
import { enableDirectReads } from "../../../../../adapters/net/websocket/direct-reads.ts";
import { keyedPrng, randomBelow } from "../../../../../kernel/core/base/prng.ts";

const LONG_BYTES = 300_000;

/** Builds a binary frame as in RFC 6455, section 5.2. */
function frameOf(length: number, isMasked: boolean): Buffer {
  const lengthBytes = length < 126 ? 0 : length < 65_536 ? 2 : 8;
  const header = Buffer.alloc(2 + lengthBytes + (isMasked ? 4 : 0));
  header[0] = 0x82;
  header[1] = (isMasked ? 0x80 : 0) | (lengthBytes === 0 ? length : lengthBytes === 2 ? 126 : 127);
  if (lengthBytes === 2) header.writeUInt16BE(length, 2);
  if (lengthBytes === 8) header.writeBigUInt64BE(BigInt(length), 2);
  const payload = createHash("shake128", { outputLength: length + 1 })
    .update(String(length))
    .digest();
  return Buffer.concat([header, payload.subarray(1)]);
}

async function openPair() {
  const server = createServer().listen(0, "127.0.0.1");
  await once(server, "listening");
  const sender = connect({ port: (server.address() as AddressInfo).port, host: "127.0.0.1", noDelay: true });
  const [receiver] = (await once(server, "connection")) as [Socket];
  onTestFinished(() => {
    sender.destroy();
    receiver.destroy();
    server.close();
  });
  const received = { chunks: [] as Buffer[], withheld: 0 };
  enableDirectReads(receiver, (bytes) => (received.withheld += bytes));
  receiver.on("data", (bytes: Buffer) => received.chunks.push(bytes));
  /** Sends bytes, and waits until the receiver has read them all. */
  async function send(bytes: Buffer): Promise<void> {
    const total = receiver.bytesRead + bytes.length;
    sender.write(bytes);
    while (receiver.bytesRead < total) await setImmediate();
  }
  return { sender, receiver, received, send };
}

test("after the first long frame, a long payload arrives as one chunk and is reported while it is incomplete", async () => {
  const { received, send } = await openPair();
  const frame = frameOf(LONG_BYTES, true);
  await send(frame);
  await send(frame.subarray(0, -1_000));
  expect(received.withheld).toBe(LONG_BYTES - 1_000);
  await send(frame.subarray(-1_000));
  expect(received.withheld).toBe(0);
  expect(received.chunks.at(-1)?.equals(frame.subarray(-LONG_BYTES))).toBe(true);
  expect(received.chunks.at(-1)?.buffer.byteLength).toBe(LONG_BYTES);
});

test("does not allocate a payload that is longer than the longest response in advance", async () => {
  const { received, send } = await openPair();
  await send(frameOf(LONG_BYTES, false));
  await send(frameOf(5_000_000, false).subarray(0, 100_000));
  expect(received.withheld).toBe(0);
});

test.each([1, 2, 3, 4])(
  "preserves a stream that is split at random and paused at random (seed %d)",
  async (seed) => {
    const prng = keyedPrng("direct reads", String(seed));
    const { sender, receiver, received } = await openPair();
    const lengths = [0, 1, 125, 126, 65_535, 65_536, 131_071, 131_072, LONG_BYTES, LONG_BYTES, 1_100_000];
    const frames = Array.from({ length: 30 }, () =>
      frameOf(lengths[randomBelow(prng, lengths.length)] ?? 0, randomBelow(prng, 2) === 0),
    );
    receiver.on("data", () => {
      if (randomBelow(prng, 4) > 0) return;
      receiver.pause();
      void setImmediate().then(() => receiver.resume());
    });
    const ended = once(receiver, "end");
    for (const frame of frames) {
      const cut = randomBelow(prng, randomBelow(prng, 2) === 0 ? 16 : frame.length);
      sender.write(frame.subarray(0, cut));
      await setImmediate();
      sender.write(frame.subarray(cut));
    }
    sender.end();
    await ended;
    expect(Buffer.concat(received.chunks).equals(Buffer.concat(frames))).toBe(true);
    expect(received.withheld).toBe(0);
  },
);
