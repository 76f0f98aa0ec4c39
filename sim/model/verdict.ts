/**
 * The one verdict on whether a server must have a version that its peer has, which the invariants on convergence, watchers
 * and reported problems use. A rejection may rest on any state since the signature, so its invariant applies the same rules
 * to that whole period.
 */
import { isOlder, isSame, newestOf, type Signature, type SignedStatement, type Version } from "./facts.ts";
import * as records from "./records.ts";
import { ageOf, CLOCK_TOLERANCE_MS, isListed, mustKeep, siblingsOf } from "./retention.ts";
import * as rollouts from "./rollouts.ts";
import type { NodeSpec } from "../runner/protocols/protocol-interface.ts";
import { hasCollidingNames, hasOnlyUtf8Names } from "../world/disk/content/generated-trees.ts";
import { FUTURE_SIGNATURE_MAX_MS, serves, trusts } from "./configuration.ts";
import type { UnreportedExemption } from "../invariants/exemptions.ts";
import type { Model } from "./model.ts";

export type Verdict =
  | { readonly kind: "required" }
  /** The server's own settings leave the path out: it does not serve the directory, or auto-clean drops the path. */
  | { readonly kind: "unwanted" }
  /** The server is not behind: it has replaced or removed the version, or the rollout has failed. */
  | { readonly kind: "obsolete" }
  | { readonly kind: "blocked"; readonly exemption: UnreportedExemption };

export type Offer = { readonly peer: string; readonly path: string; readonly version: Version };

/** After these aborts, a server takes the image again only under a newer signature. */
const FINAL_ABORTS: readonly string[] = ["check_refused", "check_changed", "canary_failed"];

export function verdictOn(
  model: Model,
  host: string,
  { peer, path, version }: Offer,
  healthy: ReadonlySet<string>,
): Verdict {
  const [config, signatures] = [model.config(host), model.signaturesOf(path, version)];
  if (!serves(config, path)) return { kind: "unwanted" };
  if (signatures.some((each) => isObsolete(model, host, each))) {
    const isCleaned =
      config.clean !== null &&
      !isOlder(model.env.records(host, path).removed, version) &&
      !records.mayKnowRemoval(model, host, path, version);
    return { kind: isCleaned ? "unwanted" : "obsolete" };
  }
  if (!retains(model, host, path, version)) return { kind: "unwanted" };
  for (const each of signatures) {
    const exemption =
      findLocalObstacle(model, host, each, healthy) ?? findPolicyObstacle(model, host, peer, each);
    if (exemption !== null) return { kind: "blocked", exemption };
  }
  return { kind: "required" };
}

/** Returns the servers whose decisions may be on a server's disk. A copied disk has those of its origin. */
export function diskOriginsOf(model: Model, host: string): readonly string[] {
  return model.isImpaired(host, "disk_replaced") ? [...model.servers.keys()] : [host];
}

/** Returns the configurations under which the server, or the origin of its disk, may have rejected the image from a peer. */
export function rejectingConfigsOf(
  model: Model,
  host: string,
  { path, image, signedAt }: Signature,
): readonly NodeSpec[] {
  return diskOriginsOf(model, host)
    .filter((each) => model.replica(each, path).forbidden.has(image))
    .flatMap((each) => model.configsSince(each, signedAt));
}

/** Returns true if auto-clean keeps the version, whichever other signed versions the server learns of. */
function retains(model: Model, host: string, path: string, version: Version): boolean {
  const [{ clean }, state] = [model.config(host), model.host(host)];
  if (clean === null || (clean.list && isListed(state, path) && !state.keepLists.at(-1)?.text?.includes("=")))
    return true;
  const siblings = siblingsOf(model, path).map((other) =>
    ageOf(model, host, other, newestOf(...(model.signatures.get(other) ?? [])) ?? version),
  );
  return mustKeep(state, clean, ageOf(model, host, path, version), siblings, model.env.wall(host));
}

/** Returns false if the server is about to remove the version. */
export function keeps(model: Model, host: string, path: string, version: Version): boolean {
  return !records.mayKnowRemoval(model, host, path, version) && retains(model, host, path, version);
}

