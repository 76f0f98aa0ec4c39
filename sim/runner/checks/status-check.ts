/**
 * Implements the `look` verb, which reads the status pages of a running server and checks them against its real state.
 */
import type { Health } from "../../../kernel/server/monitoring/status/status.ts";
import { readStatusPage } from "../../invariants/white-box/checker.ts";
import type { Host } from "../../world/hosts/host-types.ts";
import { SECOND } from "../../world/hosts/timeline.ts";
import type { SimulatedCluster } from "../cluster/cluster-state.ts";
import { Violation } from "../../invariants/violation.ts";
import { directoriesInUse } from "../../invariants/black-box/storage/published-trees.ts";
import { findStatusError } from "../../invariants/black-box/reporting/status-accuracy.ts";

/** Disk requests that change the set of images. */
const IMAGE_CHANGING_REQUESTS = ["recover", "adopt", "put_promise", "commit", "remove", "abort"];
/** A status error counts only if it persists this long, because the pages may briefly lag behind the disk. */
const RECHECK_MICROS = 2 * SECOND;

/** Checks a server's status pages. Returns false if the server is not serving them. */
export function checkStatusPages(cluster: SimulatedCluster, host: Host): boolean {
  const { world, script } = cluster;
  if (host.station.handler.page("/status/") === null) return false;
  readAllPages(host);
  const error = findPageError(cluster, host);
  if (error === null || script.cluster.turn !== undefined) return true;
  const process = host.machine();
  world.timeline.after(RECHECK_MICROS, () => {
    if (host.machine() === process && findPageError(cluster, host) === error)
      throw new Violation("wrong_page", error);
  });
  return true;
}

/** Checks that every endpoint listed on the index page can be read. */
function readAllPages(host: Host): void {
  const { pages } = readStatusPage(host, "/") as { readonly pages: readonly string[] };
  const missing = pages.find(
    (path) => !/^\/(list-dir|history)\//.test(path) && readStatusPage(host, path) === null,
  );
  if (missing !== undefined)
    throw new Violation("wrong_page", `${host.name} lists the endpoint ${missing}, but does not serve it`);
}

function findPageError(
  { oracle, checkedServers, nodes, hasDataLoss, hostile, faults }: SimulatedCluster,
  host: Host,
): string | null {
  const [server, spec] = [checkedServers.get(host.name), nodes.get(host.name)];
  if (server === undefined || spec === undefined || hasDataLoss || hostile.has(host.name)) return null;
  if (host.state() !== "running") return null;
  const health = findReadinessError(host);
  if (health !== null) return health;
  // After a failed disk call, the server may not know whether a rename took effect.
  const hasFailed = (faults.get(host.name) ?? []).some(({ left, count }) => left < count);
  const isStable = !hasFailed && !IMAGE_CHANGING_REQUESTS.some((kind) => host.requests().has(kind as never));
  const keys = [...(spec.beside ?? []), ...spec.directories].map(({ key }) => key);
  const { ledger, trees, admission } = oracle;
  const [served, fetched] = [new Map<string, readonly string[]>(), new Map<string, string>()];
  for (const path of directoriesInUse(server, ledger).flatMap(({ key }) => ledger.pathsBelow(key))) {
    if (!trees.hasLost(host.name, path))
      served.set(path, ledger.imagesOf(trees.shownAt(host.name, path).ids));
    const image = admission.downloadingAt(host.name, path);
    if (image !== null) fetched.set(path, image);
  }
  const settled = server.isChanged ? { keys: null, isStable: false } : { keys, isStable };
  return findStatusError({ host: host.name, served, fetched, ...settled }, (path) =>
    readStatusPage(host, path),
  );
}

/** Checks that the readiness probe succeeds exactly while the server accepts connections and is not stopping. */
function findReadinessError(host: Host): string | null {
  const { ok, reason } = readStatusPage(host, "/readyz") as Health;
  const isOpen = host.station.state === "up";
  if (ok === isOpen || (isOpen && reason === "the server is stopping")) return null;
  return `${host.name} ${isOpen ? "accepts" : "refuses"} connections, but its readiness probe reports: ${reason}`;
}
