/**
 * Registers signatures that are not known when a client starts.
 *
 * The upload ledger has one entry for each signature. A conditional upload may sign several times, and a `change`
 * computes its content only at run time, so each such signature gets its own entry in the ledger and among the clients.
 * An entry that is not a host's current upload has no host of its own, and names its signer instead.
 */
import type { Effect } from "../../../kernel/boundary/effect.ts";
import { toHex } from "../../../kernel/core/base/text.ts";
import type { ImageId, VPath } from "../../../kernel/core/model/ids.ts";
import { uploadPayload } from "../../../kernel/signatures/payload.ts";
import type { LedgerVersion } from "../../invariants/black-box/upload-ledger.ts";
import { type Content, contentBlocks } from "../../world/disk/content/generated-trees.ts";
import type { ClientSpec } from "../protocols/protocol-interface.ts";
import type { SimulatedCluster } from "../cluster/cluster-state.ts";
import type { UploadVerb } from "../../scenarios/script/script.ts";

/** Offset added to an upload's ID to form the ID of its pre-signed rollback. */
const ROLLBACK_ID_OFFSET = 100_000;
const PLACEHOLDER_IMAGE = "f".repeat(64) as ImageId;

/** Returns the version of the path that a signing request names first, or null if it concerns only other paths. */
export function versionToSign(
  path: string,
  { payloads, timestamp }: Extract<Effect, { kind: "sign" }>,
): LedgerVersion | null {
  const [prefix = ""] = toHex(uploadPayload(path as VPath, PLACEHOLDER_IMAGE, 0)).split(PLACEHOLDER_IMAGE);
  const payload = payloads.map(toHex).find((each) => each.startsWith(prefix));
  const image = payload?.slice(prefix.length, prefix.length + PLACEHOLDER_IMAGE.length);
  return image === undefined ? null : { image, timestamp };
}

/** Adds an entry for one signature of the host that `client` describes. The signature must be recorded next. */
export function addSignatureEntry(
  cluster: SimulatedCluster,
  client: ClientSpec,
  content: Content,
): ClientSpec {
  const id = cluster.clients.size + 1;
  const spec = { ...client, id, name: `${client.name}s${id}`, signer: client.name };
  cluster.clients.set(spec.name, spec);
  expectSignature(cluster, spec, content);
  return spec;
}

/**
 * Gives a client a new upload ID, because it signs its image again. Returns the entry to which its earlier signature
 * has moved. A new pre-signed rollback gets a new ID too.
 */
export function renewSignatureEntry(
  cluster: SimulatedCluster,
  client: ClientSpec,
  content: Content,
): ClientSpec {
  const { canary, upload } = client;
  const id = cluster.clients.size + 1;
  const retreat = ROLLBACK_ID_OFFSET + id;
  const renewed = { ...client, id, ...(canary === undefined ? {} : { canary: { ...canary, retreat } }) };
  const earlier = { ...client, name: `${client.name}s${client.id}`, signer: client.name };
  cluster.clients.set(earlier.name, earlier).set(client.name, renewed);
  expectSignature(cluster, renewed, content);
  if (canary === undefined) return earlier;
  const before = canary.before === null ? null : cluster.oracle.ledger.contentOf(upload.path, canary.before);
  expectCanary(cluster, id, upload, before);
  return earlier;
}

/** Registers a canary plan, and its rollback to `before` as an extra upload. Returns the ID of that upload. */
export function expectCanary(
  { oracle }: SimulatedCluster,
  upload: number,
  verb: UploadVerb,
  before: Content | null,
): number {
  const [id, { path, key, canary = [] }] = [ROLLBACK_ID_OFFSET + upload, verb];
  oracle.canaries.expect(upload, canary, before === null);
  if (before !== null) oracle.ledger.expect({ id, path, content: before, key, mode: "replace", old: null });
  return id;
}

/** Registers the content that a client is going to sign. */
export function expectSignature(
  { oracle, deliveries }: SimulatedCluster,
  spec: ClientSpec,
  content: Content,
): void {
  const { id, upload, oldImage } = spec;
  deliveries.expect(id, contentBlocks(content));
  oracle.ledger.expect({ id, path: upload.path, content, key: upload.key, mode: upload.mode, old: oldImage });
}
