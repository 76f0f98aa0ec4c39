/**
 * The `/diagnostics/` status page, which `ciruela doctor` reads from every server to compare their configuration. Servers
 * print the page and clients parse it. `docs/reference/server.md` documents its fields.
 */
import { VOTERS_MAX } from "../../core/model/votes.ts";
import { asArray, asObject } from "./json-values.ts";
import { isJsonObject, type JsonPage, stringFieldOf } from "./status-page-parser.ts";

export const DIAGNOSTICS_ROUTE = "/diagnostics/";
/** The value of an optional setting that the configuration omits. */
export const NOT_SET = "not set";

export type DirectoryDiagnostics = {
  /** The settings that all servers should share, as text, by their names in the configuration files. */
  readonly settings: Readonly<Record<string, string>>;
  /** The public keys that may deploy to this directory now, in hexadecimal. */
  readonly deploy_keys: readonly string[];
  /** The retired and expired keys, whose earlier signatures are still valid. Absent if there are none. */
  readonly retired_keys?: readonly string[];
  /** Null until the server has measured the disk. */
  readonly free_bytes: number | null;
  /** True if this disk or that of the database is below its reserve, so that the server rejects deployments. */
  readonly is_full: boolean;
  /** The path on the server's disk. */
  readonly directory: string;
  /** The disk code of the error that prevents the server from writing there, or null. */
  readonly write_error: string | null;
  /** The virtual paths, at or below this directory, that were deleted or have lost their volume. */
  readonly unavailable: readonly string[];
  /** Why the directory's hooks cannot be started. The daemon adds this field, because it requires file-system calls. */
  readonly hook_errors?: readonly string[];
  /** Null if no voter list is in use. Absent if the server does not have the `membership` feature. */
  readonly voters?: VoterDiagnostics | null;
};

/** The newest voter list that a server knows. */
export type VoterDiagnostics = {
  readonly cluster_id: string | null;
  readonly epoch: number;
  readonly mode: string;
  /** True if this server has a seat in the list, and has copied the records of the previous one. */
  readonly is_voting: boolean;
  readonly members: readonly {
    readonly machine_id: string | null;
    readonly name: string;
    readonly addr: string | null;
  }[];
};

/** Another server in the peer list. */
export type ListedPeerDiagnostics = {
  readonly addr: string;
  readonly name: string;
  readonly machine_id: string | null;
  /** Time since the peer's last datagram. Null if none has arrived. */
  readonly silent_ms: number | null;
};

export type Diagnostics = {
  readonly hostname: string;
  readonly machine_id: string;
  /** The release. The daemon adds this field, because the kernel does not know it. */
  readonly version?: string;
  readonly mode: string;
  /** The fingerprint of the cluster key that the server uses, or null in open mode. */
  readonly fingerprint: string | null;
  /** The server's clock at its last gossip round, in milliseconds since the Unix epoch. */
  readonly now: number;
  readonly peers: readonly ListedPeerDiagnostics[];
  readonly directories: Readonly<Record<string, DirectoryDiagnostics>>;
};

const ROWS_MAX = 10_000; // The largest peer list.

/** Parses the page, or returns null if it is not a diagnostics page. */
export function parseDiagnostics(page: JsonPage | null): Diagnostics | null {
  if (page === null) return null;
  const [hostname, machine, mode, version] = ["hostname", "machine_id", "mode", "version"].map((name) =>
    stringFieldOf(page, name),
  );
  if (typeof hostname !== "string" || typeof machine !== "string" || typeof mode !== "string") return null;
  const now = numberOf(page["now"]);
  if (now === null) return null;
  const directories = Object.entries(asObject(page["directories"])).slice(0, ROWS_MAX);
  return {
    hostname,
    machine_id: machine,
    mode,
    ...(typeof version === "string" ? { version } : {}),
    fingerprint: stringFieldOf(page, "fingerprint"),
    now,
    peers: asArray(page["peers"]).slice(0, ROWS_MAX).filter(isJsonObject).flatMap(parsePeer),
    directories: Object.fromEntries(directories.map(([key, each]) => [key, parseDirectory(asObject(each))])),
  };
}

function parsePeer(row: JsonPage): readonly ListedPeerDiagnostics[] {
  const addr = stringFieldOf(row, "addr");
  if (addr === null) return [];
  const [name, machine] = [stringFieldOf(row, "name") ?? addr, stringFieldOf(row, "machine_id")];
  return [{ addr, name, machine_id: machine, silent_ms: numberOf(row["silent_ms"]) }];
}

function parseDirectory(row: JsonPage): DirectoryDiagnostics {
  const settings = Object.entries(asObject(row["settings"])).flatMap(([name, value]) =>
    typeof value === "string" ? [[name, value] as const] : [],
  );
  return {
    settings: Object.fromEntries(settings.slice(0, ROWS_MAX)),
    deploy_keys: keysOf(row["deploy_keys"]),
    ...("retired_keys" in row ? { retired_keys: keysOf(row["retired_keys"]) } : {}),
    free_bytes: numberOf(row["free_bytes"]),
    is_full: row["is_full"] === true,
    directory: stringFieldOf(row, "directory") ?? "",
    write_error: stringFieldOf(row, "write_error"),
    unavailable: stringsOf(row["unavailable"]),
    hook_errors: stringsOf(row["hook_errors"]),
    ...("voters" in row ? { voters: parseVoters(asObject(row["voters"])) } : {}),
  };
}

function parseVoters(row: JsonPage): VoterDiagnostics | null {
  const epoch = numberOf(row["epoch"]);
  if (epoch === null) return null;
  return {
    cluster_id: stringFieldOf(row, "cluster_id"),
    epoch,
    mode: stringFieldOf(row, "mode") ?? "",
    is_voting: row["is_voting"] === true,
    members: asArray(row["members"])
      .slice(0, VOTERS_MAX)
      .map((member) => ({
        machine_id: stringFieldOf(member, "machine_id"),
        name: stringFieldOf(member, "name") ?? "",
        addr: stringFieldOf(member, "addr"),
      })),
  };
}

function stringsOf(value: unknown): readonly string[] {
  return asArray(value).flatMap((each, at) => (at < ROWS_MAX && typeof each === "string" ? each : []));
}

function keysOf(value: unknown): readonly string[] {
  return asArray(value).filter((key): key is string => typeof key === "string" && /^[0-9a-f]{64}$/.test(key));
}

function numberOf(value: unknown): number | null {
  return typeof value === "number" && value >= 0 ? value : null;
}
