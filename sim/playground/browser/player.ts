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
import { checkScript, LIMITS } from "../limits.ts";
import { frameAt, type Scene } from "../scene.ts";
import type { Simulator } from "./worker-client.ts";

/** `text` is the printed script, which names this build. */
export type Run = { readonly script: Script; readonly text: string; readonly scene: Scene };

export type PlayerState = {
  readonly run: Run | null;
  /** The script that the worker is running. The clock stands still meanwhile. */
  readonly pending: Script | null;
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
  open(text: string): void;
  act(action: Action): void;
  extend(): void;
  undo(): void;
  cancel(): void;
};

const HISTORY_MAX = 20;

/** @param autoplays whether a script starts to play when it is opened */
export function createPlayer(simulator: Simulator, build: Build, autoplays: boolean): Player {
  const listeners: ((state: PlayerState) => void)[] = [];
  let state: PlayerState = {
    run: null,
    pending: null,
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

  /** Runs a script, and then shows it at `time`. */
  function start(source: string, time: number, warning: string | null): void {
    const parsed = checkScript(source);
    if (!parsed.ok) return showError(parsed.reason);
    const { script } = parsed;
    const text = `${formatProvenance(build)}\n${printScript(script)}`;
    // Printing adds default options, and the address must be able to open the longer text.
    const printed = checkScript(text);
    if (!printed.ok) return showError(printed.reason);
    set({ pending: script, notice: null });
    simulator.run(text, (result) => {
      if (result.kind === "failed")
        return set({ pending: null, notice: { kind: "error", text: result.reason } });
      const replaced = state.run === null ? [] : [{ run: state.run, time: state.time }];
      const [idle] = result.scene.idle;
      const notice = warning ?? (idle === undefined ? null : `This line has no effect: ${idle}`);
      set({
        run: { script, text, scene: result.scene },
        pending: null,
        history: [...state.history, ...replaced].slice(-HISTORY_MAX),
        time: Math.min(time, result.scene.end),
        notice: notice === null ? state.notice : { kind: "warning", text: notice },
      });
    });
  }

  return {
    get: () => state,
    set,
    onChange(draw) {
      listeners.push(draw);
      draw(state);
    },
    open(text) {
      const mismatch = describeMismatch(parseProvenance(text), build);
      start(text, 0, mismatch && `Note: ${mismatch}.`);
      opened = state.pending;
      if (opened !== null) set({ isPlaying: autoplays });
    },
    act(action) {
      if (state.run === null || (state.pending !== null && state.pending === opened)) return;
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
      if (state.pending !== null) this.cancel();
      else if (last !== undefined) set({ ...last, history: state.history.slice(0, -1), notice: null });
    },
    cancel() {
      simulator.cancel();
      set({ pending: null, notice: { kind: "warning", text: "The run was cancelled." } });
    },
  };
}
