/**
 * Implements the `look` verb, which reads the status pages of a running server and checks them against its real state.
 */
import type { Health } from "../../kernel/status.ts";
import { pageAt } from "../watch/watcher.ts";
import type { Cluster } from "./cluster.ts";
import type { Host } from "../world/host-types.ts";
import { Violation } from "../oracle/oracle.ts";
import { SECOND } from "../world/timeline.ts";

/** Disk requests that change the set of images. */
const CHANGING = ["recover", "adopt", "put_promise", "commit", "remove", "abort"];
/** A status error counts only if it persists this long, because the pages may briefly lag behind the disk. */
const AGAIN = 2 * SECOND;

/** Checks a server's status pages. Returns false if the server is not serving them. */
export function lookAt(cluster: Cluster, host: Host): boolean {
  const { world, script } = cluster;
  if (host.station.handler.page("/status/") === null) return false;
  readAllPages(host);
  const wrong = wrongAt(cluster, host);
  if (wrong === null || script.cluster.turn !== undefined) return true;
  const life = host.machine();
  world.timeline.after(AGAIN, () => {
    if (host.machine() === life && wrongAt(cluster, host) === wrong) throw new Violation("wrong_page", wrong);
  });
  return true;
}

/** Checks that every endpoint listed on the index page can be read. */
function readAllPages(host: Host): void {
  const { pages } = pageAt(host, "/") as { readonly pages: readonly string[] };
  const missing = pages.find((path) => !/^\/(list-dir|history)\//.test(path) && pageAt(host, path) === null);
  if (missing !== undefined)
    throw new Violation("wrong_page", `${host.name} lists the endpoint ${missing}, but does not serve it`);
}

function wrongAt({ oracle, checkedServers: sites, nodes, hasDataLoss: spoilt, hostile, faults }: Cluster, host: Host): string | null {
  const [site, spec] = [sites.get(host.name), nodes.get(host.name)];
  if (site === undefined || spec === undefined || spoilt || hostile.has(host.name)) return null;
  if (host.state() !== "running") return null;
  const health = wrongHealth(host);
  if (health !== null) return health;
  // After a failed disk call, the server may not know whether a rename took effect.
  const hasFailed = (faults.get(host.name) ?? []).some(({ left, count }) => left < count);
  const isSteady = !hasFailed && !CHANGING.some((kind) => host.requests().has(kind as never));
  const keys = [...(spec.beside ?? []), ...spec.directories].map(({ key }) => key);
  return oracle.findStatusPageError(site, keys, isSteady, (path) => pageAt(host, path));
}

/** Checks that the readiness probe succeeds exactly while the server accepts connections and is not stopping. */
function wrongHealth(host: Host): string | null {
  const { ok, reason } = pageAt(host, "/readyz") as Health;
  const isOpen = host.station.state === "up";
  if (ok === isOpen || (isOpen && reason === "the server is stopping")) return null;
  return `${host.name} ${isOpen ? "accepts" : "refuses"} connections, but its readiness probe reports: ${reason}`;
}
