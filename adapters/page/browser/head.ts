/**
 * The top of the dashboard, shown on every tab: a one-line cluster summary, problems that need attention, and
 * deployments in progress.
 */
import type { Cluster } from "./cluster.ts";
import type { Server } from "./server.ts";
import { fill, h } from "./dom.ts";
import type { Following } from "./follow.ts";
import { linkTo } from "./place.ts";
import { type Spread, spreadWords } from "./spread.ts";
import { encryptionWarning, summaryOf } from "./summary.ts";
import { troublesOf } from "./trouble.ts";
import { problemText, spreadBar } from "./views.ts";
import {
  counted,
  fewNames,
  heardWords,
  holdWords,
  lostWords,
  NO_TOKEN,
  percent,
  refusalWords,
  shortImage,
  sinceWords,
  timeOf,
  zonedTimeOf,
} from "./words.ts";

const TROUBLES_SHOWN = 6;
const SPREADS_MAX = 8;
/** How long a finished deployment stays in the list. */
const FRESH_MS = 60_000;
const ENCRYPTION_HINT =
  "Any host that can reach these servers can read their files. To close the cluster, see docs/security.md.";

export type Open = { server(server: Server): void; path(path: string): void };

export type Head = { readonly element: HTMLElement; draw(now: number): void };

export function createHead(cluster: Cluster, following: () => Following, open: Open): Head {
  const summary = h("p", { class: "summary", id: "summary" });
  const encryption = h("p", { class: "badge", id: "encryption", hidden: true, title: ENCRYPTION_HINT });
  const state = h("p", { class: "following quiet", id: "following", role: "status" });
  const troubles = h("section", { class: "card troubles", id: "troubles", "aria-label": "Problems" });
  const ways = h("section", { class: "card ways", id: "ways", "aria-label": "In progress" });
  let isOpen = false;
  const drawn = { troubles: "", ways: "" };

  function drawSummary(now: number): void {
    const { lostSince, lostStatus, answeredAt, aheadMs } = following();
    const isLost = lostSince !== null;
    fill(summary, summaryOf(cluster.servers, isLost));
    const warning = encryptionWarning(cluster.servers);
    encryption.hidden = warning === "";
    fill(encryption, warning);
    state.classList.toggle("lost", isLost);
    const of = cluster.self?.hostname ?? location.host;
    const links = isLost && lostStatus !== NO_TOKEN ? linksTo(cluster.servers) : [];
    const sentences = isLost
      ? [
          lostWords(of, zonedTimeOf(lostSince + aheadMs), lostStatus),
          answeredAt === null ? "" : `The data below is from ${timeOf(answeredAt + aheadMs)}.`,
          links.length === 0 ? "" : "Open another server: ",
        ]
      : [`seen from ${of}, ${zonedTimeOf(now)}`];
    const words = sentences.filter((each) => each !== "").join(" ");
    if (state.dataset["text"] === words) return;
    state.dataset["text"] = words;
    fill(state, words, ...links);
  }

  function drawTroubles(now: number): void {
    const all = troublesOf(cluster.servers);
    troubles.hidden = all.length === 0;
    const shown = isOpen ? all.slice(0, 200) : all.slice(0, TROUBLES_SHOWN);
    const rows = shown.map(({ servers, tone, about, what, since }) => {
      const when = tone === "bad" ? heardWords(since, now) : sinceWords(since, now);
      return { first: servers[0], tone, names: fewNames(servers), about, when, what };
    });
    const text = JSON.stringify([
      all.length,
      isOpen,
      rows.map(({ names, about, what }) => [names, about, what]),
    ]);
    // Update only the timestamps each second, so that the buttons keep keyboard focus.
    for (const [at, each] of troubles.querySelectorAll(".since").entries()) fill(each, rows[at]?.when ?? "");
    if (drawn.troubles === text) return;
    drawn.troubles = text;
    const more = all.length > TROUBLES_SHOWN;
    fill(
      troubles,
      h("h2", {}, `Needs attention (${all.length})`),
      h(
        "ul",
        {},
        ...rows.map(({ first, tone, names, about, when, what }) =>
          h(
            "li",
            { class: tone },
            h(
              "button",
              { type: "button", class: "link", onclick: () => first !== undefined && open.server(first) },
              names,
            ),
            h("div", {}, h("b", {}, about), h("div", { class: "since quiet" }, when)),
            problemText(what),
          ),
        ),
      ),
      more
        ? h(
            "button",
            { type: "button", onclick: () => toggle(now) },
            isOpen ? "Show fewer" : `Show all ${all.length}`,
          )
        : null,
    );
  }

  function toggle(now: number): void {
    isOpen = !isOpen;
    drawTroubles(now);
  }

  function drawWays(now: number): void {
    const paths = pathsOnTheirWay(cluster, now);
    const spreads = paths
      .slice(0, SPREADS_MAX)
      .map((path) => cluster.spreadOf(path))
      .filter(({ image, refusal }) => image !== "" || refusal !== null);
    ways.hidden = spreads.length === 0;
    const coming = countOnTheirWay(cluster.servers);
    const text = JSON.stringify([coming, spreads.map(wayText)]);
    if (drawn.ways === text) return;
    drawn.ways = text;
    fill(
      ways,
      h("h2", {}, coming === 0 ? "Just deployed" : "In progress"),
      h("ul", {}, ...spreads.map((spread) => way(spread, open))),
      coming > SPREADS_MAX
        ? h("p", { class: "quiet" }, `and ${counted(coming - SPREADS_MAX, "more path")}`)
        : null,
    );
  }

  return {
    element: h(
      "div",
      { class: "head" },
      h("header", {}, h("h1", {}, "ciruela"), summary, encryption, state),
      troubles,
      ways,
    ),
    draw(now) {
      drawSummary(now);
      drawTroubles(now);
      drawWays(now);
    },
  };
}

