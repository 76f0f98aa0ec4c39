/**
 * Entry point of the dashboard that every server serves at `/`. Assembles the components, and redraws them after each
 * response and once a second.
 */
import { createCluster } from "./cluster.ts";
import type { Server } from "./server.ts";
import { createDetail } from "./detail.ts";
import { fill, h } from "./dom.ts";
import { type Following, follow, type Wanted } from "./follow.ts";
import { createHead, pathsOnTheirWay } from "./head.ts";
import type { ClassifiedChange } from "./outcome.ts";
import { createRecentCard } from "./recent-card.ts";
import { createRows } from "./rows.ts";
import {
  CHANGE_COLUMNS,
  changeRow,
  PATH_COLUMNS,
  pathRow,
  SERVER_COLUMNS,
  serverRow,
  signerOf,
} from "./views.ts";
import { timeOf } from "./words.ts";

const TABS = ["servers", "paths", "changes"] as const;
type Tab = (typeof TABS)[number];
const TITLES: Readonly<Record<Tab, string>> = { servers: "Servers", paths: "Paths", changes: "Changes" };
const SECOND_MS = 1_000;
/** Number of unreachable servers to treat as visible, because the "Needs attention" card lists them. */
const SILENT_MAX = 6;

const cluster = createCluster();
const idle: Following = {
  lostSince: null,
  lostStatus: null,
  answeredAt: null,
  aheadMs: 0,
  wantAllChanges: () => {},
};
let following = idle;
let tab: Tab = TABS.find((each) => `#${each}` === location.hash) ?? "servers";
let isDue = false;
/** The signer of each version, keyed by image and path, taken from the newest matching change. */
let signers: ReadonlyMap<string, string> = new Map();
let signersOf = -1;

const nowThere = (): number => Date.now() + following.aheadMs;

