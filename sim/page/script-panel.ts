/**
 * The Script tab of the HTML report: an editor that reruns the script in the browser, and the digests that show whether
 * the browser and Node.js computed the same run.
 */
import type { Heard } from "../view/embedded.ts";
import { button } from "./timeline.ts";
import { fill, h } from "../../adapters/page/browser/dom.ts";
import type { Runner } from "./running.ts";
import { isKnown, type Shown, type Store } from "./store.ts";
import type { States } from "../view/record.ts";

export function createScript(store: Store, runner: Runner): HTMLElement {
  const { embedded } = store.get();
  if (embedded.recording.script === "")
    return h(
      "div",
      { class: "panel" },
      h("p", {}, "This is a recording of a real server, so there is no script to run."),
    );
  const text = h("textarea", { id: "script", spellcheck: "false", rows: 14, autocapitalize: "off" });
  text.value = embedded.recording.script;
  const status = h("p", { id: "status", role: "status" });
  const go = button("Run in the browser", () => start(text.value, statesFor(store.get())));
  const back = button("Restore the original script", () => {
    text.value = embedded.recording.script;
    store.show(embedded.recording, false);
    verify();
  });
  const digests = h("dl", { class: "digests" });
  const element = h(
    "div",
    { class: "panel" },
    h(
      "label",
      { for: "script" },
      "Edit the script, then run it. This page contains the kernel and the simulator.",
    ),
    text,
    h("div", { class: "tools" }, go, back),
    status,
    digests,
  );
  store.onChange(draw);
  store.onChange(complete);
  verify();
  return element;

  /**
   * Reruns the original script to check that the browser computes the same digest as Node.js. Long runs are rerun only
   * on demand.
   */
  function verify(): void {
    if (embedded.recording.whole) start(embedded.recording.script, "all");
  }

  function start(script: string, states: States): void {
    store.set({ running: { kind: "running", steps: 0 } });
    runner.run({ script, states }, hear);
  }

  /** Selects the hosts whose state to record. For a long run, that is only the selected host. */
  function statesFor({ recording, host }: Shown): States {
    return recording.whole ? "all" : [host];
  }

  /** Reruns the script if the visible tab needs the state of a host that has not been recorded yet. */
  function complete(shown: Shown): void {
    const { recording, tab, host, running } = shown;
    if (running.kind !== "idle" || (tab !== "state" && tab !== "disk") || isKnown(recording, host)) return;
    start(recording.script, statesFor(shown));
  }

  function hear(heard: Heard): void {
    switch (heard.kind) {
      case "progress": {
        const { running } = store.get();
        if (running.kind === "running") store.set({ running: { ...running, steps: heard.steps } });
        return;
      }
      case "done":
        return store.show(heard.recording, true);
      case "refused":
        return store.set({
          running: { kind: "trouble", what: `Line ${heard.line} of the script: ${heard.what}` },
        });
      default:
        return store.set({ running: { kind: "trouble", what: `The simulator failed: ${heard.error}` } });
    }
  }

  function draw(shown: Shown): void {
    const { running, recording, ranHere } = shown;
    go.disabled = running.kind === "running";
    status.className = running.kind === "trouble" ? "trouble" : "quiet";
    status.textContent = statusText(shown);
    const first = recording.script === embedded.recording.script;
    const here = ranHere ? recording.digest : "not run yet";
    fill(
      digests,
      h("dt", {}, "Digest in the browser"),
      h("dd", { id: "digest-here" }, here),
      h("dt", {}, "Digest on Node"),
      h("dd", { id: "digest-node" }, first ? embedded.digest : "only for the original script"),
      h("dt", {}, "Equal"),
      h("dd", { id: "digest-equal" }, equalText(shown)),
    );
  }

  function statusText({ running, ranHere }: Shown): string {
    switch (running.kind) {
      case "running":
        return `Running: ${running.steps} events`;
      case "trouble":
        return running.what;
      default:
        return ranHere ? "Computed in this browser." : "Computed on Node.";
    }
  }
}

/** Describes whether the digest computed in the browser matches the one computed by Node.js. */
function equalText({ recording, ranHere, embedded: { recording: first, digest, mutant } }: Shown): string {
  if (!ranHere) return "not run yet";
  if (recording.script === first.script)
    return recording.digest === digest ? "yes, identical" : "NO: the runs differ";
  const planted = mutant === null ? "" : ` --mutant ${mutant.name}`;
  return `the script was edited: compare with the digest of npm run sim -- run FILE${planted}`;
}
