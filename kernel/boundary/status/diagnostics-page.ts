/**
 * The `/diagnostics/` status page, which `ciruela doctor` reads from every server to compare their configuration. Servers
 * print the page and clients parse it. `docs/reference/endpoints.md` documents its fields.
 */
import { VOTERS_MAX } from "../../core/model/votes.ts";
import {
  type Decoded,
  type Decoder,
  entriesOf,
  isTrue,
  listOf,
  number,
  object,
  optional,
  orNull,
  text,
  textOrEmpty,
  textOrNull,
  where,
  arrayOf,
} from "./json-values.ts";
import { withDefaultName } from "./status-page-parser.ts";

export const DIAGNOSTICS_ROUTE = "/diagnostics/";
/** The value of an optional setting that the configuration omits. */
export const NOT_SET = "not set";

const ROWS_MAX = 10_000; // The largest peer list.

const amount = where(number, (value) => value >= 0);
const keys = listOf(where(text, (key) => /^[0-9a-f]{64}$/.test(key)));

/** The newest voter list that a server knows. */
const voters = object({
  cluster_id: textOrNull,
  epoch: amount,
  mode: textOrEmpty,
  /** True if this server has a seat in the list, and has copied the records of the previous one. */
  is_voting: isTrue,
  /** True if this server consents to the end of the list, should the cluster shrink to two servers. */
  supports_dissolution: optional(isTrue),
  members: listOf(object({ machine_id: textOrNull, name: textOrEmpty, addr: textOrNull }), VOTERS_MAX),
});
export type VoterDiagnostics = Decoded<typeof voters>;

const directory = object({
  /** The settings that all servers should share, as text, by their names in the configuration files. */
  settings: recordOf(entriesOf(text)),
  /** The public keys that may deploy to this directory now, in hexadecimal. */
  deploy_keys: keys,
  /** The retired and expired keys, whose earlier signatures are still valid. Absent if there are none. */
  retired_keys: optional(keys),
  /** The names that so many deploy keys share that they meet `required-signatures` alone. Absent if there are none. */
  self_approving_names: optional(listOf(text, ROWS_MAX)),
  /** Null until the server has measured the disk. */
  free_bytes: orNull(amount),
  /** True if this disk or that of the database is below its reserve, so that the server rejects deployments. */
  is_full: isTrue,
  /** The path on the server's disk. */
  directory: textOrEmpty,
  /** The disk code of the error that prevents the server from writing there, or null. */
  write_error: textOrNull,
  /** The virtual paths, at or below this directory, that were deleted or have lost their volume. */
  unavailable: listOf(text, ROWS_MAX),
  /** Why the directory's hooks cannot be started. The daemon adds this field, because it requires file-system calls. */
  hook_errors: optional(listOf(text, ROWS_MAX)),
  /** The same errors, each with the option in `server.yaml` that it concerns. Absent before 1.0.0-alpha.4. */
  hook_faults: optional(arrayOf(object({ option: text, what: text }), ROWS_MAX)),
  /** Present if `hook-directory: none` makes a hook run among the deployed files. */
  hooks_in_version: optional(isTrue),
  /** Null if no voter list is in use. Absent if the server does not have the `membership` feature. */
  voters: optional(orNull(voters)),
  /** Present if `voters` is null because the list has dissolved. */
  voters_dissolved: optional(isTrue),
});
export type DirectoryDiagnostics = Decoded<typeof directory>;

/** Another server in the peer list. */
const peer = withDefaultName(
  object({
    addr: text,
    name: textOrNull,
    machine_id: textOrNull,
    /** Time since the peer's last datagram. Null if none has arrived. */
    silent_ms: orNull(amount),
  }),
);
export type ListedPeerDiagnostics = Decoded<typeof peer>;

const page = object({
  hostname: text,
  machine_id: text,
  mode: text,
  /** The release. The daemon adds this field, because the kernel does not know it. */
  version: optional(text),
  /** The implementation of the hash function: `libsodium` or `webassembly`. The daemon adds this field too. */
  hasher: optional(text),
  /** The fingerprint of the cluster key that the server uses, or null in open mode. */
  fingerprint: textOrNull,
  /** The server's clock at its last gossip round, in milliseconds since the Unix epoch. */
  now: amount,
  /** The number of the configuration that `ciruela setup` has applied, if any. */
  generation: optional(amount),
  peers: listOf(peer, ROWS_MAX),
  directories: recordOf(entriesOf(directory, ROWS_MAX)),
});
export type Diagnostics = Decoded<typeof page>;

/** Parses the page, or returns null if it is not a diagnostics page. */
export const parseDiagnostics = orNull(page);

function recordOf<T>(
  decode: Decoder<readonly (readonly [string, T])[]>,
): Decoder<Readonly<Record<string, T>>> {
  return (value) => Object.fromEntries(decode(value).slice(0, ROWS_MAX));
}
