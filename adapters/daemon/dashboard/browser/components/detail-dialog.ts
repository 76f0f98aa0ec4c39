/** A modal dialog with the details of one server or one path. It updates live, like the rest of the dashboard. */
import type { ClusterState } from "../model/cluster-state.ts";
import type { ServerInfo } from "../model/server-info.ts";
import { setChildren, h } from "./dom.ts";
import { dashboardUrlOf } from "../model/urls.ts";
import { formatRolloutCount } from "../model/rollout-status.ts";
import {
  problemText,
  signerLabelOf,
  sourceLabelOf,
  rolloutBar,
  statusLabelOf,
  formatTransfer,
} from "./table-rows.ts";
import {
  formatAgo,
  pluralise,
  formatFullTime,
  formatHoldReason,
  formatPercent,
  formatRejection,
  shortImage,
  formatSize,
  formatTime,
} from "./format.ts";

const NAMES_MAX = 100;
const CHANGES_MAX = 50;

type DetailSubject =
  { readonly kind: "server"; readonly address: string } | { readonly kind: "path"; readonly path: string };

export type DetailDialog = {
  readonly element: HTMLDialogElement;
  open(subject: DetailSubject): void;
  /** Returns the server or path on display, so that polling can prioritise it. */
  subject(): DetailSubject | null;
  draw(now: number): void;
};

export function createDetailDialog(cluster: ClusterState, onOpen: () => void): DetailDialog {
  const title = h("h2", { id: "detail-title" });
  const body = h("div", { class: "detail" });
  const close = h("button", { type: "button", onclick: () => element.close() }, "Close");
  const element = h(
    "dialog",
    { "aria-labelledby": "detail-title", onclose: () => (subject = null) },
    h("div", { class: "title" }, title, close),
    body,
  );
  let subject: DetailSubject | null = null;
  let drawn = "";

  function draw(now: number): void {
    if (subject === null) return;
    const parts =
      subject.kind === "path"
        ? renderPath(cluster, subject.path)
        : renderServer(cluster, subject.address, now);
    const next = h("div", {}, ...parts);
    // Leave the DOM alone if nothing has changed, so that text selection and screen readers are not disturbed.
    if (next.innerHTML === drawn) return;
    drawn = next.innerHTML;
    setChildren(body, ...parts);
  }

  return {
    element,
    subject: () => subject,
    draw,
    open(next) {
      subject = next;
      drawn = "";
      const server = next.kind === "server" ? findServer(cluster, next.address) : null;
      setChildren(title, next.kind === "path" ? next.path : (server?.name ?? next.address));
      setChildren(body);
      draw(Date.now());
      if (!element.open) element.showModal();
      onOpen();
    },
  };
}

function findServer({ servers }: ClusterState, address: string): ServerInfo | null {
  return servers.find((each) => each.address === address) ?? null;
}

function definitionList(rows: readonly (readonly [string, string])[]): HTMLElement {
  const known = rows.filter(([, text]) => text !== "");
  return h("dl", {}, ...known.flatMap(([name, text]) => [h("dt", {}, name), h("dd", {}, text)]));
}

function renderServer(cluster: ClusterState, address: string, now: number): readonly HTMLElement[] {
  const server = findServer(cluster, address);
  if (server === null) return [h("p", {}, "This server is no longer in the peer list.")];
  const { overview, lastSeen, state, problems } = server;
  const running = overview?.running ?? [];
  const neverSeenText = state === "silent" ? "not since the dashboard's server started" : "";
  const href = dashboardUrlOf(location, address);
  return [
    definitionList([
      ["Status", statusLabelOf(server)],
      [
        "Last seen",
        lastSeen === null ? neverSeenText : `${formatAgo(lastSeen, now)} (${formatFullTime(lastSeen)})`,
      ],
      ["Address", address],
      ["Release", overview?.version ?? ""],
      ["Security mode", overview?.mode ?? ""],
      ["Machine ID", overview?.machine ?? ""],
      ["Zone", overview?.zone ?? ""],
      ["Paths", overview?.images == null ? "" : String(overview.images)],
      ["Base directories", overview?.directories.join(", ") ?? ""],
      ["Free disk", formatSize(overview?.freeBytes)],
      ["Total downloaded", formatSize(overview?.fetchedBytes)],
      ["Total served", formatSize(overview?.servedBytes)],
    ]),
    ...titledList(
      "Problems",
      problems.map(({ about, what, since }) =>
        h(
          "li",
          { class: "warn" },
          h("b", {}, about),
          since === null ? null : h("span", { class: "quiet" }, `since ${formatFullTime(since)}`),
          problemText(what),
        ),
      ),
    ),
    ...titledList(
      "Downloads",
      running.map((each) => {
        const { path, image, progress, isStalled } = each;
        const words = [
          shortImage(image),
          formatPercent(progress),
          isStalled ? "stalled" : formatHoldReason(each),
        ];
        return h("li", {}, h("b", {}, path), h("span", {}, words.filter((text) => text !== "").join(", ")));
      }),
    ),
    ...(href === null
      ? []
      : [h("p", {}, h("a", { href, rel: "noreferrer" }, "Open this server's dashboard"))]),
  ];
}

