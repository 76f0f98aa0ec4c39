/**
 * Seamless: with `retain`, every reachable server serves a build's assets before any server serves its page, and keeps
 * them for the period after that page has gone. A later deployment then removes them.
 *
 * The invariant compares the trees that servers serve with the builds that clients were given. It uses the manifest only
 * to tell the build of a rollback from the files that its image retains.
 */
import {
  type Deployment,
  type Fact,
  imageOf,
  isOlder,
  type Signature,
  type Version,
} from "../../model/facts.ts";
import { serves } from "../../model/configuration.ts";
import { hasManifest, ownFilesOf } from "../../model/releases.ts";
import { type Content, isSameEntry } from "../../world/disk/content/generated-trees.ts";
import { ASSET_DIRECTORY, PAGE } from "../../world/disk/content/web-builds.ts";
import { MILLISECOND } from "../../world/hosts/timeline.ts";
import type { CheckedRun, Invariant } from "../invariant.ts";
import { hasIntactDisk } from "../protocol/preconditions.ts";
import { getOrCreate } from "../tables.ts";
import { Violation } from "../violation.ts";

/** The time during which a server served the page of one build. `version` is the last one with that page. */
type Tenure = { readonly host: string; readonly build: Content; version: Version; until: number };

/** A manifest rounds its times up to whole seconds. */
const ROUNDING_MS = 1_000;

const hasSamePage = (a: Content, b: Content): boolean => isSameEntry(a.get(PAGE), b.get(PAGE));
const assetsOf = (tree: Content): readonly string[] =>
  [...tree].flatMap(([name, { kind }]) =>
    kind === "file" && name.startsWith(`${ASSET_DIRECTORY}/`) ? name : [],
  );

