/** Reads versions and statements from the payloads that clients sign. */
import type { Effect } from "../../../kernel/boundary/effect.ts";
import { toHex } from "../../../kernel/core/base/text.ts";
import type { ImageId, VPath } from "../../../kernel/core/model/ids.ts";
import { uploadPayload } from "../../../kernel/signatures/payload.ts";
import { cborFieldOf, hexFieldOf, readCborItem } from "../../invariants/frame-decoder.ts";
import type { Statement, Version } from "../../model/facts.ts";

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

/** Returns the statement of a record, and that for the pre-signed rollback if it expires. A version's payload has none. */
export function statementsIn(payload: Uint8Array): readonly Statement[] {
  const item = readCborItem(payload);
  const [domain, fields] = Array.isArray(item) ? item : [];
  if (domain !== "ciruela record" || fields === undefined) return [];
  const [environment, expires] = [cborFieldOf(fields, "environment"), cborFieldOf(fields, "expires")];
  const issued = cborFieldOf(fields, "issued");
  const own = {
    kind: cborFieldOf(fields, "kind") as Statement["kind"],
    path: cborFieldOf(fields, "path") as string,
    time: Number(cborFieldOf(fields, "time")),
    image: hexFieldOf(fields, "image"),
    environment: typeof environment === "string" ? environment : null,
    expires: expires === null ? null : Number(expires),
    ...(issued !== null && { issued: Number(issued) }),
  };
  const inherited = cborFieldOf(fields, "fallback_expires");
  if (inherited === null) return [own];
  return [
    own,
    { ...own, time: own.time + 1, image: hexFieldOf(fields, "fallback"), expires: Number(inherited) },
  ];
}
