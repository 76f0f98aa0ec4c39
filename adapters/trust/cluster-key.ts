/**
 * `cluster.key`: the secrets that the servers of a closed cluster share, one a line, the one for sending first.
 *
 *   ciruela-cluster-key-1 BASE64 [comment]
 *
 * From each secret follow a P-256 key pair, whose public part has the fingerprint that clients know, and the keys of datagrams
 * and proofs.
 */
import {
  createECDH,
  createHash,
  createPrivateKey,
  createPublicKey,
  hkdfSync,
  type KeyObject,
  randomBytes,
} from "node:crypto";
import type { KeyId } from "../../kernel/security.ts";
import { linesOf } from "../../kernel/text.ts";
import { type Problem, shown, wholeFile } from "../config/problem.ts";
import { decodeText, fenceProblem } from "../config/text-file.ts";

export type ClusterKey = {
  readonly id: KeyId;
  readonly secret: Buffer;
  /** P-256. */
  readonly privateKey: KeyObject;
};

export type ClusterKeys = { readonly keys: readonly ClusterKey[]; readonly problems: readonly Problem[] };

const TYPE = "ciruela-cluster-key-1";
const SECRET_BYTES = 32;
const LINE = /^([^\s]+)[ \t]+([A-Za-z0-9+/]{43}=)(?:[ \t].*)?$/;
/** The current key, the next one, and two more for an operator who lost count. */
export const CLUSTER_KEYS_MAX = 4;
/** Order of the group of P-256 (FIPS 186-5). */
const P256_ORDER = 0xffffffff00000000ffffffffffffffffbce6faada7179e84f3b9cac2fc632551n;

export function printClusterKey(secret: Uint8Array = randomBytes(SECRET_BYTES), comment = ""): string {
  return `${TYPE} ${Buffer.from(secret).toString("base64")}${comment === "" ? "" : ` ${comment}`}\n`;
}

/** With its fingerprint as the comment, so that an operator can tell the lines of a rotation apart. */
export function newClusterKey(): { readonly line: string; readonly id: KeyId } {
  const { secret, id } = clusterKeyOf(randomBytes(SECRET_BYTES));
  return { line: printClusterKey(secret, id), id };
}

/** A file with a wrong line has no keys: half a list would part the cluster. */
export function parseClusterKeys(file: string, bytes: Uint8Array): ClusterKeys {
  const text = decodeText(file, bytes);
  if (typeof text !== "string") return { keys: [], problems: [text] };
  const problems: Problem[] = [];
  const keys = new Map<KeyId, ClusterKey>();
  for (const [index, whole] of linesOf(text).entries()) {
    const line = whole.trim();
    if (line === "" || line.startsWith("#")) continue;
    const [, type, secret = ""] = LINE.exec(line) ?? [];
    if (type !== TYPE) {
      const what = type === undefined ? "not a cluster key" : `a key of the type ${shown(type)}`;
      const mend = "use a line that `ciruela-server keygen` has written";
      problems.push(
        fenceProblem(file, index + 1, whole) ?? {
          file,
          line: index + 1,
          col: whole.search(/\S/) + 1,
          what,
          mend,
        },
      );
      continue;
    }
    const key = clusterKeyOf(Buffer.from(secret, "base64"));
    keys.set(key.id, key);
  }
  if (keys.size > CLUSTER_KEYS_MAX)
    problems.push(wholeFile(file, `${keys.size} keys`, `keep at most ${CLUSTER_KEYS_MAX}`));
  if (keys.size === 0 && problems.length === 0)
    problems.push(wholeFile(file, "no key", "write one with `ciruela-server keygen FILE`"));
  return { keys: problems.length > 0 ? [] : [...keys.values()], problems };
}

export function clusterKeyOf(secret: Buffer): ClusterKey {
  const privateKey = pairOf(secret);
  const publicPart = createPublicKey(privateKey).export({ type: "spki", format: "der" });
  return { id: fingerprintOf(publicPart), secret, privateKey };
}

/** @param publicPart  DER of its SubjectPublicKeyInfo, as certificates have it */
export function fingerprintOf(publicPart: Uint8Array): KeyId {
  return `SHA256:${createHash("sha256").update(publicPart).digest("base64").replace("=", "")}` as KeyId;
}

/** A key for one purpose, which says nothing of the secret or of the keys for others. */
export function derivedKey(secret: Buffer, purpose: string, salt: Uint8Array = Buffer.alloc(0)): Buffer {
  return Buffer.from(hkdfSync("sha256", secret, salt, `ciruela ${purpose} 1`, SECRET_BYTES));
}

/** With 16 bytes more than the order has, so that no number is likelier than another (FIPS 186-5, A.2.1). */
function pairOf(secret: Buffer): KeyObject {
  const random = Buffer.from(hkdfSync("sha256", secret, Buffer.alloc(0), "ciruela certificate 1", 48));
  const number = (BigInt(`0x${random.toString("hex")}`) % (P256_ORDER - 1n)) + 1n;
  const own = Buffer.from(number.toString(16).padStart(64, "0"), "hex");
  const pair = createECDH("prime256v1");
  pair.setPrivateKey(own);
  const point = pair.getPublicKey();
  const text = (part: Buffer): string => part.toString("base64url");
  const [x, y, d] = [text(point.subarray(1, 33)), text(point.subarray(33)), text(own)] as const;
  return createPrivateKey({ key: { kty: "EC", crv: "P-256", x, y, d }, format: "jwk" });
}
