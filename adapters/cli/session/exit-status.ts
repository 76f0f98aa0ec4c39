/** Exit statuses of the client. Scripts rely on them, so they must not change. */
import { DEPLOYMENT_EXIT } from "../../../kernel/client/outcome/exit-status.ts";
import type { ClientErrorCode } from "../../client/report/reason-codes.ts";

/** Exit statuses that are compatible with ciruela 0.6.12. */
export const EXIT = {
  ok: 0,
  /** The local source directory cannot be read, or the destination path is invalid. */
  destination: DEPLOYMENT_EXIT.source,
  /** An option, host name or key is invalid. */
  usage: 2,
  /** An upload was rejected, aborted or timed out, even if other uploads succeeded. */
  upload: DEPLOYMENT_EXIT.failed,
  /** An internal error in the client. */
  bug: 101,
  hungUp: 129,
  interrupted: 130,
  terminated: 143,
} as const;

/** The classes of error that can end a command. Each command maps them to exit statuses. */
export type ErrorClass = "source" | "destination" | "usage" | "host" | "project" | "keys" | "remote" | "bug";

/** Exit statuses for commands added after 0.6.12: those of sysexits(3), plus 2 when a comparison finds differences. */
export const SYSEXIT = {
  ok: 0,
  different: 2,
  usage: 64,
  /** A server sent data that failed verification, or the version has no trusted signature. */
  data: 65,
  /** The image, file or local directory does not exist. */
  noInput: 66,
  unreachable: 69,
  bug: 70,
  local: 74,
  again: 75,
  refused: 77,
  config: 78,
} as const;

export type ExitStatusMap = Readonly<Record<ErrorClass, number>>;

export const SYSEXIT_BY_ERROR: ExitStatusMap = {
  source: SYSEXIT.noInput,
  destination: SYSEXIT.usage,
  usage: SYSEXIT.usage,
  host: SYSEXIT.usage,
  project: SYSEXIT.config,
  keys: SYSEXIT.config,
  remote: SYSEXIT.unreachable,
  bug: SYSEXIT.bug,
};

export const EXIT_BY_ERROR: ExitStatusMap = {
  source: EXIT.destination,
  destination: EXIT.destination,
  usage: EXIT.usage,
  host: EXIT.usage,
  project: EXIT.usage,
  keys: EXIT.usage,
  remote: EXIT.upload,
  bug: EXIT.bug,
};

/** The exit status for each reason code, in the commands that follow sysexits(3). */
export const SYSEXIT_BY_REASON = {
  ...SYSEXIT_BY_ERROR,
  unreachable: SYSEXIT.unreachable,
  may_not_read: SYSEXIT.refused,
  nothing_there: SYSEXIT.noInput,
  no_such_file: SYSEXIT.noInput,
  is_a_directory: SYSEXIT.noInput,
  not_a_directory: SYSEXIT.noInput,
  is_a_link: SYSEXIT.noInput,
  index_invalid: SYSEXIT.data,
  not_signed: SYSEXIT.data,
  unsupported: SYSEXIT.data,
  not_as_listed: SYSEXIT.again,
  gone: SYSEXIT.again,
  incomplete: SYSEXIT.again,
  deadline: SYSEXIT.again,
  stopped: SYSEXIT.again, // The signal's own exit status normally takes precedence.
  local_disk: SYSEXIT.local,
  unsupported_name: SYSEXIT.local,
  no_history: SYSEXIT.noInput,
  servers_silent: SYSEXIT.again,
  no_such_version: SYSEXIT.noInput,
  ambiguous: SYSEXIT.usage,
  other_cluster: SYSEXIT.unreachable,
  not_mounted: SYSEXIT.noInput,
  source_changed: SYSEXIT.local,
  sensitive_file: SYSEXIT.data,
  ignore_pattern: SYSEXIT.data,
  broken_source: SYSEXIT.data,
  unknown_server: SYSEXIT.usage,
  ambiguous_server: SYSEXIT.usage,
  invalid_list: SYSEXIT.usage,
  not_served: SYSEXIT.noInput,
  server_error: SYSEXIT.unreachable,
  older_server: SYSEXIT.unreachable,
  no_majority: SYSEXIT.again,
  no_new_majority: SYSEXIT.again,
  server_not_ready: SYSEXIT.again,
  outdated: SYSEXIT.again,
  not_master_key: SYSEXIT.refused,
  already_initialised: SYSEXIT.refused,
  not_initialised: SYSEXIT.refused,
  pinned: SYSEXIT.refused,
  below_voter_count: SYSEXIT.refused,
  duplicate_machine_id: SYSEXIT.refused,
  ssh_failed: SYSEXIT.unreachable,
  not_root: SYSEXIT.refused,
  setup_running: SYSEXIT.again,
  unsuitable_host: SYSEXIT.config,
  two_clusters: SYSEXIT.config,
  member_down: SYSEXIT.unreachable,
  no_program: SYSEXIT.config,
  wrong_address: SYSEXIT.unreachable,
  port_closed: SYSEXIT.unreachable,
  step_failed: SYSEXIT.local,
  unhealthy_server: SYSEXIT.again,
  invalid_configuration: SYSEXIT.config,
  stale_checkout: SYSEXIT.config,
  edited_on_server: SYSEXIT.config,
  keys_differ: SYSEXIT.config,
  unconfirmed_edit: SYSEXIT.usage,
} satisfies Partial<Record<ClientErrorCode, number>>;
export type SysexitReason = keyof typeof SYSEXIT_BY_REASON;

/**
 * Maps each exit status to its description in `--help`. The description for the SIGHUP status is used for all signals.
 */
export type StatusDescriptions = Readonly<Record<number, string>>;

const SIGNAL_STATUSES = [EXIT.hungUp, EXIT.interrupted, EXIT.terminated];
const BUG_DESCRIPTION = "internal error: please report it";
const COMMON_STATUSES: StatusDescriptions = {
  [SYSEXIT.local]: "the command succeeded, but stdout could not be written",
  [EXIT.hungUp]: "interrupted by SIGHUP, SIGINT or SIGTERM",
};
/** Default exit status descriptions for commands that contact servers. */
export const DEFAULT_STATUSES: StatusDescriptions = {
  ...COMMON_STATUSES,
  [SYSEXIT.local]: "stdout could not be written, or a local system call failed",
  [SYSEXIT.usage]: "an option, host or path is invalid",
  [SYSEXIT.unreachable]: "no server responded",
  [SYSEXIT.bug]: BUG_DESCRIPTION,
  [SYSEXIT.refused]: "the cluster is closed and none of your keys has read access",
  [SYSEXIT.config]: "a key, key file or project file is invalid",
};
/** Default exit status descriptions for commands that use the exit statuses of 0.6.12. */
export const LEGACY_STATUSES: StatusDescriptions = {
  ...COMMON_STATUSES,
  [EXIT.usage]: "an option, host, key or project file is invalid; nothing was uploaded",
  [EXIT.bug]: BUG_DESCRIPTION,
};

/** Returns the rows of the "Exit status" section of `--help`, in numeric order. */
export function statusRows(
  statuses: StatusDescriptions,
): readonly (readonly [status: string, means: string])[] {
  return Object.entries(statuses).map(([status, description]) => [
    Number(status) === EXIT.hungUp ? SIGNAL_STATUSES.join(", ") : status,
    description,
  ]);
}

/** Returns the exit status of a deployment or rollback that failed before it sent anything. */
export function planExitStatusOf(code: ClientErrorCode): number {
  return code === "usage" || code === "keys" ? EXIT.usage : EXIT.upload;
}
