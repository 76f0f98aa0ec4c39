/**
 * Entry point of the dashboard that every server serves at `/`. Assembles the components, and redraws them after each
 * response and once a second.
 */
import { createClusterState } from "./model/cluster-state.ts";
import type { ServerInfo } from "./model/server-info.ts";
import { createDetailDialog } from "./components/detail-dialog.ts";
import { setChildren, h } from "./components/dom.ts";
import { type PollStatus, startPolling, type VisibleItems } from "./model/poller.ts";
import { createHeader, pathsInProgress } from "./components/header.ts";
import type { ClassifiedChange } from "./model/change-outcome.ts";
import { createRecentCard } from "./components/recent-changes-card.ts";
import { createVirtualList } from "./components/virtual-list.ts";
import {
  CHANGE_COLUMNS,
  changeRow,
  PATH_COLUMNS,
  pathRow,
  SERVER_COLUMNS,
  serverRow,
  signerLabelOf,
} from "./components/table-rows.ts";
import { formatTime } from "./components/format.ts";

const TABS = ["servers", "paths", "changes"] as const;
type Tab = (typeof TABS)[number];
const TITLES: Readonly<Record<Tab, string>> = { servers: "Servers", paths: "Paths", changes: "Changes" };
const SECOND_MS = 1_000;
/**
 * Up to this many unreachable servers are polled with the priority of on-screen servers, because the "Needs attention"
 * card shows them.
 */
const UNREACHABLE_SHOWN_MAX = 6;

const cluster = createClusterState();
const idle: PollStatus = {
  lostSince: null,
  lostStatus: null,
  answeredAt: null,
  aheadMs: 0,
  wantAllChanges: () => {},
};
let pollStatus = idle;
let tab: Tab = TABS.find((each) => `#${each}` === location.hash) ?? "servers";
let isDrawScheduled = false;
/** The signer of each version, keyed by image and path, taken from the newest matching change. */
let signers: ReadonlyMap<string, string> = new Map();
let signersRevision = -1;

const serverNow = (): number => Date.now() + pollStatus.aheadMs;

const detail = createDetailDialog(cluster, () => pollStatus.wantAllChanges());
const open = {
  server: (server: ServerInfo) => detail.open({ kind: "server", address: server.address }),
  path: (path: string) => detail.open({ kind: "path", path }),
};
const header = createHeader(cluster, () => pollStatus, open);
const recent = createRecentCard(cluster, open.path, draw);
const lists = {
  servers: createVirtualList<ServerInfo>({
    label: "Servers",
    kind: "servers",
    columns: SERVER_COLUMNS,
    row: (each) => serverRow(each, serverNow()),
    open: open.server,
  }),
  paths: createVirtualList<string>({
    label: "Paths",
    kind: "paths",
    columns: PATH_COLUMNS,
    row: (path) => pathRow(path, cluster, (image) => signers.get(`${image} ${path}`) ?? ""),
    open: open.path,
  }),
  changes: createVirtualList<ClassifiedChange>({
    label: "Changes",
    kind: "changes",
    columns: CHANGE_COLUMNS,
    row: (change) => changeRow(change, cluster),
    open: ({ path }) => open.path(path),
  }),
};

const search = h("input", {
  type: "search",
  id: "search",
  "aria-label": "Search",
  placeholder: "Search",
  oninput: () => onSearch(),
});
const buttons = TABS.map((each) =>
  h(
    "button",
    {
      type: "button",
      role: "tab",
      id: `tab-${each}`,
      "aria-controls": `panel-${each}`,
      onclick: () => selectTab(each),
    },
    TITLES[each],
  ),
);
const emptyMessage = h("p", { class: "quiet nothing", role: "status" });
const panels = TABS.map((each) =>
  h(
    "div",
    { role: "tabpanel", id: `panel-${each}`, "aria-labelledby": `tab-${each}` },
    each === "changes" ? recent.element : null,
    lists[each].element,
  ),
);

function selectTab(next: Tab): void {
  tab = next;
  history.replaceState(null, "", `#${next}`);
  onSearch();
}

function onSearch(): void {
  if (search.value !== "") pollStatus.wantAllChanges();
  draw();
}

function moveTab({ key }: KeyboardEvent): void {
  const step = key === "ArrowRight" ? 1 : key === "ArrowLeft" ? -1 : 0;
  if (step === 0) return;
  const at = (TABS.indexOf(tab) + step + TABS.length) % TABS.length;
  selectTab(TABS[at] ?? "servers");
  buttons[at]?.focus();
}

const pathCache: { cacheKey: string; paths: readonly string[] } = { cacheKey: "", paths: [] };