function titledList(title: string, items: readonly HTMLElement[]): readonly HTMLElement[] {
  return items.length === 0 ? [] : [h("h3", {}, title), h("ul", {}, ...items)];
}

function renderPath(cluster: ClusterState, path: string): readonly HTMLElement[] {
  const rollout = cluster.spreadOf(path);
  const groups = new Map<string, string[]>();
  for (const server of rollout.behind) {
    const other = server.overview?.paths.get(path)?.image;
    const words =
      server.state === "silent"
        ? "Unreachable"
        : other === undefined
          ? "Missing on"
          : `Serving ${shortImage(other)}`;
    groups.set(words, [...(groups.get(words) ?? []), server.name]);
  }
  const record = rollout.holders
    .map(({ overview }) => overview?.paths.get(path)?.record)
    .find((each) => each !== undefined);
  const root = rollout.holders
    .map(({ overview }) => overview?.paths.get(path)?.root)
    .find((each) => each !== undefined);
  const build =
    root && `${shortImage(root.id)}${root.commit === undefined ? "" : ` (commit ${root.commit})`} + changes`;
  const changes = cluster.changes.filter((each) => each.path === path).slice(0, CHANGES_MAX);
  return [
    definitionList([
      ["Image ID", rollout.image],
      ["Signed", formatFullTime(rollout.signed)],
      ["Build", build ?? ""],
      ["Message", record?.message ?? ""],
      ...(record?.meta ?? []).map(([key, value]) => [`Metadata: ${key}`, value] as const),
      ["Environment", record?.environment ?? ""],
      ["Expires", formatFullTime(record?.expires ?? null)],
      ["Servers", formatRolloutCount(rollout)],
      ["Live on", joinNames(rollout.holders.map(({ name }) => name))],
      [
        "Downloading",
        joinNames(rollout.fetching.map(([{ name }, progress]) => `${name} ${formatPercent(progress)}`)),
      ],
      ["Rollout", formatHoldReason(rollout.hold)],
      ...Array.from(groups, ([words, names]) => [words, joinNames(names)] as const),
      ["Rejected", formatRejection(rollout)],
      ["Not polled yet", rollout.unpolled.length === 0 ? "" : pluralise(rollout.unpolled.length, "server")],
      ["Unknown (0.6.12)", joinNames(rollout.unreported.map(({ name }) => name))],
    ]),
    rolloutBar(rollout),
    ...titledList(
      `Changes seen by ${seenBy(cluster, changes[0]?.source ?? "")}`,
      changes.map((change) =>
        h(
          "li",
          {},
          h("b", {}, `${formatTime(change.at)} ${change.outcome} ${shortImage(change.image)}`),
          h(
            "span",
            { class: "signer" },
            [signerLabelOf(change), sourceLabelOf(change, cluster), formatTransfer(change), change.reason]
              .filter((text) => text !== "")
              .join(", "),
          ),
        ),
      ),
    ),
  ];
}

function seenBy({ servers, self }: ClusterState, source: string): string {
  return source === ""
    ? (self?.hostname ?? "")
    : (servers.find(({ address }) => address === source)?.name ?? source);
}

function joinNames(names: readonly string[]): string {
  const more = names.length - NAMES_MAX;
  return more > 0 ? `${names.slice(0, NAMES_MAX).join(", ")} and ${more} more` : names.join(", ");
}
