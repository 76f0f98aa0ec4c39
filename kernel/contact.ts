/**
 * What can be wrong with the way to a server, and what to do: in problems, in the log, on the page and in all commands the same
 * words.
 */
export type Contact =
  /** Neither a datagram nor an answer comes from it. */
  | "unreachable"
  /** Some of its answers come, and others not in time. */
  | "slow"
  /** It answers over TCP, and no datagram comes from it. */
  | "tcp_only"
  /** Its datagrams come, and it does not answer over TCP. */
  | "udp_only";

type Words = { readonly what: string; readonly remedy: (port: string) => string };

const WORDS: Readonly<Record<Contact, Words>> = {
  unreachable: {
    what: "is not responding",
    remedy: (port) =>
      `start it; if it is running, open its ${port} for TCP and UDP, and check that its peers.txt lists the other servers`,
  },
  slow: {
    what: "is responding too slowly",
    remedy: () => "check its CPU and disk load, and the network link to it",
  },
  tcp_only: {
    what: "is reachable over TCP but not over UDP",
    remedy: (port) =>
      `open its ${port} for UDP in both directions, and check that its peers.txt lists the other servers`,
  },
  udp_only: {
    what: "is reachable over UDP but not over TCP",
    remedy: (port) => `open its ${port} for TCP in every firewall along the route`,
  },
};

export function isContact(value: unknown): value is Contact {
  return typeof value === "string" && Object.hasOwn(WORDS, value);
}

/**
 * What goes behind the name of the server.
 *
 * @param address  `HOST:PORT`, or null where that is not known
 * @param heard  when or by which server it was heard last, in words; empty where that says nothing
 */
export function contactWords(contact: Contact, address: string | null, heard = ""): string {
  const { what, remedy } = WORDS[contact];
  return `${what}${heard === "" ? "" : ` (${heard})`}: ${remedy(portOf(address))}`;
}

/** Of a server that misses the datagrams of all others, which hear each other. */
export function wordsOfDeaf(name: string, address: string): string {
  const remedy = `open ${portOf(address)} on ${name} for UDP in both directions, and check that the other servers list it in their peers.txt`;
  return `${name} receives no UDP traffic from any other server: ${remedy}`;
}

function portOf(address: string | null): string {
  return address === null ? "port" : `port ${address.slice(address.lastIndexOf(":") + 1)}`;
}
