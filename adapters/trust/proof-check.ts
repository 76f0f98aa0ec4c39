/**
 * Verifies the `ciruela-proof` header of a request over TLS, which claims possession of a cluster key or of SSH keys.
 */
import type { TLSSocket } from "node:tls";
import type { Proof } from "../../kernel/security.ts";
import type { PublicKey } from "../../kernel/signature/public-key.ts";
import type { Verifier } from "../port.ts";
import type { Keyring } from "./keyring.ts";
import { type ClaimedSignature, holdsMac, materialOf, parseProof, proofPayload } from "./proof.ts";

/** Calls `done` with the verified identity, or with null if the proof is missing or invalid. */
export type ProofCheck = (
  session: TLSSocket,
  header: string | undefined,
  done: (proof: Proof | null) => void,
) => void;

export function createProofCheck(keyring: Keyring, verifier: Verifier): ProofCheck {
  function checkUser(
    signatures: readonly ClaimedSignature[],
    material: Uint8Array,
    done: (proof: Proof | null) => void,
  ): void {
    const payload = proofPayload(material);
    const checks = signatures.map(({ publicKey, signature }) => ({ publicKey, signature, payload }));
    verifier.verify(checks, (holds) => {
      const keys = signatures
        .filter((_, at) => holds[at] === true)
        .map(({ publicKey }) => publicKey.toString("hex") as PublicKey);
      done(keys.length === 0 ? null : { by: "user", keys });
    });
  }

  return (session, header, done) => {
    const claimed = parseProof(header);
    if (claimed === null || session.destroyed) return done(null);
    const material = materialOf(session);
    if (claimed.by === "user") return checkUser(claimed.signatures, material, done);
    const key = keyring.now().keys.find(({ id }) => id === claimed.key);
    const holds = key !== undefined && holdsMac(key, material, claimed.mac);
    done(holds ? { by: "cluster", key: key.id } : null);
  };
}