/** Returns why the server's policy forbids a version, given the records that the peer has. */
function findPolicyObstacle(
  model: Model,
  host: string,
  peer: string,
  signature: Signature,
): UnreportedExemption | null {
  // A change of policy does not admit what the earlier one has rejected.
  const earlier = rejectingConfigsOf(model, host, signature).filter(
    (config) =>
      JSON.stringify(records.policyOf(config)) !== JSON.stringify(records.policyOf(model.config(host))),
  );
  if (!satisfies(model, model.config(host), host, peer, signature)) return "not_approved";
  return earlier.every((config) => satisfies(model, config, host, peer, signature, 0))
    ? null
    : "rejected_by_earlier_policy";
}

/** @param openUntil the time until which the server had no policy */
function satisfies(
  model: Model,
  config: NodeSpec,
  host: string,
  peer: string,
  signature: Signature,
  openUntil = model.host(host).configs.findLast((each) => !records.hasPolicy(each.config))?.until ?? 0,
): boolean {
  const { path, image, timestamp } = signature;
  if (!records.hasPolicy(config)) return true;
  // A copied disk has the policies of its origin.
  const isCopy = model.isImpaired(host, "disk_replaced");
  if (timestamp < model.wallRangeSince(host, isCopy ? 0 : openUntil)[0] - CLOCK_TOLERANCE_MS) return true;
  const isOffered = (each: SignedStatement): boolean =>
    records.hasSaved(model, peer, each) &&
    model
      .configsSince(peer, 0)
      .every(
        (other) =>
          other.settings?.everywhere.keepLog === undefined ||
          records.policyOf(other).signatures === records.policyOf(config).signatures,
      );
  const policy = records.policyOf(config);
  const own = records
    .statementsOf(model, path, "deploy")
    .filter(({ time, expires }) => time === timestamp && (expires === null || records.allowsExpiry(config)));
  return (
    [host, peer].every((each) => model.supports(each, "records")) &&
    (policy.environment === null ||
      own.some((each) => isOffered(each) && records.namesEnvironment(policy, each))) &&
    records.hasEnoughKeys(config, [
      signature,
      ...records.approvalsOf(model, config, path, image, timestamp).filter(isOffered),
    ])
  );
}

/** Returns true if the rules on the order of versions, a removal or a failed rollout exclude the version. */
function isObsolete(model: Model, host: string, signature: Signature): boolean {
  const { path } = signature;
  const { committed, published, removed } = model.env.records(host, path);
  const isRestorable = model.config(host).clean?.list === true && isListed(model.host(host), path);
  return (
    isOlder(signature, newestOf(committed, published, removed)) ||
    (isSame(signature, removed) && !isRestorable) ||
    records.mayKnowRemoval(model, host, path, signature) ||
    rollouts.hasRolloutFailed(model, signature)
  );
}

function findLocalObstacle(
  model: Model,
  host: string,
  signature: Signature,
  healthy: ReadonlySet<string>,
): UnreportedExemption | null {
  const { path, image, timestamp, content, signedAt } = signature;
  const config = model.config(host);
  const { tree, aborts, failed, download } = model.replica(host, path);
  const { committed } = model.env.records(host, path);
  const isRetry =
    (failed.get(image) ?? Infinity) < signedAt &&
    model.signaturesOf(path, image).every((each) => each.signedAt >= signedAt || each.timestamp < timestamp);
  // An image from an earlier `num-levels` blocks the paths above and below it.
  const isBlocked = [...model.host(host).replicas].some(
    ([other, { admitted, history }]) =>
      (other.startsWith(`${path}/`) || path.startsWith(`${other}/`)) && admitted.length + history.length > 0,
  );
  const hasOther =
    download !== null || (committed === null ? tree.kind !== "absent" : committed.image !== image);
  if (config.append && hasOther) return "append_only";
  if (timestamp > model.env.wall(host) + FUTURE_SIGNATURE_MAX_MS) return "future_signature";
  if (
    !trusts(config, signature) ||
    rollouts.failsHook(config, "check", content) ||
    (FINAL_ABORTS.includes(aborts.get(image) ?? "") && !isRetry) ||
    (config.folds === true && hasCollidingNames(content))
  )
    return "not_admitted";
  // A name that is not UTF-8 would crash 0.6.12, so every server must have shown that it is newer.
  const mayHaveOld = [...model.servers.values()].some(
    ({ name, isOld }) => isOld === true || !healthy.has(name),
  );
  if (mayHaveOld && !hasOnlyUtf8Names(content)) return "name_not_utf8";
  if (model.hasLargeBlocks(image) && !model.supports(host, "large-blocks")) return "large_blocks_unsupported";
  return isBlocked ? "other_levels" : null;
}
