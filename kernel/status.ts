/**
 * The JSON status pages of a server, as pure functions of its state. The daemon that serves them adds process details
 * such as memory and threads.
 *
 * Pages that ciruela 0.6.12 also has keep its paths and field names, because scripts depend on them.
 * `docs/compatibility.md` lists the differences.
 */
import { rfc3339 } from "./rfc3339.ts";
import { entriesOf, getEntry, headOf } from "./catalog/catalog.ts";
import { rareAt } from "./catalog/rare.ts";
import { awaited, canaryOf, stepOf } from "./canary/plans.ts";
import { countOf } from "./fetch/slots.ts";
import { type Health, liveness, readiness } from "./health.ts";
import { metricsOf } from "./metrics.ts";
import { type Download, progressMask } from "./fetch/state.ts";
import { newcomersOf } from "./gossip/second-address.ts";
import { countServers, heardThere, peersOf } from "./gossip/view.ts";
import { historyPage } from "./history/page.ts";
import { type VPath, compareVPath, parseVPath } from "./ids.ts";
import { deletedImages } from "./peers/legacy-downloads.ts";
import { silentPlaces, wallTime } from "./peers/silence.ts";
import type { NodeState } from "./node/state.ts";
import { isStalled } from "./standstill/paths.ts";
import { readablePage } from "./trust/elsewhere.ts";
import { narrowedPage } from "./trust/narrowed.ts";
import { securityPage } from "./trust/page.ts";
import { HISTORY, NEWEST, pathsAsked, percentDecode } from "./page.ts";
import { CONFIRMATION } from "./relay.ts";
import { confirmationPage } from "./serving/confirmation.ts";
import { compareText, toBase64 } from "./text.ts";
import type { Version } from "./catalog/version.ts";

export { type Health, healthWords } from "./health.ts";
export { type HistoryPage, type HistoryRow, signedBytes } from "./history/page.ts";
export { type Metric, metricsOf, printMetrics } from "./metrics.ts";
export { planRelay, type RelayPlan } from "./peers/relay-plan.ts";
export { questionFor } from "./trust/elsewhere.ts";
export { narrowedPage };
export type Json = string | number | boolean | null | readonly Json[] | { readonly [key: string]: Json };

/** Returns the status page for a request target, or null if there is no such page. */
export function statusPage(node: NodeState, target: string): Json | null {
  return narrowedPage(target, (path) => wholePage(node, path)) as Json | null;
}

function wholePage(node: NodeState, path: string): Json | null {
  if (path.startsWith("/list-dir/")) return listDir(node, path.slice("/list-dir".length));
  if (path.startsWith(HISTORY)) return historyPage(node, path.slice(HISTORY.length - 1));
  if (path.startsWith(CONFIRMATION)) return confirmationPage(node, path.slice(CONFIRMATION.length - 1));
  if (path.split("?", 1)[0] === NEWEST) return newest(node, pathsAsked(path));
  return PAGES.get(path)?.(node) ?? MONITORING.get(path)?.(node) ?? readablePage(node, path);
}

/** Returns the result of the health probe at this URL path, or null if the path is not a probe. */
export function healthOf(node: NodeState, path: string): Health | null {
  return PROBES.get(path)?.(node) ?? null;
}

const PAGES: ReadonlyMap<string, (node: NodeState) => Json> = new Map([
  ["/", pages],
  ["/status/", status],
  ["/downloading/", downloading],
  ["/base-dirs/", baseDirs],
  ["/configs/", configs],
  ["/deleted/", deleted],
  ["/watching/", watching],
  ["/watched/", watched],
  ["/peers/", peers],
  ["/cluster/downloading/", clusterDownloading],
  ["/cluster/complete/", clusterComplete],
  ["/cluster/deleted/", clusterDeleted],
  ["/cluster/watching/", clusterWatching],
  ["/cluster/dirs/", clusterDirs],
  ["/cluster/configs/", clusterConfigs],
]);

const PROBES: ReadonlyMap<string, (node: NodeState) => Health> = new Map([
  ["/livez", liveness],
  ["/readyz", readiness],
]);
/** Endpoints for monitoring systems, which are served as plain text. */
const MONITORING: ReadonlyMap<string, (node: NodeState) => Json> = new Map<string, (node: NodeState) => Json>(
  [["/metrics", metricsOf], ...PROBES],
);

function pages(): Json {
  return {
    pages: [...PAGES.keys(), "/list-dir/BASE", "/history/PATH", NEWEST].slice(1),
    monitoring: [...MONITORING.keys()],
  };
}

