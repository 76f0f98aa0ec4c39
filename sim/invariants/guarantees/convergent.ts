/**
 * Convergent: once the faults have ended, no healthy server stays behind a healthy peer, every download ends, and every
 * client gets its response.
 *
 * The condition names no winner, because faults may have destroyed the newest version. Together with `durable.ts` and
 * `monotonic.ts`, it implies that the newest surviving version is on every server whose configuration admits it.
 */
import { imageOf, isOlder, isSame, newestOf, type Signature, type Version } from "../../model/facts.ts";
import { countDiscoverable, discoverableFrom, hasListed, listEachOther } from "../../model/membership.ts";
import * as rollouts from "../../model/rollouts.ts";
import { hasHeldDownload, runningStateOf } from "../../runner/observation/inspect-server.ts";
import type { ClientSpec } from "../../runner/protocols/protocol-interface.ts";
import type { Host } from "../../world/hosts/host-types.ts";
import type { CheckedRun, Invariant, Pending } from "../invariant.ts";
import { serves, trusts } from "../../model/configuration.ts";
import { keeps, verdictOn } from "../../model/verdict.ts";

/** By healthy server, the version that it advertises. */
type Offers = ReadonlyMap<string, Version | null>;

export function convergent({ model, world, clients }: CheckedRun): Invariant {
  /** The clients that have received a server's response to their upload, or a notice that they wait for voters. */
  const answered = new Set<string>();
  let healthyNames: ReadonlySet<string> = new Set();

  /** Returns a server's download with its latest signature, because the image may have been signed again since. */
  function downloadOf(host: string, path: string): Version | null {
    const { download } = model.replica(host, path);
    const pending = download === null ? null : model.env.records(host, path).pending;
    return pending?.image === download?.image ? newestOf(download, pending) : download;
  }

  /** Returns the version that a server advertises. A download hides the version that it will replace. */
  function offerOf(host: string, path: string): Version | null {
    return serves(model.config(host), path)
      ? (downloadOf(host, path) ?? model.replica(host, path).version)
      : null;
  }

  const offersOf = (path: string): Offers =>
    new Map(Array.from(healthyNames, (host) => [host, offerOf(host, path)]));

  function isIntact(host: string, path: string, offer: Version): boolean {
    const { tree, download } = model.replica(host, path);
    if (model.isImpaired(host, "index_damaged")) return false;
    if (download !== null)
      return model.host(host).damage.size === 0 && hasHeldDownload(world.host(host) as Host, path);
    // A restored database may not record the tree.
    const isRecorded =
      !model.isImpaired(host, "disk_replaced") ||
      model.env.records(host, path).committed?.image === offer.image;
    return tree.kind === "image" && !tree.isDamaged && isRecorded;
  }

  /** Returns true if a rollout has no verdict for the server, because one of its canaries cannot pass the version. */
  function awaitsCanary(host: string, signature: Signature): boolean {
    const { path, image, steps } = signature;
    if (steps.length === 0) return false;
    // Progress travels by gossip, which a server exchanges only with the peers that it lists.
    const isUnlisted = (name: string): boolean =>
      healthyNames.size > 1 &&
      ![...healthyNames].some(
        (other) => other !== name && model.config(other).peers.some((peer) => peer.name === name),
      );
    const isBlocking = (id: string): boolean => {
      const canary = [...healthyNames].find((name) => model.config(name).machine === id);
      if (canary === undefined || isUnlisted(canary) || !serves(model.config(canary), path)) return true;
      if (!discoverableFrom(model, [host]).has(canary)) return true;
      // A canary that lists no other server sends no gossip, so its peers report it as down.
      if (model.config(canary).peers.every(({ name }) => name === canary)) return true;
      // `findLag` checks that a canary without the version cannot take it.
      const { version, aborts } = model.replica(canary, path);
      return !isSame(version, signature) && aborts.get(image) !== "check_refused";
    };
    const isCanary = rollouts.canariesOf(model, signature).includes(host);
    // A canary's listing does not show whether its hooks have passed.
    const listsOnlyCanaries = model
      .config(host)
      .peers.every(
        ({ name }) => name === host || rollouts.canariesOf(model, signature).some((each) => each === name),
      );
    return (
      model.excuse(
        "canary_unavailable",
        rollouts.canariesBefore(signature, model.config(host).machine).some(isBlocking) ||
          ((isCanary || listsOnlyCanaries) && isUnlisted(host)),
      ) ||
      model.excuse(
        "unlisted_misses_failure",
        isUnlisted(host) && rollouts.hasRolloutFailed(model, signature),
      ) ||
      model.excuse(
        "fallback_revoked",
        !trusts(model.config(host), signature) && rollouts.hasRolloutFailed(model, signature),
      ) ||
      rollouts.excuseUnrelayedRollout(model, signature)
    );
  }

  /**
   * Returns true if a download may be running at any time. A complete one waits for canaries. One without a source must be
   * aborted, but starts again if it would repair a damaged copy, a broken server advertises it, or a canary needs it as its rollback.
   */
  function mayWait(host: Host, path: string, download: Version): boolean {
    const signatures = model.signaturesOf(path, download);
    if (hasHeldDownload(host, path)) return signatures.some((each) => awaitsCanary(host.name, each));
    const isSource = (name: string): boolean =>
      healthyNames.has(name) &&
      offerOf(name, path)?.image === download.image &&
      isIntact(name, path, download) &&
      keeps(model, name, path, download);
    if (model.config(host.name).peers.some(({ name }) => isSource(name))) return false;
    const { failed } = model.replica(host.name, path);
    const isRepair = model.env.records(host.name, path).committed?.image === download.image;
    // A repair may never get to fail, because each new attempt at a later version without a source supersedes it.
    const hasLaterFailed = [...failed.keys()].some((image) =>
      isOlder(download, newestOf(...model.signaturesOf(path, image))),
    );
    if (!failed.has(download.image) && !(isRepair && hasLaterFailed)) return false;
    const servers = [...model.servers.keys()];
    const isDamagedAt = (name: string): boolean =>
      model.env.records(name, path).committed?.image === download.image && !isIntact(name, path, download);
    const isAdvertised = servers.some(
      (name) =>
        (!healthyNames.has(name) || isDamagedAt(name)) &&
        world.host(name)?.state() === "running" &&
        model.replica(name, path).admitted.some((each) => isSame(each, download)),
    );
    const isFallback =
      signatures.some(({ isAutomatic }) => isAutomatic) &&
      [...healthyNames].some(
        (name) => model.replica(name, path).version?.timestamp === download.timestamp - 1,
      );
    return (
      model.excuse("no_intact_source", isRepair || isAdvertised) || model.excuse("fallback_lost", isFallback)
    );
  }

  /** A peer that does not list a server sends it no gossip. If another one does, the server polls only at long intervals. */
  function isPolledRarely(host: string, peer: string): boolean {
    return (
      !listEachOther(model, host, peer) &&
      [...model.servers.keys()].some((other) => hasListed(model, other, host, 0))
    );
  }

  function findDownload(host: Host, path: string): Pending | null {
    const download = downloadOf(host.name, path);
    return download === null || mayWait(host, path, download)
      ? null
      : ["not_converged", `${host.name} is still downloading ${model.describe(path, download)} to ${path}`];
  }

  /** @param isRare selects the peers that the server polls rarely, or the others */
  function findLag(host: string, path: string, offers: Offers, isRare: boolean): Pending | null {
    const { tree, version, isDamageKnown } = model.replica(host, path);
    const download = downloadOf(host, path);
    const needsRepair = isDamageKnown && (tree.kind !== "image" || tree.isDamaged || version === null);
    const own = needsRepair ? null : (version ?? model.env.records(host, path).committed);
    for (const { name: peer } of model.config(host).peers) {
      const offer = offers.get(peer) ?? null;
      if (offer === null || !isOlder(own, offer) || isSame(download, offer)) continue;
      if (isPolledRarely(host, peer) !== isRare) continue;
      const verdict = verdictOn(model, host, { peer, path, version: offer }, healthyNames);
      if (verdict.kind === "unwanted" || verdict.kind === "obsolete") continue;
      if (
        keeps(model, peer, path, offer) &&
        !model.excuse("download_blocks_older", isOlder(offer, download)) &&
        !model.excuse("no_intact_source", !isIntact(peer, path, offer)) &&
        (verdict.kind === "required" || !model.excuse(verdict.exemption, true))
      )
        return [
          "not_converged",
          `${host} has ${model.describe(path, download ?? own)} at ${path}, but ${peer} has ${model.describe(path, offer)}`,
        ];
    }
    return null;
  }

  function findWaitingClient({ name, isSecond, servers, upload }: ClientSpec): Pending | null {
    const { path, to, confirm } = upload;
    if (world.host(name)?.state() !== "running") return null;
    const signature = model.signatures
      .get(path)
      ?.findLast(({ client, isAutomatic }) => client === name && !isAutomatic);
    const isOpen = (host: string): boolean =>
      healthyNames.has(host) &&
      (model.config(host).security?.mode !== "closed" ||
        (signature !== undefined &&
          serves(model.config(host), path) &&
          trusts(model.config(host), { ...signature, timestamp: model.env.wall(host) }, "client")));
    // The client was given IP addresses, so it cannot follow an entry server to a new one.
    if (!to.some((host) => isOpen(host) && servers.includes(model.config(host).address))) return null;
    // A later batch of uploads starts only when every server that the client has reached has answered the one before.
    if (isSecond === true && ![...model.servers.keys()].every(isOpen)) return null;
    const pendingUnlessAltered = (detail: string): Pending | null =>
      model.excuse("altered_message", model.isImpaired(name, "corrupt_message"))
        ? null
        : ["client_forgotten", `${name} ${detail}`];
    if (!answered.has(name)) return pendingUnlessAltered(`has no response to its upload to ${path}`);
    if (signature === undefined || (typeof confirm === "number" && confirm > countDiscoverable(model, to)))
      return null;
    // Receipts travel through the entry servers, which may since have moved to another cluster.
    const hasMoved = (entry: string): boolean =>
      [...healthyNames].some(
        (host) =>
          hasListed(model, entry, host, 0) && !model.config(entry).peers.some((peer) => peer.name === host),
      );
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
    return isEverywhere && !model.excuse("entry_server_moved", to.every(hasMoved))
      ? pendingUnlessAltered(`is still waiting, although every server has its upload to ${path}`)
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
        const offers = offersOf(path);
        for (const host of healthy)
          pending ??= findDownload(host, path) ?? findLag(host.name, path, offers, false);
      }
      for (const client of clients.values()) pending ??= findWaitingClient(client);
      return pending;
    },
    findDelayed(healthy) {
      let pending: Pending | null = null;
      for (const path of model.signatures.keys()) {
        const offers = offersOf(path);
        for (const { name } of healthy) pending ??= findLag(name, path, offers, true);
      }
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
