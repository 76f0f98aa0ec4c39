/**
 * A delay line for kernels without `netem`: every packet that Linux routes into a TUN device comes out of the same device later.
 *
 *   delay-line.ts DEVICE DELAY_MS
 *
 * It blocks in `ppoll` and never returns to the event loop, whose timers have a resolution of only one millisecond.
 */
import { constants, openSync, writeSync } from "node:fs";
import koffi from "koffi";

const TUNSETIFF = 0x4004_54ca;
const IFF_TUN_WITHOUT_HEADER = 0x1001;
const IFREQ_BYTES = 40;
const IFREQ_FLAGS_OFFSET = 16;
const POLLIN = 1;
const PACKET_BYTES_MAX = 2_048;
const READS_PER_TURN_MAX = 64; // A burst of arrivals must not delay the packets that are due.

const libc = koffi.load("libc.so.6");
const ioctl = libc.func("int ioctl(int fd, unsigned long request, uint8_t *argument)");
const ppoll = libc.func("int ppoll(int32_t *fds, unsigned long count, int64_t *timeout, void *signals)");
// Node's `readSync` would throw an exception each time that the device is empty.
const read = libc.func("long read(int fd, uint8_t *into, size_t length)");

const [device = "", delayMs = ""] = process.argv.slice(2);
const fd = openSync("/dev/net/tun", constants.O_RDWR | constants.O_NONBLOCK);
const request = Buffer.alloc(IFREQ_BYTES);
request.write(device);
request.writeUInt16LE(IFF_TUN_WITHOUT_HEADER, IFREQ_FLAGS_OFFSET);
if (ioctl(fd, TUNSETIFF, request) !== 0)
  throw new Error(`cannot attach to ${device}: errno ${koffi.errno()}`);
writeSync(1, "ready\n");

/** All packets have the same delay, so they are due in the order of insertion. */
const inFlight: { readonly dueAt: number; readonly packet: Buffer }[] = [];
const buffer = Buffer.alloc(PACKET_BYTES_MAX);
for (;;) {
  for (let reads = 0; reads < READS_PER_TURN_MAX; reads++) {
    const length = Number(read(fd, buffer, buffer.length));
    if (length <= 0) break;
    inFlight.push({
      dueAt: performance.now() + Number(delayMs),
      packet: Buffer.from(buffer.subarray(0, length)),
    });
  }
  for (let next = inFlight[0]; next !== undefined && next.dueAt <= performance.now(); next = inFlight[0]) {
    writeSync(fd, next.packet);
    inFlight.shift();
  }
  const waitMs = Math.min(999, Math.max(0, (inFlight[0]?.dueAt ?? Infinity) - performance.now()));
  ppoll(Int32Array.of(fd, POLLIN), 1, BigInt64Array.of(0n, BigInt(Math.ceil(waitMs * 1e6))), null);
}
