/**
 * Checks a server's internal accounting: each counter matches the items that it counts, each table refers only to
 * existing items, and everything that waits has a pending operation.
 *
 * A leaked slot or flow-control credit shows up here immediately, whereas a user would notice it only after weeks.
 */
import type { VPath } from "../../../kernel/core/model/ids.ts";
import { bytesOfIndex } from "../../../kernel/core/index/cache.ts";
import type { NodeState } from "../../../kernel/server/dispatch/step.ts";
import { runningStateOf, type WhiteBoxChecker } from "./checker.ts";
import { Violation } from "../violation.ts";

type ValueOf<Table> = Table extends ReadonlyMap<unknown, infer Value> ? Value : never;
type PendingOperation = ValueOf<NodeState["runtime"]["operations"]["waiting"]>;
type RequestTag = ValueOf<ValueOf<NodeState["connections"]["conns"]>["calls"]>["tag"];
type CatalogEntry = ValueOf<ValueOf<NodeState["catalog"]["bases"]>["entries"]>;
type Download = ValueOf<NodeState["downloads"]["running"]>;

/** A server's state, plus flat lists derived from it that several consistency checks use. */
type AccountingView = NodeState & {
  readonly waiting: readonly PendingOperation[];
  readonly calls: readonly RequestTag[];
  readonly entries: readonly (CatalogEntry & { readonly path: VPath })[];
  readonly fetches: readonly Download[];
};
type AccountingRules = Readonly<Record<string, (accounting: AccountingView) => boolean>>;

/** The positions of some slot states in `SlotKind`. */
const SLOT_STATES = { inFlight: [1, 2], stored: 3 };

