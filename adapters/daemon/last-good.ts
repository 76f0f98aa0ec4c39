/**
 * Keeps the last known good value of configuration files that are re-read while the server runs. An invalid file
 * changes nothing, and its errors are reported in the log and on the status page.
 */
import type { Event, OperatorFiles } from "../../kernel/event.ts";
import type { LogEvent } from "../../kernel/log-events.ts";
import { type Problem, printProblem } from "../config/problem.ts";
import { escaped } from "../printable.ts";
import type { Log } from "../log.ts";

export type Complaint = {
  /**
   * Records the current problems, and logs them if they have changed.
   *
   * @param warnings problems that do not keep the files from taking effect; the status page shows them only if there
   *   are no errors
   * @param effects  the consequence of each file's errors, by path
   */
  update(problems: readonly Problem[], log: Log, warnings?: readonly Problem[], effects?: Effects): void;
  /** Returns an event with the current problem if it has changed since the last call. */
  takeEvents(): readonly Event[];
};

type Effects = ReadonlyMap<string, string>;

/** The log event for each group of files. In these names, "kept" means that the last known good value stays active. */
const KEPT = {
  configuration: "configuration_kept",
  keys: "keys_kept",
  peers: "peers_kept",
  "cluster key": "cluster_key_kept",
  "page tokens": "page_token_skipped",
  certificate: "certificate_kept",
} as const satisfies Readonly<Record<OperatorFiles, LogEvent>>;

const STAYS = {
  configuration:
    "the previous configuration stays active, and changes to keys and peers are postponed: fix the file, then send SIGHUP",
  keys: "the previous keys of an invalid file stay active until you fix it",
  peers: "the previous peers stay active",
  // The very first key file may be invalid, so there may be no previous keys.
  "cluster key": "the server keeps its previous cluster keys, or stays unencrypted if it had none",
  "page tokens": "only the tokens on valid lines are accepted",
  certificate: "browsers get the previous certificate, or one derived from the cluster key",
} as const satisfies Readonly<Record<OperatorFiles, string>>;

/** Tracks the errors in one group of files, and reports each change in the log and on the status page. */
export function createComplaint(files: OperatorFiles): Complaint {
  let heard = "";
  let news: readonly Event[] = [];
  return {
    update(problems, log, warnings = [], effects = new Map()) {
      const complaint = [...[...problems, ...warnings].map(printProblem), ...effects.values()].join("\n");
      if (complaint === heard) return;
      heard = complaint;
      for (const problem of problems) log.trace(KEPT[files], { problem: printProblem(problem) });
      for (const warning of warnings) log.trace("config_warning", { warning: printProblem(warning) });
      news = [{ kind: "files_kept", files, why: briefly(files, problems, effects) ?? listed(warnings) }];
    },
    takeEvents() {
      const taken = news;
      news = [];
      return taken;
    },
  };
}

export type LastGood<T> = {
  /** Submits a freshly read value. Returns the value to use from now on, or null if it has not changed. */
  update(value: T, problems: readonly Problem[], log: Log, warnings?: readonly Problem[]): T | null;
  readonly errors: Complaint;
};

/**
 * Ignores values from invalid files, since half a peer list, for example, would partition the cluster. Starts from
 * `first`.
 */
export function createLastGood<T>(files: OperatorFiles, first: T, textOf: (value: T) => string): LastGood<T> {
  const complaint = createComplaint(files);
  let told: string | null = null;
  return {
    errors: complaint,
    update(value, problems, log, warnings) {
      complaint.update(problems, log, warnings);
      const taken = problems.length > 0 ? (told === null ? first : null) : value;
      if (taken === null) return null;
      const text = textOf(taken);
      if (text === told) return null;
      told = text;
      return taken;
    },
  };
}

const LISTED_MAX = 10; // Most warnings or invalid files on the status page. The log has all.

function listed(warnings: readonly Problem[]): string | null {
  if (warnings.length === 0) return null;
  const rest = warnings.length > LISTED_MAX ? ` (and ${warnings.length - LISTED_MAX} more)` : "";
  return warnings.slice(0, LISTED_MAX).map(printProblem).join("; ") + rest;
}

/**
 * Summarises errors for the status page: the first error of each file, starting with the files that have an entry in
 * `effects`.
 */
function briefly(files: OperatorFiles, problems: readonly Problem[], effects: Effects): string | null {
  if (problems.length === 0) return null;
  const byFile = new Map<string, { readonly first: Problem; readonly more: number }>();
  for (const problem of problems) {
    const { first = problem, more = -1 } = byFile.get(problem.file) ?? {};
    byFile.set(problem.file, { first, more: more + 1 });
  }
  const told = [...byFile]
    .toSorted(([a], [b]) => Number(effects.has(b)) - Number(effects.has(a)))
    .slice(0, LISTED_MAX)
    .map(([file, { first, more }]) => {
      const rest = more === 0 ? "" : ` (and ${more} more in this file)`;
      const effect = effects.get(file);
      return `${printProblem(first)}${rest}${effect === undefined ? "" : `; ${escaped(effect)}`}`;
    });
  const others = byFile.size > LISTED_MAX ? [`${byFile.size - LISTED_MAX} more files are invalid`] : [];
  return [...told, ...others, STAYS[files]].join("; ");
}
