/**
 * The JSON status pages of a server, as pure functions of its state. The daemon that serves them adds process details
 * such as memory and threads.
 *
 * Pages that ciruela 0.6.12 also has keep its paths and field names, because scripts depend on them.
 * `docs/reference/compatibility.md` lists the differences.
 */
import type { Problem } from "../../../boundary/status/problem-codes/catalog.ts";
import { countSockets } from "../../../rpc/stream-acceptor.ts";
import { rfc3339 } from "../../../core/base/rfc3339.ts";
import { awaitedServers, canaryOf, canaryStepOf } from "../../releases/canary/commit-gate.ts";
import { countSlots } from "../../../block-scheduling/blocks/block-states.ts";
import { DIAGNOSTICS_ROUTE } from "../../../boundary/status/diagnostics-page.ts";
import { diagnosticsPage } from "./diagnostics.ts";
import { caughtUp, caughtUpWith, type Health, liveness, readiness } from "./health.ts";
import { metricsOf } from "./metrics.ts";
import { type Download, progressMask, incomingVersionOf } from "../../../block-scheduling/download-state.ts";
import { recentUnlistedSenders } from "../../../gossip/address-aliases.ts";
import { countServers, lastSeenAtAddress, peersOf } from "../../../gossip/peer-table.ts";
import { historyPage, signaturesOf, verifyingFieldOf } from "./history-endpoint.ts";
import {
  type Address,
  type VPath,
  compareVPath,
  keyOf,
  nameOf,
  parseVPath,
} from "../../../core/model/ids.ts";
import { deletedImages } from "../../cluster/membership/legacy-downloads.ts";
import { formatWallTime } from "../../cluster/membership/failure-detector.ts";
import { silentPeerEntries } from "../../cluster/membership/roster.ts";
import type { NodeState } from "../../state/node-state.ts";
import { logPage } from "../../records/log-endpoint.ts";
import { versionAnnotationsOf } from "../../records/version-records.ts";
import { recordFieldOf } from "../../../boundary/status/record-pages.ts";
import { logAt } from "../../state/replication/records.ts";
import { isStalled } from "../stalls/stalled-downloads.ts";
import { readablePage } from "../../cluster/auth/remote-authorisation.ts";
import { renderFilteredPage } from "../../cluster/auth/page-filter.ts";
import { securityPage } from "../../cluster/auth/security-status.ts";
import {
  HISTORY_ROUTE,
  INVENTORY_ROUTE,
  LOG_ROUTE,
  NEWEST_ROUTE,
  parsePathParameters,
  percentDecode,
} from "../../../boundary/status/status-page-parser.ts";
import { digestOfPeers } from "../../../boundary/status/peer-digest.ts";
import { CONFIRMATION_ROUTE } from "../../../boundary/status/relay.ts";
import { confirmationPage } from "../../replication/serving/confirmation.ts";
import type { Version } from "../../../reconciliation/version.ts";
import {
  expectedVersionAt,
  headVersionAt,
  listedVersionAt,
  pathStateAt,
  pendingVersionAt,
  servedVersionAt,
} from "../../state/path-state.ts";
import { countPathsIn, countStoredPaths, knownPaths, knownPathsIn } from "../../state/path-inventory.ts";
import { originAt } from "../../../reconciliation/logged-version.ts";

export { keysAcceptedFromPeers } from "./diagnostics.ts";
export { type Health, formatHealth, formatHealthSummary } from "./health.ts";
export { type HistoryPage, type HistoryRow, signedBytes } from "./history-endpoint.ts";
export type { LogPage } from "../../records/log-endpoint.ts";
export { counter, gauge, type Metric, metricsOf, printMetrics } from "./metrics.ts";
export { planRelay, type RelayPlan } from "../../cluster/membership/relay-authorisation.ts";
export { authorisationQueryFor } from "../../cluster/auth/remote-authorisation.ts";
export { renderFilteredPage };
export type Json = string | number | boolean | null | readonly Json[] | { readonly [key: string]: Json };

