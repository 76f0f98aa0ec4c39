/** Determines from the servers' peer lists which running servers list each other, and whose datagrams arrive. */
import { DEFAULT_LIMITS } from "../../../kernel/boundary/config.ts";
import type { BrokenLink, ExaminedServer } from "./cluster-facts.ts";

export type BrokenLinks = {
  /** The receiver's `peers.txt` does not list the sender. */
  readonly unlisted: readonly BrokenLink[];
  /** The servers list each other, but the receiver gets no datagrams from the sender. */
  readonly silent: readonly BrokenLink[];
};

/** In a small cluster, every peer sends a datagram each second, so this much silence is a fault. */
const SMALL_CLUSTER_SILENCE_MS = 15_000;

export function findBrokenLinks(up: readonly ExaminedServer[]): BrokenLinks {
  // Servers that share a machine ID ignore each other, which the configuration check reports.
  const servers = up.filter(({ survey }) => !survey.isCopy);
  const byIdentity = new Map(servers.flatMap((server) => identitiesOf(server).map((id) => [id, server])));
  const unlisted: BrokenLink[] = [];
  const silent: BrokenLink[] = [];
  const listedBy = new Map<ExaminedServer, ReadonlySet<ExaminedServer>>();
  for (const receiver of servers) {
    const { peers, status } = receiver;
    if (peers === null) continue;
    const silentAddresses = new Set(status?.silent?.map(({ addr }) => addr));
    const isSmall = peers.length <= DEFAULT_LIMITS.gossipFanout;
    const listed = new Set<ExaminedServer>();
    for (const { addr, machine_id: machine, silent_ms: silentMs } of peers) {
      const sender = byIdentity.get(machine ?? "") ?? byIdentity.get(addr);
      if (sender === undefined || sender === receiver) continue;
      listed.add(sender);
      if (silentMs === null || silentAddresses.has(addr) || (isSmall && silentMs > SMALL_CLUSTER_SILENCE_MS))
        silent.push({ receiver, sender });
    }
    listedBy.set(receiver, listed);
    for (const sender of servers)
      if (sender !== receiver && !listed.has(sender)) unlisted.push({ receiver, sender });
  }
  // A server sends no datagrams to a server that it does not list, so that silence is not a network fault.
  const isExpected = ({ receiver, sender }: BrokenLink): boolean =>
    listedBy.get(sender)?.has(receiver) !== false;
  return { unlisted, silent: silent.filter((link) => isExpected(link) && !hasKeyMismatch(link)) };
}

/** A server that rejects the key of another receives its datagrams, but the two cannot authenticate in either direction. */
function hasKeyMismatch({ receiver, sender }: BrokenLink): boolean {
  const rejects = ({ status, peers }: ExaminedServer, other: ExaminedServer): boolean =>
    (peers ?? []).some(
      ({ addr, machine_id: machine }) =>
        identitiesOf(other).some((id) => id === addr || id === machine) &&
        status?.problems.some(({ about }) => about === `key of ${addr}`) === true,
    );
  return rejects(receiver, sender) || rejects(sender, receiver);
}

/** Returns the addresses and the machine ID by which other servers refer to a server. */
export function identitiesOf({ survey, diagnostics }: ExaminedServer): readonly string[] {
  const machine = diagnostics?.machine_id ?? survey.machine;
  return [...survey.addresses, ...(machine === null ? [] : [machine])];
}
