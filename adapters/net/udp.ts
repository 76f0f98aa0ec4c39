/** Datagrams over UDP, sent from the port that we listen on: peers answer by TCP to where a datagram came from. */
import { createSocket, type Socket } from "node:dgram";
import { once } from "node:events";
import { readFileSync } from "node:fs";
import { isIPv4 } from "node:net";
import type { Address } from "../../kernel/ids.ts";
import { formatAddress, isIPv6, splitAddress } from "./address.ts";
import { plainBytes } from "../plain-bytes.ts";
import type { Datagrams } from "../port.ts";
import { limitStrangers } from "./stranger-limit.ts";

/**
 * Asked for: a burst of a few thousand packets while a step runs. The system gives no more than `net.core.rmem_max`, mostly
 * 208 KiB, which are some two hundred.
 */
const RECEIVE_BUFFER_BYTES = 4 * 1024 * 1024;
const ALONE_FILE = "/proc/sys/net/ipv6/bindv6only";

export type UdpPort = Datagrams & {
  readonly address: Address;
  /** Datagrams that the system refused to send; gossip repeats itself, so they are counted and not retried. */
  refusedCount(): number;
  close(): Promise<void>;
};

export type UdpOptions = {
  readonly host: string;
  /** 0 for any free port. */
  readonly port: number;
  readonly receive: (from: Address, bytes: Uint8Array) => void;
  /** Addresses that are heard also during a flood of datagrams from others; without it all are. */
  readonly peers?: (() => ReadonlySet<Address>) | undefined;
  /** Whether a socket of IPv6 hears no IPv4; without it as the system has it. */
  readonly isVersion6Alone?: boolean;
};

/** Binds, or rejects with the system's error (EADDRINUSE, EACCES, ...). `::` is IPv4, too, as it is for TCP. */
export async function openUdp(options: UdpOptions): Promise<UdpPort> {
  if (options.host !== "::" || !(options.isVersion6Alone ?? isVersion6Alone())) return openSocket(options);
  const six = await openSocket(options);
  const { port } = splitAddress(six.address);
  const four = await openSocket({ ...options, host: "0.0.0.0", port }).catch(async (error: unknown) => {
    await six.close();
    throw error;
  });
  return {
    address: six.address,
    refusedCount: () => six.refusedCount() + four.refusedCount(),
    send(to, bytes) {
      (isIPv4(splitAddress(to).host) ? four : six).send(to, bytes);
    },
    async close() {
      await Promise.all([six.close(), four.close()]);
    },
  };
}

function isVersion6Alone(): boolean {
  try {
    return readFileSync(ALONE_FILE, "latin1").trim() === "1";
  } catch {
    return false;
  }
}

async function openSocket(options: UdpOptions): Promise<UdpPort> {
  const isVersion6 = isIPv6(options.host);
  const socket: Socket = createSocket({
    type: isVersion6 ? "udp6" : "udp4",
    ipv6Only: isVersion6 && options.isVersion6Alone === true,
  });
  let refused = 0;
  const strangers = options.peers === undefined ? null : limitStrangers(socket, options.peers);
  socket.on("message", (bytes, { address, port }) => {
    const from = formatAddress(address, port);
    strangers?.heard(from);
    options.receive(from, plainBytes(bytes));
  });
  const bound = once(socket, "listening");
  socket.bind({ address: options.host, port: options.port, exclusive: true });
  await bound;
  // From here on an error belongs to one datagram (an unreachable network, say) and not to the socket.
  socket.on("error", () => {
    refused += 1;
  });
  try {
    socket.setRecvBufferSize(RECEIVE_BUFFER_BYTES);
  } catch {
    // The default size loses more datagrams in a burst, and gossip repeats them.
  }
  const own = socket.address();
  return {
    address: formatAddress(own.address, own.port),
    refusedCount: () => refused,
    send(to, bytes) {
      const { host, port } = splitAddress(to);
      // A socket of IPv6 that listens everywhere reaches IPv4 under a name of its own.
      const target = isVersion6 && isIPv4(host) ? `::ffff:${host}` : host;
      try {
        socket.send(bytes, port, target, (error) => {
          if (error !== null) refused += 1;
        });
      } catch {
        refused += 1; // Node throws for a port such as 0, which can also be the source port of a datagram
      }
    },
    close() {
      strangers?.close();
      return new Promise((done) => socket.close(() => done()));
    },
  };
}