/** Returns the status page for a request target, or null if there is no such page. */
export function statusPage(node: NodeState, target: string): Json | null {
  return renderFilteredPage(target, (path) => unfilteredPage(node, path)) as Json | null;
}

function unfilteredPage(node: NodeState, path: string): Json | null {
  if (path.startsWith("/list-dir/")) return listDirPage(node, path.slice("/list-dir".length));
  if (path.startsWith(HISTORY_ROUTE)) return pathPage(node, path.slice(HISTORY_ROUTE.length - 1));
  if (path.startsWith(LOG_ROUTE)) return logPage(node, path.slice(LOG_ROUTE.length - 1));
  if (path.startsWith(CONFIRMATION_ROUTE))
    return confirmationPage(node, path.slice(CONFIRMATION_ROUTE.length - 1));
  if (path.split("?", 1)[0] === NEWEST_ROUTE) return newestPage(node, parsePathParameters(path));
  if (path.split("?", 1)[0] === INVENTORY_ROUTE)
    return inventoryPage(node, path.match(/[0-9a-f]{64}/g) ?? []);
  return PAGES.get(path)?.(node) ?? MONITORING.get(path)?.(node) ?? readablePage(node, path);
}

/** Returns the result of the health probe at this URL path, or null if the path is not a probe. */
export function healthOf(node: NodeState, path: string): Health | null {
  if (path.startsWith("/caught-up?")) return caughtUpWith(node, path.slice(path.indexOf("?") + 1));
  return PROBES.get(path)?.(node) ?? null;
}

const PAGES: ReadonlyMap<string, (node: NodeState) => Json> = new Map<string, (node: NodeState) => Json>([
  ["/", indexPage],
  ["/status/", summaryPage],
  ["/downloading/", downloadingPage],
  ["/base-dirs/", baseDirsPage],
  ["/configs/", configsPage],
  ["/deleted/", deletedPage],
  ["/watching/", watchingPage],
  ["/watched/", watchedPage],
  ["/peers/", peersPage],
  ["/cluster/downloading/", clusterDownloading],
  ["/cluster/complete/", (node) => byMachine(node, ({ complete }) => [...complete])],
  [
    "/cluster/deleted/",
    (node) => byMachine(node, (peer) => peer.deleted.map(([path, image]) => [path, image])),
  ],
  ["/cluster/watching/", (node) => byMachine(node, ({ watching }) => [...watching].toSorted(compareVPath))],
  ["/cluster/dirs/", clusterDirs],
  ["/cluster/configs/", clusterConfigs],
  [DIAGNOSTICS_ROUTE, diagnosticsPage],
]);

const PROBES: ReadonlyMap<string, (node: NodeState) => Health> = new Map([
  ["/livez", liveness],
  ["/readyz", readiness],
  ["/caught-up", caughtUp],
]);
/** Endpoints for monitoring systems, which are served as plain text. */
const MONITORING: ReadonlyMap<string, (node: NodeState) => Json> = new Map<string, (node: NodeState) => Json>(
  [["/metrics", metricsOf], ...PROBES],
);

function indexPage(): Json {
  return {
    pages: [
      ...PAGES.keys(),
      "/list-dir/BASE",
      "/history/PATH",
      "/log/PATH",
      NEWEST_ROUTE,
      INVENTORY_ROUTE,
    ].slice(1),
    monitoring: [...MONITORING.keys()],
  };
}

function summaryPage(node: NodeState): Json {
  const { config } = node;
  const { view } = node.gossip;
  return {
    machine_id: config.machine,
    hostname: config.hostname,
    run: node.membership.incarnationId,
    state: node.runtime.phase,
    features: config.features,
    zone: config.settings.zone,
    images: countStoredPaths(node),
    downloads: node.downloads.running.size,
    connections: countSockets(node.connections),
    peers: {
      listed: view.listed.size,
      known: countServers(view),
      digest: digestOfPeers(peersOf(view)),
      resolved: node.auth.isPeerListResolved,
      unresolved: node.auth.unresolvedPeerNames.slice(0, SILENT_MAX),
      silent: silentPeers(node),
      copies: duplicateIdPeers(node),
      other_features: peersWithOtherFeatures(node),
    },
    datagrams_refused: {
      unlisted: view.unlisted,
      undecodable: view.undecodable,
      from: recentUnlistedSenders(view, node.runtime.clock.mono),
    },
    transfer: node.gc.transfer,
    free_bytes: freeBytesOf(node),
    conflicts: Object.fromEntries(
      [...node.antiEntropy.conflicts].map(([path, { ours, theirs }]) => [path, { ours, theirs }]),
    ),
    security: securityPage(node),
    problems: problemRows(node),
    after_pending: afterPending(node),
  };
}

