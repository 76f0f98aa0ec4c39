/** A card above the list of changes that summarises the last few hours. */
import type { ClusterState } from "../model/cluster-state.ts";
import { setChildren, h } from "./dom.ts";
import { summariseRecent } from "../model/recent-changes.ts";
import { signerLabelOf } from "./table-rows.ts";
import { pluralise, formatFullTime, formatTime } from "./format.ts";

const HOUR_MS = 3_600_000;
const PERIODS = [
  [1, "Last hour"],
  [12, "Last 12 hours"],
  [24, "Last 24 hours"],
  [168, "Last 7 days"],
] as const;
const DEFAULT_HOURS = 24;
const PATHS_SHOWN = 8;
/**
 * The card is redrawn this often even without new changes, because older changes drop out of the time span that it
 * summarises.
 */
const REFRESH_MS = 60_000;

export type RecentCard = { readonly element: HTMLElement; draw(now: number): void };

export function createRecentCard(
  cluster: ClusterState,
  open: (path: string) => void,
  onPeriodChange: () => void,
): RecentCard {
  const period = h(
    "select",
    { "aria-label": "Period", onchange: onPeriodChange },
    ...PERIODS.map(([hours, name]) => h("option", { value: hours, selected: hours === DEFAULT_HOURS }, name)),
  );
  const total = h("h2", {});
  const list = h("ul", {});
  const more = h("p", { class: "quiet" });
  let drawn = "";
  return {
    element: h(
      "section",
      { class: "card recent", id: "recent", "aria-label": "Recent changes" },
      h("div", { class: "period" }, period, total),
      list,
      more,
    ),
    draw(now) {
      const renderKey = `${cluster.revision} ${period.value} ${Math.floor(now / REFRESH_MS)}`;
      if (drawn === renderKey) return;
      drawn = renderKey;
      const { words, paths } = summariseRecent(cluster.changes, now - Number(period.value) * HOUR_MS);
      setChildren(total, words);
      setChildren(
        list,
        ...paths.slice(0, PATHS_SHOWN).map(({ last, words: counts }) => {
          const signer = signerLabelOf(last) === "" ? "" : ` by ${signerLabelOf(last)}`;
          return h(
            "li",
            {},
            h("button", { type: "button", class: "link", onclick: () => open(last.path) }, last.path),
            h("span", {}, counts),
            h(
              "span",
              { class: "quiet", title: formatFullTime(last.at) },
              `last at ${formatTime(last.at)}${signer}`,
            ),
          );
        }),
      );
      const hidden = paths.length - PATHS_SHOWN;
      setChildren(more, hidden > 0 ? `and ${pluralise(hidden, "more path")} in the list below` : "");
    },
  };
}
