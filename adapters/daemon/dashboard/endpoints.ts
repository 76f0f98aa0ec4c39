/** Serves the dashboard's HTML and the JSON endpoints that it polls. All responses are built from memory. */
import { readFileSync } from "node:fs";
import { tryOr } from "../../process/io/os-error.ts";
import type { ChangeLog } from "./change-log.ts";
import type { PeerListingCache } from "./peer-listing-cache.ts";
import type { PeerPoller } from "./peer-poller.ts";

/** `packaging/build.ts` generates this file. A server that runs from source has no dashboard. */
const DASHBOARD_HTML = new URL("./page.html", import.meta.url);
const VISIBLE_SERVERS_MAX = 200;
const PATHS_MAX = 64;

export type DashboardEndpoints = {
  /** Returns the dashboard HTML for a request to `/` that accepts HTML, and null for any other request. */
  document(target: string, accept: string | undefined): Buffer | null;
  /** Returns the JSON for a dashboard endpoint, or null if the target is not one of them. */
  page(target: string): unknown;
};

export type DashboardEndpointsOptions = {
  readonly changeLog: ChangeLog;
  readonly relay: PeerPoller;
  /** Provides the path lists and change logs of other servers. */
  readonly longPages: PeerListingCache;
  readonly version: string;
  /** Returns this server's summary, including its versions of the given paths. */
  readonly overview: (paths: readonly string[]) => Readonly<Record<string, unknown>>;
  /** Returns one page of this server's paths and their committed images, starting after the path `after`. */
  readonly paths: (after: string) => unknown;
};

const ENDPOINTS = ["/overview/", "/paths/", "/changes/", "/servers/"];

/** Adds the dashboard's endpoints to the list of status pages at `/`. */
export function withDashboardEndpoints(list: unknown): unknown {
  const { pages, ...rest } = list as { readonly pages: readonly string[] };
  return { pages: [...pages, ...ENDPOINTS], ...rest };
}

export function createDashboardEndpoints(options: DashboardEndpointsOptions): DashboardEndpoints {
  const { changeLog, relay, longPages, version } = options;
  let html: Buffer | null = null;

  const ownOverview = (paths: readonly string[]) => ({
    ...options.overview(paths),
    version,
    last_change: changeLog.last(),
  });

  return {
    document(target, accept = "") {
      if (target !== "/" || !accept.includes("text/html")) return null;
      return (html ??= tryOr(null, () => readFileSync(DASHBOARD_HTML)));
    },
    page(target) {
      const [path = "", query = ""] = target.split("?", 2);
      const params = new URLSearchParams(query);
      const from = params.get("from");
      switch (path) {
        case "/overview/":
          return ownOverview(params.getAll("path").slice(0, PATHS_MAX));
        case "/paths/": {
          const after = params.get("after") ?? "";
          if (from !== null) return longPages.get(from, `/paths/?after=${encodeURIComponent(after)}`);
          return options.paths(after);
        }
        case "/changes/": {
          const after = parseIntegerParam(params.get("after"));
          if (from !== null) return longPages.get(from, `/changes/?after=${after}`);
          return { last: changeLog.last(), changes: changeLog.after(after) };
        }
        case "/servers/": {
          const paths = params.getAll("path").slice(0, PATHS_MAX);
          const sees = (params.get("sees") ?? "").split(",").slice(0, VISIBLE_SERVERS_MAX);
          const { epoch, viewer } = { epoch: params.get("epoch") ?? "", viewer: params.get("viewer") ?? "" };
          const after = parseIntegerParam(params.get("after"));
          const self = ownOverview(paths);
          const wanted = [...sees, ...silentPeersOf(self)];
          const others = relay.respond({ viewer: viewer.slice(0, 32), epoch, after, sees: wanted, paths });
          return { ...others, self };
        }
        default:
          return null;
      }
    },
  };
}

/** Returns the peers that gossip reports as silent. They are polled with priority, even if no browser displays them. */
function silentPeersOf({ problems }: Readonly<Record<string, unknown>>): readonly string[] {
  if (!Array.isArray(problems)) return [];
  return problems.flatMap(({ about }: { readonly about: unknown }) => {
    return typeof about === "string" && about.startsWith("peer ") ? [about.slice("peer ".length)] : [];
  });
}

function parseIntegerParam(text: string | null): number {
  const number = Number(text);
  return Number.isSafeInteger(number) ? number : 0;
}
