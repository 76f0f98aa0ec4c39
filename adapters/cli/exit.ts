/** Exit statuses of the client: a script may rely on them. */
import type { ReadingCode } from "../../kernel/client/reader.ts";

/** Those of 0.6.12. */
export const EXIT = {
  ok: 0,
  /** The source cannot be read, or the destination can be none. */
  destination: 1,
  /** Keys, names of hosts, options. */
  usage: 2,
  /** Something was refused, given up, or not finished in time; also when other uploads succeeded. */
  upload: 3,
  /** A bug of ours. */
  bug: 101,
  hungUp: 129,
  interrupted: 130,
  terminated: 143,
} as const;

/** Why nothing was begun, or why it ended in the middle. */
export type Trouble = "source" | "destination" | "usage" | "host" | "keys" | "remote" | "bug";

/** Of the commands that 0.6.12 has not: sysexits(3), and 2 for what differs. */
export const SYSEXIT = {
  ok: 0,
  different: 2,
  usage: 64,
  /** What was sent is not what it says to be, or not signed. */
  data: 65,
  /** There is no such image, file or local directory. */
  noInput: 66,
  unreachable: 69,
  bug: 70,
  local: 74,
  again: 75,
  refused: 77,
  config: 78,
} as const;

export type Exits = Readonly<Record<Trouble, number>>;

export const SYSEXIT_OF: Exits = {
  source: SYSEXIT.noInput,
  destination: SYSEXIT.usage,
  usage: SYSEXIT.usage,
  host: SYSEXIT.usage,
  keys: SYSEXIT.config,
  remote: SYSEXIT.unreachable,
  bug: SYSEXIT.bug,
};

export const EXIT_OF: Exits = {
  source: EXIT.destination,
  destination: EXIT.destination,
  usage: EXIT.usage,
  host: EXIT.usage,
  keys: EXIT.usage,
  remote: EXIT.upload,
  bug: EXIT.bug,
};

export const EXIT_OF_READING: Readonly<Record<ReadingCode, number>> = {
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
  stopped: SYSEXIT.again, // a signal has a status of its own
  local_disk: SYSEXIT.local,
};

/** The meaning of each exit status. The status of SIGHUP stands for all signals. */
export type Statuses = Readonly<Record<number, string>>;

const SIGNALS = [EXIT.hungUp, EXIT.interrupted, EXIT.terminated];
const BUG = "internal error: please report it";
const OF_ALL: Statuses = {
  [SYSEXIT.local]: "the command succeeded, but stdout could not be written",
  [EXIT.hungUp]: "interrupted by SIGHUP, SIGINT or SIGTERM",
};
/** Usual statuses of commands that speak to servers. */
export const STATUSES: Statuses = {
  ...OF_ALL,
  [SYSEXIT.local]: "stdout could not be written, or a local system call failed",
  [SYSEXIT.usage]: "an option, host or path is invalid",
  [SYSEXIT.unreachable]: "no server responded",
  [SYSEXIT.bug]: BUG,
  [SYSEXIT.refused]: "the cluster is closed and none of your keys has read access",
  [SYSEXIT.config]: "a key or key file is invalid",
};
/** The same of commands with the statuses of 0.6.12. */
export const OLD_STATUSES: Statuses = {
  ...OF_ALL,
  [EXIT.usage]: "an option, host or key is invalid; nothing was uploaded",
  [EXIT.bug]: BUG,
};

/** In the order of the numbers. */
export function statusRows(statuses: Statuses): readonly (readonly [status: string, means: string])[] {
  return Object.entries(statuses).map(([status, means]) => [
    Number(status) === EXIT.hungUp ? SIGNALS.join(", ") : status,
    means,
  ]);
}
