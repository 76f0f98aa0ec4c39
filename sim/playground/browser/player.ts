/**
 * The playground's state, and the commands that change it.
 *
 *   action -> longer script -> the worker runs it from the start -> playback continues at the same moment
 *
 * The run is deterministic, so the visitor sees no jump. Every script passes `checkScript` before it runs, and the
 * previous run stays on display until the new one has succeeded.
 */
import {
  type Build,
  describeMismatch,
  formatProvenance,
  parseProvenance,
} from "../../scenarios/script/provenance.ts";
import { printScript, type Script } from "../../scenarios/script/script.ts";
import { type Action, appendAction, extendScript } from "../actions.ts";
import { checkScript, endOf, LIMITS, withRemedy } from "../limits.ts";
import type { SwitchedBug } from "../planted-bugs.ts";
import { frameAt, type Scene } from "../scene.ts";
import type { SearchProgress } from "../search.ts";
import type { Simulator, WorkerRequest } from "./worker-client.ts";

/** The commit of the site, and the bugs that its worker contains. */
export type Site = { readonly build: Build; readonly bugs: readonly SwitchedBug[] };

/** `text` is the printed script, which names this build. */
export type Run = {
  readonly script: Script;
  readonly text: string;
  readonly bug: SwitchedBug | null;
  readonly scene: Scene;
};

type SearchTask = Exclude<WorkerRequest["task"], { readonly kind: "play" }>;
export type Search = SearchProgress & Pick<SearchTask, "kind">;

export type PlayerState = {
  readonly run: Run | null;
  /** The script that the worker is running. The clock stands still meanwhile. */
  readonly pending: Script | null;
  /** The search or reduction that the worker is running. */
  readonly search: Search | null;
  /** The bug of the pending script, or else that of the run. */
  readonly bug: SwitchedBug | null;
  /** The earlier runs, with the moment at which each was replaced. */
  readonly history: readonly { readonly run: Run; readonly time: number }[];
  /** In simulated microseconds. */
  readonly time: number;
  /** Stays true at the end of a scene, so that playback resumes after the next action. */
  readonly isPlaying: boolean;
  readonly speed: number;
  readonly notice: { readonly kind: "error" | "warning"; readonly text: string } | null;
};

export type Player = {
  get(): PlayerState;
  set(change: Partial<Pick<PlayerState, "time" | "isPlaying" | "speed" | "notice">>): void;
  onChange(draw: (state: PlayerState) => void): void;
  /** Runs an untrusted script, and shows it from its start. */
  open(text: string, bug?: SwitchedBug | null): void;
  plant(bug: SwitchedBug | null): void;
  search(seed: number): void;
  reduce(): void;
  act(action: Action): void;
  extend(): void;
  undo(): void;
  /** A cancelled reduction keeps its best script. */
  cancel(): void;
};

const HISTORY_MAX = 20;
const ENDED_MESSAGE = "The violation has ended this run. Move the slider back, or press Undo.";
const TIMEOUT_MESSAGE = withRemedy(`The run was stopped after ${LIMITS.wallSeconds} seconds`);