export function seamless({ model }: CheckedRun): Invariant {
  /** By path, the tenures on servers that have been reachable ever since. */
  const tenures = new Map<string, Tenure[]>();
  /** By signature of a deployment, the servers that had responded to its last survey and served a version. */
  const reachable = new Map<Signature, readonly string[]>();
  /** The signatures whose page a server was already serving. */
  const repeats = new Set<Signature>();
  /** The clients that roll back from a version that was uploaded without `retain`. */
  const plainRollbacks = new Set<string>();
  /** The offsets of the clients' clocks from simulated time, in milliseconds. */
  const offsets: number[] = [];

  const clockErrorMs = (): number => Math.max(...offsets) - Math.min(...offsets);
  const deploymentsOf = (path: string): readonly Deployment[] =>
    [...model.deployments.values()].filter((each) => each.path === path);
  const periodsOf = (path: string): readonly number[] =>
    deploymentsOf(path).flatMap(({ periodMs }) => periodMs ?? []);
  const treeOn = (host: string, path: string): Content | null =>
    model.contentOf(path, imageOf(model.replica(host, path).tree) ?? "");

  function hasServedSince(host: string, path: string, time: number): boolean {
    const { history } = model.replica(host, path);
    const first = history.findLastIndex(({ at }) => at < time);
    const isConfigured = model.configsSince(host, time).every((config) => serves(config, path));
    return isConfigured && first >= 0 && history.slice(first).every(({ tree }) => tree.kind === "image");
  }

  /** Returns true if the guarantee does not cover a signature. */
  function isExempt(signature: Signature): boolean {
    const { client, path, timestamp } = signature;
    // A rollback has no interim image to restore if it cancels such an upload, and no policy if it replaces a plain one.
    const cancelled = model.signatures.get(path)?.find((each) => each.timestamp === timestamp - 1);
    const originals = cancelled === undefined ? [] : model.signaturesOf(path, cancelled.image);
    if (originals.some((each) => each.timestamp < timestamp && isExempt(each))) return true;
    const deployment = model.deployments.get(client);
    if (deployment === undefined || plainRollbacks.has(client))
      return model.excuse("upload_without_retain", true);
    return (
      model.excuse("retained_files_dropped", deployment.drops) ||
      model.excuse("first_version", reachable.get(signature)?.length === 0) ||
      model.excuseReported("not_retained_warning", true, deployment.warnings) ||
      model.excuseReported("retain_unguarded", isContended(deployment), deployment.warnings)
    );
  }

  /** Returns true if servers disagreed when the deployment started, or another version was in flight before it ended. */
  function isContended({ client, path, startedAt }: Deployment): boolean {
    const signatures = model.signatures.get(path) ?? [];
    const endedAt = signatures.findLast((each) => each.client === client)?.signedAt ?? 0;
    const isRival = (each: Signature): boolean => each.client !== client && each.signedAt <= endedAt;
    const replicas = [...model.servers.keys()].map((host) => model.replica(host, path));
    const trees = replicas.flatMap(({ history }) => history.findLast(({ at }) => at < startedAt)?.tree ?? []);
    return (
      new Set(trees.map(imageOf)).size > 1 ||
      replicas.some(
        ({ admitted, history }) =>
          admitted.some((each) => each.at >= startedAt && model.signaturesOf(path, each).some(isRival)) ||
          history.some(
            ({ at, tree }) => at >= startedAt && model.signaturesOf(path, imageOf(tree) ?? "").every(isRival),
          ),
      )
    );
  }

  /** If builds use one name for different contents, the tree may have any of them. */
  function findMissingAsset(path: string, build: Content, tree: Content): string | undefined {
    const builds = deploymentsOf(path).map((each) => each.build);
    return assetsOf(ownFilesOf(build)).find(
      (name) => !tree.has(name) || !builds.some((each) => isSameEntry(each.get(name), tree.get(name))),
    );
  }

  function checkArrival(host: string, signature: Signature): void {
    const { path, client, content } = signature;
    const deployment = model.deployments.get(client);
    if (deployment === undefined || !hasSamePage(deployment.build, content) || repeats.has(signature)) return;
    const { build, startedAt, warnings } = deployment;
    for (const other of reachable.get(signature) ?? []) {
      const tree = treeOn(other, path);
      // A server that has moved on is subject to the period instead.
      if (other === host || tree === null || !isOlder(model.replica(other, path).version, signature))
        continue;
      const missing = findMissingAsset(path, build, tree);
      if (missing === undefined || isExempt(signature)) continue;
      // A damaged version cannot get the new assets first. Its own assets must still be retained.
      const isDamaged = [...model.servers.keys()].some((each) => !hasIntactDisk(model, each));
      // Neither votes nor conditions stop a plain upload or a cancelling rollback from replacing the interim image.
      const isOverwritten = model
        .signaturesOf(path, model.replica(other, path).version ?? "")
        .some((each) => each.client !== client && each.condition === null && each.signedAt > startedAt);
      if (
        !model.excuseReported("retain_base_damaged", isDamaged, warnings) &&
        !model.excuse("retain_overtaken", isOverwritten) &&
        !model.excuse("compromised_server", model.isImpaired(other, "byzantine")) &&
        !model.excuse("replaced_disk", model.host(other).diskReplacedAt >= startedAt)
      )
        throw new Violation(
          "asset_late",
          `${host} serves the page of ${client} at ${path}, but ${other} does not serve ${missing}`,
        );
    }
  }

  function checkRetention(host: string, signature: Signature): void {
    const { path, content } = signature;
    const expiredBefore = model.env.now() - Math.min(...periodsOf(path)) * MILLISECOND;
    const earlier = (model.signatures.get(path) ?? []).filter((each) => !isOlder(signature, each));
    for (const { host: witness, build, version, until } of tenures.get(path) ?? []) {
      if (Math.min(until, model.env.now()) <= expiredBefore || !isOlder(version, signature)) continue;
      const missing = findMissingAsset(path, build, content);
      if (missing === undefined || earlier.some((each) => isOlder(version, each) && isExempt(each))) continue;
      const hasEnded = Math.min(until, model.env.now()) <= expiredBefore + clockErrorMs() * MILLISECOND;
      if (!model.excuse("retain_clocks_differ", hasEnded))
        throw new Violation(
          "asset_dropped",
          `${host} serves ${model.describe(path, signature)} at ${path} without ${missing}, whose page ${witness} served within the period`,
        );
    }
  }

  function onSwitch({ host, path, tree, version, by }: Fact<"tree_changed">): void {
    const [before, content] = [treeOn(host, path), model.contentOf(path, imageOf(tree) ?? "")];
    const isNewPage = before === null || content === null || !hasSamePage(before, content);
    const [signature] = version === null ? [] : model.signaturesOf(path, version);
    if (by === "server" && signature !== undefined) {
      if (isNewPage) checkArrival(host, signature);
      checkRetention(host, signature);
    }
    const all = getOrCreate(tenures, path, () => []);
    const current = all.findLast(
      (each) => each.host === host && before !== null && hasSamePage(each.build, before),
    );
    if (isNewPage && current !== undefined) current.until = Math.min(current.until, model.env.now());
    if (signature === undefined || by !== "server") return;
    const build = deploymentsOf(path).find((each) => hasSamePage(each.build, signature.content))?.build;
    if (isNewPage && build !== undefined) all.push({ host, build, version: signature, until: Infinity });
  }

  /** A deployment that finds the cluster unchanged for the whole period keeps only its own assets and the live ones. */
  function checkExpiry(
    { path, content }: Signature,
    { client, build, periodMs, startedAt }: Deployment,
  ): void {
    if (periodMs === null || !hasSamePage(build, content)) return;
    const quietFrom = startedAt - (periodMs + clockErrorMs() + ROUNDING_MS) * MILLISECOND;
    const others = (model.signatures.get(path) ?? []).filter((each) => each.client !== client);
    const live = new Set<string | null>();
    for (const host of model.servers.keys()) {
      const last = model.replica(host, path).history.findLast(({ at }) => at < startedAt);
      if (Math.max(last?.at ?? 0, model.host(host).startedAt) > quietFrom) return;
      if (last !== undefined) live.add(imageOf(last.tree));
    }
    const base = model.contentOf(path, [...live][0] ?? "");
    if (live.size !== 1 || base === null || others.some(({ signedAt }) => signedAt > quietFrom)) return;
    // A version that was signed long ago can go live while the deployment waits, and then has a period of its own.
    const hasOtherArrived = (host: string): boolean =>
      model
        .replica(host, path)
        .history.some(
          ({ at, tree }) =>
            at >= startedAt &&
            !live.has(imageOf(tree)) &&
            others.some(({ image }) => image === imageOf(tree)),
        );
    if ([...model.servers.keys()].some(hasOtherArrived)) return;
    const expired = assetsOf(content).find((name) => !build.has(name) && !ownFilesOf(base).has(name));
    if (expired !== undefined)
      throw new Violation(
        "asset_kept",
        `${client} deploys ${expired} to ${path} again after its period has ended`,
      );
  }

  function onSigned(signature: Signature, deployment: Deployment): void {
    const { path, client } = signature;
    offsets.push(model.env.wall(client) - model.env.now() / MILLISECOND);
    const servers = deployment.responding.filter((host) => hasServedSince(host, path, deployment.startedAt));
    reachable.set(signature, servers);
    if (
      [...model.servers.keys()].some((host) =>
        hasSamePage(signature.content, treeOn(host, path) ?? new Map()),
      )
    )
      repeats.add(signature);
    if (!signature.isAutomatic) checkExpiry(signature, deployment);
    // A restored disk loses the later versions, and their assets with them. Any server that still has one remains a witness.
    const isLost = ({ host, version }: Tenure): boolean =>
      model.host(host).diskReplacedAt > 0 && isOlder(model.replica(host, path).version, version);
    const witnessed = (tenures.get(path) ?? []).filter(
      (each) => servers.includes(each.host) && !isLost(each),
    );
    tenures.set(path, witnessed);
    // For a server that is still behind when another deployment starts, the period starts then.
    for (const tenure of witnessed) {
      const isAhead = (host: string): boolean =>
        isOlder(tenure.version, model.replica(host, path).version) &&
        !hasSamePage(tenure.build, treeOn(host, path) ?? tenure.build);
      if ([...model.servers.keys()].some(isAhead))
        tenure.until = Math.min(tenure.until, deployment.startedAt);
    }
  }

  return {
    onFact(fact) {
      if (model.deployments.size === 0) return;
      if (
        fact.kind === "rollback_planned" &&
        !hasManifest(model.contentOf(fact.path, (fact.from ?? fact.target).image))
      )
        plainRollbacks.add(fact.host);
      if (
        fact.kind === "tree_changed" &&
        imageOf(fact.tree) !== imageOf(model.replica(fact.host, fact.path).tree)
      )
        onSwitch(fact);
      const deployment = fact.kind === "signed" ? model.deployments.get(fact.signature.client) : undefined;
      if (fact.kind === "signed" && deployment !== undefined) onSigned(fact.signature, deployment);
    },
  };
}
