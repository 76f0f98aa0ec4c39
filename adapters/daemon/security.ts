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
import type { Security, SecurityMode } from "../../kernel/security.ts";
import { readCertificate } from "../config/certificate-files.ts";
import { CLUSTER_KEY, type Found, readClusterKeys } from "../config/cluster-key-file.ts";
import { type Problem, wholeFile } from "../config/problem.ts";
import type { SecurityOptions, WantedMode } from "../config/server-file.ts";
import type { Certificate } from "../trust/certificate.ts";
import type { ClusterKey } from "../trust/cluster-key.ts";
import type { Trusted } from "../trust/keyring.ts";

export type SecuritySources = {
  /** The configuration directory. */
  readonly path: string;
  readonly options: SecurityOptions;
  /** True with `--mode open`, in which case the key and certificate files are not read. */
  readonly isForcedOpen: boolean;
  /** Wall-clock time in milliseconds since the Unix epoch. */
  readonly wall: number;
};

export type FoundSecurity = {
  readonly mode: SecurityMode;
  readonly follows?: true;
  readonly keys: Found<readonly ClusterKey[]>;
  readonly certificate: Found<Certificate | null>;
};

/** The persisted mode. `following` means mixed until the server has learnt the mode of its peers. */
export type SavedMode = SecurityMode | "following";
/**
 * The previous mode. `new` is open with no images. `unreadable` is a damaged mode file, which shows only that it was
 * not open.
 */
export type ModeBefore = SavedMode | "new" | "unreadable";

export function readSecurity(
  { path, options, isForcedOpen: isOpened, wall }: SecuritySources,
  before: ModeBefore,
): FoundSecurity {
  const nothing = { problems: [], warnings: [] };
  if (isOpened)
    return { mode: "open", keys: { value: [], ...nothing }, certificate: { value: null, ...nothing } };
  const keys = readClusterKeys(path);
  const certificate = readCertificate(path, options.certificate, wall);
  const hasKey = keys.value.length > 0;
  if (hasKey && options.mode === null && (before === "new" || before === "following"))
    return { mode: "mixed", follows: true, keys, certificate };
  if (hasKey && (before !== "unreadable" || options.mode !== null))
    return { mode: options.mode ?? (before === "closed" ? "closed" : "mixed"), keys, certificate };
  const problem = hasKey ? unknownMode(path) : missingKey(path, options.mode, before);
  const problems = keys.problems.length > 0 || problem === null ? keys.problems : [problem];
  const isUnused = options.certificate !== null && problems.length === 0;
  return {
    mode: "open",
    keys: { ...keys, problems },
    certificate: isUnused
      ? { ...certificate, problems: [], warnings: [unusedCertificate(path)] }
      : certificate,
  };
}

/**
 * Returns the problems that prevent start-up. Certificate errors do not, because only browsers need the certificate.
 */
export function problemsOf({ keys }: FoundSecurity): readonly Problem[] {
  return keys.problems;
}

export function trustedOf({ keys, certificate, ...mode }: FoundSecurity): Trusted {
  return { ...mode, keys: keys.value, certificate: certificate.value };
}

/** Returns the kernel's view of the security settings, which has the key fingerprints but not the keys. */
export function securityOf({ mode, keys, follows }: Trusted): Security {
  return { mode, keys: keys.map(({ id }) => id), ...(follows === true ? { follows } : {}) };
}

function missingKey(path: string, wanted: WantedMode | null, before: ModeBefore): Problem | null {
  const file = join(path, CLUSTER_KEY);
  if (before !== "open" && before !== "new") {
    const was = before === "unreadable" ? "mixed or closed" : before === "following" ? "mixed" : before;
    const back = "copy it from another server, or start with --mode open to disable encryption";
    return wholeFile(file, `no such file, but this server was last in ${was} mode`, back);
  }
  return wanted === null
    ? null
    : wholeFile(file, `no such file, but server.yaml sets mode: ${wanted}`, FIRST);
}

const FIRST = "generate a cluster key with `ciruela-server keygen FILE`, or remove the option";

function unusedCertificate(path: string): Problem {
  return wholeFile(join(path, CLUSTER_KEY), "no such file, so tls-certificate has no effect", FIRST);
}

function unknownMode(path: string): Problem {
  const what = "mode is not set, and the `mode` file in the database directory is damaged";
  return wholeFile(join(path, "server.yaml"), what, "add the line mode: mixed or mode: closed");
}
