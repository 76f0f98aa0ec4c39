/** The state of a host, as `ciruela setup` has inspected it. */
import type { KeyId } from "../../../boundary/security-mode.ts";
import type { ServerRecord } from "../files/applied-state.ts";
import { PEERS_NAME } from "../files/grants.ts";
import {
  byCodeUnit,
  type Files,
  hashOf,
  isHook,
  isManagedName,
  normaliseText,
  PRIVATE_ENTRY,
  withFile,
} from "../files/managed-files.ts";

export const CONFIG_DIRECTORY = "/etc/ciruela";
export const KEY_FILE = `${CONFIG_DIRECTORY}/cluster.key`;
export const PEERS_FILE = `${CONFIG_DIRECTORY}/peers.txt`;
export const RECORD_FILE = `${CONFIG_DIRECTORY}/.applied.json`;
/** The part of the record that the server itself reads. */
export const GENERATION_FILE = `${CONFIG_DIRECTORY}/.applied`;
export const POLKIT_RULE_FILE = "/etc/polkit-1/rules.d/50-ciruela.rules";
export const DROP_IN_FILE = "/etc/systemd/system/ciruela-server.service.d/50-directories.conf";
export const GENERATED_FILES = [POLKIT_RULE_FILE, DROP_IN_FILE];

/** A line of `cluster.key`. `replaces` has the fingerprints of the earlier keys that its comment names. */
export type KeyLine = { readonly id: KeyId; readonly line: string; readonly replaces: readonly string[] };

export type ConfigEntry = {
  readonly mode: string;
  /** `USER:GROUP`. */
  readonly owner: string;
  /** Null for a directory. */
  readonly text: string | null;
  /** The exact content of a file that is not UTF-8 text. */
  readonly base64?: string;
};
/** The entries by absolute path, each directory before its files. It includes the cluster key. */
export type Configuration = ReadonlyMap<string, ConfigEntry>;

export const INSTALLATIONS = ["setup", "package", "other"] as const;
export const OPERATIONS = ["join", "upgrade"] as const;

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
  /** Another setup that holds the lock, as `USER@WORKSTATION since TIME`. Empty if there is none, or its client is older. */
  readonly lockOwner: string;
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

/** A machine that the client has logged in to. */
export type Host = {
  /** The SSH destination, by which messages name the machine. */
  readonly label: string;
  readonly machineId: string;
  /** True if the command line names it. */
  readonly isNamed: boolean;
  /** The names that lead to the machine, in lower case. The preferred one comes first. */
  readonly names: readonly string[];
  /** False if another setup holds the host's lock. A dry run takes no locks, and assumes that it has them. */
  readonly isLocked: boolean;
  /** The hash of the installed program, if `--install` gives one to compare it with. */
  readonly build: string | null;
  readonly state: HostState;
};

/** A host with its entry for `peers.txt`. */
export type Server = Host & { readonly address: string };

/** Returns the fingerprints of a host's keys, and of the keys that they have replaced. */
export function keyHistoryOf({ fingerprints, keys }: HostState): readonly string[] {
  return [...fingerprints, ...keys.flatMap(({ replaces }) => replaces)];
}

/** A binary hook stays the operator's own, because setup could not show it. */
export function managedFilesIn(configuration: Configuration): Files {
  const files = new Map<string, string>();
  for (const [path, { text, base64 }] of configuration) {
    const name = path.replace(`${CONFIG_DIRECTORY}/`, "");
    if (text !== null && isManagedName(name) && (!isHook(name) || base64 === undefined))
      files.set(name, normaliseText(text));
  }
  return files;
}

/** Returns the files that were created, changed or deleted since setup last wrote them. */
export function editedFilesOf({ files, record: { hashes } }: HostState): readonly string[] {
  const recorded = Object.keys(hashes).filter((name) => isManagedName(name) || name === PRIVATE_ENTRY);
  return [...new Set([...files.keys(), ...recorded])]
    .filter((name) => hashOf(files.get(name)) !== (hashes[name] ?? ""))
    .toSorted(byCodeUnit);
}

export function filesWithPeersOf({ files, configuration }: HostState): Files {
  return withFile(files, PEERS_NAME, normaliseText(configuration.get(PEERS_FILE)?.text ?? ""));
}
