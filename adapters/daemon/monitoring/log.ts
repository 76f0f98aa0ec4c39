/**
 * Structured logging to stderr: one JSON object per line, with a stable event name and flat fields.
 *
 * Values that a remote host may control (paths, names, reasons) are truncated and escaped. Repeated lines are
 * rate-limited, and the number of suppressed lines is logged.
 */
import { pino } from "pino";
import {
  type TraceFields,
  type LogFieldsOf,
  type LogEvent,
  logEventSpecOf,
} from "../../../kernel/boundary/log-events.ts";
import { BoundedMap } from "../../process/bounded-map.ts";
import { escapeForTerminal } from "../../process/io/terminal-escaping.ts";
import { fingerprintOf } from "../../crypto/ssh-keys/public-keys.ts";
import type { Tracer } from "../../runtime/ports.ts";

const VALUE_CHARACTERS_MAX = 256;
/**
 * Length limit for log fields that hold the server's own messages. It is higher than for other fields, because
 * truncation would cut off the suggested fix at the end.
 */
const MESSAGE_CHARACTERS_MAX = 4_096;
const MESSAGE_FIELDS: ReadonlySet<string> = new Set(["what", "problem", "warning"]);
const WINDOW_MS = 10_000;
const SAME_LINES_MAX = 5; // Limit per window for one event with identical fields.
const EVENT_LINES_MAX = 1_000; // Limit per window for one event with any fields: 100 per second.
const SUPPRESSED_EVENT: LogEvent = "lines_held_back";
const RATE_LIMIT_KEYS_MAX = 4_096; // Maximum number of distinct lines and events that the rate limiter tracks.

const LEVELS = ["trace", "debug", "info", "warn", "error", "silent"] as const;
export type LogLevel = (typeof LEVELS)[number];

function levelOf(eventName: string, fields: TraceFields): LogLevel {
  const row = logEventSpecOf(eventName);
  return ("peer" in fields ? row?.levelOfPeers : null) ?? row?.level ?? "info";
}

/** Logger for events that the server emits outside its kernel. */
export type Log = {
  trace<Event extends LogEvent>(event: Event, fields: LogFieldsOf<Event>): void;
};

export type LogOptions = {
  readonly level: LogLevel;
  /** Machine ID to add to every line, for when several servers share one log. */
  readonly machine: string | null;
  readonly write: (line: string) => void;
  /** Returns monotonic time in milliseconds. */
  readonly mono: () => number;
};

type RateLimitWindow = { readonly until: number; count: number; suppressed: number };

export function createLog(options: LogOptions): Tracer {
  const logger = pino(
    {
      level: options.level,
      base: options.machine === null ? {} : { machine_id: options.machine },
      messageKey: "event",
      timestamp: () => `,"time":"${new Date().toISOString()}"`,
      formatters: { level: (level) => ({ level }) },
    },
    { write: (line) => options.write(`${escapeForTerminal(line.trimEnd())}\n`) },
  );
  const windows = new BoundedMap<RateLimitWindow>(RATE_LIMIT_KEYS_MAX);

  /**
   * Applies the rate limit, and returns false if the line must be suppressed. The first line after a window ends also
   * logs how many were suppressed.
   */
  function admit(name: string, linesMax: number, summaryFields: TraceFields): boolean {
    const now = options.mono();
    const window = windows.get(name);
    if (window === undefined || now >= window.until) {
      if (window !== undefined && window.suppressed > 0) {
        logger.warn({ ...summaryFields, held: window.suppressed, window_ms: WINDOW_MS }, SUPPRESSED_EVENT);
      }
      windows.delete(name); // Re-insert the key so that it is evicted last.
      windows.set(name, { until: now + WINDOW_MS, count: 1, suppressed: 0 });
      return true;
    }
    window.count += 1;
    if (window.count <= linesMax) return true;
    window.suppressed += 1;
    return false;
  }

  return {
    trace(eventName, fields) {
      const level = levelOf(eventName, fields);
      if (!logger.isLevelEnabled(level)) return;
      const sanitised = sanitiseFields(fields, options.machine);
      if (!admit(eventName, EVENT_LINES_MAX, { of: eventName })) return;
      if (
        !admit(`${eventName} ${JSON.stringify(sanitised)}`, SAME_LINES_MAX, { of: eventName, ...sanitised })
      )
        return;
      if (level !== "silent") logger[level](sanitised, eventName);
    },
  };
}

/**
 * Reads the log level from `CIRUELA_LOG`, or from `RUST_LOG` as in 0.6.12. The value is a level, or a list that
 * includes `ciruela=LEVEL`.
 */
export function logLevel(environment: Readonly<Record<string, string | undefined>>): LogLevel {
  const text = environment["CIRUELA_LOG"] ?? environment["RUST_LOG"] ?? "";
  let level: LogLevel | null = null;
  for (const part of text.toLowerCase().split(",")) {
    const [, module = "", name = ""] = /^(?:\s*([a-z0-9_:]+)=)?\s*([a-z]+)\s*$/.exec(part) ?? [];
    if (module !== "" && !module.startsWith("ciruela")) continue;
    level = LEVELS.find((each) => each === (name === "off" ? "silent" : name)) ?? level;
  }
  return level ?? "info";
}

const RESERVED = new Set(["event", "level", "time"]);

/**
 * Prepares fields for output: truncates values, renames reserved keys, and omits a machine ID that every line already
 * carries.
 */
function sanitiseFields(fields: TraceFields, machine: string | null): TraceFields {
  return Object.fromEntries(
    Object.entries(fields)
      .filter(([name, value]) => name !== "machine_id" || value !== machine)
      .map(([name, value]) => [
        RESERVED.has(name) || (name === "machine_id" && machine !== null) ? `${name}_` : name,
        typeof value === "string" ? truncate(name, name === "key" ? fingerprintOf(value) : value) : value,
      ]),
  );
}

function truncate(name: string, text: string): string {
  const max = MESSAGE_FIELDS.has(name) ? MESSAGE_CHARACTERS_MAX : VALUE_CHARACTERS_MAX;
  return text.length <= max ? text : `${text.slice(0, max - 3).replace(/[\ud800-\udbff]$/, "")}...`;
}
