/** The invariants of serving: flow-control credit and bandwidth are held only by responses in progress, and every request gets one. */
import { assert } from "../../../core/base/assert.ts";
import { all, sum } from "../../../core/base/iterables.ts";
import type { NodeState } from "../../state/node-state.ts";
import type { OutstandingWork } from "../../state/outstanding-work.ts";
import { bytesOfIndex } from "../../../core/index/cache.ts";
import { RESPONSES_PER_CONN_MAX } from "../../../rpc/flow-control.ts";
import type { Requester } from "../../state/replication/serving.ts";

export function assertInvariants(node: NodeState, work: OutstandingWork): void {
  const { indexes, indexWaiters, listings } = node.serving;
  assertCreditBalances(node);
  assertRequestsAreServed(node, work);
  const loads = work.operations("serve_load");
  assert(
    indexWaiters.size === loads.length && all(loads, ({ image }) => indexWaiters.has(image)),
    "requests wait only for an index that is being loaded",
  );
  assert(indexes.bytes === sum(indexes.indexes.values(), bytesOfIndex), "the index cache counts its bytes");
  assert(
    indexes.bytes <= indexes.bytesMax || indexes.indexes.size === 1,
    "only a single index exceeds the cache's limit",
  );
  assert(
    listings.entries === sum(listings.listings.values(), ({ listing }) => listing.length),
    "the listing cache counts its entries",
  );
}

function assertCreditBalances({ serving: { credit }, connections }: NodeState): void {
  const total = { peerBytes: 0, unlistedBytes: 0, shared: 0, parked: 0, waiting: 0 };
  for (const [conn, { isPeer, isShared, reading, readingBytes, unsent, parked }] of credit.accounts) {
    assert(connections.conns.has(conn), "a closed connection has no credit account");
    assert(
      reading + unsent.length <= RESPONSES_PER_CONN_MAX,
      "a connection's responses are within its window",
    );
    assert(
      credit.waiting.has(conn) === parked.length > 0,
      "a connection with parked requests waits for its turn",
    );
    total[isPeer ? "peerBytes" : "unlistedBytes"] += readingBytes + sum(unsent, Number);
    if (isShared) total.shared += reading + unsent.length;
    if (!isPeer) total.parked += parked.length;
    if (parked.length > 0) total.waiting += 1;
  }
  assert(
    credit.peerBytes === total.peerBytes && credit.unlistedBytes === total.unlistedBytes,
    "a credit pool has lent the bytes that its connections hold",
  );
  assert(credit.shared === total.shared, "the responses in progress to followers are counted");
  assert(
    credit.parked === total.parked && credit.waiting.size === total.waiting,
    "the parked requests are counted",
  );
}

function assertRequestsAreServed(node: NodeState, work: OutstandingWork): void {
  const { serving, connections, watchers } = node;
  const reads = work.operations(
    "serve_index",
    "serve_compress",
    "serve_blocks",
    "serve_delta",
    "serve_times",
  );
  const served: readonly Requester[] = [
    ...[...reads, ...[...serving.indexWaiters.values()].flat()].map(({ requester }) => requester),
    ...work.operations("serve_sums").flatMap(({ requesters }) => requesters),
  ];
  assert(
    serving.pace.reserved === sum(served, ({ credit }) => credit),
    "upload bandwidth is reserved for exactly the responses in progress",
  );
  const isExact = !hasOtherRequesters(node, work);
  for (const [conn, { incomingRequests }] of connections.conns) {
    const { parked = [], reading = 0, readingBytes = 0 } = serving.credit.accounts.get(conn) ?? {};
    const own = served.filter((requester) => requester.conn === conn);
    assert(
      reading === sum(own, ({ credit }) => credit > 0) && readingBytes === sum(own, ({ credit }) => credit),
      "a connection holds credit for exactly its responses in progress",
    );
    const uploads = sum(
      node.admission.uploads.values(),
      ({ sender }) => sender.kind === "client" && sender.conn === conn,
    );
    const known =
      own.length + parked.length + uploads + Number(typeof watchers.sessions.get(conn)?.held === "number");
    assert(
      isExact ? incomingRequests === known : incomingRequests >= known,
      "a request without a response is in progress",
    );
  }
}

/** Returns true if the voters or the records may hold requests, which they track in their own state. */
function hasOtherRequesters({ votes, records }: NodeState, work: OutstandingWork): boolean {
  return (
    work.operations("load_votes", "save_votes", "verify_vote", "verify_command", "verify_records").length >
      0 ||
    !all(records.directories.values(), ({ waiting }) => waiting.length === 0) ||
    !all(
      votes.directories.values(),
      ({ consultations, inquiries }) => consultations.length + inquiries.length === 0,
    )
  );
}
