/**
 * Adds the signing key of each version, and that key's comment from the key files, to the `/history/PATH/` status page.
 */
import { createPublicKey, verify } from "node:crypto";
import type { KeyRing } from "../../kernel/config.ts";
import type { VPath } from "../../kernel/ids.ts";
import { HISTORY } from "../../kernel/page.ts";
import type { PublicKey } from "../../kernel/signature/public-key.ts";
import { type HistoryPage, type HistoryRow, type Json, signedBytes } from "../../kernel/status.ts";
import { BoundedMap } from "../bounded-map.ts";
import { printPublicKey } from "../keys/public.ts";

/** Size of the signature-to-key cache. A page with a hundred versions may be requested repeatedly. */
const ANSWERS_MAX = 10_000;

/** Wraps `page`, which renders status pages, so that history pages also name each version's signer. */
export function withVersionKeys(
  page: (path: string) => Json | null,
  keyring: () => KeyRing,
): (path: string) => Json | null {
  const answers = new BoundedMap<PublicKey>(ANSWERS_MAX);
  /** The previous signer is tried first, because the versions of a path usually share one. */
  let last: PublicKey | null = null;
  return (target) => {
    const made = page(target);
    if (made === null || !target.startsWith(HISTORY)) return made;
    const { path, versions, ...more } = made as HistoryPage;
    const keys = keyring();
    const nameOf = (row: Signed | null): readonly [key: string | null, comment: string | null] => {
      const key = row === null ? null : signerOf(path, row, () => allOf(keys, last), answers);
      last = key ?? last;
      return key === null ? [null, null] : [printPublicKey(key), keys.comments?.get(key) ?? null];
    };
    const signed = versions.map((row) => {
      const [key, key_comment] = nameOf(row);
      const { image, first } = row;
      const [first_key, first_key_comment] = nameOf(first === null ? null : { image, signatures: first });
      return { ...row, key, key_comment, first_key, first_key_comment };
    });
    return { path, ...more, versions: signed };
  };
}

type Signed = Pick<HistoryRow, "image" | "signatures">;

function signerOf(
  path: VPath,
  row: Signed,
  keys: () => readonly PublicKey[],
  answers: BoundedMap<PublicKey>,
): PublicKey | null {
  const payload = signedBytes(path, row);
  if (payload === null) return null;
  for (const { signature } of row.signatures) {
    const found = answers.get(signature) ?? keys().find((key) => holds(key, payload, signature));
    if (found === undefined) continue;
    answers.set(signature, found);
    return found;
  }
  return null;
}

function allOf({ master, named, ending }: KeyRing, first: PublicKey | null): readonly PublicKey[] {
  const all = [...master, ...[...named.values()].flat(), ...ending.map(({ key }) => key)];
  return [...new Set([...all.filter((key) => key === first), ...all])];
}

function holds(key: PublicKey, payload: Uint8Array, signature: string): boolean {
  const x = Buffer.from(key, "hex").toString("base64url");
  const publicKey = createPublicKey({ key: { kty: "OKP", crv: "Ed25519", x }, format: "jwk" });
  return verify(null, payload, publicKey, Buffer.from(signature.split(" ")[1] ?? "", "base64"));
}