/** Returns the paths that some server is downloading, or that have just been deployed. */
export function pathsOnTheirWay({ servers, changes }: Cluster, now: number): readonly string[] {
  const running = servers.flatMap(({ overview }) => overview?.running.map(({ path }) => path) ?? []);
  const fresh: string[] = [];
  for (const { at, path, what } of changes) {
    if (now - at > FRESH_MS || fresh.length >= SPREADS_MAX) break;
    if (what === "stored") fresh.push(path);
  }
  return [...new Set([...running, ...fresh])];
}

/** Estimates the number of paths in progress. Each server lists only its first downloads, but reports the total. */
function countOnTheirWay(servers: readonly Server[]): number {
  const overviews = servers.flatMap(({ overview }) => overview ?? []);
  const named = new Set(overviews.flatMap(({ running }) => running.map(({ path }) => path)));
  return Math.max(named.size, ...overviews.map(({ downloads }) => downloads));
}

function wayText(spread: Spread): unknown {
  const { path, image, holders, fetching, behind: lacking, unpolled: unasked, unreported: untold } = spread;
  const shares = fetching.map(([{ name }, share]) => [name, percent(share)]);
  const others = [holders, lacking, unasked, untold].map((all) =>
    all.map(({ name, state }) => [name, state]),
  );
  return [path, image, shares, others, noteOf(spread)];
}

function noteOf(spread: Spread): string {
  return [holdWords(spread.hold), refusalWords(spread)].filter((each) => each !== "").join("; ");
}

function way(spread: Spread, open: Open): HTMLElement {
  return h(
    "li",
    {},
    h("button", { type: "button", class: "link", onclick: () => open.path(spread.path) }, spread.path),
    h("span", { class: "image", title: spread.image }, shortImage(spread.image)),
    h("span", { class: spread.unpolled.length > 0 ? "count unasked" : "count" }, spreadWords(spread)),
    spreadBar(spread),
    noteOf(spread) === "" ? null : h("span", { class: "quiet" }, noteOf(spread)),
  );
}

/** Returns links to the dashboards of up to three other responding servers. */
function linksTo(servers: readonly Server[]): readonly HTMLElement[] {
  return servers
    .filter(({ state, isSelf }) => state === "answers" && !isSelf)
    .toSorted((a, b) => a.problems.length - b.problems.length)
    .slice(0, 3)
    .flatMap(({ address, name }) => {
      const href = linkTo(location, address);
      return href === null ? [] : [h("a", { href, rel: "noreferrer" }, name)];
    });
}
