/** Identifies the key that signed a version, among the user's trusted keys and the key that a server reports. */
import {
  checksBy,
  type Origin,
  type SignedBy,
  signedBy,
  type Signers,
  uploadPayload,
} from "../../../kernel/client/reader.ts";
import { type ListedSigning, type ListedVersion, versionsIn } from "../../../kernel/client/survey.ts";
import type { ImageId } from "../../../kernel/ids.ts";
import { historyPagePath } from "../../../kernel/page.ts";
import type { PublicKey } from "../../../kernel/signature/public-key.ts";
import { parsePublicKeys, printFingerprint } from "../../keys/public.ts";
import type { Scope } from "../../trust/trusted-keys.ts";
import { createVerifier } from "../../verifier.ts";
import { quoted } from "../output/text.ts";
import { createServerPages } from "./server-pages.ts";
import type { Trust } from "./trust.ts";

export type Signer = {
  /** The signing key, or null if it is neither trusted nor reported by a server. */
  readonly key: PublicKey | null;
  /** The key's comment in the server's key files. */
  readonly comment: string | null;
  /** Whether the user trusts the key. "expired" means that the key signed after its `expiry-time`. */
  readonly trust: "trusted" | "expired" | "none";
};

/** The timestamp and signatures that a server lists for a version. */
export type Signing = Pick<Origin, "timestamp" | "signatures">;

export const NO_SIGNER: Signer = { key: null, comment: null, trust: "none" };
/** Maximum number of the user's hosts to query for the signing key. */
const ASKED_MAX = 3;
const COMMENT_MAX = 100;

/**
 * Identifies the signer of a listed version. A server could report any key, so the key is accepted only if it verifies
 * the signature.
 */
export async function signerOf(signing: ListedSigning, trust: Trust): Promise<Signer> {
  const [said = null] = parsePublicKeys("", Buffer.from(signing.key ?? "")).keys;
  const { signers, expired } = await verified(signing, trust);
  const known = signers.length > 0 ? signers : expired;
  const isChecked = said === null || known.length > 0;
  const all = isChecked ? known : (await verified(signing, { keys: [said] })).signers;
  const key = all.find((each) => each === said) ?? all[0] ?? null;
  return {
    key,
    comment: key !== null && key === said ? signing.comment : null,
    trust: signers.length > 0 ? "trusted" : expired.length > 0 ? "expired" : "none",
  };
}

/**
 * Identifies the signer of a version that was just read. Servers are queried for the key only if no trusted key made
 * the signature.
 */
export async function signerAt(
  scope: Scope,
  image: ImageId,
  { timestamp, signatures }: Signing,
  trust: Trust,
): Promise<Signer> {
  if (timestamp === null) return NO_SIGNER;
  const signing = { timestamp, signatures, payload: uploadPayload(scope.path, image, timestamp) };
  const known = await signerOf({ ...signing, key: null, comment: null }, trust);
  if (known.trust === "trusted") return known;
  const row = await rowAt(scope, (each) => each.image === image);
  return row === null ? known : signerOf({ ...signing, key: row.key, comment: row.comment }, trust);
}

/**
 * Describes the untrusted signer of the current version, for an error message. Returns null if the key is unknown or
 * trusted.
 */
export async function presentSigner(scope: Scope, trust: Trust): Promise<string | null> {
  const row = await rowAt(scope, ({ isPresent }) => isPresent);
  const signer = row === null ? NO_SIGNER : await signerOf(row, trust);
  return row === null || signer.key === null || signer.trust === "trusted"
    ? null
    : signerSentence(row.image, signer);
}

/** Describes who signed a version that has no trusted signature. */
export function signerSentence(image: ImageId, { key, comment, trust }: Signer): string {
  const version = image.slice(0, 8);
  if (key === null)
    return `${version} is not signed by a key that you trust, and the server does not report who signed it`;
  const name = comment === null ? "" : `, which the server calls ${quoted(comment.slice(0, COMMENT_MAX))}`;
  const whose = trust === "expired" ? "after its key's expiry-time" : "by a key that you do not trust yet";
  return `${version} was signed ${whose}: ${printFingerprint(key)}${name}`;
}

/** Searches the servers' histories for the first matching version that includes a signing key. */
async function rowAt(
  { entryPoints, port, path }: Scope,
  isWanted: (row: ListedVersion) => boolean,
): Promise<ListedVersion | null> {
  const pages = createServerPages(port);
  for (const name of entryPoints.slice(0, ASKED_MAX)) {
    const [address] = await pages.resolve(name);
    const page = address === undefined ? null : await pages.get(address, historyPagePath(path));
    const row = versionsIn(page ?? {}, path).find(isWanted);
    if (row !== undefined && row.key !== null) return row;
  }
  return null;
}

function verified({ payload, signatures, timestamp }: ListedSigning, signers: Signers): Promise<SignedBy> {
  return new Promise((done) => {
    const checks = checksBy(signers, payload, signatures);
    createVerifier().verify(checks, (holds) => done(signedBy(signers, timestamp, holds)));
  });
}
