/**
 * Convergent: once the faults have ended, no healthy server stays behind a healthy peer, every download ends, and every
 * client gets its response.
 *
 * The condition names no winner, because faults may have destroyed the newest version. Together with `durable.ts` and
 * `monotonic.ts`, it implies that the newest surviving version is on every server whose configuration admits it.
 */
import {
  imageOf,
  isOlder,
  isSame,
  newestOf,
  type Signature,
  type SignedStatement,
  type Version,
} from "../../model/facts.ts";
import { hasListed, listEachOther } from "../../model/membership.ts";
import * as records from "../../model/records.ts";
import { ageOf, CLOCK_TOLERANCE_MS, isListed, mustKeep, siblingsOf } from "../../model/retention.ts";
import * as rollouts from "../../model/rollouts.ts";
import { hasHeldDownload, runningStateOf } from "../../runner/observation/inspect-server.ts";
import type { ClientSpec, NodeSpec } from "../../runner/protocols/protocol-interface.ts";
import { hasCollidingNames, hasOnlyUtf8Names } from "../../world/disk/content/generated-trees.ts";
import type { Host } from "../../world/hosts/host-types.ts";
import type { CheckedRun, Invariant, Pending } from "../invariant.ts";
import { FUTURE_SIGNATURE_MAX_MS, serves, trusts } from "../../model/configuration.ts";

/** After these aborts, a server takes the image again only under a newer signature. */
const FINAL_ABORTS: readonly string[] = ["check_refused", "check_changed", "canary_failed"];

/** By healthy server, the version that it can supply. */
type Offers = ReadonlyMap<string, Version | null>;

