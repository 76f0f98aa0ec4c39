/**
 * The Script tab of the HTML report: an editor that reruns the script in the browser, and the digests that show whether
 * the browser and Node.js computed the same run.
 */
import type { BrowserRunMessage, RunInBrowser } from "../recording/report-payload.ts";
import { setChildren, h } from "../../../adapters/daemon/dashboard/browser/components/dom.ts";
import { hasRecordedState, type ReportState, type ReportStore } from "./store.ts";
import type { HostSelection } from "../recording/recorder.ts";
import { button } from "./elements.ts";

export function createScriptPanel(store: ReportStore, run: RunInBrowser): HTMLElement {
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
  const runButton = button(() => start(text.value, statesFor(store.get())), "Run in the browser");
  const restoreButton = button(() => {
    text.value = embedded.recording.script;
    store.show(embedded.recording, false);
    verify();
  }, "Restore the original script");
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
    h("div", { class: "tools" }, runButton, restoreButton),
    status,
    digests,
  );
  store.onChange(draw);
  store.onChange(computeMissingState);
  verify();
  return element;

  /**
   * Reruns the original script to check that the browser computes the same digest as Node.js. Long runs are rerun only
   * on demand.
   */
  function verify(): void {
    if (embedded.recording.whole) start(embedded.recording.script, "all");
  }

  function start(script: string, states: HostSelection): void {
    store.set({ running: { kind: "running", steps: 0 } });
    run({ script, states }, onMessage);
  }

  /** Selects the hosts whose state to record. For a long run, that is only the selected host. */
  function statesFor({ recording, host }: ReportState): HostSelection {
    return recording.whole ? "all" : [host];
  }

  /** Reruns the script if the visible tab needs the state of a host that has not been recorded yet. */
  function computeMissingState(state: ReportState): void {
    const { recording, tab, host, running } = state;
    if (running.kind !== "idle" || (tab !== "state" && tab !== "disk") || hasRecordedState(recording, host))
      return;
    start(recording.script, statesFor(state));
  }

  function onMessage(message: BrowserRunMessage): void {
    switch (message.kind) {
      case "progress":
        if (store.get().running.kind === "running")
          store.set({ running: { kind: "running", steps: message.steps } });
        return;
      case "done":
        return store.show(message.recording, true);
      case "refused":
        return store.set({
          running: { kind: "error", what: `Line ${message.line} of the script: ${message.what}` },
        });
      default:
        return store.set({ running: { kind: "error", what: `The simulator failed: ${message.error}` } });
    }
  }

  function draw(state: ReportState): void {
    const { running, recording, ranHere } = state;
    runButton.disabled = running.kind === "running";
    status.className = running.kind === "error" ? "error" : "quiet";
    if (running.kind === "idle")
      status.textContent = ranHere ? "Computed in this browser." : "Computed on Node.";
    else status.textContent = running.kind === "error" ? running.what : `Running: ${running.steps} events`;
    const isOriginalScript = recording.script === embedded.recording.script;
    const browserDigest = ranHere ? recording.digest : "not run yet";
    setChildren(
      digests,
      h("dt", {}, "Digest in the browser"),
      h("dd", { id: "digest-here" }, browserDigest),
      h("dt", {}, "Digest on Node"),
      h("dd", { id: "digest-node" }, isOriginalScript ? embedded.digest : "only for the original script"),
      h("dt", {}, "Equal"),
      h("dd", { id: "digest-equal" }, describeDigestMatch(state)),
    );
  }
}

/** Describes whether the browser reproduced the run, by comparing its trace hash with the one that Node.js computed. */
function describeDigestMatch({ recording, ranHere, embedded }: ReportState): string {
  const { recording: original, digest, mutant } = embedded;
  if (!ranHere) return "not run yet";
  if (recording.script === original.script)
    return recording.digest === digest ? "yes, identical" : "NO: the runs differ";
  const mutantFlag = mutant === null ? "" : ` --mutant ${mutant.name}`;
  return `the script was edited: compare with the digest of npm run sim -- run FILE${mutantFlag}`;
}
