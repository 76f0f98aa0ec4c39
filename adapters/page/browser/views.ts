/** Renders the rows of the dashboard's three tables: servers, paths and changes. */
import type { Change } from "./answers.ts";
import { type Cluster, compareNames } from "./cluster.ts";
import type { Server } from "./server.ts";
import { h } from "./dom.ts";
import { splitInlineCode } from "./inline-code.ts";
import type { ClassifiedChange } from "./outcome.ts";
import type { Column, Row } from "./rows.ts";
import { type Spread, spreadWords } from "./spread.ts";
import {
  ago,
  counted,
  fullTimeOf,
  percent,
  refusalWords,
  shortImage,
  sizeOf,
  timeOf,
  withLocalTimes,
} from "./words.ts";

const cell = (kind: string, text: string, title = ""): HTMLElement =>
  h("span", { class: kind, title: title === "" ? null : title }, text);

/** Renders a problem's message. Its parts become text nodes, so a message cannot inject markup. */
export function problemText(what: string): HTMLElement {
  const spans = splitInlineCode(withLocalTimes(what));
  return h("span", {}, ...spans.map(({ text, isCode }) => (isCode ? h("code", {}, text) : text)));
}

export function stateOf({ state, overview, problems }: Server): string {
  if (state === "silent") return "unreachable";
  if (state === "unasked") return "not polled yet";
  if (overview !== null && overview.state !== "" && overview.state !== "running") return overview.state;
  return problems.length === 0 ? "healthy" : counted(problems.length, "problem");
}

function toneOf({ state, problems }: Server): "bad" | "warn" | "plain" {
  if (state === "silent") return "bad";
  return problems.length > 0 ? "warn" : "plain";
}

export const SERVER_COLUMNS: readonly Column[] = [
  ["name", "Server"],
  ["state", "Status"],
  ["heard", "Last seen"],
  ["holds", "Paths"],
  ["size", "Free disk"],
  ["address", "Address"],
  ["version", "Release"],
];

export function serverRow(server: Server, now: number): Row {
  const { name, address, overview, lastSeen: heard } = server;
  const running = overview?.downloads ?? 0;
  const images = overview?.images ?? null;
  const holds = images === null ? "" : counted(images, "path");
  const doing = running > 0 ? `${holds}, downloading ${running}` : holds;
  const words = [
    cell("name", name, name),
    cell(server.state === "unasked" ? "state unasked" : "state", stateOf(server)),
    cell(
      "heard",
      heard !== null ? ago(heard, now) : server.state === "silent" ? "never" : "",
      fullTimeOf(heard),
    ),
    cell("holds", doing),
    cell("size", sizeOf(overview?.freeBytes)),
    cell("quiet address", server.isSelf ? `${address} (this server)` : address),
    cell("quiet version", overview?.version ?? ""),
  ];
  return { cells: words, text: textOf(words), tone: toneOf(server) };
}

export const PATH_COLUMNS: readonly Column[] = [
  ["name", "Path"],
  ["state", "Servers"],
  ["image", "Version"],
  ["signed", "Signed"],
  ["signer", "Signed by"],
];

/** Renders a row of the paths table. `signerAt` returns the key that signed an image at this path. */
export function pathRow(path: string, cluster: Cluster, signerAt: (image: string) => string): Row {
  const spread = cluster.spreadOf(path);
  const { image, signed, fetching, behind: lacking, unpolled: unasked } = spread;
  const kind = unasked.length > 0 ? "unasked" : fetching.length + lacking.length > 0 ? "partly" : "";
  const words = [
    cell("name", path, path),
    cell(`state ${kind}`, spreadWords(spread), refusalWords(spread)),
    cell("image", shortImage(image), image),
    cell("quiet signed", signed === null ? "" : timeOf(signed), fullTimeOf(signed)),
    cell("quiet signer", signerAt(image), signerAt(image)),
  ];
  return { cells: words, text: textOf(words) };
}

export function signerOf({ comment, key }: Change): string {
  return comment === "" ? key : comment;
}

export function sourceOf({ client, peer }: Change, cluster: Cluster): string {
  if (client !== "") return `uploaded from ${client.replace(/:\d+$/, "")}`;
  if (peer === "") return "";
  const known = cluster.servers.find(({ address }) => address === peer);
  return `announced by ${known?.name ?? peer}`;
}

export function transferOf({ fetchedBytes, linkedBytes }: Change): string {
  if (fetchedBytes === null) return "";
  const linked = linkedBytes === null || linkedBytes === 0 ? "" : `, ${sizeOf(linkedBytes)} unchanged`;
  return `${sizeOf(fetchedBytes)} downloaded${linked}`;
}

export const CHANGE_COLUMNS: readonly Column[] = [
  ["when", "Time"],
  ["name", "Path"],
  ["state", "Change"],
  ["signer", "Signed by"],
  ["image", "Version"],
  ["size", "Downloaded"],
  ["source", "Source"],
];

export function changeRow(change: ClassifiedChange, cluster: Cluster): Row {
  const words = [
    cell("when", timeOf(change.at), fullTimeOf(change.at)),
    cell("name", change.path, change.path),
    cell("state", change.outcome, change.reason),
    cell("signer", signerOf(change), change.key),
    cell("image", shortImage(change.image), change.image),
    cell("size", sizeOf(change.fetchedBytes), transferOf(change)),
    cell("quiet source", sourceOf(change, cluster)),
  ];
  return { cells: words, text: textOf(words), tone: change.what === "given_up" ? "warn" : "plain" };
}

function textOf(words: readonly HTMLElement[]): string {
  return words
    .map(({ className, textContent, title }) => `${className}\0${textContent}\0${title}`)
    .join("\0");
}

/** Renders one progress bar per server, or a single combined bar if there are too many servers. */
export function spreadBar(spread: Spread): HTMLElement {
  const { holders, fetching, behind: lacking, unpolled: unasked, unreported: untold } = spread;
  const CELLS_MAX = 60;
  const known = (server: Server, share: number) =>
    server.state === "silent"
      ? { server, share, words: "unreachable", kind: "cell silent" }
      : { server, share, words: percent(share), kind: "cell" };
  const unknown = (words: string) => (server: Server) => ({ server, share: 0, words, kind: "cell unasked" });
  const all = [
    ...holders.map((server) => known(server, 1)),
    ...fetching.map(([server, share]) => known(server, share)),
    ...lacking.map((server) => known(server, 0)),
    ...unasked.map(unknown("not polled yet")),
    ...untold.map(unknown("unknown")),
  ];
  const sum = all.reduce((total, { share }) => total + share, 0) / Math.max(1, all.length);
  if (all.length > CELLS_MAX) {
    const whole = filled(sum, "", unasked.length > 0 ? "cell unasked" : "cell");
    return h("div", { class: "spread", role: "img", "aria-label": percent(sum) }, whole);
  }
  const cells = all
    .toSorted((a, b) => compareNames(a.server.name, b.server.name))
    .map(({ server, share, words, kind }) => filled(share, `${server.name}: ${words}`, kind));
  const label = cells.map(({ title }) => title).join(", ");
  return h("div", { class: "spread", role: "img", "aria-label": label }, ...cells);
}

function filled(share: number, title: string, kind = "cell"): HTMLElement {
  const bar = h("i", {});
  bar.style.width = `${share * 100}%`;
  return h("span", { class: kind, title }, bar);
}