const detail = createDetail(cluster, () => following.wantAllChanges());
const open = {
  server: (server: Server) => detail.open({ kind: "server", address: server.address }),
  path: (path: string) => detail.open({ kind: "path", path }),
};
const head = createHead(cluster, () => following, open);
const recent = createRecentCard(cluster, open.path, draw);
const lists = {
  servers: createRows<Server>({
    label: "Servers",
    kind: "servers",
    columns: SERVER_COLUMNS,
    row: (each) => serverRow(each, nowThere()),
    open: open.server,
  }),
  paths: createRows<string>({
    label: "Paths",
    kind: "paths",
    columns: PATH_COLUMNS,
    row: (path) => pathRow(path, cluster, (image) => signers.get(`${image} ${path}`) ?? ""),
    open: open.path,
  }),
  changes: createRows<ClassifiedChange>({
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
  oninput: () => searched(),
});
const buttons = TABS.map((each) =>
  h(
    "button",
    {
      type: "button",
      role: "tab",
      id: `tab-${each}`,
      "aria-controls": `panel-${each}`,
      onclick: () => choose(each),
    },
    TITLES[each],
  ),
);
const nothing = h("p", { class: "quiet nothing", role: "status" });
const panels = TABS.map((each) =>
  h(
    "div",
    { role: "tabpanel", id: `panel-${each}`, "aria-labelledby": `tab-${each}` },
    each === "changes" ? recent.element : null,
    lists[each].element,
  ),
);

function choose(next: Tab): void {
  tab = next;
  history.replaceState(null, "", `#${next}`);
  searched();
}

function searched(): void {
  if (search.value !== "") following.wantAllChanges();
  draw();
}

function moveTab({ key }: KeyboardEvent): void {
  const step = key === "ArrowRight" ? 1 : key === "ArrowLeft" ? -1 : 0;
  if (step === 0) return;
  const at = (TABS.indexOf(tab) + step + TABS.length) % TABS.length;
  choose(TABS[at] ?? "servers");
  buttons[at]?.focus();
}

const found: { cacheKey: string; paths: readonly string[] } = { cacheKey: "", paths: [] };

/** Returns the sorted paths that match a search. The result is cached until the paths or the search change. */
function pathsFound(word: string): readonly string[] {
  const of = `${cluster.revision} ${word}`;
  if (found.cacheKey === of) return found.paths;
  found.cacheKey = of;
  const names = [...cluster.paths.keys()].filter((path) => path.toLowerCase().includes(word));
  found.paths = names.sort((a, b) => (a < b ? -1 : 1));
  return found.paths;
}

const foundChanges: { cacheKey: string; changes: readonly ClassifiedChange[] } = { cacheKey: "", changes: [] };

/** Returns the changes that match a search, which also covers their displayed times. */
function changesFound(word: string): readonly ClassifiedChange[] {
  const of = `${cluster.revision} ${word}`;
  if (word === "") return cluster.changes;
  if (foundChanges.cacheKey === of) return foundChanges.changes;
  foundChanges.cacheKey = of;
  foundChanges.changes = cluster.changes.filter((each) =>
    has(word, [each.path, each.outcome, each.comment, each.key, each.image, each.client, timeOf(each.at)]),
  );
  return foundChanges.changes;
}

function has(word: string, texts: readonly (string | undefined)[]): boolean {
  return word === "" || texts.some((text) => text?.toLowerCase().includes(word) === true);
}

function draw(): void {
  isDue = false;
  const word = search.value.trim().toLowerCase();
  if (signersOf !== cluster.revision) {
    signersOf = cluster.revision;
    signers = new Map(
      cluster.changes
        .filter(({ what }) => what === "stored")
        .toReversed()
        .map((each) => [`${each.image} ${each.path}`, signerOf(each)]),
    );
  }
  for (const [at, each] of TABS.entries()) {
    buttons[at]?.setAttribute("aria-selected", String(each === tab));
    if (buttons[at] !== undefined) buttons[at].tabIndex = each === tab ? 0 : -1;
    if (panels[at] !== undefined) panels[at].hidden = each !== tab;
  }
  head.draw(nowThere());
  const count = show(word);
  const isEmpty = count === 0 && cluster.self !== null;
  fill(nothing, isEmpty ? (word === "" ? "Nothing has been deployed yet." : "No matches.") : "");
  detail.draw(nowThere());
}

function show(word: string): number {
  if (tab === "paths") {
    const paths = pathsFound(word);
    lists.paths.show(paths);
    return paths.length;
  }
  if (tab === "changes") {
    following.wantAllChanges(); // Needed here too, since the page may open directly on this tab.
    recent.element.hidden = word !== "" || cluster.changes.length === 0;
    recent.draw(nowThere());
    const changes = changesFound(word);
    lists.changes.show(changes);
    return changes.length;
  }
  const servers = cluster.servers.filter(({ name, address, overview, problems }) =>
    has(word, [name, address, overview?.version, overview?.zone, ...problems.map(({ what }) => what)]),
  );
  lists.servers.show(servers);
  return servers.length;
}

function later(): void {
  if (isDue) return;
  isDue = true;
  requestAnimationFrame(draw);
}

/** Returns the servers and paths that are on screen, so that polling can prioritise them. */
function wanted(): Wanted {
  const subject = detail.subject();
  const silent = cluster.servers.filter(({ state }) => state === "silent").slice(0, SILENT_MAX);
  const sees = [...new Set([...silent, ...lists.servers.visible()].map(({ address }) => address))];
  const shown = subject?.kind === "path" ? [subject.path] : [];
  const paths = [...shown, ...pathsOnTheirWay(cluster, nowThere()).slice(0, 8), ...lists.paths.visible()];
  return {
    sees: [...(subject?.kind === "server" ? [subject.address] : []), ...sees].filter(
      (address) => address !== "",
    ),
    paths: [...new Set(paths)].slice(0, 60),
  };
}

document.body.replaceChildren(
  head.element,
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
    nothing,
  ),
  detail.element,
);
following = follow(cluster, wanted, later);
setInterval(later, SECOND_MS);
draw();
