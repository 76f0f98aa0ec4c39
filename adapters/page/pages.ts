/** Serves the dashboard's HTML and the JSON endpoints that it polls. All responses are built from memory. */
import { readFileSync } from "node:fs";
import type { ChangeLog } from "./change-log.ts";
import type { LongPages } from "./long-pages.ts";
import type { Relay } from "./relay.ts";

/** `packaging/build.ts` generates this file. A server that runs from source has no dashboard. */
const DOCUMENT = new URL("./page.html", import.meta.url);
const SEES_MAX = 200;
const PATHS_MAX = 64;

export type PeoplePages = {
  /** Returns the dashboard HTML for a request to `/` that accepts HTML, and null for any other request. */
  document(target: string, accept: string | undefined): Buffer | null;
  /** Returns the JSON for a dashboard endpoint, or null if the target is not one of them. */
  page(target: string): unknown;
};

export type PeoplePagesOptions = {
  readonly changeLog: ChangeLog;
  readonly relay: Relay;
  /** Provides the path lists and change logs of other servers. */
  readonly longPages: LongPages;
  readonly version: string;
  /** Returns this server's summary, including its versions of the given paths. */
  readonly overview: (paths: readonly string[]) => Readonly<Record<string, unknown>>;
  /** Returns this server's committed images by path, starting after the given path. */
  readonly paths: (after: string) => unknown;
};

const OWN_PAGES = ["/overview/", "/paths/", "/changes/", "/servers/"];

/** Adds the dashboard's endpoints to the list of status pages at `/`. */
export function withPeoplePages(list: unknown): unknown {
  const { pages, ...rest } = list as { readonly pages: readonly string[] };
  return { pages: [...pages, ...OWN_PAGES], ...rest };
}

export function createPeoplePages(options: PeoplePagesOptions): PeoplePages {
  const { changeLog, relay, longPages, version } = options;
  let html: Buffer | null = null;

  const own = (paths: readonly string[]) => ({
    ...options.overview(paths),
    version,
    last_change: changeLog.last(),
  });

  return {
    document(target, accept = "") {
      if (target !== "/" || !accept.includes("text/html")) return null;
      try {
        html ??= readFileSync(DOCUMENT);
      } catch {
        return null;
      }
      return html;
    },
    page(target) {
      const [path = "", query = ""] = target.split("?", 2);
      const asked = new URLSearchParams(query);
      const from = asked.get("from");
      switch (path) {
        case "/overview/":
          return own(asked.getAll("path").slice(0, PATHS_MAX));
        case "/paths/": {
          const after = asked.get("after") ?? "";
          if (from !== null) return longPages.get(from, `/paths/?after=${encodeURIComponent(after)}`);
          return options.paths(after);
        }
        case "/changes/": {
          const after = numberOf(asked.get("after"));
          if (from !== null) return longPages.get(from, `/changes/?after=${after}`);
          return { last: changeLog.last(), changes: changeLog.after(after) };
        }
        case "/servers/": {
          const paths = asked.getAll("path").slice(0, PATHS_MAX);
          const sees = (asked.get("sees") ?? "").split(",").slice(0, SEES_MAX);
          const { epoch, viewer } = { epoch: asked.get("epoch") ?? "", viewer: asked.get("viewer") ?? "" };
          const after = numberOf(asked.get("after"));
          const self = own(paths);
          const wanted = [...sees, ...silentOf(self)];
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
function silentOf({ problems }: Readonly<Record<string, unknown>>): readonly string[] {
  if (!Array.isArray(problems)) return [];
  return problems.flatMap(({ about }: { readonly about: unknown }) => {
    return typeof about === "string" && about.startsWith("peer ") ? [about.slice("peer ".length)] : [];
  });
}

function numberOf(text: string | null): number {
  const number = Number(text);
  return Number.isSafeInteger(number) ? number : 0;
}
