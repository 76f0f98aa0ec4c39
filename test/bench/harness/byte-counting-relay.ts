/** A TCP relay that forwards connections to a server and counts the bytes in each direction. */
import { connect, createServer } from "node:net";

export type CountingRelay = {
  /** Total bytes that clients have sent and received through the relay. */
  readonly counted: { sent: number; received: number };
  close(): void;
};

export async function openCountingRelay(
  address: string,
  port: number,
  server: string,
  serverPort = port,
): Promise<CountingRelay> {
  const counted = { sent: 0, received: 0 };
  const relay = createServer({ noDelay: true }, (client) => {
    const upstream = connect({ port: serverPort, host: server, noDelay: true });
    client.on("data", (part) => (counted.sent += part.length)).pipe(upstream);
    upstream.on("data", (part) => (counted.received += part.length)).pipe(client);
    for (const each of [client, upstream]) each.on("error", () => client.destroy());
  });
  await new Promise<void>((done, fail) => relay.once("error", fail).listen(port, address, done));
  return { counted, close: () => void relay.close() };
}
