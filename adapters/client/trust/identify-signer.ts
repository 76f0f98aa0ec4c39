/** Identifies the key that signed a version, among the user's trusted keys and the key that a server reports. */
import {
  type NamedKey,
  type VersionSigner,
  UNKNOWN_SIGNER,
} from "../../../kernel/client/deployment/history.ts";
import {
  signatureChecksFor,
  type IndexProvenance,
  type SignerMatches,
  findSigners,
  type TrustedSigners,
  uploadPayload,
} from "../../../kernel/client/read/reader.ts";
import {
  type ListedSigning,
  type ListedVersion,
  parseListedVersions,
} from "../../../kernel/client/survey/survey.ts";
import type { ImageId } from "../../../kernel/core/model/ids.ts";
import { historyPagePath } from "../../../kernel/boundary/status/status-page-parser.ts";
import { parsePublicKeys, printFingerprint } from "../../crypto/ssh-keys/public-keys.ts";
import { createVerifier } from "../../crypto/primitives/signature-verifier.ts";
import { quoted, shortId } from "../report/text-formatting.ts";
import { createStatusClient } from "../connection/status-client.ts";
import { NO_TRUST, type TrustPolicy, type SignerLookup, trustScopeOf } from "./trusted-keys.ts";

/** The timestamp and signatures that a server lists for a version. */
export type VersionSignatures = Pick<IndexProvenance, "timestamp" | "signatures">;

/** Maximum number of the user's hosts to query for the signing key. */
const QUERIED_HOSTS_MAX = 3;
const COMMENT_LENGTH_MAX = 100;

/**
 * Identifies the signer of a listed version. A server could report any key, so the key is accepted only if it verifies
 * the signature.
 */
export async function identifySigner(signing: ListedSigning, trust: TrustPolicy): Promise<VersionSigner> {
  const reported = signing.signers.flatMap((each) =>
    parsePublicKeys("", Buffer.from(each.key))
      .keys.slice(0, 1)
      .map((key) => ({ ...each, key })),
  );
  const { signers: trusted, expired } = await verifySignatures(signing, trust);
  const known = trusted.length > 0 ? trusted : expired;
  const unchecked = reported.map(({ key }) => key).filter((key) => !known.includes(key));
  const others = unchecked.length === 0 ? [] : (await verifySignatures(signing, { keys: unchecked })).signers;
  const { isRevoked, revokedAuthor } = signing;
  const signers = [...new Set([...known, ...others])].map(
    (key): NamedKey => reported.find((each) => each.key === key) ?? { key, comment: null, isRevoked },
  );
  const main = signers.find(({ key, comment }) => known.includes(key) && comment !== null) ?? signers[0];
  return {
    key: main?.key ?? null,
    comment: main?.comment ?? null,
    trust: trusted.length > 0 ? "trusted" : expired.length > 0 ? "expired" : "none",
    signers,
    isRevoked,
    ...(revokedAuthor && { revokedAuthor: await identifySigner(revokedAuthor, NO_TRUST) }),
  };
}

/**
 * Identifies the signer of a version that was just read. Servers are queried for the key only if no trusted key made
 * the signature.
 */
export async function lookUpSigner(
  scope: SignerLookup,
  image: ImageId,
  { timestamp, signatures }: VersionSignatures,
  trust: TrustPolicy,
): Promise<VersionSigner> {
  if (timestamp === null) return UNKNOWN_SIGNER;
  const signing = { timestamp, signatures, payload: uploadPayload(scope.path, image, timestamp) };
  const known = await identifySigner({ ...signing, signers: [], isRevoked: false }, trust);
  if (known.trust === "trusted") return known;
  const entry = await findHistoryEntry(scope, (each) => each.image === image);
  if (entry === null) return known;
  const reported = entry.timestamp === timestamp ? entry : { signers: entry.signers, isRevoked: false };
  return identifySigner({ ...reported, ...signing }, trust);
}

/** Asks the server that sent a version who signed it. Makes no request if a trusted key did. */
export async function lookUpUntrustedSigner(
  { path, access }: Pick<SignerLookup, "path" | "access">,
  image: ImageId,
  provenance: IndexProvenance,
): Promise<VersionSigner> {
  if (provenance.signers.length > 0 || provenance.address === null) return UNKNOWN_SIGNER;
  return lookUpSigner(
    trustScopeOf({ access, entryPoints: [provenance.address] }, path),
    image,
    provenance,
    NO_TRUST,
  );
}

/**
 * Describes the untrusted signer of the current version, for an error message. Returns null if the key is unknown or
 * trusted.
 */
export async function describeCurrentSigner(scope: SignerLookup, trust: TrustPolicy): Promise<string | null> {
  const entry = await findHistoryEntry(scope, ({ isPresent }) => isPresent);
  const signer = entry === null ? UNKNOWN_SIGNER : await identifySigner(entry, trust);
  return entry === null || signer.key === null || signer.trust === "trusted"
    ? null
    : describeSigner(entry.image, signer);
}

/** Describes who signed a version that has no trusted signature. */
export function describeSigner(image: ImageId, signer: VersionSigner): string {
  const { key, comment, trust, isRevoked } = signer.revokedAuthor ?? signer;
  const version = shortId(image);
  const revoked = "by a key that the servers no longer accept";
  if (key === null && isRevoked) return `${version} was signed ${revoked}`;
  if (key === null)
    return `${version} is not signed by a key that you trust, and the server does not report who signed it`;
  const name =
    comment === null ? "" : `, which the server calls ${quoted(comment.slice(0, COMMENT_LENGTH_MAX))}`;
  const untrusted =
    trust === "expired" ? "after its key's expiry-time" : "by a key that you do not trust yet";
  return `${version} was signed ${isRevoked ? revoked : untrusted}: ${printFingerprint(key)}${name}`;
}

/** Searches the servers' histories for the first matching version that includes a signing key. */
async function findHistoryEntry(
  { entryPoints, access, path }: SignerLookup,
  matches: (entry: ListedVersion) => boolean,
): Promise<ListedVersion | null> {
  const pages = createStatusClient(access);
  for (const name of entryPoints.slice(0, QUERIED_HOSTS_MAX)) {
    const [address] = await pages.resolve(name);
    const page = address === undefined ? null : await pages.get(address, historyPagePath(path));
    const entry = parseListedVersions(page ?? {}, path).find(matches);
    if (entry !== undefined && (entry.signers.length > 0 || entry.isRevoked)) return entry;
  }
  return null;
}

function verifySignatures(
  { payload, signatures, timestamp }: ListedSigning,
  signers: TrustedSigners,
): Promise<SignerMatches> {
  return new Promise((done) => {
    const checks = signatureChecksFor(signers, payload, signatures);
    createVerifier().verify(checks, (results) => done(findSigners(signers, timestamp, results)));
  });
}
