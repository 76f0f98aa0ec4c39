/** The page for people and the answers that it follows. All of them are made from memory. */
import { readFileSync } from "node:fs";
import type { ChangeLog } from "./change-log.ts";
import type { LongPages } from "./long-pages.ts";
import type { Relay } from "./relay.ts";

/** Written by `packaging/build.ts` beside the programs; a server that is run from its sources has none. */
const DOCUMENT = new URL("./page.html", import.meta.url);
const SEES_MAX = 200;
const PATHS_MAX = 64;

export type PeoplePages = {
  /** The page itself, for a client that accepts HTML at `/`; null for all others. */
  document(target: string, accept: string | undefined): Buffer | null;
  /** JSON for a target; null when it is none of these. */
  page(target: string): unknown;
};

export type PeoplePagesOptions = {
  readonly changeLog: ChangeLog;
  readonly relay: Relay;
  /** Of other servers. */
  readonly longPages: LongPages;
  readonly version: string;
  /** What this server shows of itself, with its versions of some paths. */
  readonly overview: (paths: readonly string[]) => Readonly<Record<string, unknown>>;
  /** Its complete images by path, behind one. */
  readonly paths: (after: string) => unknown;
};

const OWN_PAGES = ["/overview/", "/paths/", "/changes/", "/servers/"];

/** The list of pages at `/`, with these. */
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
          const others = relay.answer({ viewer: viewer.slice(0, 32), epoch, after, sees: wanted, paths });
          return { ...others, self };
        }
        default:
          return null;
      }
    },
  };
}

/** Servers that gossip misses are asked at once, also when no browser shows them. */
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
