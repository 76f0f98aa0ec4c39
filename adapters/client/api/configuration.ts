/** Resolves the options of `connect`: applies the project file, and loads the keys. */
import { resolve } from "node:path";
import { FEATURES } from "../../../kernel/core/features/feature.ts";
import { ClientPool } from "../connection/client-pool.ts";
import { ClusterAccess, type ClusterAccessOptions } from "../connection/cluster-access.ts";
import { DEFAULT_PORT, HOST_EXAMPLES, validateHost } from "../input/hosts.ts";
import { NO_KEY_CAUSE } from "../report/notices/upload-messages.ts";
import { PASSPHRASE_PROTECTED } from "../../crypto/ssh-keys/error-messages.ts";
import type { ReadSettings } from "../settings.ts";
import type { SelectedTarget } from "../project/target.ts";
import type { SigningKey } from "../../crypto/ssh-keys/private-keys.ts";
import { applyTarget } from "../project/apply-target.ts";
import { discoverSigningKeys } from "../../crypto/ssh-keys/key-discovery.ts";
import { knownClustersFile, readKnownClusters } from "../../net/tls/known-clusters.ts";
import { loadTarget, resolveIdentity } from "../project/find-target.ts";
import { loadTrustPolicy } from "../trust/trusted-keys.ts";
import { quoted } from "../report/text-formatting.ts";
import { readPipes } from "../../crypto/ssh-keys/piped-keys.ts";
import { CiruelaError, unwrap, withOptionNames } from "./error.ts";
import { checkOptions, usageError } from "./arguments.ts";
import { printPublicKey } from "../../crypto/ssh-keys/public-keys.ts";
import type * as api from "./declarations.d.ts";

/** The settings that all calls on one cluster share. File paths are absolute, because the program may change its working directory. */
export type Configuration = Omit<ReadSettings, "access" | "deadlineMs"> & {
  readonly accessOptions: Omit<ClusterAccessOptions, "notify" | "warn" | "keys">;
  readonly environment: Readonly<Record<string, string | undefined>>;
  readonly pool: ClientPool;
  readonly keys: readonly SigningKey[];
  /** Why nothing can be signed, or null. It is no error until a call deploys, because reading from an open cluster needs no key. */
  readonly keyProblem: string | null;
  readonly warn: (code: string | null, message: string) => unknown;
};

export async function loadConfiguration(options: api.ConnectOptions): Promise<Configuration> {
  checkOptions("connect", options);
  const environment = { ...process.env };
  const project = selectTarget(options, environment);
  const entryPoints = [...new Set(project?.hosts ?? options.hosts)];
  if (entryPoints.length === 0)
    throw usageError('connect needs hosts, such as { hosts: ["web1"] }, or { project: "ciruela.yaml" }');
  for (const host of entryPoints) {
    const problem = validateHost(host);
    if (problem !== null) throw new CiruelaError("host", `${quoted(host)}: ${problem}; ${HOST_EXAMPLES}`);
  }
  const { onWarning = emitWarning } = options;
  const warn: Configuration["warn"] = (code, message) =>
    onWarning({ code, message: withOptionNames(message) });
  const {
    cluster = project?.cluster ?? null,
    proxy = project?.proxy ?? undefined,
    port = DEFAULT_PORT,
    trustedKeys,
  } = options;
  const accessOptions = {
    files: [],
    variables: [],
    cluster: cluster === null || cluster.startsWith("SHA256:") ? cluster : resolve(cluster),
    isClusterFromProject: (project?.cluster ?? null) !== null,
    proxy,
    port,
    isOneCluster: true,
    // All calls share it, so that a key stays pinned even if the file cannot be written.
    known: readKnownClusters(knownClustersFile(environment)),
  };
  unwrap(
    new ClusterAccess(port).configure(
      { ...accessOptions, keys: [], notify: () => {}, warn: () => {} },
      environment,
    ),
  );
  const { keys, keyProblem, warnings } = await loadKeys(
    [options.key ?? project?.identity ?? []].flat(),
    options.passphrase,
    environment,
  );
  if ("key" in options && options.key === undefined) {
    const effect =
      keys.length === 0
        ? "there is no default key"
        : `the default is used: ${keys.map(({ publicKey }) => printPublicKey(publicKey)).join(", ")}`;
    warn(
      "undefined_key",
      `the option key is undefined, and ${effect}; set the variable that should hold the key, or omit the option`,
    );
  }
  for (const message of warnings) warn(null, message);
  const files = {
    identityFiles: [],
    identityVariables: [],
    trustedKeys: trustedKeys === undefined ? null : resolve(trustedKeys),
  };
  unwrap(await loadTrustPolicy({ ...files, entryPoints, access: new ClusterAccess(port) }, null, keys));
  return {
    ...files,
    entryPoints,
    features: FEATURES,
    project,
    pool: new ClientPool(FEATURES, entryPoints),
    accessOptions,
    environment,
    keys,
    keyProblem,
    warn,
  };
}

/** Returns the target without the settings that an option or an environment variable overrides. */
function selectTarget(
  options: api.ConnectOptions,
  environment: Configuration["environment"],
): SelectedTarget | undefined {
  const { project, hosts, target, key, cluster, proxy } = options;
  if (project === undefined && target !== undefined)
    throw usageError('the option target needs the option project, such as "ciruela.yaml"');
  if (project === undefined) return undefined;
  if (hosts !== undefined)
    throw usageError("the project file supplies the hosts: give either hosts or project");
  const given: Readonly<Record<string, unknown>> = { identityFiles: key, cluster, proxy };
  const loaded = unwrap(loadTarget(project, target ?? (environment["CIRUELA_TARGET"] || null)));
  return applyTarget(loaded, {}, (name) => given[name] !== undefined, environment).target;
}

async function loadKeys(
  given: readonly api.Content[],
  passphrase: string | undefined,
  environment: Configuration["environment"],
): Promise<Pick<Configuration, "keys" | "keyProblem"> & { readonly warnings: readonly string[] }> {
  // Anything that could be a key is treated as one, because the error for a missing file would quote it.
  const isFileName = (key: api.Content): key is string =>
    typeof key === "string" && !/PRIVATE KEY|\n|[\w+/=]{200}|b3BlbnNza/.test(key);
  const files = given.filter(isFileName).map((file) => resolveIdentity(file, "."));
  const texts = given.flatMap((key, at) =>
    isFileName(key)
      ? []
      : [[given.length === 1 ? "key" : `key[${at}]`, Buffer.from(key).toString()] as const],
  );
  await readPipes(files);
  const { keys, problems, warnings } = await discoverSigningKeys(
    { files, variables: texts.map(([name]) => name) },
    { ...environment, ...Object.fromEntries(texts) },
    (_, isRetry) => (isRetry ? null : (passphrase ?? null)),
  );
  const hint = problems.some((each) => each.includes(PASSPHRASE_PROTECTED))
    ? "; or set the option passphrase"
    : "";
  const problem =
    problems
      .join("; ")
      .replace(/\bvariable key\b/g, "the option key")
      .replaceAll("no passphrase was given", "the option passphrase is missing or wrong") + hint;
  if (problem !== "" && given.length > 0) throw new CiruelaError("keys", problem);
  return { keys, warnings, keyProblem: problem || (keys.length === 0 ? NO_KEY_CAUSE : null) };
}

function emitWarning({ code, message }: api.Warning): void {
  process.emitWarning(message, { type: "CiruelaWarning", ...(code !== null && { code }) });
}
