/**
 * Counts what the clients and the servers of a simulated run do, and prints it as a cost sheet.
 *
 * Counts are exact. Times and sizes have two significant digits, so that a new field in a message rarely changes a sheet.
 */
import type { Effect } from "../../../kernel/boundary/effect.ts";
import { getOrCreate } from "../../../sim/invariants/tables.ts";
import { messageLabelOf } from "../../../sim/reports/recording/message-labels.ts";
import type { Host, HostObserver } from "../../../sim/world/hosts/host-types.ts";
import { MILLISECOND } from "../../../sim/world/hosts/timeline.ts";

export type CostMeter = Pick<HostObserver, "stepped" | "performed"> & { print(): string };

type Row = { count: number; bytes: number; readonly parts: Map<string, number> };
type Command = { readonly startedAt: number; outcome: string; endedAt: number | null };

/** Measures the period from `from` to just before `to`, in simulated microseconds. */
export function createCostMeter(now: () => number, from: number, to: number): CostMeter {
  const sides = { clients: new Map<string, Row>(), servers: new Map<string, Row>() };
  const commands = new Map<string, Command>();
  let lastCommitAt: number | null = null;
  const isMeasuring = (): boolean => now() >= from && now() < to;
  const isClient = ({ name }: Host): boolean => name.startsWith("c");
  const rowOf = (host: Host, label: string): Row =>
    getOrCreate(sides[isClient(host) ? "clients" : "servers"], label, () => ({
      count: 0,
      bytes: 0,
      parts: new Map(),
    }));

  function trackCommand({ name }: Host, effects: readonly Effect[]): void {
    const command = getOrCreate(commands, name, () => ({ startedAt: now(), outcome: "ends", endedAt: null }));
    for (const effect of effects) {
      if (effect.kind === "stopped") command.endedAt = now();
      command.outcome = outcomeOf(effect) ?? command.outcome;
    }
  }

  return {
    stepped(host, _event, effects) {
      if (!isMeasuring()) return;
      if (isClient(host)) trackCommand(host, effects);
      for (const effect of effects) {
        const [label, part] = classify(effect);
        const row = rowOf(host, label);
        row.count += 1;
        if ("bytes" in effect) row.bytes += effect.bytes.length;
        if (part !== undefined) addPart(row, part);
        if (part === "download_done") lastCommitAt = now();
      }
    },
    performed(host, { call }, request) {
      if (isMeasuring()) addPart(rowOf(host, `disk ${request}`), call);
    },
    print: () =>
      [
        ...sorted(commands).map(([name, { startedAt, outcome, endedAt }]) =>
          endedAt === null
            ? `${name} keeps running`
            : `${name} ${outcome} after ${printTime(endedAt - startedAt)}`,
        ),
        ...(lastCommitAt === null ? [] : [`the last commit ends after ${printTime(lastCommitAt - from)}`]),
        ...Object.entries(sides).flatMap(([side, rows]) =>
          rows.size === 0 ? [] : [side, ...sorted(rows).map(printRow)],
        ),
        "",
      ].join("\n"),
  };
}

/** Returns the row that counts an effect, and its name within that row. */
function classify(effect: Effect): readonly [label: string, part?: string] {
  switch (effect.kind) {
    case "send_frame":
      return [`send ${messageLabelOf("frame", effect.bytes)}`];
    case "send_datagram":
      return ["gossip", messageLabelOf("datagram", effect.bytes)];
    case "http_get":
      return ["status requests", /^\/[^/?]*/.exec(effect.path)?.[0] ?? effect.path];
    case "disk":
      return [`disk ${effect.request.kind}`];
    case "trace":
      return ["log", effect.mark];
    case "report":
      return ["report", effect.report.type];
    case "run_hook":
      return ["hooks", effect.event];
    default:
      return ["effects", effect.kind];
  }
}

function outcomeOf(effect: Effect): string | null {
  if (effect.kind !== "trace") return null;
  if (effect.mark === "upload_ended") return effect.fields["ok"] === true ? "succeeds" : "fails";
  return effect.mark === "reading_done" ? "succeeds" : effect.mark === "reading_failed" ? "fails" : null;
}

function addPart({ parts }: Row, part: string): void {
  parts.set(part, (parts.get(part) ?? 0) + 1);
}

function printRow([label, { count, bytes, parts }]: readonly [string, Row]): string {
  const size = bytes === 0 || label === "effects" ? "" : ` (${round(bytes)} bytes)`;
  const details = sorted(parts).map(([part, times]) => `${part} ${times}`);
  return `  ${label} ${count}${size}${details.length === 0 ? "" : `: ${details.join(", ")}`}`;
}

function printTime(micros: number): string {
  return `${round(micros / MILLISECOND)} ms`;
}

function round(value: number): number {
  return Number(value.toPrecision(2));
}

function sorted<Value>(map: ReadonlyMap<string, Value>): readonly (readonly [string, Value])[] {
  return [...map].toSorted(([a], [b]) => (a < b ? -1 : 1));
}
