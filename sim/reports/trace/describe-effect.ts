/** Puts the log events of a host and the reports of a client into words, for a causal trace. */
import type { Effect } from "../../../kernel/boundary/effect.ts";
import type { UploaderReport } from "../../../kernel/boundary/upload-events.ts";
import { abbreviateIds } from "../recording/flatten-state.ts";
import type { Description } from "./trace-line.ts";

const TRACE_EVENT_PHRASES: Readonly<Record<string, string>> = {
  upload_accepted: "accepts",
  upload_refused: "rejects",
  download_started: "starts downloading",
  download_done: "has committed",
  download_aborted: "aborts the download of",
  download_superseded: "cancels the superseded download of",
  download_resting: "backs off after a disk error while downloading",
  download_stalled: "finds no source for",
  block_refused: "receives a corrupt block of",
  block_retried: "retries a block of",
  delta_refused: "rebuilds wrong blocks from a delta for",
  difference_refused: "receives an invalid index delta for",
  index_refused: "receives an invalid index for",
  listing_asked: "requests the listing of",
  image_missing: "has lost",
  image_damaged: "detects damage in",
  disk_failed: "gets a disk error while storing",
  signing: "signs",
  reading_done: "has read",
  reading_failed: "fails to read",
  block_read: "reads a block of",
  block_missed: "fails to read a block of",
  recovered: "has recovered its state from disk",
  last_run_cut: "was not shut down cleanly and verifies its images",
  looks_again: "could not scan all of its disk and will retry",
  start_failed: "cannot start",
  problem: "reports a problem:",
};

/** Reports that only show progress. */
const ROUTINE_REPORTS: readonly UploaderReport["type"][] = [
  "scan",
  "scanned",
  "fetching",
  "progress",
  "waiting",
  "accepted",
  "safe",
];

/** Returns the name and the fields of a log event. */
export function describeCustomEvent(host: string, effect: Effect): Description | null {
  if (effect.kind !== "trace") return null;
  const topic = `${host} ${effect.mark}`;
  return { topic, text: [topic, ...formatFields(effect.fields)].join(" ") };
}

/** @param images maps image IDs to names such as "the image of c1" */
export function describeKernelEffect(
  host: string,
  effect: Effect,
  images: ReadonlyMap<string, string>,
): Description | null {
  if (effect.kind === "report") return describeReport(host, effect.report);
  if (effect.kind !== "trace" || effect.mark === "upload_ended") return null;
  const phrase = TRACE_EVENT_PHRASES[effect.mark];
  const { path, image, reason, base, code, what, detail } = effect.fields;
  if (phrase === undefined) {
    const fields =
      image === undefined ? effect.fields : { ...effect.fields, image: images.get(String(image)) ?? image };
    const topic = `${host} logs ${effect.mark}`;
    return { topic: `${topic} ${path ?? ""}`, text: [topic, ...formatFields(fields)].join(" ") };
  }
  const about = images.get(String(image)) ?? path ?? image ?? base ?? "";
  const error = [what, reason ?? code, detail].filter((part) => part !== undefined && part !== "").join(": ");
  const parts = [host, phrase, about, error === "" || effect.mark === "problem" ? error : `(${error})`];
  const text = parts.filter((part) => part !== "").join(" ");
  return { text, topic: text.replaceAll(/\b\d+\b/g, "") };
}

function describeReport(host: string, report: UploaderReport): Description | null {
  if (ROUTINE_REPORTS.includes(report.type)) return null;
  if (report.type === "received") return { text: `${host} receives a confirmation from ${report.host}` };
  if (report.type === "rejected") return { text: `${host} is rejected by ${report.host}: ${report.reason}` };
  if (report.type === "aborted")
    return { text: `${host} learns that ${report.host} has aborted: ${report.reason}` };
  if (report.type === "finished") {
    const outcome = report.outcome === undefined ? "" : `, change ${report.outcome.kind}`;
    const count = `confirmed by ${report.servers.length} of ${report.known} servers`;
    return {
      text: `${host} reports ${report.ok ? "success" : "failure"} (${report.why}${outcome}), ${count}`,
    };
  }
  const { type, ...fields } = report;
  const details = Object.entries(fields).filter(
    ([name, value]) => typeof value !== "object" && name !== "image",
  );
  const topic = `${host} reports ${type}`;
  return { topic, text: [topic, ...formatFields(Object.fromEntries(details))].join(" ") };
}

function formatFields(fields: object): readonly string[] {
  return Object.entries(fields).map(
    ([name, value]) =>
      `${name}=${abbreviateIds(typeof value === "string" ? value.trim().replaceAll("\n", " ") : (JSON.stringify(value) ?? ""))}`,
  );
}
