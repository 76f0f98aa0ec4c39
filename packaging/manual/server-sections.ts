/** The generated sections of the server's reference pages: metrics, problems, disk codes and log events. */
import { PROBLEM_CODES, type ProblemCode } from "../../kernel/boundary/status/problem-codes/catalog.ts";
import { PROBLEMS } from "../../kernel/boundary/status/problem-catalog.ts";
import { logEventSpecOf } from "../../kernel/boundary/log-events.ts";
import { DISK_ERROR_EXPLANATIONS } from "../../kernel/storage/io/error-messages.ts";
import { LOG_EVENT_MEANINGS } from "./log-event-meanings.ts";
import { blocks, code, type MarkdownRow, mergeEqualRows, sentence, table } from "./markdown.ts";
import { PROBLEM_CODE_MEANINGS } from "./problem-code-meanings.ts";
import { sampleMetrics } from "./sample-metrics.ts";

/** The labels of the metrics for which an idle server has no sample. */
const UNSAMPLED_LABELS: Readonly<Record<string, readonly string[]>> = {
  ciruela_available_voters: ["directory"],
};

export async function metricTable(): Promise<string> {
  return table(["Metric", "Labels", "Meaning"], await metricRows());
}

export function problemSections(): Readonly<Record<string, string>> {
  return {
    problems: table(["Problem", "Cause", "What to do"], remedyRows(PROBLEMS)),
    "problem codes": table(["Code", "Meaning", "Problem", "Fields"], problemCodeRows()),
    "disk codes": table(["Code", "Cause", "What to do"], mergeEqualRows(remedyRows(DISK_ERROR_EXPLANATIONS))),
  };
}

function problemCodeRows(): readonly MarkdownRow[] {
  return Object.entries(PROBLEM_CODES).map(([name, { kinds, fields }]) => [
    code(name),
    PROBLEM_CODE_MEANINGS[name as ProblemCode],
    kinds.map(code).join(", "),
    fields.map(code).join(", "),
  ]);
}

export function logEventTables(): string {
  const events = Object.entries(LOG_EVENT_MEANINGS).map(describeLogEvent);
  const levels = new Set(["error", "warn", ...events.map(({ level }) => level)]);
  return blocks(
    [...levels].flatMap((level) => [
      `## Level ${code(level)}`,
      table(
        ["Event", "Fields", "Meaning"],
        events.filter((event) => event.level === level).map(({ row }) => row),
      ),
    ]),
  );
}

async function metricRows(): Promise<readonly MarkdownRow[]> {
  const metrics = await sampleMetrics();
  return metrics.map(({ name, type, help, samples }) => {
    const labels = new Set(UNSAMPLED_LABELS[name] ?? samples.flatMap((sample) => Object.keys(sample.labels)));
    if (type !== (name.endsWith("_total") ? "counter" : "gauge"))
      throw new Error(`the name of ${name} does not show its type`);
    return [code(name), [...labels].map(code).join(", "), sentence(help)];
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

function describeLogEvent([event, meaning]: readonly [string, string]): {
  readonly level: string;
  readonly row: MarkdownRow;
} {
  const row = logEventSpecOf(event);
  if (row === null) throw new Error(`${event} is not a log event`);
  // The logger renames an event's own `time`, because every line already has that field.
  const required = row.members.map((name) => (name === "time" ? "time_" : name));
  const fields = [...required.map(code), ...(row.optional ?? []).map((name) => `[${code(name)}]`)];
  const peerLevel =
    row.levelOfPeers === undefined ? "" : ` With \`peer\`, the level is ${code(row.levelOfPeers)}.`;
  return { level: row.level, row: [code(event), fields.join(", "), `${meaning}${peerLevel}`] };
}