/** @param autoplays whether a script starts to play when it is opened */
export function createPlayer(simulator: Simulator, build: Build, autoplays: boolean): Player {
  const listeners: ((state: PlayerState) => void)[] = [];
  let state: PlayerState = {
    run: null,
    pending: null,
    search: null,
    bug: null,
    history: [],
    time: 0,
    isPlaying: autoplays,
    speed: 1,
    notice: null,
  };

  /** The last script that was opened. While it is pending, the stage still shows an unrelated run. */
  let opened: Script | null = null;

  function set(change: Partial<PlayerState>): void {
    state = { ...state, ...change };
    for (const draw of listeners) draw(state);
  }

  function showError(text: string): void {
    set({ notice: { kind: "error", text } });
  }

  /** Returns to the run that is on display. */
  function abandon(notice: PlayerState["notice"]): void {
    set({ pending: null, search: null, bug: state.run === null ? state.bug : state.run.bug, notice });
  }

  /** Runs a script, and then shows it at `time`. */
  function start(source: string, time: number, warning: string | null, bug = state.bug): void {
    const parsed = checkScript(source);
    if (!parsed.ok) return showError(parsed.reason);
    const { script } = parsed;
    const text = `${formatProvenance(build)}\n${printScript(script)}`;
    // Printing adds default options, and the address must be able to open the longer text.
    const printed = checkScript(text);
    if (!printed.ok) return showError(printed.reason);
    set({ pending: script, search: null, bug, notice: null });
    simulator.start({ task: { kind: "play", script: text }, versions: bug?.versions ?? [] }, (event) => {
      if (event.kind !== "done")
        return abandon({ kind: "error", text: event.kind === "failed" ? event.reason : TIMEOUT_MESSAGE });
      const replaced = state.run === null ? [] : [{ run: state.run, time: state.time }];
      const [idle] = event.scene.idle;
      const notice = warning ?? (idle === undefined ? null : `This line has no effect: ${idle}`);
      set({
        run: { script, text, bug, scene: event.scene },
        pending: null,
        history: [...state.history, ...replaced].slice(-HISTORY_MAX),
        time: Math.min(time, event.scene.end),
        notice: notice === null ? state.notice : { kind: "warning", text: notice },
      });
    });
  }

  function startSearch(task: SearchTask): void {
    set({ pending: null, search: { kind: task.kind, runs: 0, script: null }, notice: null });
    simulator.start({ task, versions: state.bug?.versions ?? [] }, (event) => {
      if (event.kind === "tried") set({ search: { kind: task.kind, ...event.progress } });
      else if (event.kind === "failed") abandon({ kind: "error", text: event.reason });
      else if (state.search !== null) endSearch(state.search, event.kind === "ended");
    });
  }

  /** Shows the best script at its violation. */
  function endSearch(search: Search, isComplete: boolean): void {
    const text = describeEnd(search, isComplete);
    if (search.script === null) return abandon({ kind: "warning", text });
    start(search.script, Infinity, text);
    opened = state.pending;
  }

  return {
    get: () => state,
    set,
    onChange(draw) {
      listeners.push(draw);
      draw(state);
    },
    open(text, bug) {
      const mismatch = describeMismatch(parseProvenance(text), build);
      start(text, 0, mismatch && `Note: ${mismatch}.`, bug);
      opened = state.pending;
      if (opened !== null) set({ isPlaying: autoplays });
    },
    plant(bug) {
      const script = state.pending ?? state.run?.script;
      if (script === undefined) set({ bug });
      else start(printScript(script), state.time, null, bug);
    },
    search: (seed) => startSearch({ kind: "search", seed }),
    reduce() {
      if (state.run !== null && state.pending === null)
        startSearch({ kind: "reduce", script: state.run.text });
    },
    act(action) {
      if (state.run === null || (state.pending !== null && state.pending === opened)) return;
      const { failure } = state.run.scene;
      if (
        state.pending === null &&
        failure !== null &&
        failure.time <= state.time &&
        failure.time < endOf(state.run.script)
      )
        return set({ notice: { kind: "warning", text: ENDED_MESSAGE } });
      const frame = frameAt(state.run.scene.frames, state.time);
      const { text, at, dropped } = appendAction(
        state.pending ?? state.run.script,
        state.time,
        frame,
        action,
      );
      const lines = dropped === 1 ? "1 later line" : `${dropped} later lines`;
      // Move to the action's time at once, so that a second action during the run keeps the first.
      set({ time: at });
      start(text, at, dropped === 0 ? null : `Your action replaced ${lines} of the script. Undo goes back.`);
    },
    extend() {
      if (state.run === null || state.pending !== null) return;
      const text = extendScript(state.run.script);
      if (text === null) showError(`The playground ends after ${LIMITS.simulatedSeconds} simulated seconds.`);
      else start(text, state.time, null);
    },
    undo() {
      const last = state.history.at(-1);
      if (isBusy(state)) this.cancel();
      else if (last !== undefined)
        set({ ...last, bug: last.run.bug, history: state.history.slice(0, -1), notice: null });
    },
    cancel() {
      simulator.cancel();
      if (state.search === null) abandon({ kind: "warning", text: "The run was cancelled." });
      else endSearch(state.search, false);
    },
  };
}

export function isBusy({ pending, search }: PlayerState): boolean {
  return pending !== null || search !== null;
}

function describeEnd({ kind, runs, script }: Search, isComplete: boolean): string {
  const count = runs === 1 ? "1 run" : `${runs} runs`;
  if (kind === "search")
    return script === null
      ? `The search was stopped after ${count}, and has found no violation.`
      : `The search found a violation in ${count}. Press Reduce to shorten the script.`;
  if (isComplete) return `After ${count}, the violation needs every line that is left.`;
  return `The reduction was stopped after ${count}, and keeps its best script. Press Reduce to continue.`;
}
