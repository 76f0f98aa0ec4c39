/** Formats the provenance of a version, as text and as JSON: which server sent its index, and which key signed it. */
import type { NamedKey } from "../../../../kernel/client/deployment/history.ts";
import { quoteShellArgument } from "../../../../kernel/core/base/shell-quote.ts";
import type { IndexProvenance, ReadResult } from "../../../../kernel/client/read/reader.ts";
import { printFingerprint, printPublicKey } from "../../../crypto/ssh-keys/public-keys.ts";
import { joinNames, keyName } from "../format.ts";
import { printable } from "../text-formatting.ts";

export type VersionSigners = {
  readonly signers: readonly NamedKey[];
  readonly isRevoked: boolean;
  readonly revokedAuthor?: VersionSigners;
};

/** Names the keys that signed a version, for a table. A revoked key has its fingerprint, since its comment may be reused. */
export function formatSignerNames({ signers, isRevoked, revokedAuthor }: VersionSigners): string {
  if (revokedAuthor !== undefined) return formatSignerNames(revokedAuthor);
  if (signers.length === 0) return `${keyName(null, null)}${isRevoked ? " (revoked)" : ""}`;
  const names = signers.map(({ key, comment, isRevoked: isKeyRevoked }) => {
    const [name, fingerprint] = [keyName(key, comment), keyName(key, null)];
    return isKeyRevoked ? `${name} (${name === fingerprint ? "" : `${fingerprint}, `}revoked)` : name;
  });
  return joinNames(names.toSorted());
}

export function formatUntrustedSigner(version: VersionSigners): string {
  const { signers, isRevoked } = version.revokedAuthor ?? version;
  const [signer] = signers;
  if (signer === undefined) return isRevoked ? "a revoked key" : "an unknown key";
  const name = signer.comment === null ? "" : `${keyName(signer.key, signer.comment)}, `;
  return `${isRevoked ? "a revoked key" : "an untrusted key"} (${name}${printFingerprint(signer.key)})`;
}

/** @param untrusted the signers according to the server, which are shown if no trusted key signed the version */
export function formatProvenance(
  path: string,
  image: string,
  provenance: IndexProvenance,
  untrusted: VersionSigners = { signers: [], isRevoked: false },
): string {
  const { address, timestamp, signers, arriving } = provenance;
  const [signer] = signers;
  const by = `by ${signer === undefined ? formatUntrustedSigner(untrusted) : printPublicKey(signer)}`;
  const signed =
    timestamp === null ? "no signature listed" : `signed ${new Date(timestamp).toISOString()} ${by}`;
  const newer = arriving === null ? "" : `; the servers are downloading a newer version: ${arriving.image}`;
  const from = address === null ? "" : `, from ${address}`;
  return `${printable(path)}: ${image}, ${signed}${from}${newer}`;
}

export function provenanceToJson(provenance: Extract<ReadResult, { ok: true }>["provenance"]) {
  const { address, timestamp, signers, arriving } = provenance;
  return {
    address,
    signed: timestamp === null ? null : new Date(timestamp).toISOString(),
    signers: signers.map(printPublicKey),
    ...(arriving === null ? {} : { arriving: arriving.image }),
  };
}

/**
 * Formats the notice that a change is waiting for a newer version to finish deploying, so that neither overwrites the
 * other.
 */
export function formatWaitingForNewerVersion(path: string, image: string): string {
  return `${printable(path)}: the servers are downloading a newer version, ${image}: waiting to apply the change on top of it`;
}

export function formatWaitingForRollout(path: string, image: string): string {
  return `${printable(path)}: waiting for the canary rollout of ${image} to end; \`ciruela release stop -d ${printable(quoteShellArgument(path))}\` with the same hosts or target cancels it`;
}

/** Formats the error for a change that was rejected because the servers are still downloading a newer version. */
export function formatNewerVersionConflict(path: string, image: string): string {
  return `${printable(path)}: not changed: the servers are downloading a newer version, ${image}: run the command again when \`ciruela status\` shows it as complete; if it is a rollout that is waiting for a canary server, \`ciruela release stop -d ${printable(quoteShellArgument(path))}\` with the same hosts or target cancels it`;
}
