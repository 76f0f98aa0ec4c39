/** Formats the origin of a version, as text and as JSON: which server sent its index, and which key signed it. */
import type { IndexOrigin, ReadResult } from "../../../../kernel/client/read/reader.ts";
import { printPublicKey } from "../../../crypto/ssh-keys/public-keys.ts";
import type { JsonFields } from "../json/json-schema.ts";
import { printable } from "../text-formatting.ts";

export function formatOrigin(path: string, image: string, origin: IndexOrigin): string {
  const { address, timestamp, signers, arriving } = origin;
  const [signer] = signers;
  const by = signer === undefined ? "by an unknown key" : `by ${printPublicKey(signer)}`;
  const signed =
    timestamp === null ? "no signature listed" : `signed ${new Date(timestamp).toISOString()} ${by}`;
  const newer = arriving === null ? "" : `; the servers are downloading a newer version: ${arriving.image}`;
  const from = address === null ? "" : `, from ${address}`;
  return `${printable(path)}: ${image}, ${signed}${from}${newer}`;
}

export function originToJson({
  address,
  timestamp,
  signers,
  arriving,
}: Extract<ReadResult, { ok: true }>["origin"]): Pick<
  JsonFields<"image">,
  "address" | "signed" | "signers" | "arriving"
> {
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
  return `${printable(path)}: waiting for the canary rollout of ${image} to end; \`ciruela release stop\` cancels it`;
}

/** Formats the error for a change that was rejected because the servers are still downloading a newer version. */
export function formatNewerVersionConflict(path: string, image: string): string {
  return `${printable(path)}: not changed: the servers are downloading a newer version, ${image}: run the command again when \`ciruela status\` shows it as complete`;
}
