/**
 * The UDP socket for gossip. Datagrams are sent from the listening port, because peers connect back over TCP to a
 * datagram's source address.
 */
import { createSocket, type Socket } from "node:dgram";
import { once } from "node:events";
import { readFileSync } from "node:fs";
import { isIPv4 } from "node:net";
import type { Address } from "../../../kernel/core/model/ids.ts";
import { formatAddress, isIPv6, splitAddress } from "../address.ts";
import { plainBytes } from "../../process/io/buffer-to-uint8array.ts";
import type { DatagramPort } from "../../runtime/ports.ts";
import { limitUnlistedDatagrams } from "./datagram-rate-limit.ts";
import { tryOr } from "../../process/io/os-error.ts";

/**
 * The requested receive buffer, sized for a burst of a few thousand packets during one kernel step. Linux caps it at
 * `net.core.rmem_max`, usually 208 KiB or about two hundred packets.
 */
const RECEIVE_BUFFER_BYTES = 4 * 1024 * 1024;
const BINDV6ONLY_FILE = "/proc/sys/net/ipv6/bindv6only";

export type UdpPort = DatagramPort & {
  readonly address: Address;
  /** Returns the number of datagrams that could not be sent. They are not retried, because gossip repeats itself. */
  refusedCount(): number;
  close(): Promise<void>;
};

export type UdpOptions = {
  readonly host: string;
  /** Use 0 to pick any free port. */
  readonly port: number;
  readonly receive: (from: Address, bytes: Uint8Array) => void;
  /** Returns the addresses that are exempt from rate limiting. If absent, nothing is rate-limited. */
  readonly peers?: (() => ReadonlySet<Address>) | undefined;
  /** True if IPv6 sockets do not receive IPv4. Defaults to the system's `bindv6only` setting. */
  readonly isIPv6Only?: boolean;
};

/**
 * Binds the UDP socket, or rejects with the operating system's error (EADDRINUSE, EACCES, ...). As with TCP, binding to
 * `::` also receives IPv4.
 */
export async function openUdp(options: UdpOptions): Promise<UdpPort> {
  if (options.host !== "::" || !(options.isIPv6Only ?? systemIsIPv6Only())) return openSocket(options);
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

function systemIsIPv6Only(): boolean {
  return tryOr(false, () => readFileSync(BINDV6ONLY_FILE, "latin1").trim() === "1");
}

async function openSocket(options: UdpOptions): Promise<UdpPort> {
  const isIPv6Socket = isIPv6(options.host);
  const socket: Socket = createSocket({
    type: isIPv6Socket ? "udp6" : "udp4",
    ipv6Only: isIPv6Socket && options.isIPv6Only === true,
  });
  let sendFailures = 0;
  const rateLimiter = options.peers === undefined ? null : limitUnlistedDatagrams(socket, options.peers);
  socket.on("message", (bytes, { address, port }) => {
    const from = formatAddress(address, port);
    rateLimiter?.onDatagram(from);
    options.receive(from, plainBytes(bytes));
  });
  const bound = once(socket, "listening");
  socket.bind({ address: options.host, port: options.port, exclusive: true });
  await bound;
  // After binding, an error concerns a single datagram (such as an unreachable network), not the socket.
  socket.on("error", () => {
    sendFailures += 1;
  });
  try {
    socket.setRecvBufferSize(RECEIVE_BUFFER_BYTES);
  } catch {
    // If the socket buffer cannot be enlarged, keep the default size. More datagrams are then lost in a burst, but
    // gossip resends them.
  }
  const own = socket.address();
  return {
    address: formatAddress(own.address, own.port),
    refusedCount: () => sendFailures,
    send(to, bytes) {
      const { host, port } = splitAddress(to);
      // A dual-stack IPv6 socket reaches IPv4 hosts through their IPv4-mapped addresses.
      const target = isIPv6Socket && isIPv4(host) ? `::ffff:${host}` : host;
      try {
        socket.send(bytes, port, target, (error) => {
          if (error !== null) sendFailures += 1;
        });
      } catch {
        sendFailures += 1; // Node throws for port 0, which a received datagram may have as its source.
      }
    },
    close() {
      rateLimiter?.close();
      return new Promise((done) => socket.close(() => done()));
    },
  };
}