function status(node: NodeState): Json {
  const { config, catalog } = node;
  const { view } = node.gossip;
  return {
    machine_id: config.machine,
    hostname: config.hostname,
    run: node.membership.incarnationId,
    state: node.runtime.phase,
    features: config.features,
    zone: config.settings.zone,
    images: catalog.committed,
    downloads: node.downloads.running.size,
    connections: node.connections.conns.size,
    peers: {
      listed: view.listed.size,
      known: countServers(view),
      resolved: node.auth.isPeerListResolved,
      silent: silent(node),
      copies: copies(node),
      other_features: otherFeatures(node),
    },
    datagrams_refused: {
      unlisted: view.unlisted,
      undecodable: view.undecodable,
      from: newcomersOf(view, node.runtime.clock.mono),
    },
    transfer: node.gc.transfer,
    conflicts: Object.fromEntries(
      [...node.antiEntropy.conflicts].map(([path, { ours, theirs }]) => [path, { ours, theirs }]),
    ),
    security: securityPage(node),
    problems: problemRows(node),
    after_pending: afterPending(node),
  };
}

/**
 * Lists the committed versions whose `after` hook is running or queued. Their receipts are delayed until it finishes.
 */
function afterPending({ hooks }: NodeState): Json {
  return [...hooks.persisted]
    .flatMap(([path, { owed }]) => owed.map(({ image }) => ({ path, image })))
    .toSorted((a, b) => compareVPath(a.path, b.path))
    .slice(0, AFTER_PENDING_MAX);
}
const AFTER_PENDING_MAX = 1_000;

type ProblemRow = { readonly about: string; readonly what: string; readonly since: string };

/** Lists the current problems. `since` is when a problem was first logged, and is reset by a restart. */
export function problemRows({ problems: { list, log: telling }, runtime: life }: NodeState): readonly ProblemRow[] {
  return Array.from(list, ([about, what]) => {
    return { about, what, since: rfc3339((telling.logged.get(about)?.since ?? life.clock).wall) };
  });
}

/** Lists the peer addresses that are not responding, so that a client that counts servers can include them. */
function silent(node: NodeState): Json {
  return silentPlaces(node)
    .slice(0, SILENT_MAX)
    .map((place) => {
      const heardAt = heardThere(node.gossip.view, place);
      return {
        addr: place.address,
        name: place.name,
        since: heardAt === null ? null : wallTime(node, heardAt),
      };
    });
}
const SILENT_MAX = 1_000;

/** Lists the peers that have a duplicate machine ID, because `/peers/` shows only one server per ID. */
function copies({ gossip: { view }, runtime: life }: NodeState): Json {
  return [...view.duplicateIds.keys()]
    .toSorted(compareText)
    .slice(0, COPIES_MAX)
    .flatMap((address) => {
      const place = view.listed.get(address);
      if (place === undefined) return [];
      const { name, lastMachine, lastSeenAt: heardAt } = place;
      const last_heard = heardAt === null ? null : wallTime({ runtime: life }, heardAt);
      return [{ addr: address, name, machine_id: lastMachine, last_heard }];
    });
}
const COPIES_MAX = 1_000; // the same limit as for silent peers

/** Lists the peers that advertise different features from ours. Empty if the whole cluster runs the same release. */
function otherFeatures({ config, gossip: { view } }: NodeState): Json {
  const own = config.features.join();
  return peersOf(view)
    .filter(({ features }) => features !== null && features.join() !== own)
    .slice(0, OTHERS_MAX)
    .map(({ address, name, features }) => ({ addr: address, name, features }));
}
const OTHERS_MAX = 1_000; // the same limit as for silent peers

export function progressOf(node: NodeState, download: Download): { readonly [key: string]: Json } {
  const { pending: promised, slots } = download;
  const stalled = isStalled(node, download);
  const source = node.receipts.images.has(promised.image);
  const blocks = {
    new_blocks: slots?.count ?? null,
    missing_blocks: slots === null ? null : slots.count - countOf(slots, "stored"),
  };
  return { image_id: promised.image, mask: progressMask(download), stalled, source, ...blocks };
}

/**
 * Lists the running downloads. Each includes the committed version at its path, because listings only show the pending
 * one.
 */
function downloading(node: NodeState): Json {
  const all = [...node.downloads.running.values()].toSorted((a, b) => compareVPath(a.path, b.path));
  return Object.fromEntries(
    all.map((each) => {
      const committed = rareAt(node.catalog.sparse, each.path).isMissing ? null : committedAt(node, each.path);
      const progress = progressOf(node, each);
      const there = committed === null ? null : signedOf(committed);
      const has_source = each.sourceLostSince === null;
      return [each.path, { ...progress, committed: there, has_source, ...holdOf(node, each) }];
    }),
  );
}

/**
 * Describes what delays a download's commit: the canary servers that it waits for, the current canary step, and whether
 * our `check` hook is running (`is_checked`).
 */
export function holdOf(node: NodeState, { path, pending: promised }: Download): { readonly [key: string]: Json } {
  const canary = canaryOf(node, path, promised);
  const machines = canary === null ? [] : awaited(node, canary);
  const due = node.hooks.running.get(path)?.job;
  return {
    waits_for: machines.map((machine) => node.gossip.view.peers.get(machine)?.name ?? machine),
    canary: canary === null ? null : stepOf(canary),
    is_checked: due?.kind === "check" && due.stage === promised.stage,
  };
}

