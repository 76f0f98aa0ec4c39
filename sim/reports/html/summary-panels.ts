/**
 * The summary panels of the HTML report: the header that identifies the run, the verdict, and the details of the
 * selected event.
 */
import { describeEventPosition } from "./timeline.ts";
import { formatSimTime, describeRecordingEntry } from "../trace/format.ts";
import type { RecordingEntry } from "../recording/run-recording.ts";
import { setChildren, h } from "../../../adapters/daemon/dashboard/browser/components/dom.ts";
import { initialEntry, type ReportState, type ReportStore } from "./store.ts";
import { describeBuild } from "../../scenarios/script/provenance.ts";
import { note } from "./elements.ts";

const LISTED_ITEMS_MAX = 8; // effects or trace events listed per event

export function createReportHeader(store: ReportStore): HTMLElement {
  const summary = h("p", { class: "facts" });
  const digest = h("p", { class: "digest" });
  const mutant = h("details", { class: "mutant" });
  const element = h("header", {}, h("h1", {}, "Ciruela simulation"), summary, digest, mutant);
  store.onChange((reportState) => {
    const { recording, embedded, running, ranHere } = reportState;
    const edited = recording.script !== embedded.recording.script;
    const of = edited ? "edited script" : embedded.name;
    summary.textContent = [
      of,
      `${recording.hosts.length} hosts`,
      `${recording.steps} events`,
      formatSimTime(recording.time),
      `simulator ${describeBuild(embedded.build)}`,
    ].join(" \u00b7 ");
    digest.hidden = recording.digest === ""; // a real server's recording has no digest
    const equal = recording.digest === embedded.digest;
    const compared = equal ? "matches Node" : "does NOT match Node";
    const state =
      running.kind === "running" ? "running in the browser" : !ranHere || edited ? null : compared;
    setChildren(
      digest,
      h("span", {}, "digest "),
      h("code", {}, recording.digest),
      state === null ? null : h("span", { class: `pill ${equal ? "durable" : "removed_volatile"}` }, state),
    );
    const appliedMutant = embedded.mutant;
    mutant.hidden = appliedMutant === null;
    if (appliedMutant === null) return;
    const title = h("summary", {}, "This run has a planted bug. ", h("code", {}, appliedMutant.name));
    const before = h("code", {}, appliedMutant.before.trim());
    const after = h("code", {}, appliedMutant.after.trim() || "nothing");
    setChildren(mutant, title, `In ${appliedMutant.file}, the code `, before, " was replaced with ", after);
  });
  return element;
}

export function createVerdictPanel(store: ReportStore): HTMLElement {
  const element = h("section", { class: "verdict", "aria-label": "Verdict" });
  store.onChange(({ recording }) => {
    const { failure, verdict, promise, divergence, finalState, entries } = recording;
    element.className = `verdict ${failure === null ? "good" : "bad"}`;
    if (failure === null) return setChildren(element, h("h2", {}, "Passed"), h("p", {}, verdict));
    const event = entries[initialEntry(recording)];
    setChildren(
      element,
      h(
        "div",
        { class: "tools" },
        h("h2", {}, h("code", { id: "oracle" }, failure.code), ` at ${formatSimTime(failure.time)}`),
        h(
          "span",
          { class: "quiet" },
          divergence === null
            ? "failing event"
            : `the servers have differed since ${formatSimTime(event?.time ?? 0)}`,
        ),
        h(
          "button",
          { type: "button", id: "failing", onclick: () => store.choose(initialEntry(recording)) },
          describeFailingEvent(event),
        ),
      ),
      h("p", { id: "detail" }, `${failure.detail.split("\n")[0]?.replace(/^\w+: /, "")}.`),
      h("p", {}, `Invariant violated: ${promise}.`),
      ...(finalState.length === 0
        ? []
        : [h("pre", { id: "final-state", tabindex: "0" }, finalState.join("\n").trim())]),
    );
  });
  return element;
}

function describeFailingEvent(entry: RecordingEntry | undefined): string {
  if (entry === undefined) return "none";
  const marks = "marks" in entry && entry.marks.length > 0 ? `, then ${entry.marks.join(", ")}` : "";
  return `${describeRecordingEntry(entry)}${marks}`;
}

export function createEventPanel(store: ReportStore): HTMLElement {
  const element = h("section", {
    class: "card moment",
    "aria-label": "Selected event",
    "aria-live": "polite",
  });
  store.onChange(({ recording, chosen }: ReportState) => {
    const entry = recording.entries[chosen];
    if (entry === undefined) return;
    const sent = "sent" in entry && entry.kind === "message" ? recording.entries[entry.sent] : undefined;
    setChildren(
      element,
      h("h2", {}, `Event ${describeEventPosition(recording, chosen)}`),
      h("p", {}, describeRecordingEntry(entry)),
      sent === undefined
        ? null
        : note(`Sent at ${formatSimTime(sent.time)}, when ${describeRecordingEntry(sent)}`),
      "marks" in entry ? renderList("Trace marks", entry.marks) : null,
      "effects" in entry ? renderList("Then", entry.effects) : null,
      chosen === recording.failing ? h("p", { class: "error" }, "This is the failing event.") : null,
    );
  });
  return element;
}

function renderList(title: string, lines: readonly string[]): HTMLElement | null {
  if (lines.length === 0) return null;
  const omitted = lines.length - LISTED_ITEMS_MAX;
  const listed = omitted > 0 ? [...lines.slice(0, LISTED_ITEMS_MAX), `and ${omitted} more`] : lines;
  return h("p", {}, h("span", { class: "quiet" }, `${title}: `), listed.join("; "));
}
