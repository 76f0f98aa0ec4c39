/**
 * Checks that a trusted key signed the mounted version. A commit may run days later in another process, so the
 * signatures are stored in the mount record.
 */
import type { MountRecord } from "../../mount/lifecycle/state-directory.ts";
import type { VersionReader } from "../../client/blocks/version-reader.ts";
import type { Reporter } from "../../client/report/reporter.ts";
import type { MountCommand } from "./options.ts";
import { checkBaseSigner } from "../../client/trust/check-base-signer.ts";
import { lookUpSigner } from "../../client/trust/identify-signer.ts";
import { trustScopeOf, type TrustPolicy } from "../../client/trust/trusted-keys.ts";

export type MountSignature = Pick<MountRecord, "signedMs" | "unproved">;

/**
 * Extracts the signature data to store in the mount record. Signatures are omitted if `--trusted-keys` has already
 * verified them.
 */
export function mountSignatureOf(
  { provenance }: VersionReader,
  { trustedKeys }: Pick<MountCommand, "trustedKeys">,
): MountSignature {
  const signatures = provenance.signatures.map((each) => Buffer.from(each).toString("base64"));
  return { signedMs: provenance.timestamp, unproved: trustedKeys === null ? signatures : undefined };
}

/**
 * Checks the signer of the mounted version. Returns an error message if a commit must not build on that version, or
 * else null.
 */
export async function checkMountedSigner(
  command: MountCommand,
  { path, image, signedMs: timestamp, unproved }: MountSignature & Pick<MountRecord, "path" | "image">,
  trust: TrustPolicy,
  reporter: Reporter,
  ifRevoked: "warn" | "defer" = "warn",
): Promise<string | null> {
  if (unproved === undefined) return null;
  const scope = trustScopeOf(command, path);
  const signatures = unproved.map((each) => Buffer.from(each, "base64"));
  const signer = await lookUpSigner(scope, image, { timestamp, signatures }, trust);
  return checkBaseSigner({ scope, image, signer, trust, ifRevoked }, reporter);
}
