/**
 * Checks a server's internal accounting: each counter matches the items that it counts, each table refers only to
 * existing items, and everything that waits has a pending operation.
 *
 * A leaked slot or flow-control credit shows up here immediately, whereas a user would notice it only after weeks.
 */
import type { VPath } from "../../kernel/ids.ts";
import { bytesOfIndex } from "../../kernel/index/cache.ts";
import type { NodeState } from "../../kernel/node.ts";
import { Violation } from "../oracle/oracle.ts";
import type { Watcher } from "./watcher.ts";

type ValueOf<Table> = Table extends ReadonlyMap<unknown, infer Value> ? Value : never;
type Waiting = ValueOf<NodeState["runtime"]["operations"]["waiting"]>;
type Tag = ValueOf<ValueOf<NodeState["connections"]["conns"]>["calls"]>["tag"];
type Entry = ValueOf<ValueOf<NodeState["catalog"]["bases"]>["entries"]>;
type Download = ValueOf<NodeState["downloads"]["running"]>;

/** A server's state, with flattened lists that several rules share. */
type Books = NodeState & {
  readonly waiting: readonly Waiting[];
  readonly calls: readonly Tag[];
  readonly entries: readonly (Entry & { readonly path: VPath })[];
  readonly fetches: readonly Download[];
};
type Rules = Readonly<Record<string, (books: Books) => boolean>>;

/** Rules that must hold after every step. */
const ALWAYS: Rules = {
  "open requests": ({ connections: links, calls }) => links.calls === calls.length,
  "dialled connections": ({ connections: { conns, dialled } }) =>
    all(dialled, ([address, conn]) => conns.get(conn)?.address === address) &&
    all(conns, ([conn, { side, address }]) => side === "accepted" || dialled.get(address) === conn),
  "response credit": ({ connections: links, serving: { credit } }) => {
    const accounts = [...credit.accounts.values()];
    const bytes = (isPeer: boolean): number =>
      sum(accounts, (each) => (each.isPeer === isPeer ? each.readingBytes + sum(each.unsent, Number) : 0));
    return (
      all(credit.accounts.keys(), (conn) => links.conns.has(conn)) &&
      credit.peerBytes === bytes(true) &&
      credit.unlistedBytes === bytes(false) &&
      credit.shared === sum(accounts, (each) => (each.isShared ? each.reading + each.unsent.length : 0)) &&
      credit.parked === sum(accounts, (each) => (each.isPeer ? 0 : each.parked.length)) &&
      credit.waiting.size === sum(accounts, (each) => Math.sign(each.parked.length))
    );
  },
  "pending responses": ({ connections: links, serving: { credit, pace }, admission: publish, waiting, fetches }) =>
    waiting.some(({ kind }) => kind.startsWith("serve_")) ||
    publish.uploads.size + fetches.length > 0 ||
    (pace.reserved === 0 &&
      all(links.conns, ([conn, { incomingRequests: answering }]) => {
        const { parked = [], reading = 0, readingBytes = 0 } = credit.accounts.get(conn) ?? {};
        return answering === parked.length && reading === 0 && readingBytes === 0;
      })),
  "indexes held for responses": (books) => {
    const { indexes, indexWaiters } = books.serving;
    return (
      indexes.bytes === sum(indexes.indexes.values(), bytesOfIndex) &&
      indexWaiters.size === awaited(books, "serve_load")
    );
  },
  "waiting clients": ({ connections: links, receipts: { byConn, paths, images } }) =>
    all(byConn.keys(), (conn) => links.conns.has(conn)) &&
    all(
      [...paths.values(), ...images.values()],
      (conns) => conns.size > 0 && all(conns, (c) => byConn.has(c)),
    ),
  uploads: (books) => {
    const { uploads, queues: turns, storing } = books.admission;
    return (
      storing.size === awaited(books, "store") &&
      uploads.size === awaited(books, "verify") + sum(turns.values(), ({ length }) => length) &&
      books.downloads.early.size <= storing.size &&
      all(books.downloads.pushedIndexes.keys(), (conn) => books.connections.conns.has(conn))
    );
  },
  "images in the catalog": ({ catalog, entries }) =>
    catalog.images === entries.length &&
    catalog.committed === sum(entries, ({ committed }) => Number(committed !== null)) &&
    catalog.pendingUploads === sum(entries, ({ pending: promised }) => Number(promised !== null)) &&
    isTally(
      catalog.refCounts,
      entries.flatMap(({ committed, pending: promised }) =>
        [committed, promised].flatMap((each) => each?.image ?? []),
      ),
    ),
  "retained versions": ({ history: { retained: kept, uses } }) =>
    isTally(
      uses,
      [...kept.values()].flat().map(({ version }) => version.image),
    ),
  "pending path operations": ({ entries, downloads: { running }, retention, waiting }) =>
    all(running, ([at, { pending: promised }]) =>
      entries.some((entry) => entry.path === at && entry.pending?.stage === promised.stage),
    ) &&
    all(entries, ({ path, pending: promised, work }) => {
      const isRestored = waiting.some((each) => each.kind === "restore" && each.path === path);
      if (promised !== null && !running.has(path) && !isRestored) return false;
      return work === "none" || (work === "removing" ? retention.running : running).has(path);
    }),
  "download slots": ({ antiEntropy: reconcile, downloads, admission: publish, config: { limits } }) =>
    reconcile.backlog.length === 0 ||
    downloads.running.size + publish.uploads.size >=
      Math.min(limits.downloadsPerBaseMax, limits.downloadsInflightMax, limits.pendingUploadsMax / 2),
  "block requests": ({ fetches, calls, waiting, downloads }) =>
    (calls.length > 0 || downloads.pacing.pace.reserved === 0) &&
    all(fetches, ({ pending: promised, slots, sources, early }) => {
      const isOwn = (each: Tag | Waiting): boolean => each.kind === "fetch" && each.stage === promised.stage;
      if (calls.some(isOwn)) return true;
      const isWriting = early !== null || waiting.some(isOwn);
      return (
        sum(sources.values(), ({ inflight }) => inflight) === 0 &&
        (isWriting || (slots?.inFlightBytes ?? 0) === 0)
      );
    }),
  followers: ({ connections: { conns }, downloads: { subscriptions: following }, fetches }) =>
    all(following.incoming.values(), (each) => each.size > 0 && all(each.keys(), (conn) => conns.has(conn))) &&
    all(
      following.outgoing.values(),
      ({ conn, stage }) => conns.has(conn) && fetches.some(({ pending: promised }) => promised.stage === stage),
    ),
  peers: ({ gossip: { view } }) =>
    all(view.activePeers, (peer) => view.peers.get(peer.machine) === peer) &&
    all(view.peers.values(), (peer) => view.listed.get(peer.address)?.currentPeer === peer) &&
    all(view.listed.values(), ({ address, currentPeer: occupant }) => (occupant?.address ?? address) === address) &&
    view.sorted.length + view.arrived.length === view.peers.size,
  "peer requests": (books) =>
    books.gossip.view.identityRequests === awaited(books, "identity") &&
    books.membership.probesInFlight === awaited(books, "silent") &&
    books.auth.modeQueriesInFlight === awaited(books, "mode"),
  "disk requests": ({ stalls: standstill, runtime: life }) =>
    all(standstill.disks.inFlight.keys(), (op) => life.operations.waiting.has(op)),
  scrubs: (books) =>
    Number(books.scrub.isReadInFlight) === awaited(books, "scrub") &&
    new Set(books.scrub.rechecks.map(({ root }) => root)).size === awaited(books, "recheck"),
  commands: (books) => books.hooks.running.size === awaited(books, "hook") + awaited(books, "hook_changes"),
  removals: (books) =>
    books.retention.running.size === awaited(books, "remove") + books.gc.failedRemovals.length &&
    all(books.retention.stuck, (path) => books.retention.running.has(path)),
};

