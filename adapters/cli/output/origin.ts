/** Which server sent an index and which key has signed it, for people and for programs. */
import type { Origin, Reading } from "../../../kernel/client/reader.ts";
import { printPublicKey } from "../../keys/public.ts";
import type { Members } from "./objects.ts";
import { printable } from "./text.ts";

export function originSentence(path: string, image: string, origin: Origin): string {
  const { address, timestamp, signers, arriving } = origin;
  const [signer] = signers;
  const by = signer === undefined ? "by an unknown key" : `by ${printPublicKey(signer)}`;
  const signed =
    timestamp === null ? "no signature listed" : `signed ${new Date(timestamp).toISOString()} ${by}`;
  const newer = arriving === null ? "" : `; the servers are downloading a newer version: ${arriving.image}`;
  const from = address === null ? "" : `, from ${address}`;
  return `${printable(path)}: ${image}, ${signed}${from}${newer}`;
}

export function originObject({
  address,
  timestamp,
  signers,
  arriving,
}: Extract<Reading, { ok: true }>["origin"]): Pick<
  Members<"image">,
  "address" | "signed" | "signers" | "arriving"
> {
  return {
    address,
    signed: timestamp === null ? null : new Date(timestamp).toISOString(),
    signers: signers.map(printPublicKey),
    ...(arriving === null ? {} : { arriving: arriving.image }),
  };
}

/** The time that a change has to be signed after, in milliseconds since 1970. */
export function newestOf({ timestamp, arriving }: Origin): number {
  return Math.max(timestamp ?? 0, arriving?.timestamp ?? 0);
}

/** A change waits for a newer version, so that neither of the two is lost. */
export function awaitedSentence(path: string, image: string): string {
  return `${printable(path)}: the servers are downloading a newer version, ${image}: waiting to apply the change on top of it`;
}

/** Why a change was refused: one of it and the newer version would replace the other. */
export function arrivingSentence(path: string, image: string): string {
  return `${printable(path)}: not changed: the servers are downloading a newer version, ${image}: run the command again when \`ciruela status\` shows it as complete`;
}
