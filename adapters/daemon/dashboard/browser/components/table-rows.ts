/** Renders the rows of the dashboard's three tables: servers, paths and changes. */
import type { ChangeEntry } from "../model/response-parser.ts";
import { type ClusterState, compareNames } from "../model/cluster-state.ts";
import type { ServerInfo } from "../model/server-info.ts";
import { h } from "./dom.ts";
import { splitInlineCode } from "./inline-code.ts";
import type { ClassifiedChange } from "../model/change-outcome.ts";
import type { ListColumn, ListRow } from "./virtual-list.ts";
import { type RolloutStatus, formatRolloutCount } from "../model/rollout-status.ts";
import {
  formatAgo,
  pluralise,
  formatFullTime,
  formatPercent,
  formatRejection,
  shortImage,
  formatSize,
  formatTime,
  withLocalTimes,
} from "./format.ts";

const cell = (kind: string, text: string, title = ""): HTMLElement =>
  h("span", { class: kind, title: title === "" ? null : title }, text);

/** Renders a problem's message. Its parts become text nodes, so a message cannot inject markup. */
export function problemText(what: string): HTMLElement {
  const spans = splitInlineCode(withLocalTimes(what));
  return h("span", {}, ...spans.map(({ text, isCode }) => (isCode ? h("code", {}, text) : text)));
}

export function statusLabelOf({ state, overview, problems }: ServerInfo): string {
  if (state === "silent") return "unreachable";
  if (state === "unasked") return "not polled yet";
  if (overview !== null && overview.state !== "" && overview.state !== "running") return overview.state;
  return problems.length === 0 ? "healthy" : pluralise(problems.length, "problem");
}

function toneOf({ state, problems }: ServerInfo): "bad" | "warn" | "plain" {
  if (state === "silent") return "bad";
  return problems.length > 0 ? "warn" : "plain";
}

export const SERVER_COLUMNS: readonly ListColumn[] = [
  ["name", "Server"],
  ["state", "Status"],
  ["heard", "Last seen"],
  ["holds", "Paths"],
  ["size", "Free disk"],
  ["address", "Address"],
  ["version", "Release"],
];

export function serverRow(server: ServerInfo, now: number): ListRow {
  const { name, address, overview, lastSeen } = server;
  const running = overview?.downloads ?? 0;
  const images = overview?.images ?? null;
  const pathCount = images === null ? "" : pluralise(images, "path");
  const activity = running > 0 ? `${pathCount}, downloading ${running}` : pathCount;
  const cells = [
    cell("name", name, name),
    cell(server.state === "unasked" ? "state unasked" : "state", statusLabelOf(server)),
    cell(
      "heard",
      lastSeen !== null ? formatAgo(lastSeen, now) : server.state === "silent" ? "never" : "",
      formatFullTime(lastSeen),
    ),
    cell("holds", activity),
    cell("size", formatSize(overview?.freeBytes)),
    cell("quiet address", server.isSelf ? `${address} (this server)` : address),
    cell("quiet version", overview?.version ?? ""),
  ];
  return { cells, text: renderKeyOf(cells), tone: toneOf(server) };
}

export const PATH_COLUMNS: readonly ListColumn[] = [
  ["name", "Path"],
  ["state", "Servers"],
  ["image", "Version"],
  ["signed", "Signed"],
  ["signer", "Signed by"],
];

/** Renders a row of the paths table. `signerAt` returns the key that signed an image at this path. */
export function pathRow(path: string, cluster: ClusterState, signerAt: (image: string) => string): ListRow {
  const rollout = cluster.spreadOf(path);
  const { image, signed, fetching, behind, unpolled } = rollout;
  const kind = unpolled.length > 0 ? "unasked" : fetching.length + behind.length > 0 ? "partly" : "";
  const cells = [
    cell("name", path, path),
    cell(`state ${kind}`, formatRolloutCount(rollout), formatRejection(rollout)),
    cell("image", shortImage(image), image),
    cell("quiet signed", signed === null ? "" : formatTime(signed), formatFullTime(signed)),
    cell("quiet signer", signerAt(image), signerAt(image)),
  ];
  return { cells, text: renderKeyOf(cells) };
}

