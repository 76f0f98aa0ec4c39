/** The documented rules on records: which versions they remove, and which changes a directory's policy permits. */
import type { NodeSpec } from "../runner/protocols/protocol-interface.ts";
import { MILLISECOND } from "../world/hosts/timeline.ts";
import { layoutOf, trusts } from "./configuration.ts";
import {
  isSameStatement,
  type SignedStatement,
  type Statement,
  type Version,
  isSame,
  isOlder,
  type Signature,
} from "./facts.ts";
import type { Model } from "./model.ts";
import { CLOCK_TOLERANCE_MS, FAST_CLOCK_SHARE } from "./retention.ts";

export type Policy = { readonly signatures: number; readonly environment: string | null };

export function policyOf({ settings }: NodeSpec): Policy {
  const { requiredSignatures = 1, environment = null } = settings?.everywhere ?? {};
  return { signatures: requiredSignatures, environment };
}

export function hasPolicy(config: NodeSpec): boolean {
  const { signatures, environment } = policyOf(config);
  return signatures > 1 || environment !== null;
}

export function statementsOf(
  model: Model,
  path: string,
  kind: Statement["kind"],
): readonly SignedStatement[] {
  return model.statements.get(path)?.filter((each) => each.kind === kind) ?? [];
}

/** Returns the record that the command of a signature has signed with it. */
export function deployRecordOf(
  model: Model,
  { path, client, timestamp, image }: Signature,
): SignedStatement | undefined {
  return statementsOf(model, path, "deploy").find(
    (each) => each.client === client && each.time === timestamp && each.image === image,
  );
}

export function trustsRecord(config: NodeSpec, record: SignedStatement): boolean {
  return trusts(config, { ...record, timestamp: record.time });
}

export function hasSaved(model: Model, host: string, record: Statement): boolean {
  return model.replica(host, record.path).saved.some((each) => isSameStatement(each, record));
}

/** Returns what clients have told their users about a version: true for each success, and false for each failure. */
function outcomesOf(model: Model, path: string, version: Version): readonly boolean[] {
  return model.outcomes.flatMap((each) => (each.path === path && isSame(each, version) ? each.ok : []));
}

/** Returns the record with which a client confirms that a version went live. */
export function confirmationOf({ path, time, image }: Pick<Statement, "path" | "time" | "image">): Statement {
  return { kind: "confirm", path, time, image, environment: null, expires: null };
}

/**
 * Returns the deletions and the expiries that may remove a server's version, whether or not they are valid or due. A user whose
 * deployment has failed expects the previous version to stay on every server that has not switched.
 */
export function removalsOf(
  model: Model,
  host: string,
  path: string,
  version: Version,
): readonly SignedStatement[] {
  return (model.statements.get(path) ?? []).filter(({ kind, time, image, expires }) => {
    if (kind === "delete") return time >= version.timestamp;
    if (kind !== "deploy" || expires === null || image === null) return false;
    const expiring = { image, timestamp: time };
    if (!isOlder(version, expiring)) return isSame(version, expiring);
    const outcomes = outcomesOf(model, path, expiring);
    if (outcomes.includes(true) || isSame(model.env.records(host, path).removed, expiring)) return true;
    // A client records its success just before it reports it.
    return (
      outcomes.length === 0 &&
      [...model.servers.keys()].some((each) => model.replica(each, path).hasServed(image))
    );
  });
}

/** Returns what a server's clock shows, and what it would show without each of its steps since `time`. */
export function continuedClocksOf(model: Model, host: string, time: number): readonly number[] {
  const steps = model.host(host).clockSteps.filter(({ at }) => at >= time);
  return [
    model.env.wall(host),
    ...steps.map(({ at, wallBefore }) => wallBefore + (model.env.now() - at) / MILLISECOND),
  ];
}

