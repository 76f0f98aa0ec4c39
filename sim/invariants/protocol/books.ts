/**
 * Runs the self-checks of servers and clients, and compares their tables with the operations that they have really
 * started.
 *
 * A leaked slot or flow-control credit shows up here at once, whereas a user would notice it only after weeks.
 */
import { all } from "../../../kernel/core/base/iterables.ts";
import * as reader from "../../../kernel/client/read/invariants.ts";
import type { ReaderState } from "../../../kernel/client/read/reader.ts";
import * as uploader from "../../../kernel/client/upload/invariants.ts";
import type { UploaderState } from "../../../kernel/client/upload/uploader.ts";
import { assert } from "../../../kernel/core/base/assert.ts";
import * as server from "../../../kernel/server/dispatch/invariants.ts";
import { runningStateOf } from "../../runner/observation/inspect-server.ts";
import type { Host } from "../../world/hosts/host-types.ts";
import { type InvariantFactory, perProcess } from "../invariant.ts";
import { Violation } from "../violation.ts";

/** The operations and connections that a process has started and that have not ended. */
type Observed = { readonly ops: Set<number>; readonly conns: Set<number>; steps: number };

/** An audit takes time in proportion to the number of peers, so this interval grows with the cluster. */
const STEPS_PER_AUDIT = 8;

export const balancedBooks: InvariantFactory = ({ model, world }) => {
  const observedAt = perProcess((): Observed => ({ ops: new Set(), conns: new Set(), steps: 0 }));

  function audit(host: Host, isAfterWake: boolean): void {
    try {
      assertConsistent(host, observedAt(host), isAfterWake);
    } catch (error) {
      throw new Violation("books_differ", `${host.name} fails its self-check: ${(error as Error).message}`);
    }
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
      if (++observed.steps % (STEPS_PER_AUDIT + model.servers.size) === 0) audit(host, event.kind === "wake");
    },
    onConverged() {
      for (const host of world.hosts()) audit(host, false);
    },
  };
};

function assertConsistent(host: Host, observed: Observed, isAfterWake: boolean): void {
  const node = runningStateOf(host);
  if (node !== null) {
    assertStarted(observed, node.runtime.operations.waiting.keys(), node.connections.conns.keys());
    server.assertInvariants(node);
    if (isAfterWake) server.assertTimersHandled(node);
    return;
  }
  const client = host.inspect() as UploaderState | ReaderState | null;
  // A client that has its result only waits to be discarded.
  if (client?.links === undefined || ("ended" in client ? client.ended : client.pendingResult !== null))
    return;
  assertStarted(observed, client.waiting.keys(), client.links.conns.keys());
  if ("ended" in client) uploader.assertInvariants(client);
  else reader.assertInvariants(client);
}

function assertStarted(observed: Observed, ops: Iterable<number>, conns: Iterable<number>): void {
  assert(
    all(ops, (op) => observed.ops.has(op)),
    "a process waits only for operations that are in flight",
  );
  assert(
    all(conns, (conn) => observed.conns.has(conn)),
    "a process knows only connections that exist",
  );
}
