/** Which key has signed a version: one that the user trusts, or one that a server names. */
import {
  checksBy,
  type Origin,
  type SignedBy,
  signedBy,
  type Signers,
  uploadPayload,
} from "../../../kernel/client/reader.ts";
import { type ListedSigning, versionsIn } from "../../../kernel/client/survey.ts";
import type { ImageId } from "../../../kernel/ids.ts";
import { historyPagePath } from "../../../kernel/page.ts";
import type { PublicKey } from "../../../kernel/signature/public-key.ts";
import { parsePublicKeys } from "../../keys/public.ts";
import type { Scope } from "../../trust/trusted-keys.ts";
import { createVerifier } from "../../verifier.ts";
import { createServerPages } from "./server-pages.ts";
import type { Trust } from "./trust.ts";

export type Signer = {
  /** Null: no server knows it. */
  readonly key: PublicKey | null;
  /** Of that key, in the key files of a server. */
  readonly comment: string | null;
  /** `expired`: it has signed after its `expiry-time`. */
  readonly trust: "trusted" | "expired" | "none";
};

/** What a server has listed of a version. */
export type Signing = Pick<Origin, "timestamp" | "signatures">;

export const NO_SIGNER: Signer = { key: null, comment: null, trust: "none" };
/** Of the servers that the user has named. */
const ASKED_MAX = 3;

/** A server may name any key: it counts when the signature is of that key. */
export async function signerOf(signing: ListedSigning, trust: Trust): Promise<Signer> {
  const [said = null] = parsePublicKeys("", Buffer.from(signing.key ?? "")).keys;
  const { signers, expired } = await verified(signing, trust);
  const known = signers.length > 0 ? signers : expired;
  const isChecked = said === null || known.length > 0;
  const all = isChecked ? known : (await verified(signing, { keys: [said] })).signers;
  const key = all.find((each) => each === said) ?? all[0] ?? null;
  return {
    key,
    comment: key !== null && key === said ? signing.comment : null,
    trust: signers.length > 0 ? "trusted" : expired.length > 0 ? "expired" : "none",
  };
}

/** The same of a version that was read: servers are asked for the key only where it is no trusted one. */
export async function signerAt(
  { entryPoints, port, path }: Scope,
  image: ImageId,
  { timestamp, signatures }: Signing,
  trust: Trust,
): Promise<Signer> {
  if (timestamp === null) return NO_SIGNER;
  const signing = { timestamp, signatures, payload: uploadPayload(path, image, timestamp) };
  const known = await signerOf({ ...signing, key: null, comment: null }, trust);
  if (known.trust === "trusted") return known;
  const pages = createServerPages(port);
  const ask = async (name: string): Promise<Signer> => {
    const [address] = await pages.resolve(name);
    const page = address === undefined ? null : await pages.get(address, historyPagePath(path));
    const row = versionsIn(page ?? {}, path).find((each) => each.image === image);
    return signerOf({ ...signing, key: row?.key ?? null, comment: row?.comment ?? null }, trust);
  };
  for (const name of entryPoints.slice(0, ASKED_MAX)) {
    const said = await ask(name);
    if (said.key !== null) return said;
  }
  return known;
}

function verified({ payload, signatures, timestamp }: ListedSigning, signers: Signers): Promise<SignedBy> {
  return new Promise((done) => {
    const checks = checksBy(signers, payload, signatures);
    createVerifier().verify(checks, (holds) => done(signedBy(signers, timestamp, holds)));
  });
}
