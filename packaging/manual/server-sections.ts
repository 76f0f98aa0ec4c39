/** The generated sections of `docs/reference/server.md`: metrics, problems, disk codes and log events. */
import { PROBLEMS } from "../../kernel/boundary/status/problem-catalog.ts";
import { logEventSpecOf } from "../../kernel/boundary/log-events.ts";
import { DISK_ERROR_EXPLANATIONS } from "../../kernel/storage/io/error-messages.ts";
import { LOG_EVENT_MEANINGS } from "./log-event-meanings.ts";
import { code, type MarkdownRow, sentence, table } from "./markdown.ts";
import { sampleMetrics } from "./sample-metrics.ts";

/** The labels of the metrics for which an idle server has no sample. */
const UNSAMPLED_LABELS: Readonly<Record<string, readonly string[]>> = {
  ciruela_available_voters: ["directory"],
};

export async function serverSections(): Promise<Readonly<Record<string, string>>> {
  return {
    metrics: table(["Metric", "Type", "Labels", "Meaning"], await metricRows()),
    problems: table(["Problem", "Cause", "What to do"], remedyRows(PROBLEMS)),
    "disk codes": table(["Code", "Cause", "What to do"], remedyRows(DISK_ERROR_EXPLANATIONS)),
    "log events": table(
      ["Event", "Level", "Fields", "Meaning"],
      Object.entries(LOG_EVENT_MEANINGS).map(logEventRow),
    ),
  };
}

async function metricRows(): Promise<readonly MarkdownRow[]> {
  const metrics = await sampleMetrics();
  return metrics.map(({ name, type, help, samples }) => {
    const labels = new Set(UNSAMPLED_LABELS[name] ?? samples.flatMap((sample) => Object.keys(sample.labels)));
    return [code(name), type, [...labels].map(code).join(", "), sentence(help)];
  });
}

function remedyRows(
  rows: Readonly<Record<string, readonly [cause: string, remedy: string]>>,
): readonly MarkdownRow[] {
  return Object.entries(rows).map(([name, [cause, remedy]]) => [
    code(name),
    sentence(cause),
    sentence(remedy),
  ]);
}

function logEventRow([event, meaning]: readonly [string, string]): MarkdownRow {
  const row = logEventSpecOf(event);
  if (row === null) throw new Error(`${event} is not a log event`);
  // The logger renames an event's own `time`, because every line already has that field.
  const required = row.members.map((name) => (name === "time" ? "time_" : name));
  const fields = [...required.map(code), ...(row.optional ?? []).map((name) => `[${code(name)}]`)];
  const peerLevel = row.levelOfPeers === undefined ? "" : ` (${row.levelOfPeers} if \`peer\` is set)`;
  return [code(event), `${row.level}${peerLevel}`, fields.join(", "), meaning];
}
