/** The state store of the HTML report. After a change, it notifies all panels at most once per animation frame. */
import type { Embedded } from "../view/embedded.ts";
import type { Recording } from "../view/recording.ts";
import { lanesOf, type Level, levelOf, type Row, rowsOf } from "../view/rows.ts";

export const TABS = ["cause", "state", "disk", "blocks", "script"] as const;
export type Tab = (typeof TABS)[number];

export type Running =
  | { readonly kind: "idle" }
  | { readonly kind: "running"; readonly steps: number }
  | { readonly kind: "trouble"; readonly what: string };

export type Shown = {
  readonly embedded: Embedded;
  /** The run on display: either the embedded one, or one that was computed in the browser. */
  readonly recording: Recording;
  /** True if the displayed run was computed in this browser. */
  readonly ranHere: boolean;
  readonly running: Running;
  /** Index of the selected entry. `before` is the index of the previously selected one. */
  readonly chosen: number;
  readonly before: number;
  readonly level: Level;
  /** The host patterns that the user typed. If it is empty, hosts are chosen by their relevance to the run. */
  readonly wanted: readonly string[];
  readonly host: string;
  readonly tab: Tab;
};

export type Store = {
  get(): Shown;
  set(change: Partial<Shown>): void;
  /** Selects an entry, and also the host at which it happened. */
  choose(entry: number): void;
  show(recording: Recording, ranHere: boolean): void;
  onChange(draw: (shown: Shown) => void): void;
  rows(): readonly Row[];
};

export function createStore(embedded: Embedded): Store {
  const { recording } = embedded;
  const listeners: ((shown: Shown) => void)[] = [];
  let shown: Shown = {
    embedded,
    recording,
    ranHere: false,
    running: { kind: "idle" },
    chosen: startOf(recording),
    before: Math.max(0, startOf(recording) - 1),
    level: levelOf(recording),
    wanted: [],
    host: hostOf(recording, startOf(recording)),
    tab: recording.failure === null ? "state" : "cause",
  };
  let drawn = true;
  let rows: { readonly of: Recording; readonly level: Level; readonly rows: readonly Row[] } | null = null;

  function set(change: Partial<Shown>): void {
    shown = { ...shown, ...change };
    if (!drawn) return;
    drawn = false;
    requestAnimationFrame(() => {
      drawn = true;
      for (const draw of listeners) draw(shown);
    });
  }

  return {
    get: () => shown,
    set,
    choose(entry) {
      const last = shown.recording.entries.length - 1;
      const chosen = Math.min(Math.max(0, entry), last);
      if (chosen === shown.chosen) return;
      set({ before: shown.chosen, chosen, host: shown.recording.entries[chosen]?.host ?? shown.host });
    },
    show(next, ranHere) {
      const last = shown.recording;
      const same = next.digest === last.digest && next.script === last.script;
      // A long run's state is recomputed one host at a time, so merge the new hosts with those that we already have.
      const both = {
        states: { ...last.states, ...next.states },
        disks: { ...last.disks, ...next.disks },
        whole: last.whole || next.whole,
      };
      const chosen = same ? shown.chosen : startOf(next);
      set({
        recording: same ? { ...last, ...both } : next,
        ranHere,
        running: { kind: "idle" },
        ...(same
          ? {}
          : { chosen, before: Math.max(0, chosen - 1), level: levelOf(next), host: hostOf(next, chosen) }),
      });
    },
    onChange(draw) {
      listeners.push(draw);
      draw(shown);
    },
    rows() {
      const { recording: of, level } = shown;
      if (rows?.of !== of || rows.level !== level) rows = { of, level, rows: rowsOf(of, level) };
      return rows.rows;
    },
  };
}

/** Returns true if the recording contains the state of this host. */
export function isKnown({ whole, states }: Recording, host: string): boolean {
  return whole || states[host] !== undefined;
}

/** Returns the entry that is selected initially: the failing event, or the last entry if the run passed. */
function startOf({ failing, entries }: Recording): number {
  return failing ?? entries.length - 1;
}

function hostOf({ entries, hosts, failure }: Recording, at: number): string {
  return entries[at]?.host ?? failure?.host ?? hosts[0] ?? "";
}

export function lanesShown(
  { recording, wanted }: Shown,
  rows: readonly Row[],
  most: number,
): readonly string[] {
  return lanesOf(recording, rows, most, wanted);
}
