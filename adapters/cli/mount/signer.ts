/**
 * Checks that a trusted key signed the mounted version. A commit may run days later in another process, so the
 * signatures are stored in the mount record.
 */
import type { MountRecord } from "../../mount/folder.ts";
import type { Version } from "../../mount/version.ts";
import type { Voice } from "../output/voice.ts";
import type { MountCommand } from "./command.ts";
import { refusalOf } from "../steps/build-on.ts";
import { signerAt } from "../steps/signer.ts";
import { scopeOf, type Trust } from "../steps/trust.ts";

export type Signed = Pick<MountRecord, "signedMs" | "unproved">;

/**
 * Extracts the signature data to store in the mount record. Signatures are omitted if `--trusted-keys` has already
 * verified them.
 */
export function signedOf({ origin }: Version, { trustedKeys }: Pick<MountCommand, "trustedKeys">): Signed {
  const signatures = origin.signatures.map((each) => Buffer.from(each).toString("base64"));
  return { signedMs: origin.timestamp, unproved: trustedKeys === null ? signatures : undefined };
}

/**
 * Checks the signer of the mounted version. Returns an error message if a commit must not build on that version, or
 * else null.
 */
export async function refusalOfMounted(
  command: MountCommand,
  { path, image, signedMs: timestamp, unproved }: Signed & Pick<MountRecord, "path" | "image">,
  trust: Trust,
  voice: Voice,
): Promise<string | null> {
  if (unproved === undefined) return null;
  const scope = scopeOf(command, path);
  const signatures = unproved.map((each) => Buffer.from(each, "base64"));
  const signer = await signerAt(scope, image, { timestamp, signatures }, trust);
  return refusalOf({ scope, image, signer, trust }, voice);
}
