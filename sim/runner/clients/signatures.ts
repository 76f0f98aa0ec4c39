/** Reads the version from a client's signing request. */
import type { Effect } from "../../../kernel/boundary/effect.ts";
import { toHex } from "../../../kernel/core/base/text.ts";
import type { ImageId, VPath } from "../../../kernel/core/model/ids.ts";
import { uploadPayload } from "../../../kernel/signatures/payload.ts";
import type { Version } from "../../model/facts.ts";

const PLACEHOLDER_IMAGE = "f".repeat(64) as ImageId;

/** Returns the version of the path that a signing request names first, or null if it concerns only other paths. */
export function versionToSign(
  path: string,
  { payloads, timestamp }: Extract<Effect, { kind: "sign" }>,
): Version | null {
  const [prefix = ""] = toHex(uploadPayload(path as VPath, PLACEHOLDER_IMAGE, 0)).split(PLACEHOLDER_IMAGE);
  const payload = payloads.map(toHex).find((each) => each.startsWith(prefix));
  const image = payload?.slice(prefix.length, prefix.length + PLACEHOLDER_IMAGE.length);
  return image === undefined ? null : { image, timestamp };
}
