/** Builds a server with a given history of records, policies and keys. Times are milliseconds after its start. */
import type { DirectorySettings } from "../../../../../kernel/boundary/config.ts";
import type { ImageId, Now } from "../../../../../kernel/core/model/ids.ts";
import { RECORD_KINDS, type SignedRecord, type Statement } from "../../../../../kernel/core/model/record.ts";
import { encodeStatement } from "../../../../../kernel/core/wire/record-codec.ts";
import type { VersionRank } from "../../../../../kernel/reconciliation/version.ts";
import type { NodeState } from "../../../../../kernel/server/dispatch/step.ts";
import { storeRecord } from "../../../../../kernel/server/records/log-store.ts";
import { type PolicyScope, updatePolicy } from "../../../../../kernel/server/records/policy-history.ts";
import type { PublicKey } from "../../../../../kernel/signatures/public-key.ts";
import { createStory } from "../../../../support/story/interpreter.ts";
import { imageOf, pathOf, START_WALL_MS } from "../../node-rig.ts";

export const [A, B, C] = [imageOf(1), imageOf(2), imageOf(3)];
export const PATH = pathOf("a");
export const TWO_KEYS = { requiredSignatures: 2 };
export const PROD = { environment: "prod" };

/** Sets the clock, stores a record, replaces the deploy keys, or replaces the directory's settings. */
export type Step = number | SignedRecord | { readonly keys: readonly number[] } | Partial<DirectorySettings>;
type RecordFields = Partial<Statement> & { readonly key?: number };

export const keyOf = (number: number): PublicKey => String(number).repeat(64) as PublicKey;
export const versionOf = (image: ImageId, time: number): VersionRank => ({
  image,
  timestamp: START_WALL_MS + time,
});
export const scopeOf = ({ config }: NodeState, from: PolicyScope["from"]): PolicyScope => ({
  directory: config.directories[0]!,
  path: PATH,
  from,
});

let serial = 1;

function recordOf(kind: string, time: number, { key = 1, expires, ...fields }: RecordFields): SignedRecord {
  const statement = {
    kind,
    path: PATH,
    time: START_WALL_MS + time,
    ...fields,
    ...(expires !== undefined && { expires: START_WALL_MS + expires }),
  };
  const signature = new Uint8Array(64);
  serial = (serial * 48_271) % (2 ** 31 - 1); // Consecutive IDs would cancel out in a digest.
  new DataView(signature.buffer).setUint32(32, serial);
  return { statement, key: keyOf(key), signature, payload: encodeStatement(statement) };
}

const builderOf =
  (kind: string, defaults: RecordFields = {}) =>
  (image: ImageId | undefined, time: number, fields: RecordFields = {}): SignedRecord =>
    recordOf(kind, time, { image, ...defaults, ...fields });

export const signing = builderOf(RECORD_KINDS.version);
export const deployment = builderOf(RECORD_KINDS.deploy);
export const confirmation = builderOf(RECORD_KINDS.confirm);
export const approval = builderOf(RECORD_KINDS.approve, { key: 2, expires: 100 });
export const deletion = (time: number, fields: RecordFields = {}): SignedRecord =>
  recordOf(RECORD_KINDS.delete, time, fields);

/** Runs story commands, authorises keys 1 to 3, and applies the steps. */
export function serverAfter(commands: string, ...steps: readonly Step[]): NodeState {
  return apply(createStory(commands, "keys 1 2 3").scene.rig.node, ...steps);
}

/** Applies the steps without running a gossip round. */
export function apply(node: NodeState, ...steps: readonly Step[]): NodeState {
  for (const step of steps) {
    if (typeof step === "number") node.now = { mono: step, wall: START_WALL_MS + step } as Now;
    else if ("statement" in step) storeRecord(node, step);
    else {
      const { settings } = node.config;
      const everywhere = { check: null, after: null, keepVersions: 2, ...step };
      if ("keys" in step) node.auth.keys = { ...node.auth.keys, master: step.keys.map(keyOf) };
      else node.config = { ...node.config, settings: { ...settings, everywhere } };
      updatePolicy(node, "site");
    }
  }
  return node;
}
