/**
 * The top of the dashboard, shown on every tab: a one-line cluster summary, problems that need attention, and
 * deployments in progress.
 */
import type { ClusterState } from "../model/cluster-state.ts";
import type { ServerInfo } from "../model/server-info.ts";
import { setChildren, h } from "./dom.ts";
import type { PollStatus } from "../model/poller.ts";
import { dashboardUrlOf } from "../model/urls.ts";
import { type RolloutStatus, formatRolloutCount } from "../model/rollout-status.ts";
import { encryptionWarning, formatClusterSummary } from "../model/cluster-summary.ts";
import { groupProblems } from "../model/problem-groups.ts";
import { problemText, rolloutBar } from "./table-rows.ts";
import {
  pluralise,
  abbreviateNames,
  formatLastSeen,
  formatHoldReason,
  formatConnectionLost,
  HTTP_UNAUTHORISED,
  formatPercent,
  formatRejection,
  shortImage,
  formatSince,
  formatTime,
  formatZonedTime,
} from "./format.ts";

const PROBLEMS_SHOWN = 6;
const ROLLOUTS_MAX = 8;
/** How long a finished deployment stays in the list. */
const FRESH_MS = 60_000;
const ENCRYPTION_HINT =
  "Any host that can reach these servers can read their files. To close the cluster, see docs/security.md.";

export type DetailOpeners = { server(server: ServerInfo): void; path(path: string): void };

export type DashboardHeader = { readonly element: HTMLElement; draw(now: number): void };

export function createHeader(
  cluster: ClusterState,
  pollStatus: () => PollStatus,
  open: DetailOpeners,
): DashboardHeader {
  const summary = h("p", { class: "summary", id: "summary" });
  const encryption = h("p", { class: "badge", id: "encryption", hidden: true, title: ENCRYPTION_HINT });
  const state = h("p", { class: "following quiet", id: "following", role: "status" });
  const problemsCard = h("section", { class: "card troubles", id: "troubles", "aria-label": "Problems" });
  const rolloutsCard = h("section", { class: "card ways", id: "ways", "aria-label": "In progress" });
  let isExpanded = false;
  const drawn = { troubles: "", ways: "" };

  function drawSummary(now: number): void {
    const { lostSince, lostStatus, answeredAt, aheadMs } = pollStatus();
    const isLost = lostSince !== null;
    setChildren(summary, formatClusterSummary(cluster.servers, isLost));
    const warning = encryptionWarning(cluster.servers);
    encryption.hidden = warning === "";
    setChildren(encryption, warning);
    state.classList.toggle("lost", isLost);
    const hostname = cluster.self?.hostname ?? location.host;
    const links = isLost && lostStatus !== HTTP_UNAUTHORISED ? linksTo(cluster.servers) : [];
    const sentences = isLost
      ? [
          formatConnectionLost(hostname, formatZonedTime(lostSince + aheadMs), lostStatus),
          answeredAt === null ? "" : `The data below is from ${formatTime(answeredAt + aheadMs)}.`,
          links.length === 0 ? "" : "Open another server: ",
        ]
      : [`seen from ${hostname}, ${formatZonedTime(now)}`];
    const words = sentences.filter((each) => each !== "").join(" ");
    if (state.dataset["text"] === words) return;
    state.dataset["text"] = words;
    setChildren(state, words, ...links);
  }

  function drawProblems(now: number): void {
    const all = groupProblems(cluster.servers);
    problemsCard.hidden = all.length === 0;
    const shown = isExpanded ? all.slice(0, 200) : all.slice(0, PROBLEMS_SHOWN);
    const rows = shown.map(({ servers, tone, about, what, since }) => {
      const when = tone === "bad" ? formatLastSeen(since, now) : formatSince(since, now);
      return { first: servers[0], tone, names: abbreviateNames(servers), about, when, what };
    });
    const text = JSON.stringify([
      all.length,
      isExpanded,
      rows.map(({ names, about, what }) => [names, about, what]),
    ]);
    // Update only the timestamps each second, so that the buttons keep keyboard focus.
    for (const [at, each] of problemsCard.querySelectorAll(".since").entries())
      setChildren(each, rows[at]?.when ?? "");
    if (drawn.troubles === text) return;
    drawn.troubles = text;
    const more = all.length > PROBLEMS_SHOWN;
    setChildren(
      problemsCard,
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
            isExpanded ? "Show fewer" : `Show all ${all.length}`,
          )
        : null,
    );
  }

  function toggle(now: number): void {
    isExpanded = !isExpanded;
    drawProblems(now);
  }

  function drawRollouts(now: number): void {
    const paths = pathsInProgress(cluster, now);
    const rollouts = paths
      .slice(0, ROLLOUTS_MAX)
      .map((path) => cluster.spreadOf(path))
      .filter(({ image, refusal }) => image !== "" || refusal !== null);
    rolloutsCard.hidden = rollouts.length === 0;
    const inProgress = countInProgress(cluster.servers);
    const text = JSON.stringify([inProgress, rollouts.map(rolloutRenderKey)]);
    if (drawn.ways === text) return;
    drawn.ways = text;
    setChildren(
      rolloutsCard,
      h("h2", {}, inProgress === 0 ? "Just deployed" : "In progress"),
      h("ul", {}, ...rollouts.map((rollout) => renderRollout(rollout, open))),
      inProgress > ROLLOUTS_MAX
        ? h("p", { class: "quiet" }, `and ${pluralise(inProgress - ROLLOUTS_MAX, "more path")}`)
        : null,
    );
  }

  return {
    element: h(
      "div",
      { class: "head" },
      h("header", {}, h("h1", {}, "ciruela"), summary, encryption, state),
      problemsCard,
      rolloutsCard,
    ),
    draw(now) {
      drawSummary(now);
      drawProblems(now);
      drawRollouts(now);
    },
  };
}

