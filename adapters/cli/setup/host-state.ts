/** Parses the state of a host from the output of the step `inspect` in `remote.sh`. */
import { isUtf8 } from "node:buffer";
import { linesOf } from "../../../kernel/core/base/text.ts";
import { type ClusterKey, parseClusterKeys } from "../../crypto/auth/cluster-key.ts";
import { parsePeers } from "../../daemon/config/peers-file.ts";
import { parseServerRecord, type ServerRecord } from "./directory/applied-state.ts";
import {
  type Files,
  hashOf,
  isHook,
  isManagedName,
  normaliseText,
  PRIVATE_ENTRY,
} from "./directory/managed-files.ts";

export const CONFIG_DIRECTORY = "/etc/ciruela";
export const KEY_FILE = `${CONFIG_DIRECTORY}/cluster.key`;
export const PEERS_FILE = `${CONFIG_DIRECTORY}/peers.txt`;
export const RECORD_FILE = `${CONFIG_DIRECTORY}/.applied.json`;

/** A line of `cluster.key`. `replaces` has the fingerprints of the earlier keys that its comment names. */
export type KeyLine = ClusterKey & { readonly line: string; readonly replaces: readonly string[] };

/** A file of the configuration, or a directory if `content` is null. `owner` is `USER:GROUP`. */
export type ConfigEntry = { readonly mode: string; readonly owner: string; readonly content: Buffer | null };
/** The entries by absolute path, each directory before its files. It includes the cluster key. */
export type Configuration = ReadonlyMap<string, ConfigEntry>;

const INSTALLATIONS = ["setup", "package", "other"] as const;
const OPERATIONS = ["join", "upgrade"] as const;

export type HostState = {
  /** As `uname` prints them. */
  readonly system: string;
  readonly cpu: string;
  readonly libc: string;
  readonly hasSystemd: boolean;
  readonly hasDpkg: boolean;
  readonly missingTools: readonly string[];
  readonly freeBytes: number;
  readonly installation: (typeof INSTALLATIONS)[number] | null;
  /** Empty if no program is installed, or it does not run. */
  readonly version: string;
  /** True if the installation was interrupted, or is damaged. */
  readonly isHalfInstalled: boolean;
  /** The operation that an earlier setup did not finish. */
  readonly pending: (typeof OPERATIONS)[number] | null;
  readonly isRunning: boolean;
  /** True if the service has ended with an error, rather than being stopped. */
  readonly hasFailed: boolean;
  readonly isMasked: boolean;
  readonly isPortOpen: boolean;
  /** True if the firewall drops the health checks, which use the loopback interface. */
  readonly isLoopbackBlocked: boolean;
  /** True if the database has an image, or remembers a cluster key. */
  readonly hasData: boolean;
  readonly addresses: readonly string[];
  /** The kind of the active firewall, and for nftables the family, table and name of each input chain. */
  readonly firewall: string;
  readonly configuration: Configuration;
  /** The part of the configuration that a cluster directory manages. */
  readonly files: Files;
  readonly record: ServerRecord;
  /** Empty without a valid cluster key. The server uses the first. */
  readonly keys: readonly KeyLine[];
  readonly fingerprints: readonly string[];
  /** The entries of `peers.txt`, in lower case. */
  readonly peers: readonly string[];
};

/** Parses lines of the form `KEY VALUE`. */
export function parseFields(output: string): (key: string) => readonly string[] {
  const lines = output.split("\n");
  return (key) => lines.flatMap((line) => (line.startsWith(`${key} `) ? [line.slice(key.length + 1)] : []));
}

