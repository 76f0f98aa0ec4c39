/** Connectivity errors and their messages. Problems, logs, the dashboard and all commands share this wording. */

/** The ways in which connectivity to a server can fail. */
export type ConnectivityError =
  /** We receive neither UDP datagrams nor TCP responses from the server. */
  | "unreachable"
  /** The server responds to some requests, but others time out. */
  | "slow"
  /** The server responds over TCP, but none of its datagrams arrive. */
  | "tcp_only"
  /** The server's datagrams arrive, but it does not respond over TCP. */
  | "udp_only";

type ErrorText = { readonly symptom: string; readonly remedy: (port: string) => string };

const ERROR_TEXTS: Readonly<Record<ConnectivityError, ErrorText>> = {
  unreachable: {
    symptom: "is not responding",
    remedy: (port) =>
      `start it; if it is running, open its ${port} for TCP and UDP, and check that its peers.txt lists the other servers`,
  },
  slow: {
    symptom: "is responding too slowly",
    remedy: () => "check its CPU and disk load, and the network link to it",
  },
  tcp_only: {
    symptom: "is reachable over TCP but not over UDP",
    remedy: (port) =>
      `open its ${port} for UDP in both directions, and check that its peers.txt lists the other servers`,
  },
  udp_only: {
    symptom: "is reachable over UDP but not over TCP",
    remedy: (port) => `open its ${port} for TCP in every firewall along the route`,
  },
};

export function isConnectivityError(value: unknown): value is ConnectivityError {
  return typeof value === "string" && Object.hasOwn(ERROR_TEXTS, value);
}

/**
 * Formats a connectivity error and its remedy, to be printed after the server's name.
 *
 * @param address  `HOST:PORT`, or null if unknown
 * @param lastSeen  text that says when or by whom the server was last seen; empty to omit it
 */
export function formatConnectivityError(
  error: ConnectivityError,
  address: string | null,
  lastSeen = "",
): string {
  const { symptom, remedy } = ERROR_TEXTS[error];
  return `${symptom}${lastSeen === "" ? "" : ` (${lastSeen})`}: ${remedy(portOf(address))}`;
}

/** Formats the error for a server that receives no datagrams although the other servers can reach each other. */
export function formatNoInboundUdp(name: string, address: string): string {
  const remedy = `open ${portOf(address)} on ${name} for UDP in both directions, and check that the other servers list it in their peers.txt`;
  return `${name} receives no UDP traffic from any other server: ${remedy}`;
}

function portOf(address: string | null): string {
  return address === null ? "port" : `port ${address.slice(address.lastIndexOf(":") + 1)}`;
}
