/**
 * Loads the keys whose signatures a command trusts: those in `--trusted-keys` if given, and otherwise the user's own
 * keys plus those in the `trusted_keys` file.
 */
import { buffer } from "node:stream/consumers";
import type { Signers } from "../../../kernel/client/reader.ts";
import type { VPath } from "../../../kernel/ids.ts";
import { type Result, accepted, refused } from "../../../kernel/result.ts";
import type { PublicKey } from "../../../kernel/signature/public-key.ts";
import { streamOf } from "../../byte-stream.ts";
import { printProblem } from "../../config/problem.ts";
import { isPipe } from "../../keys/piped.ts";
import { findPrivateKeys, type Means, type SigningKey } from "../../keys/private.ts";
import { parsePublicKeys } from "../../keys/public.ts";
import { errnoOf } from "../../os-error.ts";
import { knownClustersFile, readKnownClusters } from "../../trust/known-clusters.ts";
import { readTrustedKeys, type Scope, type Trusted, trustedKeysFile } from "../../trust/trusted-keys.ts";
import { quoted } from "../output/text.ts";
import type { ClusterOptions } from "../words/options.ts";

export type Trust = Signers & {
  /** True with `--trusted-keys`, in which case a version that none of these keys has signed is rejected. */
  readonly mustBeSigned: boolean;
  /**
   * Problems with lines of the trusted key file. They are printed when a version turns out to have no trusted
   * signature.
   */
  readonly problems?: readonly string[];
};

export const NO_TRUST: Trust = { keys: [], mustBeSigned: false };

type Cluster = Pick<ClusterOptions, "clusters"> | Pick<Scope, "entryPoints">;
export type TrustOptions = Cluster &
  Pick<ClusterOptions, "trustedKeys" | "identityFiles" | "identityVariables" | "port">;

/** Returns the hosts and path that trust applies to. With several clusters, the version is read from the first one. */
export function scopeOf(options: Cluster & Pick<Scope, "port">, path: VPath): Scope {
  const entryPoints =
    "entryPoints" in options ? options.entryPoints : (options.clusters[0]?.entryPoints ?? []);
  return { entryPoints, port: options.port, path };
}

/**
 * Loads the keys that are trusted for a path.
 *
 * @param signing the command's signing keys; if omitted, any readable keys in the default locations are used
 */
export async function trustOf(
  options: TrustOptions,
  path: VPath | null,
  signing?: readonly SigningKey[],
): Promise<Result<Trust, "keys">> {
  const own = signing === undefined ? ownKeys(options) : accepted(signing);
  if (!own.ok) return own;
  if (options.trustedKeys !== null) return namedKeys(options.trustedKeys);
  const mine = own.value.map(({ publicKey }) => publicKey);
  if (path === null) return accepted({ keys: mine, mustBeSigned: false });
  const known = () => readKnownClusters(knownClustersFile(process.env));
  const kept = readTrustedKeys(trustedKeysFile(process.env), scopeOf(options, path), known);
  const signers = signersOf({ ...kept, keys: [...mine, ...kept.keys] });
  return accepted({ ...signers, mustBeSigned: false, problems: kept.problems.map(printProblem) });
}

/**
 * Returns a warning about invalid lines in the trusted key file, since one of them may have been meant to trust the
 * signer.
 */
export function trustedKeysSentence({ problems: [first, ...more] = [] }: Trust): string | null {
  const rest = more.length === 0 ? "" : ` (and ${more.length} more)`;
  return first === undefined ? null : `warning: ${first}${rest}`;
}

/** Appends any warning about invalid trusted key lines to an error message. */
export function withWrongLine(detail: string, trust: Trust): string {
  const wrong = trustedKeysSentence(trust);
  return wrong === null ? detail : `${detail}; ${wrong}`;
}

/**
 * Returns the keys whose signature timestamps we trust for a path. All clusters' keys are merged, because one signature
 * covers them all.
 */
export async function timeSignersOf(
  options: ClusterOptions,
  path: VPath,
  signing: readonly SigningKey[],
): Promise<Signers> {
  const keys = signing.map(({ publicKey }) => publicKey);
  const ending: Ending[] = [];
  for (const cluster of options.clusters) {
    const trust = await trustOf({ ...options, clusters: [cluster] }, path, signing);
    const { keys: all, ends } = trust.ok ? trust.value : NO_TRUST;
    for (const key of all) {
      const until = ends?.get(key);
      if (until === undefined) keys.push(key);
      else ending.push({ key, until });
    }
  }
  return signersOf({ keys, ending });
}

type Ending = Trusted["ending"][number];

function signersOf({ keys, ending }: Pick<Trusted, "keys" | "ending">): Signers {
  const lasting = new Set<PublicKey>(keys);
  const ends = new Map(ending.flatMap(({ key, until }) => (lasting.has(key) ? [] : [[key, until] as const])));
  return { keys: [...lasting, ...ends.keys()], ends };
}

function nothingIsSigned(): never {
  throw new Error("a reader signs nothing");
}

/** Key loading options for read-only commands, which need only public keys and therefore never sign or prompt. */
const PUBLIC_HALVES: Means = {
  findInAgent: (publicKey) => ({ publicKey, sign: nothingIsSigned }),
  promptPassphrase: () => null,
};

function ownKeys({
  identityFiles: files,
  identityVariables: variables,
}: TrustOptions): Result<readonly SigningKey[], "keys"> {
  const { keys, problems } = findPrivateKeys({ files, variables }, process.env, PUBLIC_HALVES);
  const isGiven = files.length > 0 || variables.length > 0;
  return isGiven && problems.length > 0 ? refused("keys", problems.join("; ")) : accepted(keys);
}

/**
 * Caches key files that are pipes, because a pipe can be read only once and a command may load its keys several times.
 */
const piped = new Map<string, Buffer>();

async function namedKeys(file: string): Promise<Result<Trust, "keys">> {
  let bytes: Buffer;
  try {
    const isOnce = file === "/dev/stdin" || isPipe(file);
    bytes = piped.get(file) ?? (await buffer(streamOf(file)));
    if (isOnce) piped.set(file, bytes);
  } catch (error) {
    return refused("keys", `--trusted-keys ${quoted(file)} cannot be read (${errnoOf(error)})`);
  }
  const found = parsePublicKeys(file, bytes);
  const [problem] = found.problems;
  if (problem !== undefined && /^[ \t]*[^#\s]\S*[ \t]+\//m.test(bytes.toString("latin1")))
    return refused(
      "keys",
      printProblem({
        ...problem,
        remedy: "remove the hosts and the path: unlike trusted_keys, this file contains only public keys",
      }),
    );
  if (problem !== undefined) return refused("keys", printProblem(problem));
  const signers = signersOf(found);
  if (signers.keys.length === 0) return refused("keys", `--trusted-keys ${quoted(file)} contains no keys`);
  return accepted({ ...signers, mustBeSigned: true, problems: found.warnings.map(printProblem) });
}
