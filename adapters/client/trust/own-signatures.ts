/**
 * Remembers the signatures that this process has just made, so that it need not verify them when it reads its own
 * version back. That verification would be the largest computation in a small change.
 *
 * A signature counts only with the key and the payload for which it was made. The kernel still decides which keys to trust.
 */
import { toHex } from "../../../kernel/core/base/text.ts";
import type { SignatureCheck } from "../../../kernel/signatures/payload.ts";
import type { Signature } from "../../crypto/ssh-keys/key-signer.ts";
import { BoundedMap } from "../../process/bounded-map.ts";
import type { Verifier } from "../../runtime/ports.ts";

const SIGNATURES_MAX = 256;

export type OwnSignatureVerifier = Verifier & {
  recordOwn(payload: Uint8Array, signatures: readonly Signature[]): void;
};

export function withOwnSignatures(verifier: Verifier): OwnSignatureVerifier {
  const payloads = new BoundedMap<Uint8Array>(SIGNATURES_MAX);
  const nameOf = (publicKey: string, signature: Uint8Array): string => `${publicKey} ${toHex(signature)}`;

  function isOwn({ publicKey, signature, payload }: SignatureCheck): boolean {
    const signed = payloads.get(nameOf(toHex(publicKey), signature));
    return signed !== undefined && Buffer.compare(signed, payload) === 0;
  }

  return {
    recordOwn(payload, signatures) {
      for (const { publicKey, signature } of signatures)
        payloads.set(nameOf(publicKey, signature), Uint8Array.from(payload));
    },
    verify(checks, done) {
      const own = checks.map(isOwn);
      const others = checks.filter((_, at) => !own[at]);
      const merge = (valid: readonly boolean[]): void => {
        let next = 0;
        done(own.map((each) => each || valid[next++] === true));
      };
      // Like any other result, this one must follow the frames that arrived with the signature.
      if (others.length === 0 && checks.length > 0) queueMicrotask(() => merge([]));
      else verifier.verify(others, merge);
    },
  };
}
