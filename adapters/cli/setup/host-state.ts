/** Parses the state of a host from the output of the step `inspect` in `remote.sh`. */
import { isUtf8 } from "node:buffer";
import {
  type ConfigEntry,
  type HostState,
  INSTALLATIONS,
  KEY_FILE,
  type KeyLine,
  managedFilesIn,
  OPERATIONS,
  PEERS_FILE,
  RECORD_FILE,
} from "../../../kernel/client/setup/hosts/host.ts";
import { linesOf } from "../../../kernel/core/base/text.ts";
import { type ClusterKey, parseClusterKeys } from "../../crypto/auth/cluster-key.ts";
import { parsePeers } from "../../daemon/config/peers-file.ts";
import { parseServerRecord } from "./directory/parse-records.ts";

/** Parses lines of the form `KEY VALUE`. */
export function parseFields(output: string): (key: string) => readonly string[] {
  const lines = output.split("\n");
  return (key) => lines.flatMap((line) => (line.startsWith(`${key} `) ? [line.slice(key.length + 1)] : []));
}

export function parseHostState(output: string): HostState {
  const all = parseFields(output);
  const one = (key: string): string => all(key)[0]?.trim() ?? "";
  const configuration = new Map(all("entry").map(parseConfigEntry));
  const textOf = (path: string): string => configuration.get(path)?.text ?? "";
  const keys = parseKeyLines(textOf(KEY_FILE));
  const installation = INSTALLATIONS.find((each) => each === one("installation")) ?? null;
  // A backup on a new machine has a cluster key, but no program. An upgrade completes it.
  const isRestored = installation === null && keys.length > 0;
  return {
    system: one("system"),
    cpu: one("cpu"),
    libc: one("libc"),
    hasSystemd: one("systemd") !== "",
    hasDpkg: one("dpkg") !== "",
    missingTools: all("missing"),
    freeBytes: Number(one("free")) * 1024,
    installation,
    version: releaseOf(one("version")),
    isHalfInstalled: one("broken") !== "",
    pending: OPERATIONS.find((each) => each === one("pending")) ?? (isRestored ? "upgrade" : null),
    lockOwner: one("owner"),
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
    record: parseServerRecord(textOf(RECORD_FILE)),
    keys,
    fingerprints: keys.map(({ id }) => id),
    peers: peersIn(textOf(PEERS_FILE)),
  };
}

export function parseKeyLines(text: string): readonly (ClusterKey & KeyLine)[] {
  const keysIn = (part: string): readonly ClusterKey[] => parseClusterKeys(KEY_FILE, Buffer.from(part)).keys;
  return keysIn(text).map((key) => {
    const line =
      linesOf(text)
        .find((each) => keysIn(each)[0]?.id === key.id)
        ?.trim() ?? "";
    return { ...key, line, replaces: line.split(" replaces ")[1]?.match(/SHA256:\S{43}/g) ?? [] };
  });
}

export function peersIn(list: string): readonly string[] {
  return parsePeers(PEERS_FILE, list).peers.map(({ text }) => withoutDefaultPort(text));
}

export function withoutDefaultPort(host: string): string {
  return host.toLowerCase().replace(/:24783$/, "");
}

/** Returns the release in the output of `--version`, or in the version of a Debian package. */
export function releaseOf(text: string): string {
  return /\d+\.\d+\.\d+(?:[-~][\w.]+)?/.exec(text)?.[0].replace("~", "-") ?? "";
}

function parseConfigEntry(line: string): readonly [string, ConfigEntry] {
  const [type, mode = "", user, group, path = "", content = ""] = line.split(" ");
  // No other user is known to exist on a new host.
  const owner = [user, group].map((name) => (name === "ciruela" ? name : "root")).join(":");
  const bytes = Buffer.from(content, "base64");
  const binary = isUtf8(bytes) && !bytes.includes(0) ? {} : { base64: content };
  const entry = { mode, owner, text: type === "d" ? null : bytes.toString(), ...binary };
  return [Buffer.from(path, "base64").toString(), entry];
}
