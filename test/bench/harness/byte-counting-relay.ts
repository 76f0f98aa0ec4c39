/** A TCP relay that forwards connections to a server and counts the bytes in each direction. */
import { connect, createServer } from "node:net";
import { PassThrough, Transform } from "node:stream";

const TIMER_SLACK_MS = 2;

export type CountingRelay = {
  /** Total bytes that clients have sent and received through the relay. */
  readonly counted: { sent: number; received: number };
  close(): void;
};

/** @param bytesPerSecond  the speed limit of each connection, in each direction */
export async function openCountingRelay(
  address: string,
  port: number,
  server: string,
  serverPort = port,
  bytesPerSecond = Infinity,
): Promise<CountingRelay> {
  const counted = { sent: 0, received: 0 };
  const relay = createServer({ noDelay: true }, (client) => {
    const upstream = connect({ port: serverPort, host: server, noDelay: true });
    client
      .on("data", (part) => (counted.sent += part.length))
      .pipe(createThrottle(bytesPerSecond))
      .pipe(upstream);
    upstream
      .on("data", (part) => (counted.received += part.length))
      .pipe(createThrottle(bytesPerSecond))
      .pipe(client);
    for (const each of [client, upstream]) each.on("error", () => client.destroy());
  });
  await new Promise<void>((done, fail) => relay.once("error", fail).listen(port, address, done));
  return { counted, close: () => void relay.close() };
}

/** Delays each chunk until a link of this speed would have delivered it. */
function createThrottle(bytesPerSecond: number): Transform {
  if (bytesPerSecond === Infinity) return new PassThrough();
  let deliveredAt = 0;
  return new Transform({
    transform(chunk: Buffer, _, done) {
      // Allow for a late timer, so that it does not lower the speed.
      deliveredAt =
        Math.max(deliveredAt, performance.now() - TIMER_SLACK_MS) + (chunk.length / bytesPerSecond) * 1000;
      const delayMs = deliveredAt - performance.now();
      if (delayMs <= 0) done(null, chunk);
      else setTimeout(() => done(null, chunk), delayMs);
    },
  });
}