/** Returns the free space of each directory whose disk has been measured. */
function freeBytesOf({ config, space }: NodeState): Json {
  return Object.fromEntries(
    config.directories.flatMap(({ key, root }) => {
      const volume = space.volumes.get(root);
      return volume === undefined || volume.totalBytes === 0 ? [] : [[key, volume.freeBytes]];
    }),
  );
}

/**
 * Lists the committed versions whose `after` hook is running or queued. Their receipts are delayed until it finishes.
 */
function afterPending(node: NodeState): Json {
  return [...node.hooks.persisted]
    .flatMap(([path, { owed }]) =>
      Array.from(new Set(owed.map(({ image }) => image)), (image) => ({ path, image })),
    )
    .filter(({ path, image }) => expectedVersionAt(node, path)?.image === image)
    .toSorted((a, b) => compareVPath(a.path, b.path))
    .slice(0, AFTER_PENDING_MAX);
}
const AFTER_PENDING_MAX = 1_000;

export type ProblemRow = Problem & { readonly about: string; readonly since: string };

/** Lists the current problems. `since` is when a problem was first logged, and is reset by a restart. */
export function problemRows({ problems: { list, log }, runtime }: NodeState): readonly ProblemRow[] {
  return Array.from(list, ([about, { what, code, fields }]) => {
    const since = rfc3339((log.logged.get(about)?.since ?? runtime.clock).wall);
    return { about, what, since, code, fields };
  });
}

/** Lists the peer addresses that are not responding, so that a client that counts servers can include them. */
function silentPeers(node: NodeState): Json {
  return silentPeerEntries(node)
    .slice(0, SILENT_MAX)
    .map((entry) => {
      const lastSeenAt = lastSeenAtAddress(node.gossip.view, entry);
      return {
        addr: entry.address,
        name: entry.name,
        since: lastSeenAt === null ? null : formatWallTime(node, lastSeenAt),
      };
    });
}
const SILENT_MAX = 1_000;

/** Lists the peers that have a duplicate machine ID, because `/peers/` shows only one server per ID. */
function duplicateIdPeers({ gossip: { view }, runtime }: NodeState): Json {
  return [...view.duplicateIds.keys()].slice(0, DUPLICATE_IDS_MAX).flatMap((address) => {
    const entry = view.listed.get(address);
    if (entry === undefined) return [];
    const { name, lastMachine, lastSeenAt } = entry;
    const last_heard = lastSeenAt === null ? null : formatWallTime({ runtime }, lastSeenAt);
    return [{ addr: address, name, machine_id: lastMachine, last_heard }];
  });
}
const DUPLICATE_IDS_MAX = 1_000; // the same limit as for silent peers

/** Lists the peers that advertise different features from ours. Empty if the whole cluster runs the same release. */
function peersWithOtherFeatures({ config, gossip: { view } }: NodeState): Json {
  const own = config.features.join();
  return peersOf(view)
    .filter(({ features }) => features !== null && features.join() !== own)
    .slice(0, OTHER_FEATURES_MAX)
    .map(({ address, name, features }) => ({ addr: address, name, features }));
}
const OTHER_FEATURES_MAX = 1_000; // the same limit as for silent peers

