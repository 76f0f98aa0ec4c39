/**
 * Loads the keys whose signatures a command trusts: those in `--trusted-keys` if given, and otherwise the user's own
 * keys plus those in the `trusted_keys` file.
 */
import { buffer } from "node:stream/consumers";
import type { TrustedSigners as Signers } from "../../../kernel/client/read/reader.ts";
import type { VPath } from "../../../kernel/core/model/ids.ts";
import { type Result, okResult, errorResult } from "../../../kernel/core/base/result.ts";
import type { PublicKey } from "../../../kernel/signatures/public-key.ts";
import { openReadStream } from "../../process/io/open-read-stream.ts";
import { formatConfigProblem } from "../../config/config-problem.ts";
import { isPipe } from "../../crypto/ssh-keys/piped-keys.ts";
import { findPrivateKeys, type KeyUnlockers, type SigningKey } from "../../crypto/ssh-keys/private-keys.ts";
import { parsePublicKeys } from "../../crypto/ssh-keys/public-keys.ts";
import { errnoOf } from "../../process/io/os-error.ts";
import { knownClustersFile, readKnownClusters } from "../../net/tls/known-clusters.ts";
import {
  readTrustedKeys,
  type TrustScope,
  type TrustedSigners,
  trustedKeysFile,
} from "./trusted-keys-file.ts";
import { quoted } from "../report/text-formatting.ts";
import type { UploadSettings } from "../settings.ts";
import { ClusterAccess } from "../connection/cluster-access.ts";
import type { Reporter } from "../report/reporter.ts";
import { jsonObject } from "../report/json-schema.ts";

export type TrustPolicy = Signers & {
  /** True with `--trusted-keys`, in which case a version that none of these keys has signed is rejected. */
  readonly mustBeSigned: boolean;
  /**
   * Problems with lines of the trusted key file. They are printed when a version turns out to have no trusted
   * signature.
   */
  readonly problems?: readonly string[];
};

/** A path, and the hosts that can report who signed its versions. */
export type SignerLookup = TrustScope & { readonly access: ClusterAccess };

export const NO_TRUST: TrustPolicy = { keys: [], mustBeSigned: false };

type ClusterHosts = Pick<UploadSettings, "clusters"> | Pick<TrustScope, "entryPoints">;
export type TrustOptions = ClusterHosts &
  Pick<UploadSettings, "trustedKeys" | "identityFiles" | "identityVariables" | "access">;

/**
 * Returns the hosts and path to query when identifying who signed a version. With several clusters, uses the hosts of
 * the first one.
 */
export function trustScopeOf(
  options: ClusterHosts & Pick<SignerLookup, "access">,
  path: VPath,
): SignerLookup {
  const entryPoints =
    "entryPoints" in options ? options.entryPoints : (options.clusters[0]?.entryPoints ?? []);
  return { entryPoints, access: options.access, port: options.access.port, path };
}

/**
 * Loads the keys that are trusted for a path.
 *
 * @param signing the command's signing keys; if omitted, any readable keys in the default locations are used
 */
export async function loadTrustPolicy(
  options: TrustOptions,
  path: VPath | null,
  signing?: readonly SigningKey[],
): Promise<Result<TrustPolicy, "keys">> {
  const own = signing === undefined ? loadOwnKeys(options) : okResult(signing);
  if (!own.ok) return own;
  if (options.trustedKeys !== null) return loadTrustedKeysOption(options.trustedKeys);
  const ownPublicKeys = own.value.map(({ publicKey }) => publicKey);
  if (path === null) return okResult({ keys: ownPublicKeys, mustBeSigned: false });
  const known = () => readKnownClusters(knownClustersFile(process.env));
  const stored = readTrustedKeys(trustedKeysFile(process.env), trustScopeOf(options, path), known);
  const signers = signersOf({ ...stored, keys: [...ownPublicKeys, ...stored.keys] });
  return okResult({ ...signers, mustBeSigned: false, problems: stored.problems.map(formatConfigProblem) });
}

/**
 * Returns a warning about invalid lines in the trusted key file, since one of them may have been meant to trust the
 * signer.
 */
