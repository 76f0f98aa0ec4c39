/**
 * Adds to each signature on the `/history/PATH/` status page its key, that key's comment, and whether this server still
 * accepts the key. The `/log/PATH/` page gets the same facts for each key of its records.
 */
import { createPublicKey, verify } from "node:crypto";
import type { VPath } from "../../../kernel/core/model/ids.ts";
import { HISTORY_ROUTE, LOG_ROUTE } from "../../../kernel/boundary/status/status-page-parser.ts";
import type { PublicKey } from "../../../kernel/signatures/public-key.ts";
import { startsWithSmallOrderPoint } from "../../../kernel/signatures/small-order.ts";
import {
  type HistoryPage,
  type HistoryRow,
  type Json,
  type LogPage,
  signedBytes,
} from "../../../kernel/server/monitoring/status/status.ts";
import { BoundedMap } from "../../process/bounded-map.ts";
import { printPublicKey } from "../../crypto/ssh-keys/public-keys.ts";
import type { KeyComments } from "./known-keys.ts";

/**
 * Maximum size of the cache that maps a signature to the key that made it. Without the cache, each request for a
 * history page could verify a hundred signatures.
 */
const CACHED_SIGNERS_MAX = 10_000;

/**
 * Wraps `page`, which renders status pages, so that history pages also name each version's signer.
 *
 * @param knownKeys returns the current and former keys
 * @param authorisedKeys returns the keys from which this server would accept a peer's version that was signed at this time
 */
export function withVersionSigners(
  page: (path: string) => Json | null,
  knownKeys: () => KeyComments,
  authorisedKeys: (path: VPath, signedAt: string) => readonly PublicKey[],
): (path: string) => Json | null {
  /** Holds null for a signature that none of `keys` has made. */
  const signerCache = new BoundedMap<PublicKey | null>(CACHED_SIGNERS_MAX);
  let keys: KeyComments = new Map();
  /**
   * The key that signed the previous version. We try it first, because the versions of a path usually have the same
   * signer.
   */
  let last: PublicKey | null = null;

  function signerOf(payload: Uint8Array, signature: string): PublicKey | null {
    const cached = signerCache.get(signature);
    if (cached !== undefined) return cached;
    const candidates = new Set([...(last !== null && keys.has(last) ? [last] : []), ...keys.keys()]);
    const key = [...candidates].find((each) => verifiesSignature(each, payload, signature)) ?? null;
    signerCache.set(signature, key);
    last = key ?? last;
    return key;
  }

  function describeSignatures(
    path: VPath,
    image: string,
    signatures: HistoryRow["signatures"],
  ): readonly DescribedSignature[] {
    const payload = signedBytes(path, { image, signatures });
    return signatures.map((each) => {
      const key = payload === null ? null : signerOf(payload, each.signature);
      return {
        ...each,
        key: key === null ? null : printPublicKey(key),
        key_comment: key === null ? null : (keys.get(key) ?? null),
        is_authorised: key !== null && authorisedKeys(path, each.timestamp).includes(key),
      };
    });
  }

  function withKeyNames({ path, records }: LogPage): Json {
    const [comments, accepted] = [knownKeys(), authorisedKeys(path, new Date(0).toISOString())];
    const signers = new Set(records.map(({ key }) => key as PublicKey));
    const rows = Array.from(
      signers,
      (key) => [key, { comment: comments.get(key) ?? null, is_authorised: accepted.includes(key) }] as const,
    );
    return { path, keys: Object.fromEntries(rows), records };
  }

  return (target) => {
    const rendered = page(target);
    if (rendered !== null && target.startsWith(LOG_ROUTE)) return withKeyNames(rendered as LogPage);
    if (rendered === null || !target.startsWith(HISTORY_ROUTE)) return rendered;
    const { path, versions, missing, ...more } = rendered as HistoryPage;
    const latestKeys = knownKeys();
    if (latestKeys !== keys) signerCache.clear();
    keys = latestKeys;
    const describeRow = (row: HistoryRow): DescribedRow => {
      const signatures = describeSignatures(path, row.image, row.signatures);
      const first = row.first === null ? null : describeSignatures(path, row.image, row.first);
      const [signer, firstSigner] = [mainSignerOf(signatures), mainSignerOf(first ?? [])];
      return {
        ...row,
        signatures,
        first,
        author: row.author && describeSignatures(path, row.image, row.author),
        key: signer?.key ?? null,
        key_comment: signer?.key_comment ?? null,
        first_key: firstSigner?.key ?? null,
        first_key_comment: firstSigner?.key_comment ?? null,
      };
    };
    const rows = versions.map(describeRow);
    const current = rows.find(({ state }) => state === "present");
    return {
      path,
      ...more,
      is_authorised: current?.signatures.some(({ is_authorised }) => is_authorised) ?? null,
      versions: rows,
      ...(missing && { missing: describeRow(missing) }),
    };
  };
}

type DescribedSignature = HistoryRow["signatures"][number] & {
  readonly key: string | null;
  readonly key_comment: string | null;
  readonly is_authorised: boolean;
};

type DescribedRow = Omit<HistoryRow, "signatures"> &
  Readonly<Record<"key" | "key_comment" | "first_key" | "first_key_comment", string | null>> & {
    readonly signatures: readonly DescribedSignature[];
  };

function mainSignerOf(signatures: readonly DescribedSignature[]): DescribedSignature | undefined {
  return signatures.find(({ is_authorised }) => is_authorised) ?? signatures.find(({ key }) => key !== null);
}

function verifiesSignature(key: PublicKey, payload: Uint8Array, signature: string): boolean {
  const x = Buffer.from(key, "hex").toString("base64url");
  const publicKey = createPublicKey({ key: { kty: "OKP", crv: "Ed25519", x }, format: "jwk" });
  const bytes = Buffer.from(signature.split(" ")[1] ?? "", "base64");
  return !startsWithSmallOrderPoint(bytes) && verify(null, payload, publicKey, bytes);
}