export function signerLabelOf({ comment, key }: ChangeEntry): string {
  return comment === "" ? key : comment;
}

export function sourceLabelOf({ client, peer }: ChangeEntry, cluster: ClusterState): string {
  if (client !== "") return `uploaded from ${client.replace(/:\d+$/, "")}`;
  if (peer === "") return "";
  const known = cluster.servers.find(({ address }) => address === peer);
  return `announced by ${known?.name ?? peer}`;
}

export function formatTransfer({ fetchedBytes, linkedBytes }: ChangeEntry): string {
  if (fetchedBytes === null) return "";
  const linked = linkedBytes === null || linkedBytes === 0 ? "" : `, ${formatSize(linkedBytes)} unchanged`;
  return `${formatSize(fetchedBytes)} downloaded${linked}`;
}

export const CHANGE_COLUMNS: readonly ListColumn[] = [
  ["when", "Time"],
  ["name", "Path"],
  ["state", "Change"],
  ["image", "Version"],
  ["signer", "Signed by"],
  ["size", "Downloaded"],
  ["source", "Source"],
];

export function changeRow(change: ClassifiedChange, cluster: ClusterState): ListRow {
  const cells = [
    cell("when", formatTime(change.at), formatFullTime(change.at)),
    cell("name", change.path, change.path),
    cell("state", change.outcome, change.reason),
    cell("image", shortImage(change.image), change.image),
    cell("signer", signerLabelOf(change), change.key),
    cell("size", formatSize(change.fetchedBytes), formatTransfer(change)),
    cell("quiet source", sourceLabelOf(change, cluster)),
  ];
  return { cells, text: renderKeyOf(cells), tone: change.what === "given_up" ? "warn" : "plain" };
}

function renderKeyOf(cells: readonly HTMLElement[]): string {
  return cells
    .map(({ className, textContent, title }) => `${className}\0${textContent}\0${title}`)
    .join("\0");
}

/** Renders one progress bar per server, or a single combined bar if there are too many servers. */
export function rolloutBar(rollout: RolloutStatus): HTMLElement {
  const { holders, fetching, behind, unpolled, unreported } = rollout;
  const CELLS_MAX = 60;
  const known = (server: ServerInfo, progress: number) =>
    server.state === "silent"
      ? { server, share: progress, words: "unreachable", kind: "cell silent" }
      : { server, share: progress, words: formatPercent(progress), kind: "cell" };
  const unknown = (words: string) => (server: ServerInfo) => ({
    server,
    share: 0,
    words,
    kind: "cell unasked",
  });
  const all = [
    ...holders.map((server) => known(server, 1)),
    ...fetching.map(([server, progress]) => known(server, progress)),
    ...behind.map((server) => known(server, 0)),
    ...unpolled.map(unknown("not polled yet")),
    ...unreported.map(unknown("unknown")),
  ];
  const sum = all.reduce((total, { share: progress }) => total + progress, 0) / Math.max(1, all.length);
  if (all.length > CELLS_MAX) {
    const whole = progressCell(sum, "", unpolled.length > 0 ? "cell unasked" : "cell");
    return h("div", { class: "spread", role: "img", "aria-label": formatPercent(sum) }, whole);
  }
  const cells = all
    .toSorted((a, b) => compareNames(a.server.name, b.server.name))
    .map(({ server, share: progress, words, kind }) =>
      progressCell(progress, `${server.name}: ${words}`, kind),
    );
  const label = cells.map(({ title }) => title).join(", ");
  return h("div", { class: "spread", role: "img", "aria-label": label }, ...cells);
}

function progressCell(progress: number, title: string, kind = "cell"): HTMLElement {
  const bar = h("i", {});
  bar.style.width = `${progress * 100}%`;
  return h("span", { class: kind, title }, bar);
}
