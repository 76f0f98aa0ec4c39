/**
 * Adds the signing key of each version, and that key's comment from the key files, to the `/history/PATH/` status page.
 */
import { createPublicKey, verify } from "node:crypto";
import type { KeyRing } from "../../../kernel/boundary/config.ts";
import type { VPath } from "../../../kernel/core/model/ids.ts";
import { HISTORY_ROUTE } from "../../../kernel/boundary/status/status-page-parser.ts";
import type { PublicKey } from "../../../kernel/signatures/public-key.ts";
import {
  type HistoryPage,
  type HistoryRow,
  type Json,
  signedBytes,
} from "../../../kernel/server/monitoring/status/status.ts";
import { BoundedMap } from "../../net/bounded-map.ts";
import { printPublicKey } from "../../crypto/ssh-keys/public-keys.ts";

/**
 * Maximum size of the cache that maps a signature to the key that made it. Without the cache, each request for a
 * history page could verify a hundred signatures.
 */
const CACHED_SIGNERS_MAX = 10_000;

/**
 * Wraps `page`, which renders status pages, so that history pages also name each version's signer.
 *
 * @param authorisedKeys returns the keys from which this server would accept a peer's version that was signed at this time
 */
export function withVersionSigners(
  page: (path: string) => Json | null,
  keyring: () => KeyRing,
  authorisedKeys: (path: VPath, signedAt: string) => readonly PublicKey[],
): (path: string) => Json | null {
  const signerCache = new BoundedMap<PublicKey>(CACHED_SIGNERS_MAX);
  /**
   * The key that signed the previous version. We try it first, because the versions of a path usually have the same
   * signer.
   */
  let last: PublicKey | null = null;
  return (target) => {
    const rendered = page(target);
    if (rendered === null || !target.startsWith(HISTORY_ROUTE)) return rendered;
    const { path, versions, ...more } = rendered as HistoryPage;
    const keys = keyring();
    const describeSigner = (
      row: SignedVersion | null,
    ): readonly [key: string | null, comment: string | null] => {
      const key = row === null ? null : signerOf(path, row, () => candidateKeys(keys, last), signerCache);
      last = key ?? last;
      return key === null ? [null, null] : [printPublicKey(key), keys.comments?.get(key) ?? null];
    };
    const signed = versions.map((row) => {
      const [key, key_comment] = describeSigner(row);
      const { image, first } = row;
      const [first_key, first_key_comment] = describeSigner(
        first === null ? null : { image, signatures: first },
      );
      return { ...row, key, key_comment, first_key, first_key_comment };
    });
    const isAuthorised = ({ image, signatures }: SignedVersion): boolean =>
      signatures.some((each) => {
        const allowed = authorisedKeys(path, each.timestamp);
        // The cache may return a key that has since been revoked.
        const signer = signerOf(path, { image, signatures: [each] }, () => allowed, signerCache);
        return signer !== null && allowed.includes(signer);
      });
    const current = versions.find(({ state }) => state === "present");
    return {
      path,
      ...more,
      is_authorised: current === undefined ? null : isAuthorised(current),
      versions: signed,
    };
  };
}

type SignedVersion = Pick<HistoryRow, "image" | "signatures">;

function signerOf(
  path: VPath,
  row: SignedVersion,
  keys: () => readonly PublicKey[],
  signerCache: BoundedMap<PublicKey>,
): PublicKey | null {
  const payload = signedBytes(path, row);
  if (payload === null) return null;
  for (const { signature } of row.signatures) {
    const found =
      signerCache.get(signature) ?? keys().find((key) => verifiesSignature(key, payload, signature));
    if (found === undefined) continue;
    signerCache.set(signature, found);
    return found;
  }
  return null;
}

function candidateKeys(
  { master, named, ending: expiring }: KeyRing,
  first: PublicKey | null,
): readonly PublicKey[] {
  const all = [...master, ...[...named.values()].flat(), ...expiring.map(({ key }) => key)];
  return [...new Set([...all.filter((key) => key === first), ...all])];
}

function verifiesSignature(key: PublicKey, payload: Uint8Array, signature: string): boolean {
  const x = Buffer.from(key, "hex").toString("base64url");
  const publicKey = createPublicKey({ key: { kty: "OKP", crv: "Ed25519", x }, format: "jwk" });
  return verify(null, payload, publicKey, Buffer.from(signature.split(" ")[1] ?? "", "base64"));
}
