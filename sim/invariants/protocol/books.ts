/**
 * Audits the state of servers and clients, against itself and against the operations that they have really started.
 *
 * A leaked slot or flow-control credit shows up here at once, whereas a user would notice it only after weeks.
 */
import type { ReaderState } from "../../../kernel/client/read/reader.ts";
import type { UploaderState } from "../../../kernel/client/upload/uploader.ts";
import type { ConnectionTable } from "../../../kernel/rpc/connections.ts";
import { SWEEP_INTERVAL_MS } from "../../../kernel/server/replication/downloads/downloads.ts";
import { runningStateOf } from "../../runner/observation/inspect-server.ts";
import type { Host } from "../../world/hosts/host-types.ts";
import { type InvariantFactory, perProcess } from "../invariant.ts";
import { all, findBrokenLaw, type Laws, sum } from "../tables.ts";
import { Violation } from "../violation.ts";
import { auditServer } from "./server-books.ts";

/** The operations and connections that a process has started and that have not ended. */
type Observed = { readonly ops: Set<number>; readonly conns: Set<number>; steps: number };
type Tables = { readonly links: ConnectionTable<unknown>; readonly waiting: ReadonlyMap<number, unknown> };

/** An audit takes time in proportion to the number of peers, so this interval grows with the cluster. */
const STEPS_PER_AUDIT = 8;

const COMMON_LAWS: Laws<Observed & Tables> = {
  operations: ({ waiting, ops }) => all(waiting.keys(), (op) => ops.has(op)),
  connections: ({ links, conns }) => all(links.conns.keys(), (conn) => conns.has(conn)),
  "open requests": ({ links: { calls, conns } }) =>
    calls === sum(conns.values(), (each) => each.calls.size) &&
    all(conns.values(), ({ open, waiting }) => !open || waiting.length === 0),
  "dialled connections": ({ links: { conns, dialled } }) =>
    all(dialled, ([address, conn]) => conns.get(conn)?.address === address) &&
    all(conns, ([conn, { side, address }]) => side === "accepted" || dialled.get(address) === conn),
  decompressions: ({ links: { decompression } }) =>
    decompression.bytes === sum(decompression.waiting.values(), ({ compressed }) => compressed.length),
};

const UPLOADER_LAWS: Laws<UploaderState> = {
  "name lookups": ({ clusters, waiting }) =>
    sum(clusters, (each) => each.resolving + each.resolvingNames.size) ===
    sum(waiting.values(), ({ kind }) => kind === "resolve" || kind === "look_up"),
  "server names": ({ transfers }) =>
    all(transfers, ({ discovered, nameUses }) => discovered.size === sum(nameUses.values(), Number)),
  offers: ({ transfers, links }) =>
    all(
      transfers,
      ({ conns, finished }) => finished !== null || all(conns.keys(), (conn) => links.conns.has(conn)),
    ),
  "relayed polls": ({ transfers, waiting }) =>
    sum(transfers, ({ servers }) => sum(servers.values(), (each) => each.relayedPoll?.isInFlight === true)) <=
    sum(waiting.values(), ({ kind }) => kind === "relayed_confirm"),
};

const READER_LAWS: Laws<ReaderState> = {
  "name lookups": ({ resolving, waiting }) =>
    resolving === sum(waiting.values(), ({ kind }) => kind === "resolve"),
  "block requests": ({ fetching, links }) =>
    all(fetching?.slots.values() ?? [], ({ requestedOn }) =>
      all(requestedOn, (conn) => (links.conns.get(conn)?.calls.size ?? 0) > 0),
    ),
};

export const balancedBooks: InvariantFactory = ({ model }) => {
  const observedAt = perProcess((): Observed => ({ ops: new Set(), conns: new Set(), steps: 0 }));

  function audit(host: Host): void {
    const law = findImbalance(host, observedAt(host));
    if (law !== undefined)
      throw new Violation("books_differ", `${host.name} has inconsistent accounting of its ${law}`);
  }

  return {
    onStep(host, { event, effects, finished }) {
      if (event.kind === "datagram" && effects.length === 0) return;
      const observed = observedAt(host);
      // Decompressions have their own sequence of IDs.
      if ("op" in event && event.kind !== "disk_moves" && event.kind !== "decompressed")
        observed.ops.delete(event.op);
      if (event.kind === "conn_open") observed.conns.add(event.conn);
      if (event.kind === "conn_closed") observed.conns.delete(event.conn);
      for (const effect of effects) {
        if ("op" in effect && effect.kind !== "decompress") observed.ops.add(effect.op);
        if (effect.kind === "dial") observed.conns.add(effect.conn);
      }
      // A server keeps its database lock open.
      if (
        finished !== null &&
        host.disk.openHandles() > Number(model.servers.has(host.name)) &&
        host.requests().size === 0
      )
        throw new Violation(
          "books_differ",
          `${host.name} has open files, although no disk request is running`,
        );
      if (++observed.steps % (STEPS_PER_AUDIT + model.servers.size) !== 0) return;
      audit(host);
      if (event.kind === "wake" && hasOverdueTimer(host))
        throw new Violation("books_differ", `${host.name} has ignored a timer`);
    },
    onConverged: (healthy) => healthy.forEach(audit),
  };
};

function hasOverdueTimer(host: Host): boolean {
  const state = runningStateOf(host);
  if (state === null) return false;
  const { now, runtime, gossip, connections } = state;
  const isCurrent = ({ until }: { readonly until: number }): boolean => until > now.mono - SWEEP_INTERVAL_MS;
  return (
    Math.min(runtime.sweepAt, gossip.rounds.nextAt) < now.mono ||
    !all(connections.conns.values(), ({ calls }) => all(calls.values(), isCurrent))
  );
}

function findImbalance(host: Host, observed: Observed): string | undefined {
  const server = runningStateOf(host);
  if (server !== null) {
    const tables = { links: server.connections, waiting: server.runtime.operations.waiting };
    return findBrokenLaw(COMMON_LAWS, { ...observed, ...tables }) ?? auditServer(server);
  }
  const client = host.inspect() as UploaderState | ReaderState | null;
  if (client?.links === undefined || ("ended" in client ? client.ended : client.pendingResult !== null))
    return undefined;
  const own = "ended" in client ? findBrokenLaw(UPLOADER_LAWS, client) : findBrokenLaw(READER_LAWS, client);
  return own ?? findBrokenLaw(COMMON_LAWS, { ...observed, links: client.links, waiting: client.waiting });
}
