/** Parses the state of a host from the output of the step `inspect` in `remote.sh`. */
import { parseClusterKeys } from "../../crypto/auth/cluster-key.ts";
import { parsePeers } from "../../daemon/config/peers-file.ts";

export const CONFIG_DIRECTORY = "/etc/ciruela";
export const KEY_FILE = `${CONFIG_DIRECTORY}/cluster.key`;
export const PEERS_FILE = `${CONFIG_DIRECTORY}/peers.txt`;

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
  /** Empty without a valid cluster key. */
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
    isMasked: one("enabled").startsWith("masked"),
    isPortOpen: one("port") === "open",
    isLoopbackBlocked: one("port") === "blocked",
    hasData: one("data") !== "",
    addresses: one("addresses").split(" "),
    firewall: one("firewall"),
    configuration,
    fingerprints: parseClusterKeys(KEY_FILE, contentOf(KEY_FILE)).keys.map(({ id }) => id),
    peers: peersIn(contentOf(PEERS_FILE)),
  };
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
