/**
 * Keeps the last known good value of configuration files that are re-read while the server runs. An invalid file
 * changes nothing, and its errors are reported in the log and on the status page.
 */
import type { Event, OperatorFiles } from "../../../kernel/boundary/event.ts";
import type { LogEvent } from "../../../kernel/boundary/log-events.ts";
import { type ConfigProblem, formatConfigProblem } from "../../config/config-problem.ts";
import type { Log } from "../monitoring/log.ts";

export type FileErrorTracker = {
  /**
   * Records the current problems, and logs them if they have changed.
   *
   * @param warnings problems that do not keep the files from taking effect; the status page shows them only if there
   *   are no errors
   */
  update(problems: readonly ConfigProblem[], log: Log, warnings?: readonly ConfigProblem[]): void;
  /**
   * Returns a kernel event that describes the current file error, or no events if the error is unchanged since the last
   * call.
   */
  takeEvents(): readonly Event[];
};

/** The log event for each group of files. In these names, "kept" means that the last known good value stays active. */
const LOG_EVENTS = {
  configuration: "configuration_kept",
  keys: "keys_kept",
  peers: "peers_kept",
  "cluster key": "cluster_key_kept",
  "page tokens": "page_token_skipped",
  certificate: "certificate_kept",
} as const satisfies Readonly<Record<OperatorFiles, LogEvent>>;

const FALLBACK_MESSAGES = {
  configuration:
    "the previous configuration stays active, and changes to keys and peers are postponed: fix the file, then send SIGHUP",
  keys: "only the keys on valid lines are accepted",
  peers: "the previous peers stay active",
  // The very first key file may be invalid, so there may be no previous keys.
  "cluster key": "the server keeps its previous cluster keys, or stays unencrypted if it had none",
  "page tokens": "only the tokens on valid lines are accepted",
  certificate: "browsers get the previous certificate, or one derived from the cluster key",
} as const satisfies Readonly<Record<OperatorFiles, string>>;

/** Tracks the errors in one group of files, and reports each change in the log and on the status page. */
export function createFileErrorTracker(files: OperatorFiles): FileErrorTracker {
  let lastReport = "";
  let pendingEvents: readonly Event[] = [];
  return {
    update(problems, log, warnings = []) {
      const report = [...problems, ...warnings].map(formatConfigProblem).join("\n");
      if (report === lastReport) return;
      lastReport = report;
      for (const problem of problems) log.trace(LOG_EVENTS[files], { problem: formatConfigProblem(problem) });
      for (const warning of warnings) log.trace("config_warning", { warning: formatConfigProblem(warning) });
      pendingEvents = [
        {
          kind: "files_kept",
          files,
          why: summariseErrors(files, problems) ?? summariseWarnings(warnings),
        },
      ];
    },
    takeEvents() {
      const taken = pendingEvents;
      pendingEvents = [];
      return taken;
    },
  };
}

export type LastKnownGood<T> = {
  /**
   * Takes a value that was just read from the configuration files. Returns the value to use from now on, or null if the
   * active value stays the same.
   */
  update(
    value: T,
    problems: readonly ConfigProblem[],
    log: Log,
    warnings?: readonly ConfigProblem[],
  ): T | null;
  readonly errors: FileErrorTracker;
};

/**
 * Ignores values from invalid files, since half a peer list, for example, would partition the cluster. Starts from
 * `first`.
 */
export function createLastKnownGood<T>(
  files: OperatorFiles,
  first: T,
  serialise: (value: T) => string,
): LastKnownGood<T> {
  const errors = createFileErrorTracker(files);
  let activeText: string | null = null;
  return {
    errors,
    update(value, problems, log, warnings) {
      errors.update(problems, log, warnings);
      const next = problems.length > 0 ? (activeText === null ? first : null) : value;
      if (next === null) return null;
      const text = serialise(next);
      if (text === activeText) return null;
      activeText = text;
      return next;
    },
  };
}

const LISTED_MAX = 10; // Most warnings or invalid files on the status page. The log has all.

function summariseWarnings(warnings: readonly ConfigProblem[]): string | null {
  if (warnings.length === 0) return null;
  const rest = warnings.length > LISTED_MAX ? ` (and ${warnings.length - LISTED_MAX} more)` : "";
  return warnings.slice(0, LISTED_MAX).map(formatConfigProblem).join("; ") + rest;
}

/** Summarises errors for the status page: the first error of each file. */
function summariseErrors(files: OperatorFiles, problems: readonly ConfigProblem[]): string | null {
  if (problems.length === 0) return null;
  const byFile = new Map<string, { readonly first: ConfigProblem; readonly more: number }>();
  for (const problem of problems) {
    const { first = problem, more = -1 } = byFile.get(problem.file) ?? {};
    byFile.set(problem.file, { first, more: more + 1 });
  }
  const summaries = [...byFile.values()].slice(0, LISTED_MAX).map(({ first, more }) => {
    const rest = more === 0 ? "" : ` (and ${more} more in this file)`;
    return `${formatConfigProblem(first)}${rest}`;
  });
  const others = byFile.size > LISTED_MAX ? [`${byFile.size - LISTED_MAX} more files are invalid`] : [];
  return [...summaries, ...others, FALLBACK_MESSAGES[files]].join("; ");
}