function formatTrustedKeysWarning({ problems: [first, ...more] = [] }: TrustPolicy): string | null {
  const suffix = more.length === 0 ? "" : ` (and ${more.length} more)`;
  return first === undefined ? null : `warning: ${first}${suffix}`;
}

export function warnAboutTrustedKeysFile(trust: TrustPolicy, reporter: Reporter): void {
  const message = formatTrustedKeysWarning(trust);
  if (message !== null)
    reporter.note(message, jsonObject("warning", { reason: "trusted_keys_wrong", message }));
}

/** Appends any warning about invalid trusted key lines to an error message. */
export function withTrustedKeysWarning(detail: string, trust: TrustPolicy): string {
  const warning = formatTrustedKeysWarning(trust);
  return warning === null ? detail : `${detail}; ${warning}`;
}

/**
 * Returns the keys whose signature timestamps we trust for a path. All clusters' keys are merged, because one signature
 * covers them all.
 */
export async function loadTimestampSigners(
  options: UploadSettings,
  path: VPath,
  signing: readonly SigningKey[],
): Promise<Signers> {
  const keys = signing.map(({ publicKey }) => publicKey);
  const expiring: ExpiringKey[] = [];
  for (const cluster of options.clusters) {
    const trust = await loadTrustPolicy({ ...options, clusters: [cluster] }, path, signing);
    const { keys: all, ends } = trust.ok ? trust.value : NO_TRUST;
    for (const key of all) {
      const until = ends?.get(key);
      if (until === undefined) keys.push(key);
      else expiring.push({ key, until });
    }
  }
  return signersOf({ keys, ending: expiring });
}

type ExpiringKey = TrustedSigners["ending"][number];

function signersOf({ keys, ending: expiring }: Pick<TrustedSigners, "keys" | "ending">): Signers {
  const permanent = new Set<PublicKey>(keys);
  const ends = new Map(
    expiring.flatMap(({ key, until }) => (permanent.has(key) ? [] : [[key, until] as const])),
  );
  return { keys: [...permanent, ...ends.keys()], ends };
}

function rejectSigning(): never {
  throw new Error("a reader signs nothing");
}

/** Key loading options for read-only commands, which need only public keys and therefore never sign or prompt. */
const PUBLIC_KEYS_ONLY: KeyUnlockers = {
  findInAgent: (publicKey) => ({ publicKey, sign: rejectSigning }),
  promptPassphrase: () => null,
};

function loadOwnKeys({
  identityFiles: files,
  identityVariables: variables,
}: TrustOptions): Result<readonly SigningKey[], "keys"> {
  const { keys, problems } = findPrivateKeys({ files, variables }, process.env, PUBLIC_KEYS_ONLY);
  const isGiven = files.length > 0 || variables.length > 0;
  return isGiven && problems.length > 0 ? errorResult("keys", problems.join("; ")) : okResult(keys);
}

/**
 * Caches key files that are pipes, because a pipe can be read only once and a command may load its keys several times.
 */
const pipeCache = new Map<string, Buffer>();

async function loadTrustedKeysOption(file: string): Promise<Result<TrustPolicy, "keys">> {
  let bytes: Buffer;
  try {
    const isSingleUse = file === "/dev/stdin" || isPipe(file);
    bytes = pipeCache.get(file) ?? (await buffer(openReadStream(file)));
    if (isSingleUse) pipeCache.set(file, bytes);
  } catch (error) {
    return errorResult("keys", `--trusted-keys ${quoted(file)} cannot be read (${errnoOf(error)})`);
  }
  const found = parsePublicKeys(file, bytes);
  const [problem] = found.problems;
  if (problem !== undefined && /^[ \t]*[^#\s]\S*[ \t]+\//m.test(bytes.toString("latin1")))
    return errorResult(
      "keys",
      formatConfigProblem({
        ...problem,
        remedy: "remove the hosts and the path: unlike trusted_keys, this file contains only public keys",
      }),
    );
  if (problem !== undefined) return errorResult("keys", formatConfigProblem(problem));
  const signers = signersOf(found);
  if (signers.keys.length === 0)
    return errorResult("keys", `--trusted-keys ${quoted(file)} contains no keys`);
  return okResult({ ...signers, mustBeSigned: true, problems: found.warnings.map(formatConfigProblem) });
}
