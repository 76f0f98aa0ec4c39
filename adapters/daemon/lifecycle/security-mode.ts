/**
 * Determines the server's security mode from the operator's files and from its previous mode:
 *
 *   no key, and never had one    open
 *   a key, `mode` not set        mixed, or closed if it was closed; with an empty database, adopts its peers' mode
 *   a key, `mode` set            the configured mode
 *   no key, but had one before   an error, because a lost file must not turn encryption off
 *
 * Only `--mode open` on the command line returns a server to open mode.
 */
import { join } from "node:path";
import type { Security, SecurityMode } from "../../../kernel/boundary/security-mode.ts";
import { readCertificate } from "../config/credentials/certificate-files.ts";
import {
  CLUSTER_KEY_FILE,
  type LoadResult,
  readClusterKeys,
} from "../config/credentials/cluster-key-file.ts";
import { type ConfigProblem, fileProblem } from "../../config/config-problem.ts";
import type { SecurityOptions, ConfiguredMode } from "../config/server-file.ts";
import type { TlsCertificate } from "../../crypto/auth/self-signed-certificate.ts";
import type { ClusterKey } from "../../crypto/auth/cluster-key.ts";
import type { ServerCredentials } from "../../crypto/auth/keyring.ts";

export type SecuritySources = {
  /** The configuration directory. */
  readonly path: string;
  readonly options: SecurityOptions;
  /** True with `--mode open`, in which case the key and certificate files are not read. */
  readonly isForcedOpen: boolean;
  /** Wall-clock time in milliseconds since the Unix epoch. */
  readonly wall: number;
};

export type LoadedSecurity = {
  readonly mode: SecurityMode;
  readonly follows?: true;
  readonly keys: LoadResult<readonly ClusterKey[]>;
  readonly certificate: LoadResult<TlsCertificate | null>;
};

/**
 * The security mode saved in the database. `following` means that the server runs in mixed mode until it has learnt the
 * mode of its peers.
 */
export type SavedMode = SecurityMode | "following";
/**
 * The previous mode. `new` is open with no images. `unreadable` is a damaged mode file, which shows only that it was
 * not open.
 */
export type PreviousMode = SavedMode | "new" | "unreadable";

export function loadSecurity(
  { path, options, isForcedOpen, wall }: SecuritySources,
  previous: PreviousMode,
): LoadedSecurity {
  const noProblems = { problems: [], warnings: [] };
  if (isForcedOpen)
    return { mode: "open", keys: { value: [], ...noProblems }, certificate: { value: null, ...noProblems } };
  const keys = readClusterKeys(path);
  const certificate = readCertificate(path, options.certificate, wall);
  const hasKey = keys.value.length > 0;
  if (hasKey && options.mode === null && (previous === "new" || previous === "following"))
    return { mode: "mixed", follows: true, keys, certificate };
  if (hasKey && (previous !== "unreadable" || options.mode !== null))
    return { mode: options.mode ?? (previous === "closed" ? "closed" : "mixed"), keys, certificate };
  const problem = hasKey ? unknownModeProblem(path) : missingKeyProblem(path, options.mode, previous);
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

export function toCredentials({ keys, certificate, ...mode }: LoadedSecurity): ServerCredentials {
  return { ...mode, keys: keys.value, certificate: certificate.value };
}

/** Returns the kernel's view of the security settings, which has the key fingerprints but not the keys. */
export function toKernelSecurity({ mode, keys, follows }: ServerCredentials): Security {
  return { mode, keys: keys.map(({ id }) => id), ...(follows === true ? { follows } : {}) };
}

function missingKeyProblem(
  path: string,
  configuredMode: ConfiguredMode | null,
  previous: PreviousMode,
): ConfigProblem | null {
  const file = join(path, CLUSTER_KEY_FILE);
  if (previous !== "open" && previous !== "new") {
    const was = previous === "unreadable" ? "mixed or closed" : previous === "following" ? "mixed" : previous;
    const remedy = "copy it from another server, or start with --mode open to disable encryption";
    return fileProblem(file, `no such file, but this server was last in ${was} mode`, remedy);
  }
  return configuredMode === null
    ? null
    : fileProblem(file, `no such file, but server.yaml sets mode: ${configuredMode}`, GENERATE_KEY_REMEDY);
}

const GENERATE_KEY_REMEDY = "generate a cluster key with `ciruela-server keygen FILE`, or remove the option";

function unusedCertificateWarning(path: string): ConfigProblem {
  return fileProblem(
    join(path, CLUSTER_KEY_FILE),
    "no such file, so tls-certificate has no effect",
    GENERATE_KEY_REMEDY,
  );
}

function unknownModeProblem(path: string): ConfigProblem {
  const what = "mode is not set, and the `mode` file in the database directory is damaged";
  return fileProblem(join(path, "server.yaml"), what, "add the line mode: mixed or mode: closed");
}