export function progressOf(node: NodeState, download: Download): { readonly [key: string]: Json } {
  const { pending, slots } = download;
  const stalled = isStalled(node, download);
  const source = node.receipts.images.has(pending.image);
  const blocks = {
    new_blocks: slots?.count ?? null,
    missing_blocks: slots === null ? null : slots.count - countSlots(slots, "stored"),
  };
  return { image_id: pending.image, mask: progressMask(download), stalled, source, ...blocks };
}

/** Lists the running downloads, each with the committed version at its path. */
function downloadingPage(node: NodeState): Json {
  const all = [...node.downloads.running.values()].toSorted((a, b) => compareVPath(a.path, b.path));
  return Object.fromEntries(all.map((each) => [each.path, downloadToJson(node, each)]));
}

function downloadToJson(node: NodeState, download: Download): Json {
  const committed = storedVersionToJson(node, download.path);
  const fields = { ...progressOf(node, download), committed, has_source: download.sourceLostSince === null };
  const { release } = incomingVersionOf(download);
  return { ...fields, ...commitDelayFieldsOf(node, download), ...(release && { release: release.id }) };
}

/** Adds a path's entries in `/list-dir/` and `/downloading/` to its history, so that a survey needs neither page. */
function pathPage(node: NodeState, text: string): Json {
  const page = historyPage(node, text);
  if (page === null) return null;
  const head = listedVersionAt(node, page.path);
  const running = [...node.downloads.running.values()].findLast(({ path }) => path === page.path);
  const download = running === undefined ? null : downloadToJson(node, running);
  return { ...page, head: head && headToJson(node, page.path, head), download };
}

/**
 * Describes what delays a download's commit: the canary servers that it waits for, the current canary step, and whether
 * our `check` hook is running (`is_checked`).
 */
export function commitDelayFieldsOf(
  node: NodeState,
  { path, pending }: Download,
): { readonly [key: string]: Json } {
  const canary = canaryOf(node, path, pending);
  const machines = canary === null ? [] : awaitedServers(node, canary);
  return {
    waits_for: machines.map((machine) => node.gossip.view.peers.get(machine)?.name ?? machine),
    canary: canary === null ? null : canaryStepOf(canary),
    is_checked: node.hooks.running.some(
      ({ job }) => job.kind === "check" && job.path === path && job.stage === pending.stage,
    ),
  };
}

function versionToJson(version: Version): { readonly [name: string]: Json } {
  return { image: version.image, signatures: signaturesOf(version) };
}

function storedVersionToJson(node: NodeState, path: VPath): Json {
  const version = pathStateAt(node, path).kind === "missing" ? null : expectedVersionAt(node, path);
  return version && { ...versionToJson(version), ...verifyingFieldOf(node, path) };
}

/** A pending version may never be served, so its listing entry also has the version that is. */
function headToJson(node: NodeState, path: VPath, head: Version): { readonly [name: string]: Json } {
  if (pendingVersionAt(node, path) !== null)
    return { ...versionToJson(head), committed: storedVersionToJson(node, path) };
  const isMissing = pathStateAt(node, path).kind === "missing";
  return { ...versionToJson(head), ...(isMissing ? { missing: true } : verifyingFieldOf(node, path)) };
}

function baseDirsPage(node: NodeState): Json {
  const pages: [string, Json][] = [];
  for (const [base, { digest, at }] of [...node.antiEntropy.digests].toSorted(([a], [b]) =>
    compareVPath(a, b),
  )) {
    const { known, pending } = countPathsIn(node, base);
    const scan = { hash: digest, num_subdirs: known, num_downloading: pending, last_scan: at };
    pages.push([base, scan]);
  }
  return Object.fromEntries(pages);
}

function configsPage(node: NodeState): Json {
  return Object.fromEntries(
    node.config.directories.map(({ key, root, appendOnly, numLevels, autoClean }) => [
      key,
      { append_only: appendOnly, num_levels: numLevels, auto_clean: autoClean, directory: root },
    ]),
  );
}

function deletedPage(node: NodeState): Json {
  const { awaited, deleted } = deletedImages(node);
  return [...awaited, ...deleted];
}

function watchingPage(node: NodeState): Json {
  return [...node.receipts.paths.keys()].toSorted(compareVPath);
}

