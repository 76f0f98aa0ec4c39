/** A modal dialog with the details of one server or one path. It updates live, like the rest of the dashboard. */
import type { Cluster } from "./cluster.ts";
import type { Server } from "./server.ts";
import { fill, h } from "./dom.ts";
import { linkTo } from "./place.ts";
import { spreadWords } from "./spread.ts";
import { problemText, signerOf, sourceOf, spreadBar, stateOf, transferOf } from "./views.ts";
import {
  ago,
  counted,
  fullTimeOf,
  holdWords,
  percent,
  refusalWords,
  shortImage,
  sizeOf,
  timeOf,
} from "./words.ts";

const NAMES_MAX = 100;
const CHANGES_MAX = 50;

type Subject =
  | { readonly kind: "server"; readonly address: string }
  | { readonly kind: "path"; readonly path: string };

export type Detail = {
  readonly element: HTMLDialogElement;
  open(subject: Subject): void;
  /** Returns the server or path on display, so that polling can prioritise it. */
  subject(): Subject | null;
  draw(now: number): void;
};

export function createDetail(cluster: Cluster, opened: () => void): Detail {
  const title = h("h2", { id: "detail-title" });
  const body = h("div", { class: "detail" });
  const close = h("button", { type: "button", onclick: () => element.close() }, "Close");
  const element = h(
    "dialog",
    { "aria-labelledby": "detail-title", onclose: () => (subject = null) },
    h("div", { class: "title" }, title, close),
    body,
  );
  let subject: Subject | null = null;
  let drawn = "";

  function draw(now: number): void {
    if (subject === null) return;
    const parts =
      subject.kind === "path" ? pathParts(cluster, subject.path) : serverParts(cluster, subject.address, now);
    const next = h("div", {}, ...parts);
    // Leave the DOM alone if nothing has changed, so that text selection and screen readers are not disturbed.
    if (next.innerHTML === drawn) return;
    drawn = next.innerHTML;
    fill(body, ...parts);
  }

  return {
    element,
    subject: () => subject,
    draw,
    open(next) {
      subject = next;
      drawn = "";
      const server = next.kind === "server" ? find(cluster, next.address) : null;
      fill(title, next.kind === "path" ? next.path : (server?.name ?? next.address));
      fill(body);
      draw(Date.now());
      if (!element.open) element.showModal();
      opened();
    },
  };
}

function find({ servers }: Cluster, address: string): Server | null {
  return servers.find((each) => each.address === address) ?? null;
}

function facts(rows: readonly (readonly [string, string])[]): HTMLElement {
  const known = rows.filter(([, text]) => text !== "");
  return h("dl", {}, ...known.flatMap(([name, text]) => [h("dt", {}, name), h("dd", {}, text)]));
}

function serverParts(cluster: Cluster, address: string, now: number): readonly HTMLElement[] {
  const server = find(cluster, address);
  if (server === null) return [h("p", {}, "This server is no longer in the peer list.")];
  const { overview, lastSeen: heard, state, problems } = server;
  const running = overview?.running ?? [];
  const unheard = state === "silent" ? "not since the dashboard's server started" : "";
  const href = linkTo(location, address);
  return [
    facts([
      ["Status", stateOf(server)],
      ["Last seen", heard === null ? unheard : `${ago(heard, now)} (${fullTimeOf(heard)})`],
      ["Address", address],
      ["Release", overview?.version ?? ""],
      ["Security mode", overview?.mode ?? ""],
      ["Machine ID", overview?.machine ?? ""],
      ["Zone", overview?.zone ?? ""],
      ["Paths", overview?.images == null ? "" : String(overview.images)],
      ["Base directories", overview?.directories.join(", ") ?? ""],
      ["Free disk", sizeOf(overview?.freeBytes)],
      ["Total downloaded", sizeOf(overview?.fetchedBytes)],
      ["Total served", sizeOf(overview?.servedBytes)],
    ]),
    ...listed(
      "Problems",
      problems.map(({ about, what, since }) =>
        h(
          "li",
          { class: "warn" },
          h("b", {}, about),
          since === null ? null : h("span", { class: "quiet" }, `since ${fullTimeOf(since)}`),
          problemText(what),
        ),
      ),
    ),
    ...listed(
      "Downloads",
      running.map((each) => {
        const { path, image, progress: share, isStalled } = each;
        const words = [shortImage(image), percent(share), isStalled ? "stalled" : holdWords(each)];
        return h("li", {}, h("b", {}, path), h("span", {}, words.filter((text) => text !== "").join(", ")));
      }),
    ),
    ...(href === null
      ? []
      : [h("p", {}, h("a", { href, rel: "noreferrer" }, "Open this server's dashboard"))]),
  ];
}

function listed(title: string, items: readonly HTMLElement[]): readonly HTMLElement[] {
  return items.length === 0 ? [] : [h("h3", {}, title), h("ul", {}, ...items)];
}

function pathParts(cluster: Cluster, path: string): readonly HTMLElement[] {
  const spread = cluster.spreadOf(path);
  const groups = new Map<string, string[]>();
  for (const server of spread.behind) {
    const other = server.overview?.paths.get(path)?.image;
    const words =
      server.state === "silent"
        ? "Unreachable"
        : other === undefined
          ? "Missing on"
          : `Serving ${shortImage(other)}`;
    groups.set(words, [...(groups.get(words) ?? []), server.name]);
  }
  const changes = cluster.changes.filter((each) => each.path === path).slice(0, CHANGES_MAX);
  return [
    facts([
      ["Image ID", spread.image],
      ["Signed", fullTimeOf(spread.signed)],
      ["Servers", spreadWords(spread)],
      ["Live on", namesOf(spread.holders.map(({ name }) => name))],
      ["Downloading", namesOf(spread.fetching.map(([{ name }, share]) => `${name} ${percent(share)}`))],
      ["Rollout", holdWords(spread.hold)],
      ...Array.from(groups, ([words, names]) => [words, namesOf(names)] as const),
      ["Rejected", refusalWords(spread)],
      ["Not polled yet", spread.unpolled.length === 0 ? "" : counted(spread.unpolled.length, "server")],
      ["Unknown (0.6.12)", namesOf(spread.unreported.map(({ name }) => name))],
    ]),
    spreadBar(spread),
    ...listed(
      `Changes seen by ${seenBy(cluster, changes[0]?.source ?? "")}`,
      changes.map((change) =>
        h(
          "li",
          {},
          h("b", {}, `${timeOf(change.at)} ${change.outcome} ${shortImage(change.image)}`),
          h(
            "span",
            { class: "signer" },
            [signerOf(change), sourceOf(change, cluster), transferOf(change), change.reason]
              .filter((text) => text !== "")
              .join(", "),
          ),
        ),
      ),
    ),
  ];
}

function seenBy({ servers, self }: Cluster, source: string): string {
  return source === ""
    ? (self?.hostname ?? "")
    : (servers.find(({ address }) => address === source)?.name ?? source);
}

function namesOf(names: readonly string[]): string {
  const more = names.length - NAMES_MAX;
  return more > 0 ? `${names.slice(0, NAMES_MAX).join(", ")} and ${more} more` : names.join(", ");
}
