/** The keys that a command trusts: those of `--trusted-keys`, or else the user's own and those of the file `trusted_keys`. */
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
  /** With `--trusted-keys`: a version that none of them has signed is refused. */
  readonly mustBeSigned: boolean;
  /** Lines of `trusted_keys` or `--trusted-keys` that give no trust: told where a version lacks it. */
  readonly problems?: readonly string[];
};

export const NO_TRUST: Trust = { keys: [], mustBeSigned: false };

type Cluster = Pick<ClusterOptions, "clusters"> | Pick<Scope, "entryPoints">;
export type TrustOptions = Cluster &
  Pick<ClusterOptions, "trustedKeys" | "identityFiles" | "identityVariables" | "port">;

/** Of several clusters the first one gives the version. */
export function scopeOf(options: Cluster & Pick<Scope, "port">, path: VPath): Scope {
  const entryPoints =
    "entryPoints" in options ? options.entryPoints : (options.clusters[0]?.entryPoints ?? []);
  return { entryPoints, port: options.port, path };
}

/** @param signing  the keys with which the command signs; without them those in the usual places that can be read */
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

/** For a version without a trusted signature: a wrong line may be the one that was meant to give the trust. */
export function trustedKeysSentence({ problems: [first, ...more] = [] }: Trust): string | null {
  const rest = more.length === 0 ? "" : ` (and ${more.length} more)`;
  return first === undefined ? null : `warning: ${first}${rest}`;
}

/** Why a version is refused, with such a line. */
export function withWrongLine(detail: string, trust: Trust): string {
  const wrong = trustedKeysSentence(trust);
  return wrong === null ? detail : `${detail}; ${wrong}`;
}

/** Keys whose signatures prove a time at a path, in any of the clusters: one signature is made for all of them. */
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

/** Reading needs only the public half of a key. */
const PUBLIC_HALVES: Means = {
  inAgent: (publicKey) => ({ publicKey, sign: nothingIsSigned }),
  ask: () => null,
};

function ownKeys({
  identityFiles: files,
  identityVariables: variables,
}: TrustOptions): Result<readonly SigningKey[], "keys"> {
  const { keys, problems } = findPrivateKeys({ files, variables }, process.env, PUBLIC_HALVES);
  const isGiven = files.length > 0 || variables.length > 0;
  return isGiven && problems.length > 0 ? refused("keys", problems.join("; ")) : accepted(keys);
}

/** A pipe gives its bytes once, and a command asks more than once. */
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
        mend: "remove the hosts and the path: unlike trusted_keys, this file contains only public keys",
      }),
    );
  if (problem !== undefined) return refused("keys", printProblem(problem));
  const signers = signersOf(found);
  if (signers.keys.length === 0) return refused("keys", `--trusted-keys ${quoted(file)} contains no keys`);
  return accepted({ ...signers, mustBeSigned: true, problems: found.warnings.map(printProblem) });
}