/** Returns the sorted paths that match a search. The result is cached until the paths or the search change. */
function matchingPaths(query: string): readonly string[] {
  const cacheKey = `${cluster.revision} ${query}`;
  if (pathCache.cacheKey === cacheKey) return pathCache.paths;
  pathCache.cacheKey = cacheKey;
  const names = [...cluster.paths.keys()].filter((path) => path.toLowerCase().includes(query));
  pathCache.paths = names.sort((a, b) => (a < b ? -1 : 1));
  return pathCache.paths;
}

const changeCache: { cacheKey: string; changes: readonly ClassifiedChange[] } = { cacheKey: "", changes: [] };

/** Returns the changes that match the search text. The search also matches the time displayed for each change. */
function matchingChanges(query: string): readonly ClassifiedChange[] {
  const cacheKey = `${cluster.revision} ${query}`;
  if (query === "") return cluster.changes;
  if (changeCache.cacheKey === cacheKey) return changeCache.changes;
  changeCache.cacheKey = cacheKey;
  changeCache.changes = cluster.changes.filter((each) =>
    matchesQuery(query, [
      each.path,
      each.outcome,
      each.comment,
      each.key,
      each.image,
      each.client,
      formatTime(each.at),
    ]),
  );
  return changeCache.changes;
}

function matchesQuery(query: string, texts: readonly (string | undefined)[]): boolean {
  return query === "" || texts.some((text) => text?.toLowerCase().includes(query) === true);
}

function draw(): void {
  isDrawScheduled = false;
  const query = search.value.trim().toLowerCase();
  if (signersRevision !== cluster.revision) {
    signersRevision = cluster.revision;
    signers = new Map(
      cluster.changes
        .filter(({ what }) => what === "stored")
        .toReversed()
        .map((each) => [`${each.image} ${each.path}`, signerLabelOf(each)]),
    );
  }
  for (const [at, each] of TABS.entries()) {
    buttons[at]?.setAttribute("aria-selected", String(each === tab));
    if (buttons[at] !== undefined) buttons[at].tabIndex = each === tab ? 0 : -1;
    if (panels[at] !== undefined) panels[at].hidden = each !== tab;
  }
  header.draw(serverNow());
  const count = showActiveTab(query);
  const isEmpty = count === 0 && cluster.self !== null;
  setChildren(emptyMessage, isEmpty ? (query === "" ? "Nothing is deployed." : "No matches.") : "");
  detail.draw(serverNow());
}

function showActiveTab(query: string): number {
  if (tab === "paths") {
    const paths = matchingPaths(query);
    lists.paths.show(paths);
    return paths.length;
  }
  if (tab === "changes") {
    pollStatus.wantAllChanges(); // Needed here too, since the page may open directly on this tab.
    recent.element.hidden = query !== "" || cluster.changes.length === 0;
    recent.draw(serverNow());
    const changes = matchingChanges(query);
    lists.changes.show(changes);
    return changes.length;
  }
  const servers = cluster.servers.filter(({ name, address, overview, problems }) =>
    matchesQuery(query, [
      name,
      address,
      overview?.version,
      overview?.zone,
      ...problems.map(({ what }) => what),
    ]),
  );
  lists.servers.show(servers);
  return servers.length;
}

function scheduleDraw(): void {
  if (isDrawScheduled) return;
  isDrawScheduled = true;
  requestAnimationFrame(draw);
}

/** Returns the servers and paths that are on screen, so that polling can prioritise them. */
function visibleItems(): VisibleItems {
  const subject = detail.subject();
  const silent = cluster.servers.filter(({ state }) => state === "silent").slice(0, UNREACHABLE_SHOWN_MAX);
  const sees = [...new Set([...silent, ...lists.servers.visible()].map(({ address }) => address))];
  const shown = subject?.kind === "path" ? [subject.path] : [];
  const paths = [...shown, ...pathsInProgress(cluster, serverNow()).slice(0, 8), ...lists.paths.visible()];
  return {
    sees: [...(subject?.kind === "server" ? [subject.address] : []), ...sees].filter(
      (address) => address !== "",
    ),
    paths: [...new Set(paths)].slice(0, 60),
  };
}

document.body.replaceChildren(
  header.element,
  h(
    "main",
    {},
    h(
      "div",
      { class: "bar" },
      h(
        "div",
        {
          class: "tabs",
          role: "tablist",
          "aria-label": "Lists",
          onkeydown: (event) => moveTab(event as KeyboardEvent),
        },
        ...buttons,
      ),
      search,
    ),
    ...panels,
    emptyMessage,
  ),
  detail.element,
);
pollStatus = startPolling(cluster, visibleItems, scheduleDraw);
setInterval(scheduleDraw, SECOND_MS);
draw();
