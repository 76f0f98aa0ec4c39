/** The invariants of a connection table, which servers and clients share. */
import { assert } from "../core/base/assert.ts";
import { all, sum } from "../core/base/iterables.ts";
import { type ConnectionTable, FAILURES_MAX } from "./connections.ts";

export function assertInvariants<Tag>(table: ConnectionTable<Tag>): void {
  const { conns, dialled, decompression, limits } = table;
  for (const [id, { side, address, open, waiting, calls, nextRequest, incomingRequests }] of conns) {
    assert(
      side === "accepted" || dialled.get(address) === id,
      "a dialled connection is indexed by its address",
    );
    assert(!open || waiting.length === 0, "frames are queued only while dialling");
    assert(calls.size <= limits.requestsPerConnMax, "a connection's requests are within their limit");
    assert(
      all(calls.keys(), (request) => request < nextRequest),
      "a request ID is not issued twice",
    );
    assert(incomingRequests >= 0, "a connection has sent no more responses than it has received requests");
  }
  assert(
    all(dialled, ([address, id]) => conns.get(id)?.address === address),
    "an indexed connection exists",
  );
  assert(
    table.calls === sum(conns.values(), ({ calls }) => calls.size),
    "the table counts its outstanding requests",
  );
  assert(table.failures.size <= FAILURES_MAX, "the dial backoffs are within their limit");
  assert(table.dialsInSecond <= limits.dialsPerSecond, "the dials are within their rate limit");
  assert(
    decompression.bytes === sum(decompression.waiting.values(), ({ compressed }) => compressed.length),
    "the table counts the bytes that are being decompressed",
  );
}