/** Returns the paths that some server is downloading, or that have just been deployed. */
export function pathsInProgress({ servers, changes }: ClusterState, now: number): readonly string[] {
  const running = servers.flatMap(({ overview }) => overview?.running.map(({ path }) => path) ?? []);
  const fresh: string[] = [];
  for (const { at, path, what } of changes) {
    if (now - at > FRESH_MS || fresh.length >= ROLLOUTS_MAX) break;
    if (what === "stored") fresh.push(path);
  }
  return [...new Set([...running, ...fresh])];
}

/**
 * Estimates how many paths are being downloaded in the cluster. The count is not exact, because each server names only
 * its first few downloads and gives a total for all.
 */
function countInProgress(servers: readonly ServerInfo[]): number {
  const overviews = servers.flatMap(({ overview }) => overview ?? []);
  const named = new Set(overviews.flatMap(({ running }) => running.map(({ path }) => path)));
  return Math.max(named.size, ...overviews.map(({ downloads }) => downloads));
}

function rolloutRenderKey(rollout: RolloutStatus): unknown {
  const { path, image, holders, fetching, behind, unpolled, unreported } = rollout;
  const shares = fetching.map(([{ name }, progress]) => [name, formatPercent(progress)]);
  const others = [holders, behind, unpolled, unreported].map((all) =>
    all.map(({ name, state }) => [name, state]),
  );
  return [path, image, shares, others, noteOf(rollout)];
}

function noteOf(rollout: RolloutStatus): string {
  return [formatHoldReason(rollout.hold), formatRejection(rollout)].filter((each) => each !== "").join("; ");
}

function renderRollout(rollout: RolloutStatus, open: DetailOpeners): HTMLElement {
  return h(
    "li",
    {},
    h("button", { type: "button", class: "link", onclick: () => open.path(rollout.path) }, rollout.path),
    h("span", { class: "image", title: rollout.image }, shortImage(rollout.image)),
    h(
      "span",
      { class: rollout.unpolled.length > 0 ? "count unasked" : "count" },
      formatRolloutCount(rollout),
    ),
    rolloutBar(rollout),
    noteOf(rollout) === "" ? null : h("span", { class: "quiet" }, noteOf(rollout)),
  );
}

/** Returns links to the dashboards of up to three other responding servers. */
function linksTo(servers: readonly ServerInfo[]): readonly HTMLElement[] {
  return servers
    .filter(({ state, isSelf }) => state === "answers" && !isSelf)
    .toSorted((a, b) => a.problems.length - b.problems.length)
    .slice(0, 3)
    .flatMap(({ address, name }) => {
      const href = dashboardUrlOf(location, address);
      return href === null ? [] : [h("a", { href, rel: "noreferrer" }, name)];
    });
}
