/**
 * Determines the server's security mode from the operator's files and from its previous mode:
 *
 *   `--mode open`, or `mode` set   that mode; all but `open` need a key
 *   a key                          closed, or an error if it was mixed, because closing would lock out peers and clients
 *   no key, on loopback            open, or an error if it had a key, because a lost file must not turn encryption off
 *   no key, on another address     an error, because anyone could read the files
 */
import { BlockList, isIPv6 } from "node:net";
import { join } from "node:path";
import type { Security, SecurityMode } from "../../../kernel/boundary/security-mode.ts";
import { readCertificate } from "../config/credentials/certificate-files.ts";
import {
  CLUSTER_KEY_FILE,
  type LoadResult,
  readClusterKeys,
} from "../config/credentials/cluster-key-file.ts";
import { type ConfigProblem, fileProblem } from "../../config/config-problem.ts";
import type { SecurityOptions } from "../config/server-file.ts";
import type { TlsCertificate } from "../../crypto/auth/self-signed-certificate.ts";
import type { ClusterKey } from "../../crypto/auth/cluster-key.ts";
import type { ServerCredentials } from "../../crypto/auth/keyring.ts";

export type SecuritySources = {
  /** The configuration directory. */
  readonly path: string;
  readonly options: SecurityOptions;
  /** True with `--mode open`, in which case the key and certificate files are not read. */
  readonly isForcedOpen: boolean;
  /** The IP address on which the server listens. */
  readonly host: string;
  /** Wall-clock time in milliseconds since the Unix epoch. */
  readonly wall: number;
};

export type LoadedSecurity = {
  readonly mode: SecurityMode;
  readonly keys: LoadResult<readonly ClusterKey[]>;
  readonly certificate: LoadResult<TlsCertificate | null>;
};

/** The mode saved in the database. `unreadable` is a damaged mode file, which shows only that it was not open. */
export type PreviousMode = SecurityMode | "unreadable";

export function loadSecurity(sources: SecuritySources, previous: PreviousMode): LoadedSecurity {
  const { path, options, isForcedOpen, wall } = sources;
  const noProblems = { problems: [], warnings: [] };
  if (isForcedOpen || options.mode === "open")
    return { mode: "open", keys: { value: [], ...noProblems }, certificate: { value: null, ...noProblems } };
  const keys = readClusterKeys(path);
  const certificate = readCertificate(path, options.certificate, wall);
  const hasKey = keys.value.length > 0;
  const problem = hasKey ? unstatedModeProblem(sources, previous) : missingKeyProblem(sources, previous);
  if (hasKey && problem === null) return { mode: options.mode ?? "closed", keys, certificate };
  const problems = keys.problems.length > 0 || problem === null ? keys.problems : [problem];
  const isUnused = options.certificate !== null && problems.length === 0;
  return {
    mode: "open",
    keys: { ...keys, problems },
    certificate: isUnused
      ? { ...certificate, problems: [], warnings: [unusedCertificateWarning(path)] }
      : certificate,
  };
}

/**
 * Returns the problems that prevent start-up. Certificate errors do not, because only browsers need the certificate.
 */
export function fatalSecurityProblems({ keys }: LoadedSecurity): readonly ConfigProblem[] {
  return keys.problems;
}

export function toCredentials({ mode, keys, certificate }: LoadedSecurity): ServerCredentials {
  return { mode, keys: keys.value, certificate: certificate.value };
}

/** Returns the kernel's view of the security settings, which has the key fingerprints but not the keys. */
export function toKernelSecurity({ mode, keys }: ServerCredentials): Security {
  return { mode, keys: keys.map(({ id }) => id) };
}

function missingKeyProblem(
  { path, options, host }: SecuritySources,
  previous: PreviousMode,
): ConfigProblem | null {
  const file = join(path, CLUSTER_KEY_FILE);
  if (previous !== "open") {
    const was = previous === "unreadable" ? "mixed or closed" : previous;
    const remedy = "copy it from another server, or set mode: open in server.yaml to disable encryption";
    return fileProblem(file, `no such file, but this server was last in ${was} mode`, remedy);
  }
  if (options.mode !== null)
    return fileProblem(file, `no such file, but server.yaml sets mode: ${options.mode}`, GENERATE_KEY_REMEDY);
  if (isLoopback(host)) return null;
  return fileProblem(
    file,
    `no such file, so anyone who can connect to ${host} could read the deployed files`,
    "copy the key from another server, or create a cluster with `ciruela-server init`; to run without encryption, as 0.6.12 does, set mode: open in server.yaml",
  );
}

function isLoopback(host: string): boolean {
  const loopback = new BlockList();
  loopback.addSubnet("127.0.0.0", 8);
  loopback.addAddress("::1", "ipv6");
  return loopback.check(host, isIPv6(host) ? "ipv6" : "ipv4");
}

const GENERATE_KEY_REMEDY =
  "copy the key from another server, or generate one with `ciruela-server keygen FILE`";

function unusedCertificateWarning(path: string): ConfigProblem {
  return fileProblem(
    join(path, CLUSTER_KEY_FILE),
    "no such file, so tls-certificate has no effect",
    GENERATE_KEY_REMEDY,
  );
}

function unstatedModeProblem(
  { path, options }: SecuritySources,
  previous: PreviousMode,
): ConfigProblem | null {
  if (options.mode !== null || previous === "open" || previous === "closed") return null;
  const cause =
    previous === "mixed"
      ? "this server was last in mixed mode"
      : "the `mode` file in the database directory is damaged";
  const remedy =
    "add the line mode: closed, or mode: mixed to keep accepting unencrypted traffic from anyone";
  return fileProblem(join(path, "server.yaml"), `mode is not set, and ${cause}`, remedy);
}
