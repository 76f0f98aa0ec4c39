/**
 * The fields that a problem can have. A name has the same type and meaning in every problem, and `problem-codes.ts`
 * lists the fields of each code. The names appear in `/status/` and in JSON output, so they are frozen.
 */
import {
  arrayOf,
  boolean,
  type Decoded,
  type Decoder,
  INVALID,
  isJsonObject,
  number,
  text,
} from "./json-values.ts";

const texts = arrayOf(text);
const nullableText: Decoder<string | null | typeof INVALID> = (value) =>
  value === null ? null : text(value);

const FIELDS = {
  /** A virtual path. */
  path: text,
  /** The key of a base directory. */
  directory: text,
  /** A path on the server's disk, or "the database". */
  place: text,
  /** The first few such paths. */
  places: texts,
  /** A file within a version, or null for the version's index. */
  file: nullableText,
  image: text,
  peer_image: text,
  /** The image ID of a change to files. */
  change: text,
  /** True for an intermediate image of a deployment with `retain`, whose ID no command prints. */
  interim: boolean,
  /** True if the version is one that the server has retained for a rollback. */
  retained: boolean,
  /** True if the download has been aborted, and false if it is waiting to resume. */
  aborted: boolean,
  /** A disk code, as in `storage/io/error-messages.ts`. */
  error: text,
  /** A reason code. */
  reason: text,
  /** Text for people, such as an operating system's message or a hook's output. Never parse it. */
  detail: text,
  /** The messages of further faults with the same subject. Any problem may have this field. */
  also: text,
  /** The name of a systemd service. */
  service: text,
  /** A command that fixes or explains the problem. */
  command: nullableText,
  address: text,
  /** A server or client, as the message names it. */
  server: text,
  /** The first few such names. */
  servers: texts,
  /** Sets of servers. */
  groups: arrayOf(texts),
  /** Names from a configuration file. */
  names: texts,
  port: number,
  /** A security mode, or the way in which the voters are chosen. */
  mode: text,
  peer_mode: text,
  /** `bytes` or `inodes`, the unit of `needed`, `free` and `limit`. */
  unit: text,
  /** The limit that was reached: `address`, `total`, `watchers`, `open_files` or `paths`. */
  scope: text,
  /** `tcp` or `websocket`. */
  protocol: text,
  /** The number of affected items, of which a list may name only the first. */
  count: number,
  total: number,
  limit: number,
  needed: number,
  free: number,
  levels: number,
  peer_levels: number,
  /** The number of a configuration that `ciruela setup` has applied, or 0 for none. */
  generation: number,
  peer_generation: number,
  seconds: number,
  pause_s: number,
  /** Times in RFC 3339. */
  time: text,
  peer_time: text,
  expiry: text,
  /** Null if it has not happened since the server started. */
  last_seen: nullableText,
  /** True if the operator can end the problem by reloading this server. */
  reloadable: boolean,
} as const;

export type ProblemFields = { readonly [Name in keyof typeof FIELDS]: Decoded<(typeof FIELDS)[Name]> };
export type ProblemField = keyof ProblemFields;

/** Parses the fields of a remote server's problem. Drops those that are unknown or have the wrong type. */
export function parseProblemFields(value: unknown): Partial<ProblemFields> {
  const entries = Object.entries(isJsonObject(value) ? value : {}).flatMap(([name, each]) => {
    const decoded = Object.hasOwn(FIELDS, name) ? FIELDS[name as ProblemField](each) : INVALID;
    return decoded === INVALID ? [] : [[name, decoded] as const];
  });
  return Object.fromEntries(entries);
}
