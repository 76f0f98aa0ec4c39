/** A TCP relay that forwards connections to a server and counts the bytes in each direction. */
import { connect, createServer } from "node:net";

export type Relay = {
  /** Total bytes that clients have sent and received through the relay. */
  readonly counted: { sent: number; received: number };
  close(): void;
};

export async function openRelay(
  address: string,
  port: number,
  server: string,
  serverPort = port,
): Promise<Relay> {
  const counted = { sent: 0, received: 0 };
  const relay = createServer({ noDelay: true }, (client) => {
    const other = connect({ port: serverPort, host: server, noDelay: true });
    client.on("data", (part) => (counted.sent += part.length)).pipe(other);
    other.on("data", (part) => (counted.received += part.length)).pipe(client);
    for (const each of [client, other]) each.on("error", () => client.destroy());
  });
  await new Promise<void>((done, fail) => relay.once("error", fail).listen(port, address, done));
  return { counted, close: () => void relay.close() };
}