export function parseHostState(output: string): HostState {
  const all = parseFields(output);
  const one = (key: string): string => all(key)[0]?.trim() ?? "";
  const configuration = new Map(all("entry").map(parseEntry));
  const contentOf = (path: string): Buffer => configuration.get(path)?.content ?? Buffer.alloc(0);
  const keys = parseKeyLines(contentOf(KEY_FILE).toString());
  return {
    system: one("system"),
    cpu: one("cpu"),
    libc: one("libc"),
    hasSystemd: one("systemd") !== "",
    hasDpkg: one("dpkg") !== "",
    missingTools: all("missing"),
    freeBytes: Number(one("free")) * 1024,
    installation: INSTALLATIONS.find((each) => each === one("installation")) ?? null,
    version: releaseOf(one("version")),
    isHalfInstalled: one("broken") !== "",
    pending: OPERATIONS.find((each) => each === one("pending")) ?? null,
    isRunning: ["active", "reloading"].includes(one("service")),
    hasFailed: one("service") === "failed",
    isMasked: one("enabled").startsWith("masked"),
    isPortOpen: one("port") === "open",
    isLoopbackBlocked: one("port") === "blocked",
    hasData: one("data") !== "",
    addresses: one("addresses").split(" "),
    firewall: one("firewall"),
    configuration,
    files: managedFilesIn(configuration),
    record: parseServerRecord(contentOf(RECORD_FILE).toString()),
    keys,
    fingerprints: keys.map(({ id }) => id),
    peers: peersIn(contentOf(PEERS_FILE)),
  };
}

export function parseKeyLines(text: string): readonly KeyLine[] {
  const keysIn = (part: string): readonly ClusterKey[] => parseClusterKeys(KEY_FILE, Buffer.from(part)).keys;
  return keysIn(text).map((key) => {
    const line =
      linesOf(text)
        .find((each) => keysIn(each)[0]?.id === key.id)
        ?.trim() ?? "";
    return { ...key, line, replaces: line.split(" replaces ")[1]?.match(/SHA256:\S{43}/g) ?? [] };
  });
}

/** Returns the fingerprints of a host's keys, and of the keys that they have replaced. */
export function lineageOf({ fingerprints, keys }: HostState): readonly string[] {
  return [...fingerprints, ...keys.flatMap(({ replaces }) => replaces)];
}

/** A binary hook stays the operator's own, because setup could not show it. */
export function managedFilesIn(configuration: Configuration): Files {
  const files = new Map<string, string>();
  for (const [path, { content }] of configuration) {
    const name = path.replace(`${CONFIG_DIRECTORY}/`, "");
    if (
      content !== null &&
      isManagedName(name) &&
      (!isHook(name) || (isUtf8(content) && !content.includes(0)))
    )
      files.set(name, normaliseText(content.toString()));
  }
  return files;
}

/** Returns the files that were created, changed or deleted since setup last wrote them. */
export function editedFilesOf({ files, record: { hashes } }: HostState): readonly string[] {
  const recorded = Object.keys(hashes).filter((name) => isManagedName(name) || name === PRIVATE_ENTRY);
  return [...new Set([...files.keys(), ...recorded])]
    .filter((name) => hashOf(files.get(name)) !== (hashes[name] ?? ""))
    .toSorted();
}

export function peersIn(content: Buffer): readonly string[] {
  return parsePeers(PEERS_FILE, content.toString()).peers.map(({ text }) => withoutDefaultPort(text));
}

export function withoutDefaultPort(host: string): string {
  return host.toLowerCase().replace(/:24783$/, "");
}

/** Returns the release in the output of `--version`, or in the version of a Debian package. */
export function releaseOf(text: string): string {
  return /\d+\.\d+\.\d+(?:[-~][\w.]+)?/.exec(text)?.[0].replace("~", "-") ?? "";
}

function parseEntry(line: string): readonly [string, ConfigEntry] {
  const [type, mode = "", user, group, path = "", content = ""] = line.split(" ");
  // No other user is known to exist on a new host.
  const owner = [user, group].map((name) => (name === "ciruela" ? name : "root")).join(":");
  const entry = { mode, owner, content: type === "d" ? null : Buffer.from(content, "base64") };
  return [Buffer.from(path, "base64").toString(), entry];
}
