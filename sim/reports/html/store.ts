/** The state store of the HTML report. After a change, it notifies all panels at most once per animation frame. */
import type { ReportPayload } from "../recording/report-payload.ts";
import type { RunRecording } from "../recording/run-recording.ts";
import {
  type DetailLevel,
  defaultDetailLevel,
  type DiagramRow,
  buildDiagramRows,
} from "../trace/diagram-rows.ts";

export const REPORT_TABS = ["cause", "state", "disk", "blocks", "script"] as const;
export type ReportTab = (typeof REPORT_TABS)[number];

export type BrowserRunStatus =
  | { readonly kind: "idle" }
  | { readonly kind: "running"; readonly steps: number }
  | { readonly kind: "error"; readonly what: string };

export type ReportState = {
  readonly embedded: ReportPayload;
  /** The run on display: either the embedded one, or one that was computed in the browser. */
  readonly recording: RunRecording;
  /** True if the displayed run was computed in this browser. */
  readonly ranHere: boolean;
  readonly running: BrowserRunStatus;
  /**
   * Index in the recording of the event that the user has selected. `before` is the index of the previously selected
   * one.
   */
  readonly chosen: number;
  readonly before: number;
  readonly level: DetailLevel;
  /**
   * The host name patterns that the user typed to choose which hosts to show. If empty, the hosts most relevant to the
   * run are shown.
   */
  readonly wanted: readonly string[];
  readonly host: string;
  readonly tab: ReportTab;
};

export type ReportStore = {
  get(): ReportState;
  set(change: Partial<ReportState>): void;
  /** Selects the recorded event at this index, and also the host at which it happened. */
  choose(entry: number): void;
  show(recording: RunRecording, ranHere: boolean): void;
  onChange(draw: (state: ReportState) => void): void;
  rows(): readonly DiagramRow[];
};

export function createReportStore(embedded: ReportPayload): ReportStore {
  const { recording } = embedded;
  const listeners: ((state: ReportState) => void)[] = [];
  let state: ReportState = {
    embedded,
    recording,
    ranHere: false,
    running: { kind: "idle" },
    ...initialSelection(recording),
    wanted: [],
    tab: recording.failure === null ? "state" : "cause",
  };
  let isRendered = true;
  let rows: {
    readonly of: RunRecording;
    readonly level: DetailLevel;
    readonly rows: readonly DiagramRow[];
  } | null = null;

  function set(change: Partial<ReportState>): void {
    state = { ...state, ...change };
    if (!isRendered) return;
    isRendered = false;
    requestAnimationFrame(() => {
      isRendered = true;
      for (const draw of listeners) draw(state);
    });
  }

  return {
    get: () => state,
    set,
    choose(entry) {
      const last = state.recording.entries.length - 1;
      const chosen = Math.min(Math.max(0, entry), last);
      if (chosen === state.chosen) return;
      set({ before: state.chosen, chosen, host: state.recording.entries[chosen]?.host ?? state.host });
    },
    show(next, ranHere) {
      const last = state.recording;
      const done = { ranHere, running: { kind: "idle" } } as const;
      if (next.digest !== last.digest || next.script !== last.script)
        return set({ ...done, recording: next, ...initialSelection(next) });
      // A long run's state is recomputed one host at a time, so merge the new hosts with those that we already have.
      const states = { ...last.states, ...next.states };
      const disks = { ...last.disks, ...next.disks };
      set({ ...done, recording: { ...last, states, disks, whole: last.whole || next.whole } });
    },
    onChange(draw) {
      listeners.push(draw);
      draw(state);
    },
    rows() {
      const { recording: of, level } = state;
      if (rows?.of !== of || rows.level !== level) rows = { of, level, rows: buildDiagramRows(of, level) };
      return rows.rows;
    },
  };
}

/** Returns true if the recording contains the state of this host. */
export function hasRecordedState({ whole, states }: RunRecording, host: string): boolean {
  return whole || states[host] !== undefined;
}

/** Returns the entry that is selected initially: the first difference or the failing event, or else the last entry. */
export function initialEntry({ divergence, failing, entries }: RunRecording): number {
  return divergence ?? failing ?? entries.length - 1;
}

function initialSelection(
  recording: RunRecording,
): Pick<ReportState, "chosen" | "before" | "level" | "host"> {
  const { entries, hosts, failure } = recording;
  const chosen = initialEntry(recording);
  const host = entries[chosen]?.host ?? failure?.host ?? hosts[0] ?? "";
  return { chosen, before: Math.max(0, chosen - 1), level: defaultDetailLevel(recording), host };
}
