/** The play button, time slider and speed selector, and the animation loop that advances the clock. */
import { h } from "../../../adapters/daemon/dashboard/browser/components/dom.ts";
import { button } from "../../reports/html/elements.ts";
import { formatSeconds, setText } from "./elements.ts";
import { isBusy, type Player, type PlayerState } from "./player.ts";

const SPEEDS = [0.25, 1, 4, 16];
const SLIDER_STEP_MS = 100;
/** A hidden tab gets no animation frames, and must not skip ahead when it returns. */
const FRAME_MS_MAX = 250;

/** A scene that a violation has ended cannot continue. */
function playLabelOf({ run, time, isPlaying }: PlayerState): "Play" | "Pause" | "Continue" | "Replay" {
  if (run !== null && time >= run.scene.end) return run.scene.failure === null ? "Continue" : "Replay";
  return isPlaying ? "Pause" : "Play";
}

/** The loop ends when `signal` is aborted. */
export function createTimeControls(player: Player, signal: AbortSignal): HTMLElement {
  const play = button(() => {
    const label = playLabelOf(player.get());
    if (label === "Continue") player.extend();
    player.set({ isPlaying: label !== "Pause", ...(label === "Replay" && { time: 0 }) });
  });
  play.className = "play";
  const slider = h("input", {
    type: "range",
    min: 0,
    step: SLIDER_STEP_MS,
    "aria-label": "Simulated time",
    oninput: () =>
      player.set({
        time: Math.min(slider.valueAsNumber * 1000, player.get().run?.scene.end ?? 0),
        isPlaying: false,
      }),
  });
  const clock = h("span", { class: "clock" });
  const speed = h(
    "select",
    { "aria-label": "Speed", onchange: () => player.set({ speed: Number(speed.value) }) },
    ...SPEEDS.map((each) => h("option", { value: each, selected: each === player.get().speed }, `${each}×`)),
  );
  player.onChange((state) => {
    const end = state.run?.scene.end ?? 0;
    const max = Math.ceil(end / 1000 / SLIDER_STEP_MS) * SLIDER_STEP_MS;
    slider.max = String(max);
    slider.value = String(state.time >= end ? max : state.time / 1000);
    slider.ariaValueText = `${formatSeconds(state.time)} of ${formatSeconds(end)}`;
    setText(clock, formatSeconds(state.time));
    setText(play, playLabelOf(state));
  });

  let previous = performance.now();
  function advance(now: number): void {
    if (signal.aborted) return;
    const { run, time, isPlaying, speed: factor } = player.get();
    const elapsed = Math.min(Math.max(0, now - previous), FRAME_MS_MAX) * 1000;
    previous = now;
    if (run !== null && !isBusy(player.get()) && isPlaying && time < run.scene.end)
      player.set({ time: Math.min(run.scene.end, time + Math.round(elapsed * factor)) });
    requestAnimationFrame(advance);
  }
  requestAnimationFrame(advance);
  return h("div", { class: "time" }, play, slider, clock, speed);
}
