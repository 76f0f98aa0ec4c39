/** The laws of a server's state: counters match what they count, and everything that waits has an operation. */
import { bytesOfIndex } from "../../../kernel/core/index/cache.ts";
import type { VPath } from "../../../kernel/core/model/ids.ts";
import type { Download } from "../../../kernel/block-scheduling/download-state.ts";
import type { CatalogEntry } from "../../../kernel/reconciliation/catalog.ts";
import type { NodeState, PendingOperation, RequestTag } from "../../../kernel/server/state/node-state.ts";
import { all, findBrokenLaw, type Laws, sum } from "../tables.ts";
import { auditDownload } from "./download-books.ts";

type Books = NodeState & {
  readonly waiting: readonly PendingOperation[];
  readonly count: (kind: PendingOperation["kind"]) => number;
  readonly calls: readonly RequestTag[];
  readonly entries: readonly (CatalogEntry & { readonly path: VPath })[];
  readonly fetches: readonly Download[];
};

const LAWS: Laws<Books> = {
  "response credit": ({ connections, serving: { credit } }) => {
    const accounts = [...credit.accounts.values()];
    const bytes = (isPeer: boolean): number =>
      sum(accounts, (each) => (each.isPeer === isPeer ? each.readingBytes + sum(each.unsent, Number) : 0));
    return (
      all(credit.accounts.keys(), (conn) => connections.conns.has(conn)) &&
      credit.peerBytes === bytes(true) &&
      credit.unlistedBytes === bytes(false) &&
      credit.shared === sum(accounts, (each) => (each.isShared ? each.reading + each.unsent.length : 0)) &&
      credit.parked === sum(accounts, (each) => (each.isPeer ? 0 : each.parked.length)) &&
      credit.waiting.size === sum(accounts, (each) => Math.sign(each.parked.length))
    );
  },
  "pending responses": ({
    connections,
    serving: { credit, pace },
    admission,
    waiting,
    fetches,
    votes,
    records,
    watchers,
  }) =>
    waiting.some(
      ({ kind }) => kind.includes("vote") || kind === "verify_command" || kind === "verify_records",
    ) ||
    !all(records.directories.values(), (each) => each.waiting.length === 0) ||
    !all(
      votes.directories.values(),
      ({ consultations, inquiries }) => consultations.length + inquiries.length === 0,
    ) ||
    waiting.some(({ kind }) => kind.startsWith("serve_")) ||
    admission.uploads.size + fetches.length > 0 ||
    (pace.reserved === 0 &&
      all(connections.conns, ([conn, { incomingRequests }]) => {
        const { parked = [], reading = 0, readingBytes = 0 } = credit.accounts.get(conn) ?? {};
        const held = typeof watchers.sessions.get(conn)?.held === "number" ? 1 : 0;
        return incomingRequests === parked.length + held && reading === 0 && readingBytes === 0;
      })),
  "watched paths": ({ watchers: { sessions, bytes }, connections }) =>
    bytes === sum(sessions.values(), (each) => each.bytes) &&
    all(
      sessions,
      ([conn, { reported, suspects }]) =>
        connections.conns.has(conn) && all(suspects, (path) => reported.has(path)),
    ),
  "indexes held for responses": (books) => {
    const { indexes, indexWaiters } = books.serving;
    return (
      indexes.bytes === sum(indexes.indexes.values(), bytesOfIndex) &&
      indexWaiters.size === books.count("serve_load")
    );
  },
  "waiting clients": ({ connections, receipts: { byConn, paths, images } }) =>
    all(byConn.keys(), (conn) => connections.conns.has(conn)) &&
    all(
      [...paths.values(), ...images.values()],
      (conns) => conns.size > 0 && all(conns, (c) => byConn.has(c)),
    ),
  uploads: (books) => {
    const { uploads, queues, storing } = books.admission;
    const reserving = sum(books.votes.directories.values(), ({ consultations }) =>
      sum(consultations, ({ purpose }) => Number(purpose.kind === "reserve")),
    );
    return (
      storing.size === books.count("store") &&
      uploads.size ===
        books.count("verify") +
          books.count("verify_attached") +
          reserving +
          sum(queues.values(), ({ length }) => length) &&
      books.downloads.early.size <= storing.size &&
      all(books.downloads.pushedIndexes.keys(), (conn) => books.connections.conns.has(conn))
    );
  },
  "images in the catalog": ({ catalog, entries }) =>
    catalog.images === entries.length &&
    catalog.committed ===
      sum(entries, ({ path, committed }) =>
        Number(committed !== null && !catalog.sparse.get(path)?.isMissing),
      ) &&
    catalog.pendingUploads === sum(entries, ({ pending }) => Number(pending !== null)) &&
    matchesCounts(
      catalog.refCounts,
      entries.flatMap(({ committed, pending }) => [committed, pending].flatMap((each) => each?.image ?? [])),
    ),
  "retained versions": ({ history: { retained, uses } }) =>
    matchesCounts(
      uses,
      [...retained.values()].flat().map(({ version }) => version.image),
    ),
  "pending path operations": ({ entries, downloads: { running }, retention, waiting }) =>
    all(running, ([at, { pending }]) =>
      entries.some((entry) => entry.path === at && entry.pending?.stage === pending.stage),
    ) &&
    all(entries, ({ path, pending, work }) => {
      const isRestored = waiting.some((each) => each.kind === "restore" && each.path === path);
      if (pending !== null && !running.has(path) && !isRestored) return false;
      if (work === "none") return !running.has(path);
      return (work === "removing" ? retention.running : running).has(path);
    }),
  "download slots": ({ antiEntropy, downloads, admission, records, config: { limits } }) =>
    antiEntropy.backlog.length === 0 ||
    records.verifying > 0 ||
    (records.reconciliation !== null && !antiEntropy.catchUp.isDone) ||
    downloads.running.size + admission.uploads.size >=
      Math.min(limits.downloadsPerBaseMax, limits.downloadsInflightMax, limits.pendingUploadsMax / 2),
  records: ({ records, waiting, calls, count }) =>
    records.verifying ===
      sum(waiting, (each) => each.kind === "verify_records" && each.source.kind === "peer") &&
    sum(records.directories.values(), ({ saving }) => saving !== null) <= count("save_log") &&
    (records.reconciliation?.isBusy !== true ||
      records.verifying > 0 ||
      calls.some(({ kind }) => kind === "records")),
  "reserved bandwidth": ({ calls, downloads }) =>
    downloads.pacing.pace.reserved ===
    sum(calls, (each) => each.kind === "fetch" && "bytes" in each.purpose && each.purpose.bytes),
  followers: ({ connections: { conns }, downloads: { subscriptions }, fetches }) =>
    all(
      subscriptions.incoming.values(),
      (each) => each.size > 0 && all(each.keys(), (conn) => conns.has(conn)),
    ) &&
    all(
      subscriptions.outgoing.values(),
      ({ conn, stage }) => conns.has(conn) && fetches.some(({ pending }) => pending.stage === stage),
    ),
  peers: ({ gossip: { view } }) =>
    all(view.activePeers, (peer) => view.peers.get(peer.machine) === peer) &&
    all([...view.sorted, ...view.arrived], (peer) => view.listed.get(peer.address)?.currentPeer === peer) &&
    all(view.listed.values(), ({ address, currentPeer }) => (currentPeer?.address ?? address) === address) &&
    view.sorted.length + view.arrived.length === view.peers.size,
  "peer requests": (books) =>
    books.gossip.view.identityRequests === books.count("identity") &&
    books.membership.probesInFlight === books.count("silent") &&
    books.auth.modeQueriesInFlight === books.count("mode"),
  "disk requests": ({ stalls, runtime }) =>
    all(stalls.disks.inFlight.keys(), (op) => runtime.operations.waiting.has(op)),
  scrubs: (books) =>
    Number(books.scrub.isReadInFlight) === books.count("scrub") &&
    new Set(books.scrub.rechecks.map(({ root }) => root)).size === books.count("recheck"),
  "presence checks": (books) => books.presence.busyRoots.size === books.count("find_deleted"),
  commands: (books) => books.hooks.running.size === books.count("hook") + books.count("hook_changes"),
  removals: (books) =>
    books.retention.running.size === books.count("remove") + books.gc.failedRemovals.length &&
    all(books.retention.stuck, (path) => books.retention.running.has(path)),
  "images marked for removal": ({ retention: { markedForRemoval }, catalog, entries }) =>
    all(entries, ({ path, committed }) => {
      const { image, timestamp } = markedForRemoval.get(path) ?? {};
      const isMarked = committed !== null && committed.image === image && committed.timestamp === timestamp;
      return !isMarked || catalog.sparse.get(path)?.isHidden === true;
    }),
  "recycled trees": ({ gc, fetches }) =>
    all(gc.successors.keys(), (at) => fetches.some(({ path }) => path === at)),
  "listing requests": ({ antiEntropy, calls, waiting }) =>
    all(antiEntropy.inFlight, ([key, { undecided }]) =>
      undecided !== null
        ? undecided > 0
        : [...calls, ...waiting].some((each) => "key" in each && each.key === key),
    ),
  problems: ({ problems: { list, log } }) =>
    all(list.keys(), (about) => log.logged.has(about) || log.changed.has(about)) &&
    all(log.logged.keys(), (about) => list.has(about) || log.cleared.has(about) || log.changed.has(about)),
};

/** Returns the name of a law that the state breaks. */
export function auditServer(state: NodeState): string | undefined {
  const { runtime, connections, catalog, downloads } = state;
  const waiting = [...runtime.operations.waiting.values()];
  const calls = [...connections.conns.values()].flatMap((conn) =>
    Array.from(conn.calls.values(), ({ tag }) => tag),
  );
  const entries = [...catalog.bases].flatMap(([base, each]) =>
    Array.from(each.entries, ([name, entry]) => ({ ...entry, path: `${base}/${name}` as VPath })),
  );
  const fetches = [...downloads.running.values(), ...downloads.early.values()];
  const count: Books["count"] = (kind) => sum(waiting, (each) => each.kind === kind);
  return (
    findBrokenLaw(LAWS, { ...state, waiting, count, calls, entries, fetches }) ??
    fetches.map((each) => auditDownload(each, calls, waiting)).find(Boolean)
  );
}

function matchesCounts(counts: ReadonlyMap<string, number>, images: readonly string[]): boolean {
  const countOf = (image: string): number => sum(images, (each) => each === image);
  return counts.size === new Set(images).size && all(counts, ([image, count]) => count === countOf(image));
}