/** Lists the paths that other servers are watching, each with the image that we serve or "absent". */
function watchedPage(node: NodeState): Json {
  const paths = new Set(peersOf(node.gossip.view).flatMap((peer) => [...peer.watching]));
  return Object.fromEntries(
    [...paths].toSorted(compareVPath).map((path) => [path, servedVersionAt(node, path)?.image ?? "absent"]),
  );
}

/** Returns the addresses on the `/peers/` page. */
export function peerAddressesOf(node: NodeState): readonly Address[] {
  return peersOf(node.gossip.view).map(({ address }) => address);
}

function peersPage(node: NodeState): Json {
  return Object.fromEntries(
    peersOf(node.gossip.view).map(({ machine, address, name, lastSeenAt, features, zone }) => [
      machine,
      {
        id: machine,
        addr: address,
        hostname: name,
        name,
        last_heard: formatWallTime(node, lastSeenAt),
        features,
        zone,
      },
    ]),
  );
}

/** Lists the newest version and signatures of each path in a base directory. Reads only from memory. */
function listDirPage(node: NodeState, text: string): Json | null {
  const trimmed = text.endsWith("/") && text.length > 1 ? text.slice(0, -1) : text;
  const path = [trimmed, percentDecode(trimmed)]
    .map(parseVPath)
    .find((each) => each !== null && countPathsIn(node, each).known > 0);
  if (path === undefined || path === null) return null;
  const page: [string, Json][] = [];
  for (const child of knownPathsIn(node, path)) {
    const head = listedVersionAt(node, child);
    if (head !== null) page.push([nameOf(child), headToJson(node, child, head)]);
  }
  return Object.fromEntries(page);
}

/** Returns the same data as `/list-dir/`, but only for the given paths, with their records and any later reserved timestamp. */
function newestPage(node: NodeState, paths: readonly VPath[]): Json {
  const { votes } = node;
  return Object.fromEntries(
    paths.flatMap((path): [VPath, Json][] => {
      const head = headVersionAt(node, path);
      // A deployment must be later than a deletion or an expired version too, whatever its client's clock shows.
      const removedAt = logAt(node.records, path)
        .removals.get(path)
        ?.reduce((latest, { statement }) => Math.max(latest, statement.time), 0);
      if (head === null) return removedAt === undefined ? [] : [[path, { reserved: rfc3339(removedAt) }]];
      const reserved = Math.max(
        votes.directories.get(keyOf(path))?.records.get(path)?.reserved ?? 0,
        removedAt ?? 0,
      );
      const reservation = reserved > head.timestamp ? { reserved: rfc3339(reserved) } : {};
      const retention = expectedVersionAt(node, path)?.release && { retains: true };
      const record = recordFieldOf(versionAnnotationsOf(node, path, head));
      const change = originAt(logAt(node.records, path), path, head)?.parent && { is_change: true };
      return [
        [path, { ...headToJson(node, path, head), ...reservation, ...retention, ...record, ...change }],
      ];
    }),
  );
}

/** Counts the paths of each directory, and lists a few for each live image whose ID starts or ends like one of `ids`. */
function inventoryPage(node: NodeState, ids: readonly string[]): Json {
  const ends = new Set(ids.flatMap((id) => [id.slice(0, 8), id.slice(-8)]));
  const page = new Map<string, { paths: number; live: { path: VPath; image: string }[] }>();
  for (const path of knownPaths(node)) {
    const row = page.get(keyOf(path)) ?? { paths: 0, live: [] };
    page.set(keyOf(path), row);
    if (listedVersionAt(node, path) !== null) row.paths += 1;
    const image = servedVersionAt(node, path)?.image ?? "";
    if (!ends.has(image.slice(0, 8)) && !ends.has(image.slice(-8))) continue;
    if (row.live.filter((each) => each.image === image).length < MATCHES_MAX) row.live.push({ path, image });
  }
  return Object.fromEntries(page);
}
const MATCHES_MAX = 6; // `approve` shows five paths besides its own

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