/** Rules that must hold once the cluster has converged and is idle. */
const AT_REST: Rules = {
  "queued uploads": ({ admission: publish }) => publish.uploads.size === 0,
  "pending hooks": ({ hooks }) => hooks.queue.length + hooks.running.size === 0,
  "download shares": ({ gc: chores, downloads }) => chores.successors.size + downloads.subscriptions.outgoing.size === 0,
  "queued scrubs": ({ scrub }) => scrub.rechecks.length + scrub.postponed.size === 0,
  removals: ({ retention }) => retention.running.size + retention.waiting.length === 0,
  "missing images": ({ catalog }) => all(catalog.sparse.values(), ({ isMissing }) => !isMissing),
  "canary releases": ({ canary }) => canary.running.size === 0,
  "queued offers": ({ antiEntropy: reconcile }) => reconcile.backlog.length + reconcile.inFlight.size === 0,
  "trees to be deleted": ({ gc: chores }) => chores.oldTrees.length + chores.failedCleanups.length === 0,
  "downloads of peers": ({ gossip: { view } }) =>
    all(view.activePeers, ({ inProgress }) => inProgress.size === 0),
};

export function watchBooks(): Watcher {
  return {
    polled({ name }, state) {
      const wrong = brokenIn(ALWAYS, state);
      if (wrong !== undefined)
        throw new Violation("books_differ", `${name} has inconsistent accounting of its ${wrong}`);
    },
    rests({ name }, state) {
      const wrong = brokenIn(AT_REST, state);
      return wrong === undefined
        ? null
        : new Violation("not_at_rest", `${name} should be idle, but still has ${wrong}`);
    },
  };
}

function brokenIn(rules: Rules, state: NodeState): string | undefined {
  const { runtime: life, connections: links, catalog, downloads } = state;
  const books: Books = {
    ...state,
    waiting: [...life.operations.waiting.values()],
    calls: [...links.conns.values()].flatMap(({ calls }) => Array.from(calls.values(), ({ tag }) => tag)),
    entries: [...catalog.bases].flatMap(([base, { entries }]) =>
      Array.from(entries, ([name, entry]) => ({ ...entry, path: `${base}/${name}` as VPath })),
    ),
    fetches: [...downloads.running.values(), ...downloads.early.values()],
  };
  return Object.keys(rules).find((name) => rules[name]?.(books) === false);
}

function awaited({ waiting }: Books, kind: Waiting["kind"]): number {
  return sum(waiting, (each) => Number(each.kind === kind));
}

/** Returns true if `counts` holds the number of occurrences of each image in `images`. */
function isTally(counts: ReadonlyMap<string, number>, images: readonly string[]): boolean {
  const countIn = (image: string): number => sum(images, (each) => Number(each === image));
  return counts.size === new Set(images).size && all(counts, ([image, count]) => count === countIn(image));
}

function all<T>(items: Iterable<T>, holds: (item: T) => boolean): boolean {
  for (const item of items) if (!holds(item)) return false;
  return true;
}

function sum<T>(items: Iterable<T>, of: (item: T) => number): number {
  let total = 0;
  for (const item of items) total += of(item);
  return total;
}
