/** An operator reads the status pages of a server while it runs. */
import type { Health } from "../../kernel/status.ts";
import { pageAt } from "../watch/watcher.ts";
import type { Cluster } from "./cluster.ts";
import type { Host } from "../world/host-types.ts";
import { Violation } from "../oracle/oracle.ts";
import { SECOND } from "../world/timeline.ts";

/** Requests of the disk that change which images there are. */
const CHANGING = ["recover", "adopt", "put_promise", "commit", "remove", "abort"];
/** What has just happened is on the page by then. */
const AGAIN = 2 * SECOND;

/** False where no page can be read. */
export function lookAt(cluster: Cluster, host: Host): boolean {
  const { world, script } = cluster;
  if (host.station.ear.page("/status/") === null) return false;
  readAllPages(host);
  const wrong = wrongAt(cluster, host);
  if (wrong === null || script.cluster.turn !== undefined) return true;
  const life = host.machine();
  world.timeline.after(AGAIN, () => {
    if (host.machine() === life && wrongAt(cluster, host) === wrong) throw new Violation("wrong_page", wrong);
  });
  return true;
}

/** Each page that the first one names can be read. */
function readAllPages(host: Host): void {
  const { pages } = pageAt(host, "/") as { readonly pages: readonly string[] };
  const missing = pages.find((path) => !/^\/(list-dir|history)\//.test(path) && pageAt(host, path) === null);
  if (missing !== undefined)
    throw new Violation("wrong_page", `${host.name} lists the endpoint ${missing}, but does not serve it`);
}

function wrongAt({ oracle, sites, nodes, spoilt, hostile, faults }: Cluster, host: Host): string | null {
  const [site, spec] = [sites.get(host.name), nodes.get(host.name)];
  if (site === undefined || spec === undefined || spoilt || hostile.has(host.name)) return null;
  if (host.state() !== "running") return null;
  const health = wrongHealth(host);
  if (health !== null) return health;
  // After a call that failed a server may not know which of two names an image has.
  const hasFailed = (faults.get(host.name) ?? []).some(({ left, count }) => left < count);
  const isSteady = !hasFailed && !CHANGING.some((kind) => host.requests().has(kind as never));
  const keys = [...(spec.beside ?? []), ...spec.directories].map(({ key }) => key);
  return oracle.wrongPage(site, keys, isSteady, (path) => pageAt(host, path));
}

/** A probe sends clients to a server exactly while it accepts them, and to none that is about to end. */
function wrongHealth(host: Host): string | null {
  const { ok, reason } = pageAt(host, "/readyz") as Health;
  const isOpen = host.station.state === "up";
  if (ok === isOpen || (isOpen && reason === "the server is stopping")) return null;
  return `${host.name} ${isOpen ? "accepts" : "refuses"} connections, but its readiness probe reports: ${reason}`;
}
