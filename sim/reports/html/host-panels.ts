/**
 * The State and Disk tabs of the HTML report: one host's state and disk contents at the selected event, and their
 * changes since the previously selected event.
 */
import {
  diffSnapshots,
  compareByKey,
  type SnapshotDifference,
  type HostSnapshot,
  snapshotAt,
} from "../recording/snapshots.ts";
import type { ChangesByHost } from "../recording/run-recording.ts";
import { type DiskTreeLine, buildDiskTree } from "../trace/disk-tree.ts";
import { formatByteCount } from "../trace/format.ts";
import type { Durability } from "../../world/disk/crash/durability.ts";
import { setChildren, h } from "../../../adapters/daemon/dashboard/browser/components/dom.ts";
import { hasRecordedState, type ReportState, type ReportStore } from "./store.ts";
import { note } from "./elements.ts";

const ROWS_MAX = 400;
const RECOMPUTING_NOTICE =
  "This run is too long to embed its state. The browser is recomputing it and will show it when done.";
const DURABILITY_LABELS: Readonly<Record<Durability, string>> = {
  durable: "durable",
  bytes_volatile: "bytes volatile",
  name_volatile: "name volatile",
  removed_volatile: "removal volatile",
};

export function createStatePanel(store: ReportStore): HTMLElement {
  const filter = h("input", {
    id: "filter",
    type: "search",
    placeholder: "filter by name or value",
    oninput: () => draw(store.get()),
  });
  const changed = h("div", {});
  const all = h("div", {});
  const title = h("h3", {});
  const element = h(
    "div",
    { class: "panel" },
    hostPicker(store, "state-host"),
    title,
    changed,
    h("div", { class: "tools" }, h("h3", {}, "Full state"), h("label", { for: "filter" }, "Filter"), filter),
    all,
  );
  store.onChange(draw);
  return element;

  function draw(state: ReportState): void {
    if (state.tab !== "state") return;
    const pair = snapshotsToCompare(state, state.recording.states);
    title.textContent = changesHeading(state);
    if (pair === null) return setChildren(changed, note(RECOMPUTING_NOTICE));
    const differences = diffSnapshots(pair.before, pair.now);
    const changes = differences.slice(0, ROWS_MAX).map(renderDifference);
    setChildren(
      changed,
      changes.length === 0 ? note("Nothing.") : h("table", { class: "changed" }, ...changes),
    );
    const filterText = filter.value.toLowerCase();
    const rows = Array.from(pair.now, ([key, value]) => ({ key, value }))
      .filter(({ key, value }) => `${key} ${value}`.toLowerCase().includes(filterText))
      .toSorted(compareByKey);
    const more = rows.length - ROWS_MAX;
    const table = h("table", {}, ...rows.slice(0, ROWS_MAX).map(({ key, value }) => renderRow(key, value)));
    setChildren(all, table, more > 0 ? note(`and ${more} more; use the filter to see them`) : null);
  }
}

export function createDiskPanel(store: ReportStore): HTMLElement {
  const title = h("h3", {});
  const tree = h("ul", { class: "tree" });
  const gone = h("ul", { class: "tree" });
  const count = h("summary", {});
  const more = h("details", {}, count, gone);
  const legend = h(
    "p",
    { class: "legend" },
    ...Object.entries(DURABILITY_LABELS).map(([name, text]) => h("span", { class: `pill ${name}` }, text)),
  );
  const element = h(
    "div",
    { class: "panel" },
    hostPicker(store, "disk-host"),
    note("Durable data survives a power cut. Anything else may be kept, torn, lost or restored."),
    legend,
    title,
    tree,
    more,
  );
  store.onChange((state) => {
    if (state.tab !== "disk") return;
    const pair = snapshotsToCompare(state, state.recording.disks);
    title.textContent = `Disk of ${state.host}. ${changesHeading(state)}`;
    if (pair === null) return setChildren(tree, note(RECOMPUTING_NOTICE));
    const lines = buildDiskTree(pair.before, pair.now);
    const unsyncedDeletions = lines.filter(isUnsyncedDeletion);
    const visible = lines.filter((line) => !isUnsyncedDeletion(line));
    setChildren(
      tree,
      ...(visible.length === 0 ? [h("li", {}, "Nothing.")] : visible.slice(0, ROWS_MAX).map(renderTreeLine)),
    );
    setChildren(gone, ...unsyncedDeletions.slice(0, ROWS_MAX).map(renderTreeLine));
    more.hidden = unsyncedDeletions.length === 0;
    count.textContent = `${unsyncedDeletions.length} deleted entries that a power cut may restore`;
  });
  return element;
}

/** Returns true if the entry was deleted but the deletion is not yet durable, so a power cut may restore it. */
function isUnsyncedDeletion({ durability, change }: DiskTreeLine): boolean {
  return durability === "removed_volatile" && change !== "gone";
}

function renderTreeLine({ name, kind, bytes, durability, change, depth }: DiskTreeLine): HTMLElement {
  const line = h(
    "li",
    { class: `${kind} ${change ?? "same"}` },
    h("span", { class: "name" }, kind === "directory" ? `${name}/` : name),
    bytes === null ? null : h("span", { class: "quiet" }, formatByteCount(bytes)),
    h("span", { class: `pill ${durability}` }, DURABILITY_LABELS[durability]),
    change === null ? null : h("span", { class: `pill change-${change}` }, change),
  );
  line.style.paddingInlineStart = `${depth * 16}px`;
  return line;
}

function snapshotsToCompare(
  { recording, chosen, before, host }: ReportState,
  changes: ChangesByHost,
): { readonly before: HostSnapshot; readonly now: HostSnapshot } | null {
  if (!hasRecordedState(recording, host)) return null;
  const list = changes[host] ?? [];
  return { before: snapshotAt(list, before), now: snapshotAt(list, chosen) };
}

function changesHeading({ before, host }: ReportState): string {
  return `Changes on ${host} since the previously selected event, ${before + 1}`;
}

function renderRow(key: string, ...cell: readonly (Node | string | null)[]): HTMLElement {
  return h("tr", {}, h("th", { scope: "row" }, key), h("td", {}, ...cell));
}

function renderDifference({ key, before, after }: SnapshotDifference): HTMLElement {
  return renderRow(
    key,
    before === null ? null : h("del", {}, before),
    after === null ? null : h("ins", {}, after),
  );
}

function hostPicker(store: ReportStore, id: string): HTMLElement {
  const select = h("select", { id, onchange: () => store.set({ host: select.value }) });
  let hosts: readonly string[] = [];
  store.onChange(({ recording, host }) => {
    if (hosts !== recording.hosts) {
      hosts = recording.hosts;
      setChildren(select, ...hosts.map((each) => h("option", { value: each }, each)));
    }
    select.value = host;
  });
  return h("div", { class: "tools" }, h("label", { for: id }, "Host"), select);
}
