/**
 * What a server trusts, from the operator's files and from what it was before:
 *
 *   no key, and never one before    open
 *   a key, and no `mode`            mixed, or closed if it was that; with an empty database it follows the other servers
 *   a key, and `mode`               as it says
 *   no key, and one before          a problem: a lost file must not open a server
 *
 * Only `--mode open` on the command line leads back to open.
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
  /** The configuration folder. */
  readonly path: string;
  readonly options: SecurityOptions;
  /** `--mode open`: no key and no certificate is looked at. */
  readonly isOpened: boolean;
  /** Milliseconds since 1970. */
  readonly wall: number;
};

export type FoundSecurity = {
  readonly mode: SecurityMode;
  readonly follows?: true;
  readonly keys: Found<readonly ClusterKey[]>;
  readonly certificate: Found<Certificate | null>;
};

/** `following`: mixed, until it has learnt the mode of the others. */
export type SavedMode = SecurityMode | "following";
/** `new`: open, and without images. `unreadable`: that it was not open is all that the database says. */
export type ModeBefore = SavedMode | "new" | "unreadable";

export function readSecurity(
  { path, options, isOpened, wall }: SecuritySources,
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

/** What prevents a start. A certificate does not: it is for browsers, and the cluster goes on without. */
export function problemsOf({ keys }: FoundSecurity): readonly Problem[] {
  return keys.problems;
}

export function trustedOf({ keys, certificate, ...mode }: FoundSecurity): Trusted {
  return { ...mode, keys: keys.value, certificate: certificate.value };
}

/** As the kernel knows it: names of keys, and not the keys. */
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
