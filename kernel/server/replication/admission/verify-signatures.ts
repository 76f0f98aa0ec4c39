/**
 * Finds the valid signatures of an upload. A signature does not identify its key, so the authorised keys are tried in
 * growing batches, starting with those that signed recently.
 */
import type { DirectoryConfig } from "../../../boundary/config.ts";
import { registerOperation } from "../../../boundary/pending-operations.ts";
import { assert } from "../../../core/base/assert.ts";
import { fromHex } from "../../../core/base/text.ts";
import { type Version, mergeVersions } from "../../../reconciliation/version.ts";
import { authorisedKeysFor } from "../../cluster/auth/authorised-keys.ts";
import type { NodeState } from "../../state/node-state.ts";
import type { AdmissionState, IncomingUpload } from "../../state/replication/admission.ts";
import { uploadPayload } from "../../../signatures/payload.ts";
import type { PublicKey } from "../../../signatures/public-key.ts";

/** Number of recently used signing keys that are tried before all other keys. */
export const RECENT_SIGNERS_MAX = 64;
/**
 * Growth factor of the batches of keys tried against a signature. A thousand keys take few batches, with few wasted
 * checks.
 */
const KEY_BATCH_GROWTH = 4;

/** Returns the authorised keys in the order in which to try them. */
export function orderKeys({ signers }: AdmissionState, keys: readonly PublicKey[]): readonly PublicKey[] {
  return [...new Set([...signers.filter((key) => keys.includes(key)), ...keys])];
}

/** Verifies the unmatched signatures against the next batch of keys. */
export function tryKeys(node: NodeState, upload: IncomingUpload): void {
  const { ticket, path, version, tried } = upload;
  upload.currentKeys = upload.keys.slice(tried, tried + Math.max(1, tried * KEY_BATCH_GROWTH));
  upload.tried += upload.currentKeys.length;
  const payload = uploadPayload(path, version.image, version.timestamp);
  const checks = unverifiedSignatures(upload).flatMap((signature) =>
    upload.currentKeys.map((key) => ({ payload, signature, publicKey: fromHex(key) })),
  );
  node.effects.push({
    kind: "verify",
    op: registerOperation(node.runtime.operations, { kind: "verify", ticket }),
    checks,
  });
}

function unverifiedSignatures({ version, verified: valid }: IncomingUpload): readonly Uint8Array[] {
  return version.signatures.filter((each) => !valid.some(({ signature }) => signature === each));
}

/** Records the valid signatures of a batch of checks, and tries further keys on the rest. Returns true when done. */
export function recordSignatureChecks(
  node: NodeState,
  upload: IncomingUpload,
  results: readonly boolean[],
): boolean {
  const { currentKeys: keys, verified: valid } = upload;
  const found = unverifiedSignatures(upload)
    .map((signature, at) => ({ signature, by: keys.filter((_, key) => results[at * keys.length + key]) }))
    .filter(({ by }) => by.length > 0);
  valid.push(...found);
  if (upload.tried < upload.keys.length && unverifiedSignatures(upload).length > 0) {
    tryKeys(node, upload);
    return false;
  }
  const signers = new Set([...valid.flatMap(({ by }) => by), ...node.admission.signers]);
  node.admission.signers = [...signers].slice(0, RECENT_SIGNERS_MAX);
  return true;
}

/** Returns the uploaded version with only the signatures whose keys are still valid, or null if there are none. */
export function withValidSignatures(
  node: NodeState,
  upload: IncomingUpload,
  directory: DirectoryConfig,
): Version | null {
  assert(upload.verified.length > 0, "an upload is evaluated only after a signature was verified");
  const keys = authorisedKeysFor(node.auth.keys, directory, upload, node.now);
  const valid = upload.verified.filter(({ by }) => by.some((key) => keys.includes(key)));
  const version = { ...upload.version, signatures: valid.map(({ signature }) => signature) };
  return valid.length === 0 ? null : mergeVersions(version, version);
}