/** Rules that must hold after every step. */
const STEP_RULES: AccountingRules = {
  "open requests": ({ connections, calls }) => connections.calls === calls.length,
  "dialled connections": ({ connections: { conns, dialled } }) =>
    all(dialled, ([address, conn]) => conns.get(conn)?.address === address) &&
    all(conns, ([conn, { side, address }]) => side === "accepted" || dialled.get(address) === conn),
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
  "pending responses": ({ connections, serving: { credit, pace }, admission, waiting, fetches, votes }) =>
    waiting.some(({ kind }) => kind.includes("vote")) ||
    !all(votes.directories.values(), ({ consultations }) => consultations.length === 0) ||
    waiting.some(({ kind }) => kind.startsWith("serve_")) ||
    admission.uploads.size + fetches.length > 0 ||
    (pace.reserved === 0 &&
      all(connections.conns, ([conn, { incomingRequests }]) => {
        const { parked = [], reading = 0, readingBytes = 0 } = credit.accounts.get(conn) ?? {};
        return incomingRequests === parked.length && reading === 0 && readingBytes === 0;
      })),
  "indexes held for responses": (accounting) => {
    const { indexes, indexWaiters } = accounting.serving;
    return (
      indexes.bytes === sum(indexes.indexes.values(), bytesOfIndex) &&
      indexWaiters.size === countPending(accounting, "serve_load")
    );
  },
  "waiting clients": ({ connections, receipts: { byConn, paths, images } }) =>
    all(byConn.keys(), (conn) => connections.conns.has(conn)) &&
    all(
      [...paths.values(), ...images.values()],
      (conns) => conns.size > 0 && all(conns, (c) => byConn.has(c)),
    ),
  uploads: (accounting) => {
    const { uploads, queues, storing } = accounting.admission;
    const reserving = sum(accounting.votes.directories.values(), ({ consultations }) =>
      sum(consultations, ({ purpose }) => Number(purpose.kind === "reserve")),
    );
    return (
      storing.size === countPending(accounting, "store") &&
      uploads.size ===
        countPending(accounting, "verify") + reserving + sum(queues.values(), ({ length }) => length) &&
      accounting.downloads.early.size <= storing.size &&
      all(accounting.downloads.pushedIndexes.keys(), (conn) => accounting.connections.conns.has(conn))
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
  "download slots": ({ antiEntropy, downloads, admission, config: { limits } }) =>
    antiEntropy.backlog.length === 0 ||
    downloads.running.size + admission.uploads.size >=
      Math.min(limits.downloadsPerBaseMax, limits.downloadsInflightMax, limits.pendingUploadsMax / 2),
  "block requests": ({ fetches, calls, waiting, downloads, config }) =>
    (calls.length > 0 || downloads.pacing.pace.reserved === 0) &&
    all(fetches, ({ pending, slots, sources, early, deltas }) => {
      const isOwn = (each: RequestTag | PendingOperation): boolean =>
        each.kind === "fetch" && each.stage === pending.stage;
      if (calls.some(isOwn)) return true;
      const isWriting = early !== null || waiting.some(isOwn);
      // A delta batch keeps its window between its requests, while it waits for the disk or for the bandwidth limit.
      if (deltas.kind === "active" && deltas.batches.size > 0)
        return all(deltas.batches.values(), (batch) =>
          batch.pending === null ? config.settings.downloadRate !== null : waiting.some(isOwn),
        );
      return (
        sum(sources.values(), ({ inflight }) => inflight) === 0 &&
        (isWriting || (slots?.inFlightBytes ?? 0) === 0)
      );
    }),
  "block slots": ({ fetches }) =>
    all(fetches, ({ slots }) => {
      if (slots === null) return true;
      const { kind, counts, cost, open, count, inFlightBytes } = slots;
      const isInFlight = (slot: number): boolean => SLOT_STATES.inFlight.includes(kind[slot] ?? -1);
      return (
        all(counts.entries(), ([state, total]) => total === sum(kind, (each) => Number(each === state))) &&
        sum(open, Number) === count - (counts[SLOT_STATES.stored] ?? 0) &&
        inFlightBytes === sum(cost.entries(), ([slot, bytes]) => (isInFlight(slot) ? bytes : 0))
      );
    }),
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
    all(view.peers.values(), (peer) => view.listed.get(peer.address)?.currentPeer === peer) &&
    all(view.listed.values(), ({ address, currentPeer }) => (currentPeer?.address ?? address) === address) &&
    view.sorted.length + view.arrived.length === view.peers.size,
  "peer requests": (accounting) =>
    accounting.gossip.view.identityRequests === countPending(accounting, "identity") &&
    accounting.membership.probesInFlight === countPending(accounting, "silent") &&
    accounting.auth.modeQueriesInFlight === countPending(accounting, "mode"),
  "disk requests": ({ stalls, runtime }) =>
    all(stalls.disks.inFlight.keys(), (op) => runtime.operations.waiting.has(op)),
  scrubs: (accounting) =>
    Number(accounting.scrub.isReadInFlight) === countPending(accounting, "scrub") &&
    new Set(accounting.scrub.rechecks.map(({ root }) => root)).size === countPending(accounting, "recheck"),
  "presence checks": (accounting) =>
    accounting.presence.busyRoots.size === countPending(accounting, "find_deleted"),
  commands: (accounting) =>
    accounting.hooks.running.size ===
    countPending(accounting, "hook") + countPending(accounting, "hook_changes"),
  removals: (accounting) =>
    accounting.retention.running.size ===
      countPending(accounting, "remove") + accounting.gc.failedRemovals.length &&
    all(accounting.retention.stuck, (path) => accounting.retention.running.has(path)),
  "images marked for removal": ({ retention: { markedForRemoval }, catalog, entries }) =>
    all(entries, ({ path, committed }) => {
      const { image, timestamp } = markedForRemoval.get(path) ?? {};
      const isMarked = committed !== null && committed.image === image && committed.timestamp === timestamp;
      return !isMarked || catalog.sparse.get(path)?.isHidden === true;
    }),
};

/** Rules that must hold once the cluster has converged and is idle. */
const IDLE_RULES: AccountingRules = {
  "queued uploads": ({ admission: { uploads, queues, storing, reverts } }) =>
    areEmpty(uploads, queues, storing, reverts),
  "download state": ({ downloads: { early, pushedIndexes, subscriptions }, stalls }) =>
    areEmpty(early, pushedIndexes, subscriptions.incoming, stalls.diskProgress),
  "listing state": ({ antiEntropy: { lagNotifiedAt }, catalog }) => areEmpty(lagNotifiedAt, catalog.dirty),
  // The records of a failed write stay unsaved until the next response depends on them.
  "unfinished votes": ({ votes }) =>
    all(votes.directories.values(), ({ consultations, inbox, rounds, unsaved, diskError }) =>
      areEmpty(consultations, inbox, rounds, diskError === null ? unsaved.paths : [], unsaved.responses),
    ),
  "directory scans": ({ directories }) => areEmpty(directories.scans),
  "pending hooks": ({ hooks }) => hooks.queue.length + hooks.running.size === 0,
  "download shares": ({ gc, downloads }) => gc.successors.size + downloads.subscriptions.outgoing.size === 0,
  // A postponed scrub waits for the current one, which may take minutes.
  "queued scrubs": ({ scrub }) =>
    scrub.rechecks.length === 0 && (scrub.postponed.size === 0 || scrub.current !== null),
  removals: ({ retention }) => retention.running.size + retention.waiting.length === 0,
  // A missing path remains only as a reported problem, and only if no peer lists it.
  "missing images": ({ catalog, presence, problems }) =>
    all(
      catalog.sparse,
      ([path, { isMissing }]) =>
        !isMissing ||
        (presence.restores.get(path)?.holder === null && problems.list.has(`damage of ${path}`)),
    ),
  "canary releases": ({ canary }) => canary.running.size === 0,
  "queued offers": ({ antiEntropy }) => antiEntropy.backlog.length + antiEntropy.inFlight.size === 0,
  "trees to be deleted": ({ gc }) => gc.oldTrees.length + gc.failedCleanups.length === 0,
  "downloads of peers": ({ gossip: { view } }) =>
    all(view.activePeers, ({ inProgress }) => inProgress.size === 0),
};

/** Most downloads begin and end between two polls, so the rules are checked by steps instead of by time. */
const STEPS_PER_CHECK = 11;

export function createAccountingChecker(): WhiteBoxChecker {
  let steps = 0;
  /** By server and connection: the ID of the last request that was sent. */
  const lastRequests = new Map<string, number>();
  return {
    onStep(host, { sent }) {
      for (const { kind, conn, id } of sent)
        if (kind === "request") lastRequests.set(`${host.name} ${conn}`, id);
      const state = (steps += 1) % STEPS_PER_CHECK === 0 ? runningStateOf(host) : null;
      if (state === null) return;
      const areSent = all(
        state.connections.conns,
        ([conn, { open, calls }]) =>
          !open || all(calls.keys(), (id) => id <= (lastRequests.get(`${host.name} ${conn}`) ?? -1)),
      );
      const rule = areSent ? findBrokenRule(STEP_RULES, state) : "sent requests";
      if (rule !== undefined)
        throw new Violation("books_differ", `${host.name} has inconsistent accounting of its ${rule}`);
    },
    checkQuiescent({ name }, state) {
      const brokenRule = findBrokenRule(IDLE_RULES, state);
      return brokenRule === undefined
        ? null
        : new Violation("not_at_rest", `${name} should be idle, but still has ${brokenRule}`);
    },
  };
}

function findBrokenRule(rules: AccountingRules, state: NodeState): string | undefined {
  const { runtime, connections, catalog, downloads } = state;
  const accounting: AccountingView = {
    ...state,
    waiting: [...runtime.operations.waiting.values()],
    calls: [...connections.conns.values()].flatMap(({ calls }) =>
      Array.from(calls.values(), ({ tag }) => tag),
    ),
    entries: [...catalog.bases].flatMap(([base, { entries }]) =>
      Array.from(entries, ([name, entry]) => ({ ...entry, path: `${base}/${name}` as VPath })),
    ),
    fetches: [...downloads.running.values(), ...downloads.early.values()],
  };
  return Object.keys(rules).find((name) => rules[name]?.(accounting) === false);
}

function countPending({ waiting }: AccountingView, kind: PendingOperation["kind"]): number {
  return sum(waiting, (each) => Number(each.kind === kind));
}

/** Returns true if `counts` holds the number of occurrences of each image in `images`. */
function matchesCounts(counts: ReadonlyMap<string, number>, images: readonly string[]): boolean {
  const countIn = (image: string): number => sum(images, (each) => Number(each === image));
  return counts.size === new Set(images).size && all(counts, ([image, count]) => count === countIn(image));
}

function areEmpty(...tables: readonly Iterable<unknown>[]): boolean {
  return all(tables, (table) => all(table, () => false));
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