function signedOf({ image, timestamp, signatures }: Version): Json {
  const at = rfc3339(timestamp);
  return {
    image,
    signatures: signatures.map((bytes) => ({ timestamp: at, signature: `ssh-ed25519 ${toBase64(bytes)}` })),
  };
}

function baseDirs(node: NodeState): Json {
  const pages: [string, Json][] = [];
  for (const [base, { digest, at }] of [...node.antiEntropy.digests].toSorted(([a], [b]) =>
    compareVPath(a, b),
  )) {
    const entries = node.catalog.bases.get(base)?.entries;
    let running = 0;
    for (const { pending: promised } of entries?.values() ?? []) if (promised !== null) running += 1;
    const scan = { hash: digest, num_subdirs: entries?.size ?? 0, num_downloading: running, last_scan: at };
    pages.push([base, scan]);
  }
  return Object.fromEntries(pages);
}

function configs(node: NodeState): Json {
  return Object.fromEntries(
    node.config.directories.map(({ key, root, appendOnly, numLevels, autoClean }) => [
      key,
      { append_only: appendOnly, num_levels: numLevels, auto_clean: autoClean, directory: root },
    ]),
  );
}

function deleted(node: NodeState): Json {
  const { awaited, deleted } = deletedImages(node);
  return [...awaited, ...deleted];
}

function watching(node: NodeState): Json {
  return [...node.receipts.paths.keys()].toSorted(compareVPath);
}

/** Lists the paths that other servers are watching, each with our committed image or "absent". */
function watched(node: NodeState): Json {
  const paths = new Set(peersOf(node.gossip.view).flatMap((peer) => [...peer.watching]));
  return Object.fromEntries(
    [...paths].toSorted(compareVPath).map((path) => [path, committedAt(node, path)?.image ?? "absent"]),
  );
}

function committedAt(node: NodeState, path: VPath): Version | null {
  const end = path.lastIndexOf("/");
  const base = node.catalog.bases.get(path.slice(0, end) as VPath);
  return base?.entries.get(path.slice(end + 1))?.committed ?? null;
}

function peers(node: NodeState): Json {
  return Object.fromEntries(
    peersOf(node.gossip.view).map(({ machine, address, name, lastSeenAt: heardAt, features, zone }) => [
      machine,
      {
        id: machine,
        addr: address,
        hostname: name,
        name,
        last_heard: wallTime(node, heardAt),
        features,
        zone,
      },
    ]),
  );
}

/** Lists the newest version and signatures of each path in a base directory. Reads only from memory. */
function listDir(node: NodeState, text: string): Json | null {
  const named = text.endsWith("/") && text.length > 1 ? text.slice(0, -1) : text;
  const path = [named, percentDecode(named)]
    .map(parseVPath)
    .find((each) => each !== null && node.catalog.bases.has(each));
  if (path === undefined || path === null) return null;
  const page: [string, Json][] = [];
  for (const [name, entry] of entriesOf(node.catalog, path)) {
    const head = headOf(entry);
    if (head !== null) page.push([name, signedOf(head)]);
  }
  return Object.fromEntries(page);
}

/** Returns the same data as `/list-dir/`, but only for the given paths. */
function newest({ catalog }: NodeState, paths: readonly VPath[]): Json {
  return Object.fromEntries(
    paths.flatMap((path) => {
      const head = headOf(getEntry(catalog, path));
      return head === null ? [] : [[path, signedOf(head)]];
    }),
  );
}

function clusterDownloading(node: NodeState): Json {
  return byMachine(node, (peer) =>
    Object.fromEntries(
      [...peer.inProgress].map(([path, { image, mask, stalled, source }]) => [
        path,
        { image_id: image, mask, stalled, source },
      ]),
    ),
  );
}

function clusterComplete(node: NodeState): Json {
  return byMachine(node, (peer) => [...peer.complete].map(([path, image]) => [path, image]));
}

function clusterDeleted(node: NodeState): Json {
  return byMachine(node, (peer) => peer.deleted.map(([path, image]) => [path, image]));
}

function clusterWatching(node: NodeState): Json {
  return byMachine(node, (peer) => [...peer.watching].toSorted(compareVPath));
}

function clusterDirs(node: NodeState): Json {
  const machines = new Map<VPath, string[]>();
  for (const { machine, configs: paths } of peersOf(node.gossip.view)) {
    for (const path of paths) machines.set(path, [...(machines.get(path) ?? []), machine]);
  }
  return Object.fromEntries([...machines].toSorted(([a], [b]) => compareVPath(a, b)));
}

function clusterConfigs(node: NodeState): Json {
  return byMachine(node, (peer) => ({
    hash: peer.configDigest,
    configs: [...peer.configs].toSorted(compareVPath),
  }));
}

function byMachine(node: NodeState, page: (peer: ReturnType<typeof peersOf>[number]) => Json): Json {
  return Object.fromEntries(peersOf(node.gossip.view).map((peer) => [peer.machine, page(peer)]));
}
