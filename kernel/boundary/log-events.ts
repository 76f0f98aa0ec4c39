/**
 * The catalog of a server's log events, each with its level and fields.
 *
 * Every log line is type-checked against this table, so logging an unknown event does not compile.
 * `docs/reference/log-events.md` is generated from it.
 */

/** The structured fields of a log line or trace event. */
export type TraceFields = Readonly<Record<string, string | number | boolean>>;

type Level = "debug" | "info" | "warn" | "error";
type LogEventSpec = {
  readonly level: Level;
  readonly members: readonly string[];
  /** Names of the fields that a log line of this event may omit. */
  readonly optional?: readonly string[];
  /**
   * The log level that replaces the usual one when the line has a `peer` field. Anti-entropy retries a rejected image
   * from a peer repeatedly, so such lines recur.
   */
  readonly levelOfPeers?: Level;
};

const SIGNER = ["key", "key_comment"] as const;

export const LOG_EVENTS = {
  // Events about the process lifecycle.
  starting: { level: "info", members: ["version", "machine_id", "pid", "node"] },
  recovered: { level: "info", members: ["images", "downloads"] },
  listening: { level: "info", members: ["address", "machine_id", "hostname", "version", "directories"] },
  start_failed: { level: "error", members: ["code", "detail"] },
  last_run_cut: { level: "info", members: ["images"] },
  looks_again: { level: "debug", members: ["what", "ms"] },
  stopping: { level: "info", members: [] },
  stopped: { level: "info", members: [] },
  stop_cut: { level: "warn", members: ["after_ms"] },
  crashed: { level: "error", members: ["error", "at"], optional: ["recording"] },
  recorded: { level: "info", members: ["recording"] },
  not_recorded: { level: "warn", members: ["why"] },
  // Events about problems reported to the operator.
  problem: { level: "warn", members: ["about", "what"] },
  problem_over: { level: "info", members: ["about", "since", "lasted_s"] },
  // Events about the configuration. An event whose name ends in `_kept` means that a configuration file was invalid, so
  // its previous contents stay in effect.
  config_warning: { level: "warn", members: ["warning"] },
  configuration_kept: { level: "info", members: ["problem"] },
  keys_loaded: { level: "info", members: ["keys"] },
  keys_kept: { level: "info", members: ["problem"] },
  peers_kept: { level: "info", members: ["problem"] },
  cluster_key_kept: { level: "info", members: ["problem"] },
  page_token_skipped: { level: "info", members: ["problem"] },
  certificate_kept: { level: "info", members: ["problem"] },
  security_changed: { level: "info", members: ["mode", "keys"] },
  keep_list_problem: { level: "info", members: ["problem"] },
  config_changed: { level: "info", members: ["directories", "added", "removed"] },
  directory_added: { level: "info", members: ["directory", "images"] },
  // Events about the voters for conditional changes.
  voters_changed: { level: "info", members: ["directory", "epoch", "voters"] },
  voter_active: { level: "info", members: ["directory", "epoch"] },
  change_unguarded: { level: "info", members: ["path", "image", "timestamp"] },
  voters_forced: { level: "warn", members: ["directory", "epoch", "warning"] },
  // Events about accepting and rejecting uploads.
  upload_accepted: {
    level: "info",
    members: ["path", "image", "timestamp"],
    optional: ["client", ...SIGNER],
  },
  upload_refused: {
    level: "info",
    members: ["path", "image", "reason", "detail"],
    optional: ["client", "peer", ...SIGNER],
    levelOfPeers: "debug",
  },
  upload_learnt: { level: "info", members: ["path", "image", "timestamp"], optional: ["peer", ...SIGNER] },
  // Events about deletions and approvals.
  record_accepted: {
    level: "info",
    members: ["kind", "path", "time", "key"],
    optional: ["image", "peer", "key_comment"],
  },
  record_refused: {
    level: "info",
    members: ["kind", "path", "time", "key", "reason"],
    optional: ["image", "peer", "key_comment"],
    levelOfPeers: "debug",
  },
  // Events about downloads.
  download_started: { level: "info", members: ["path", "image", "timestamp"] },
  download_done: {
    level: "info",
    members: ["path", "image", "timestamp", "fetched_bytes", "linked_bytes"],
  },
  download_superseded: { level: "info", members: ["path", "image"] },
  download_aborted: { level: "warn", members: ["path", "image", "reason"] },
  download_resting: { level: "debug", members: ["path", "code", "detail"] },
  download_stalled: { level: "debug", members: ["path"] },
  block_refused: { level: "warn", members: ["path", "holder"] },
  block_retried: { level: "debug", members: ["path", "holder"] },
  delta_refused: { level: "info", members: ["path", "holder", "blocks"] },
  difference_refused: { level: "info", members: ["path", "holder", "detail"] },
  index_refused: { level: "warn", members: ["path", "holder", "detail"] },
  canary_failed: { level: "warn", members: ["path", "image", "machine"] },
  hook_failed: { level: "warn", members: ["hook", "path", "image", "how", "output"] },
  // Events about stored images.
  image_missing: { level: "info", members: ["path", "image"] },
  image_damaged: { level: "info", members: ["path", "image", "what", "detail"] },
  image_removed: { level: "info", members: ["path", "image", "timestamp"], optional: ["cause"] },
  added_files_removed: { level: "warn", members: ["path", "image", "file", "count"] },
  version_evicted: { level: "warn", members: ["path", "image", "timestamp"] },
  index_dropped: { level: "info", members: ["image"] },
  disk_failed: { level: "warn", members: ["what", "code", "detail"], optional: ["path"] },
  // Events about peers and clients.
  peer_address_confirmed: { level: "info", members: ["address", "from"] },
  peer_left: { level: "info", members: ["address"] },
  peer_id_changed: { level: "info", members: ["address", "before", "machine"] },
  own_machine_id_heard: { level: "debug", members: ["from"] },
  listing_asked: { level: "debug", members: ["base", "address"] },
  packet_too_large: { level: "debug", members: ["bytes", "type"] },
  frame_refused: { level: "warn", members: ["code", "detail"] },
  page_failed: { level: "warn", members: ["path", "error"] },
  // Events about the log itself, such as rate limiting.
  lines_held_back: { level: "warn", members: ["of", "held", "window_ms"] },
} as const satisfies Readonly<Record<string, LogEventSpec>>;

export type LogEvent = keyof typeof LOG_EVENTS;

type Names<Event extends LogEvent> = (typeof LOG_EVENTS)[Event]["members"][number];
type OptionalNames<Event extends LogEvent> = (typeof LOG_EVENTS)[Event] extends {
  readonly optional: readonly (infer Name extends string)[];
}
  ? Name
  : never;
export type LogFieldsOf<Event extends LogEvent> = { readonly [Name in Names<Event>]: TraceFields[string] } & {
  readonly [Name in OptionalNames<Event>]?: TraceFields[string];
};

export type LogLine = { readonly kind: "trace"; readonly mark: LogEvent; readonly fields: TraceFields };

export function logLine<Event extends LogEvent>(eventName: Event, fields: LogFieldsOf<Event>): LogLine {
  return { kind: "trace", mark: eventName, fields };
}

/** Returns the definition of a log event, or null if `eventName` is a trace event that servers do not log. */
export function logEventSpecOf(eventName: string): LogEventSpec | null {
  return Object.hasOwn(LOG_EVENTS, eventName) ? LOG_EVENTS[eventName as LogEvent] : null;
}
