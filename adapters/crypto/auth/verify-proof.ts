/**
 * Verifies the `ciruela-proof` header of a request over TLS, which claims possession of a cluster key or of SSH keys.
 */
import type { TLSSocket } from "node:tls";
import type { AuthProof } from "../../../kernel/boundary/security-mode.ts";
import type { PublicKey } from "../../../kernel/signatures/public-key.ts";
import type { Verifier } from "../../runtime/ports.ts";
import type { Keyring } from "./keyring.ts";
import {
  type ClaimedSignature,
  verifyClusterMac,
  keyingMaterialOf,
  parseProof,
  proofPayload,
} from "./proof-header.ts";

/** Calls `done` with the verified identity, or with null if the proof is missing or invalid. */
export type ProofCheck = (
  session: TLSSocket,
  header: string | undefined,
  done: (proof: AuthProof | null) => void,
) => void;

export function createProofCheck(keyring: Keyring, verifier: Verifier): ProofCheck {
  function checkUser(
    signatures: readonly ClaimedSignature[],
    material: Uint8Array,
    done: (proof: AuthProof | null) => void,
  ): void {
    const payload = proofPayload(material);
    const checks = signatures.map(({ publicKey, signature }) => ({ publicKey, signature, payload }));
    verifier.verify(checks, (results) => {
      const keys = signatures
        .filter((_, at) => results[at] === true)
        .map(({ publicKey }) => publicKey.toString("hex") as PublicKey);
      done(keys.length === 0 ? null : { by: "user", keys });
    });
  }

  return (session, header, done) => {
    const claimed = parseProof(header);
    if (claimed === null || session.destroyed) return done(null);
    const material = keyingMaterialOf(session);
    if (claimed.by === "user") return checkUser(claimed.signatures, material, done);
    const key = keyring.now().keys.find(({ id }) => id === claimed.key);
    const isValid = key !== undefined && verifyClusterMac(key, material, claimed.mac);
    done(isValid ? { by: "cluster", key: key.id } : null);
  };
}