export function convergent({ model, world, clients }: CheckedRun): Invariant {
  /** The clients that have received a server's response to their upload, or a notice that they wait for voters. */
  const answered = new Set<string>();
  let healthyNames: ReadonlySet<string> = new Set();

  /** Returns true if auto-clean keeps the version, whichever other signed versions the server learns of. */
  function retains(host: string, path: string, version: Version): boolean {
    const [{ clean }, state] = [model.config(host), model.host(host)];
    if (
      clean === null ||
      (clean.list && isListed(state, path) && !state.keepLists.at(-1)?.text?.includes("="))
    )
      return true;
    const siblings = siblingsOf(model, path).map((other) =>
      ageOf(model, host, other, newestOf(...(model.signatures.get(other) ?? [])) ?? version),
    );
    return mustKeep(state, clean, ageOf(model, host, path, version), siblings, model.env.wall(host));
  }

  /** Returns a server's download with its latest signature, because the image may have been signed again since. */
  function downloadOf(host: string, path: string): Version | null {
    const { download } = model.replica(host, path);
    const pending = download === null ? null : model.env.records(host, path).pending;
    return pending?.image === download?.image ? newestOf(download, pending) : download;
  }

  /** Returns the version that a server can supply to its peers. A download hides the version that it will replace. */
  function offerOf(host: Host, path: string): Version | null {
    const { name } = host;
    const [{ tree, version }, download] = [model.replica(name, path), downloadOf(name, path)];
    const isIntact =
      download === null
        ? tree.kind === "image" && !tree.isDamaged
        : model.host(name).damage.size === 0 && hasHeldDownload(host, path);
    const offer = model.excuse("download_blocks_older", download !== null) ? download : version;
    if (offer === null || !isIntact || model.isImpaired(name, "index_damaged")) return null;
    // A restored database may not record the tree.
    if (
      model.isImpaired(name, "disk_replaced") &&
      (download ?? model.env.records(name, path).committed)?.image !== offer.image
    )
      return null;
    if (records.mayBeRemoved(model, name, path, offer)) return null;
    return serves(model.config(name), path) && retains(name, path, offer) ? offer : null;
  }

  /** Returns true if the server's policy permits a version with the records that the peer has. */
  function permits(host: string, peer: string, signature: Signature): boolean {
    const { path, image, signedAt } = signature;
    // A change of policy does not admit what the earlier one has rejected, on this server or on the origin of its disk.
    const earlier = (model.isImpaired(host, "disk_replaced") ? [...model.servers.keys()] : [host])
      .filter((each) => model.replica(each, path).forbidden.has(image))
      .flatMap((each) => model.configsSince(each, signedAt))
      .filter(
        (config) =>
          JSON.stringify(records.policyOf(config)) !== JSON.stringify(records.policyOf(model.config(host))),
      );
    return (
      !records.mayBeRemoved(model, host, path, signature) &&
      satisfies(model.config(host), host, peer, signature) &&
      earlier.every((config) => satisfies(config, host, peer, signature, 0))
    );
  }

  /** @param openUntil the time until which the server had no policy */
  function satisfies(
    config: NodeSpec,
    host: string,
    peer: string,
    signature: Signature,
    openUntil = model.host(host).configs.findLast((each) => !records.hasPolicy(each.config))?.until ?? 0,
  ): boolean {
    const { path, image, timestamp } = signature;
    if (!records.hasPolicy(config)) return true;
    const { clockSteps } = model.host(host);
    if (clockSteps.length === 0 && timestamp < model.wallRangeSince(host, openUntil)[0] - CLOCK_TOLERANCE_MS)
      return true;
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
    const own = records.statementsOf(model, path, "deploy").filter(({ time }) => time === timestamp);
    return (
      [host, peer].every(
        (each) =>
          model.config(each).features.includes("records") &&
          !model.isImpaired(each, "disk_error", "index_damaged"),
      ) &&
      (policy.environment === null ||
        own.some((each) => isOffered(each) && records.namesEnvironment(policy, each))) &&
      records.hasEnoughKeys(config, [
        signature,
        ...records.approvalsOf(model, config, path, image, timestamp).filter(isOffered),
      ])
    );
  }

  function admits(host: string, signature: Signature): boolean {
    const { path, image, timestamp, content } = signature;
    const [config, { tree, aborts }] = [model.config(host), model.replica(host, path)];
    const { committed, published, removed } = model.env.records(host, path);
    if (!serves(config, path) || !trusts(config, signature) || !retains(host, path, signature)) return false;
    if (timestamp > model.env.wall(host) + FUTURE_SIGNATURE_MAX_MS) return false;
    if (isOlder(signature, newestOf(committed, published, removed))) return false;
    if (isSame(signature, removed) && !(config.clean?.list === true && isListed(model.host(host), path)))
      return false;
    if (config.append && (committed === null ? tree.kind !== "absent" : committed.image !== image))
      return false;
    if (rollouts.failsHook(config, "check", content) || FINAL_ABORTS.includes(aborts.get(image) ?? ""))
      return false;
    if (rollouts.hasRolloutFailed(model, signature)) return false;
    if (config.folds === true && hasCollidingNames(content)) return false;
    if (!hasOnlyUtf8Names(content) && !supportsAnyName()) return false;
    // An image from an earlier `num-levels` blocks the paths above and below it.
    return ![...model.host(host).replicas].some(
      ([other, { admitted, history }]) =>
        (other.startsWith(`${path}/`) || path.startsWith(`${other}/`)) &&
        admitted.length + history.length > 0,
    );
  }

  /** A name that is not UTF-8 would crash 0.6.12, so every server must have shown that it is newer. */
  function supportsAnyName(): boolean {
    return [...model.servers.values()].every(({ name, isOld }) => isOld !== true && healthyNames.has(name));
  }

  /** Returns true if a rollout has no verdict for the server, because one of its canaries cannot pass the version. */
  function awaitsCanary(host: string, signature: Signature): boolean {
    if (signature.steps.length > 0 && !rollouts.relaysRollouts(model)) return true;
    // Progress travels by gossip, which a server exchanges only with the peers that it lists.
    const isUnlisted = (name: string): boolean =>
      healthyNames.size > 1 &&
      ![...healthyNames].some((other) => model.config(other).peers.some((peer) => peer.name === name));
    if (signature.steps.flat().some((id) => rollouts.serversWithId(model, id).some(isUnlisted))) return true;
    if (isUnlisted(host) && rollouts.hasRolloutFailed(model, signature)) return true;
    const canaries = rollouts
      .canariesBefore(signature, model.config(host).machine)
      .map((id) => [...healthyNames].find((name) => model.config(name).machine === id));
    return canaries.some((canary) => {
      if (canary === undefined || !serves(model.config(canary), signature.path)) return true;
      // A canary that lists no other server sends no gossip, so its peers report it as down.
      if (model.config(canary).peers.every(({ name }) => name === canary)) return true;
      const { version, aborts } = model.replica(canary, signature.path);
      return !isSame(version, signature) && aborts.get(signature.image) !== "check_refused";
    });
  }

  /**
   * Returns true if a download may last for ever. A complete one waits for canaries. One without a source is started again
   * for as long as it would repair a damaged copy, a broken server advertises it, or a canary needs it as its rollback.
   */
  function mayWait(host: Host, path: string, download: Version, offers: Offers): boolean {
    const signatures = model.signaturesOf(path, download);
    if (hasHeldDownload(host, path)) return signatures.some((each) => awaitsCanary(host.name, each));
    if (model.config(host.name).peers.some(({ name }) => offers.get(name)?.image === download.image))
      return false;
    if (model.env.records(host.name, path).committed?.image === download.image) return true;
    return [...model.servers.keys()].some((name) => {
      const { version, admitted } = model.replica(name, path);
      if (healthyNames.has(name))
        return (
          version?.timestamp === download.timestamp - 1 && signatures.some(({ isAutomatic }) => isAutomatic)
        );
      return world.host(name)?.state() === "running" && admitted.some((each) => isSame(each, download));
    });
  }

  /** A peer that does not list a server sends it no gossip. If another one does, the server polls only at long intervals. */
  function isPolledRarely(host: string, peer: string): boolean {
    return (
      !listEachOther(model, host, peer) &&
      [...model.servers.keys()].some((other) => hasListed(model, other, host, 0))
    );
  }

  function findLag(host: Host, path: string, offers: Offers): Pending | null {
    const { name } = host;
    const [{ tree, version, isDamageKnown }, download] = [model.replica(name, path), downloadOf(name, path)];
    if (download !== null && !mayWait(host, path, download, offers))
      return ["not_converged", `${name} is still downloading ${model.describe(path, download)} to ${path}`];
    const needsRepair = isDamageKnown && (tree.kind !== "image" || tree.isDamaged || version === null);
    const own = download ?? (needsRepair ? null : (version ?? model.env.records(name, path).committed));
    for (const { name: peer } of model.config(name).peers) {
      const offer = offers.get(peer) ?? null;
      if (offer === null || !isOlder(own, offer) || (download !== null && model.config(name).append))
        continue;
      if (isPolledRarely(name, peer)) continue;
      if (model.signaturesOf(path, offer).every((each) => admits(name, each) && permits(name, peer, each)))
        return [
          "not_converged",
          `${name} has ${model.describe(path, own)} at ${path}, but ${peer} has ${model.describe(path, offer)}`,
        ];
    }
    return null;
  }

  function findWaitingClient({ name, isSecond, upload: { path, to, confirm } }: ClientSpec): Pending | null {
    if (world.host(name)?.state() !== "running" || model.isImpaired(name, "corrupt_message")) return null;
    const signature = model.signatures
      .get(path)
      ?.findLast(({ client, isAutomatic }) => client === name && !isAutomatic);
    const isOpen = (host: string): boolean =>
      healthyNames.has(host) &&
      (model.config(host).security?.mode !== "closed" ||
        (signature !== undefined &&
          serves(model.config(host), path) &&
          trusts(model.config(host), { ...signature, timestamp: model.env.wall(host) }, "client")));
    // A later batch of uploads starts only when every server that the client has reached has answered the one before.
    if (isSecond === true ? ![...model.servers.keys()].every(isOpen) : !to.some(isOpen)) return null;
    if (!answered.has(name)) return ["client_forgotten", `${name} has no response to its upload to ${path}`];
    if (signature === undefined || (typeof confirm === "number" && confirm > model.servers.size)) return null;
    // Receipts travel through the entry servers, which may since have moved to another cluster.
    const hasMoved = (entry: string): boolean =>
      [...healthyNames].some(
        (host) =>
          hasListed(model, entry, host, 0) && !model.config(entry).peers.some((peer) => peer.name === host),
      );
    if (to.every(hasMoved)) return null;
    const isEverywhere = [...model.servers.keys()].every((host) => {
      const { tree, version } = model.replica(host, path);
      return (
        isOpen(host) &&
        serves(model.config(host), path) &&
        isSame(version, signature) &&
        tree.kind === "image" &&
        !tree.isDamaged
      );
    });
    return isEverywhere
      ? ["client_forgotten", `${name} is still waiting, although every server has its upload to ${path}`]
      : null;
  }

  return {
    onReport({ name }, { type }) {
      if (type === "accepted" || type === "rejected" || type === "voters") answered.add(name);
    },
    findPending(healthy) {
      healthyNames = new Set(healthy.map(({ name }) => name));
      const starting = healthy.find((host) => runningStateOf(host) === null);
      if (starting !== undefined) return ["not_converged", `${starting.name} is not running`];
      let pending: Pending | null = null;
      for (const path of model.signatures.keys()) {
        const offers = new Map(healthy.map((host) => [host.name, offerOf(host, path)]));
        for (const host of healthy) pending ??= findLag(host, path, offers);
      }
      for (const client of clients.values()) pending ??= findWaitingClient(client);
      return pending;
    },
  };
}

/** The same guarantee for a custom protocol, of which the model knows only the signatures and the trees. */
export function convergentTrees({ model, world }: CheckedRun): Invariant {
  return {
    findPending(healthy) {
      for (const [path, signatures] of model.signatures) {
        const offered = signatures.filter(
          ({ client, key }) => key !== "stranger" && world.host(client)?.state() === "running",
        );
        const replicas = healthy.map(({ name }) => model.replica(name, path));
        const admitted = offered.filter((each) =>
          replicas.some((replica) => replica.admitted.some((other) => isSame(other, each))),
        );
        const newest = newestOf(...admitted, ...replicas.map(({ version }) => version));
        for (const { name } of newest === null ? [] : healthy) {
          const [config, image] = [model.config(name), imageOf(model.replica(name, path).tree)];
          if (serves(config, path) && (config.append ? image === null : image !== newest?.image))
            return [
              "not_converged",
              `${name} has ${model.describe(path, image)} at ${path}, but the newest version is ${model.describe(path, newest)}`,
            ];
        }
      }
      return null;
    },
  };
}
