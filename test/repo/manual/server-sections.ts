/** The generated sections of `docs/reference/server.md`: metrics, problems, disk codes and log events. */
import { processMetrics } from "../../../adapters/daemon/monitoring/process-metrics.ts";
import { securityMetrics } from "../../../adapters/daemon/monitoring/security-metrics.ts";
import { generateCertificate } from "../../../adapters/crypto/auth/self-signed-certificate.ts";
import { PROBLEMS } from "../../../kernel/boundary/status/problem-catalog.ts";
import { logEventSpecOf } from "../../../kernel/boundary/log-events.ts";
import { metricsOf } from "../../../kernel/server/monitoring/status/status.ts";
import { DISK_ERROR_EXPLANATIONS } from "../../../kernel/storage/io/error-messages.ts";
import { createRig } from "../../unit/kernel/node-rig.ts";
import { TEST_CLUSTER_KEY } from "../../support/rig/closed-mode.ts";
import { LOG_EVENT_MEANINGS } from "./log-event-meanings.ts";
import { code, type MarkdownRow, sentence, table } from "./markdown.ts";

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

/**
 * Metrics have no static table, so this function reads them from a server in a closed cluster, which exports all of
 * them.
 */
async function metricRows(): Promise<readonly MarkdownRow[]> {
  const metrics = [
    ...metricsOf(createRig().node),
    ...securityMetrics(
      { mode: "closed", keys: [TEST_CLUSTER_KEY], certificate: await generateCertificate(TEST_CLUSTER_KEY) },
      null,
    ),
    ...processMetrics("1"),
  ];
  return metrics.map(({ name, type, help, samples }) => {
    const labels = new Set(samples.flatMap((sample) => Object.keys(sample.labels)));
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
  const fields = [...row.members.map(code), ...(row.optional ?? []).map((name) => `[${code(name)}]`)];
  const peerLevel = row.levelOfPeers === undefined ? "" : ` (${row.levelOfPeers} if \`peer\` is set)`;
  return [code(event), `${row.level}${peerLevel}`, fields.join(", "), meaning];
}