/** Returns true if a server's clock has shown this time, or would have if it had run on from an earlier reading, as its peers assume. */
export function hasSeenTime(model: Model, host: string, time: number): boolean {
  const highest = Math.max(model.wallRangeSince(host, 0)[1], ...continuedClocksOf(model, host, 0));
  return highest + CLOCK_TOLERANCE_MS >= time;
}

/** Returns true if a server that knows all records may take a version for deleted or expired. */
export function mayBeRemoved(model: Model, host: string, path: string, version: Version): boolean {
  return removalsOf(model, host, path, version).some(({ expires }) => hasSeenTime(model, host, expires ?? 0));
}

/** Like `mayBeRemoved`, but only by the records that the server has stored, or may have found in its database. */
export function mayKnowRemoval(model: Model, host: string, path: string, version: Version): boolean {
  return removalsOf(model, host, path, version).some(
    (each) =>
      hasSeenTime(model, host, each.expires ?? 0) &&
      (hasSaved(model, host, each) || model.host(host).startedAt > each.signedAt),
  );
}

/** Returns true if the policy of a configuration permit a deletion or an expiry with these signers. */
export function permitsRemoval(
  config: NodeSpec,
  record: Statement,
  signers: readonly SignedStatement[],
): boolean {
  return (
    namesEnvironment(policyOf(config), record) &&
    (config.settings?.everywhere.allowDelete === true || hasEnoughKeys(config, signers))
  );
}

export function allowsDeletion({ settings, append }: NodeSpec): boolean {
  return settings?.everywhere.allowDelete ?? !append;
}

/** An expiry is a deletion that one key has signed, so a policy of several signatures must allow it explicitly. */
export function allowsExpiry(config: NodeSpec): boolean {
  return policyOf(config).signatures > 1
    ? config.settings?.everywhere.allowDelete === true
    : allowsDeletion(config);
}

export function namesEnvironment({ environment }: Policy, record: Statement): boolean {
  return environment === null || record.environment === environment;
}

/** Returns the approvals of an image, or of the path's deletion if that is null, that are valid at a time. */
export function approvalsOf(
  model: Model,
  config: NodeSpec,
  path: string,
  image: string | null,
  time: number,
): readonly SignedStatement[] {
  return statementsOf(model, path, "approve").filter(
    (each) =>
      each.image === image &&
      time <= (each.expires ?? 0) &&
      trustsRecord(config, each) &&
      namesEnvironment(policyOf(config), each),
  );
}

export function hasEnoughKeys(config: NodeSpec, signers: readonly { readonly key: string }[]): boolean {
  return new Set(signers.map(({ key }) => key)).size >= policyOf(config).signatures;
}

/** Returns true if the server may have begun to enforce its policy only after this timestamp. */
export function mayPredatePolicy(model: Model, host: string, timestamp: number): boolean {
  const { configs, recovery, policies, diskReplacedAt } = model.host(host);
  const keys = configs.map(({ config }) => JSON.stringify([policyOf(config), layoutOf(config)]));
  const changedAt = configs.findLast((_, at) => keys[at] !== keys.at(-1))?.until ?? 0;
  const { signatures, environment } = policyOf(model.config(host));
  const savedAt = policies.find(
    (each) => each.at >= changedAt && each.signatures === signatures && each.environment === environment,
  )?.at;
  // A server that has not saved its policy may have found it in its database, after a scan of the directory.
  const isScanLate =
    model.isImpaired(host, "disk_error") ||
    configs.some(({ config }) => layoutOf(config) !== layoutOf(model.config(host)));
  const since = savedAt ?? (recovery === null || isScanLate ? Infinity : Math.max(changedAt, recovery.at));
  // A copied database has the times of another clock.
  const clocks = diskReplacedAt > 0 && savedAt === undefined ? [...model.servers.keys()] : [host];
  const highest = Math.max(...clocks.flatMap((each) => continuedClocksOf(model, each, 0)));
  return timestamp <= highest - (FAST_CLOCK_SHARE * (model.env.now() - since)) / MILLISECOND + 1;
}
