/**
 * Durable: a server confirms only a version that it has, and a power cut loses neither that version nor the record of an
 * accepted upload. A client counts only servers that have had its version, and reports no majority on the minority
 * side of a partition, even if DNS hides the other side. With `majority` or `auto`, it excuses no server that is running,
 * and neither does a conditional change.
 */
import { sum } from "../../../kernel/core/base/iterables.ts";
import type { UploaderReport } from "../../../kernel/boundary/upload-events.ts";
import { UPLOADER_DEFAULTS } from "../../../kernel/client/upload/uploader.ts";
import { type Fact, imageOf, isOlder, newestOf } from "../../model/facts.ts";
import { serves } from "../../model/configuration.ts";
import type { ClientSpec, NodeSpec } from "../../runner/protocols/protocol-interface.ts";
import { type CheckedRun, type Invariant, perProcess } from "../invariant.ts";
import { hasCommand } from "../../model/membership.ts";
import { SECOND } from "../../world/hosts/timeline.ts";
import { getOrCreate } from "../tables.ts";
import { Violation } from "../violation.ts";
import { runningStateOf } from "../../runner/observation/inspect-server.ts";

/** How long a process is documented to remember an address that DNS no longer returns. */
const ADDRESS_GRACE_MICROS = 600 * SECOND;

export function durable({ model, world }: CheckedRun): Invariant {
  /** By server: the peers that DNS has dropped while they were on the other side of a partition, and when. */
  const hiddenPeers = new Map<string, Map<string, number>>();
  const listedPeers = new Map<string, NodeSpec["peers"]>();

  /** By server process: when it first received gossip from each peer. */
  const firstSeenBy = perProcess(() => new Map<string, number>());

  /** The clients since whose start no host has stopped, no link has changed and no message was lost. */
  const [started, undisturbed] = [new Set<string>(), new Set<string>()];
  world.network.onFault(() => undisturbed.clear());
  world.network.onChange((endpoint) => {
    if (endpoint === null || started.has(endpoint.name) || model.servers.has(endpoint.name))
      undisturbed.clear();
    else undisturbed.add(endpoint.name);
    if (endpoint !== null) started.add(endpoint.name);
  });

  function isCutOff(host: string, peer: string): boolean {
    const [own, other] = [world.host(host)?.station, world.host(peer)?.station];
    return own !== undefined && other?.state === "up" && !world.network.reaches(other, own, "datagrams");
  }

  /** A side that is a majority may continue as the whole cluster, because it cannot distinguish the others from dead servers. */
  function trackHiddenPeers({ name: host, peers }: NodeSpec): void {
    const hidden = getOrCreate(hiddenPeers, host, () => new Map<string, number>());
    const [before, after] = [
      (listedPeers.get(host) ?? []).map(({ name }) => name),
      peers.map(({ name }) => name),
    ];
    listedPeers.set(host, peers);
    for (const peer of before)
      if (!after.includes(peer) && isCutOff(host, peer)) hidden.set(peer, model.env.now());
    const servers = [...new Set([host, ...before, ...after, ...hidden.keys()])];
    if (2 * servers.filter((peer) => isCutOff(host, peer)).length < servers.length) hidden.clear();
  }

  function checkMajority({ name, upload: { to, confirm } }: ClientSpec, holders: ReadonlySet<string>): void {
    /** Returns the size of the other side of the partition, counting the peers that DNS has dropped since a time. */
    const countHidden = (from: (host: string) => number): number =>
      Math.min(
        ...to.map((host) =>
          sum(
            hiddenPeers.get(host) ?? [],
            ([peer, since]) => since >= from(host) && !holders.has(peer) && isCutOff(host, peer),
          ),
        ),
      );
    const isMinority = (others: number): boolean =>
      others >= holders.size && !(confirm === "auto" && holders.size + others === 2);
    if (!isMinority(countHidden(() => 0))) return;
    // A new process knows only the addresses that DNS returns to it.
    const missing = countHidden((host) =>
      Math.max(model.env.now() - ADDRESS_GRACE_MICROS, model.host(host).startedAt + 1),
    );
    if (
      !model.excuse("dns_hides_partition", !isMinority(missing)) &&
      !model.excuse(
        "reset_forgets_servers",
        to.some((host) => hasCommand(model, host, "reset")),
      )
    )
      throw new Violation(
        "false_success",
        `${name} reported a majority with ${holders.size} servers, but ${missing} others are running behind a partition`,
      );
  }

  function checkPowerCut({ host, path, tree, version }: Fact<"tree_changed">): void {
    const { confirmed, admitted } = model.replica(host, path);
    // A commit that failed after its switch leaves a newer tree, whose record the next upload overwrites.
    const served = version ?? newestOf(...admitted.filter(({ image }) => image === imageOf(tree)));
    if (isOlder(served, confirmed) && imageOf(tree) !== confirmed?.image)
      throw new Violation(
        "acked_lost",
        `${host} confirmed ${model.describe(path, confirmed)} at ${path}, but has ${model.describe(path, imageOf(tree))}`,
      );
  }

  function checkRecord(host: string, path: string): void {
    const [{ accepted }, { committed, pending }] = [model.replica(host, path), model.env.records(host, path)];
    if (isOlder(newestOf(committed, pending), accepted))
      throw new Violation(
        "promise_lost",
        `${host} accepted ${model.describe(path, accepted)} at ${path}, but has no record of it`,
      );
  }

  /** A server believes its database until it has noticed that a fault has taken the files away. */
  function hasHad(host: string, path: string, image: string): boolean {
    const replica = model.replica(host, path);
    return (
      replica.hasServed(image) ||
      model.excuse("compromised_server", model.isImpaired(host, "byzantine")) ||
      model.excuse(
        "replaced_disk",
        model.isImpaired(host, "disk_replaced") && replica.admitted.some((each) => each.image === image),
      )
    );
  }

  /** Returns the servers that a client cannot overlook, because every peer file has always listed them. */
  function permanentMembers(path: string): readonly string[] {
    const configs = [...model.servers.keys()].flatMap((host) => model.configsSince(host, 0));
    const lists = configs.map(({ name, peers }) => new Set([name, ...peers.map((peer) => peer.name)]));
    return [...model.servers].flatMap(([host, { machine }]) => {
      const isUnique = configs.every((each) => (each.name === host) === (each.machine === machine));
      const isServing = model.configsSince(host, 0).every((config) => serves(config, path));
      return isUnique && isServing && lists.every((list) => list.has(host)) ? [host] : [];
    });
  }

  function checkSuccess(
    client: ClientSpec,
    { path, image, servers }: Extract<UploaderReport, { type: "finished" }>,
  ): void {
    const [{ name }, { confirm = 1 }] = [client, client.upload];
    const [signature = null] = model.signaturesOf(path, image);
    const holders = new Set(
      [...model.servers.keys()].filter(
        (host) => hasHad(host, path, image) || isOlder(signature, model.replica(host, path).floor),
      ),
    );
    const wrong = servers.find((host) => model.servers.has(host) && !holders.has(host));
    if (wrong !== undefined)
      throw new Violation(
        "false_success",
        `the upload of ${name} was confirmed for ${wrong}, which has never had it at ${path}`,
        wrong,
      );
    const members = typeof confirm === "number" ? [] : permanentMembers(path);
    const majority = Math.floor(members.length / 2) + 1;
    const counts = { all: members.length, majority, auto: members.length === 2 ? 1 : majority };
    const required = typeof confirm === "number" ? confirm : counts[confirm];
    const hasLegacyPeers = (): boolean =>
      model.excuse(
        "legacy_peer_list",
        typeof confirm !== "number" &&
          [...model.servers.keys()].some((host) =>
            model.configsSince(host, 0).some(({ isOld }) => isOld === true),
          ),
      );
    if (holders.size < required && !hasLegacyPeers())
      throw new Violation(
        "false_success",
        `${name} succeeded, but only ${holders.size} of ${required} servers have had its upload`,
      );
    if (confirm !== "majority" && confirm !== "auto") return;
    checkMajority(client, holders);
    const skipped = members.find((host) => !holders.has(host) && hasBeenReachable(name, host));
    if (skipped !== undefined && !hasLegacyPeers())
      throw new Violation("false_success", `${name} succeeded without ${skipped}, which is running`, skipped);
  }

  function checkChange({ outcome, isCurrent, elapsedMs }: Fact<"outcome_reported">): void {
    const { client, path, image, ok } = outcome;
    const change = model.changes.get(client);
    if (!ok || !isCurrent || change === undefined || elapsedMs >= UPLOADER_DEFAULTS.earlyMs) return;
    const skipped = permanentMembers(path).find((host) => {
      const replica = model.replica(host, path);
      return replica.download?.image === image && !replica.hasServed(image) && hasBeenReachable(client, host);
    });
    if (skipped === undefined) return;
    const hasNotSeen = (name: string): boolean => {
      const host = name === skipped ? undefined : world.host(name);
      if (host === undefined || (firstSeenBy(host).get(skipped) ?? Infinity) <= change.startedAt)
        return false;
      const problems = runningStateOf(host)?.problems.list;
      return (
        problems?.has("network") === true || problems?.has(`peer ${model.config(skipped).address}`) === true
      );
    };
    if (!model.excuse("reported_peer_uncounted", change.to.some(hasNotSeen)))
      throw new Violation(
        "false_success",
        `${client} succeeded while ${skipped} was still storing its change`,
        skipped,
      );
  }

  function hasBeenReachable(client: string, host: string): boolean {
    const [own, other] = [world.host(client)?.station, world.host(host)?.station];
    return (
      undisturbed.has(client) &&
      own !== undefined &&
      other?.state === "up" &&
      world.network.connects(own, other)
    );
  }

  return {
    onFact(fact) {
      if (fact.kind === "configured" && fact.config.hasDnsName === true && fact.config.isOld !== true)
        trackHiddenPeers(fact.config);
      if (fact.kind === "tree_changed" && fact.by === "power_cut") checkPowerCut(fact);
      if (fact.kind === "outcome_reported") checkChange(fact);
      if (fact.kind === "started")
        for (const path of model.host(fact.host).replicas.keys()) checkRecord(fact.host, path);
      if (fact.kind !== "receipt_sent" && fact.kind !== "committed") return;
      const { host, path } = fact;
      const image = fact.kind === "committed" ? fact.version.image : fact.image;
      const { tree, isDamageKnown } = model.replica(host, path);
      const isKnownLost = fact.kind === "receipt_sent" && isDamageKnown && tree.kind !== "image";
      if (isKnownLost || !hasHad(host, path, image))
        throw new Violation(
          "false_success",
          `${host} confirmed ${model.describe(path, image)}, but has ${model.describe(path, imageOf(tree))} at ${path}`,
        );
    },
    onStep(host, { event }) {
      const peer = event.kind === "datagram" ? world.network.endpointAt(event.from)?.name : undefined;
      if (peer !== undefined) getOrCreate(firstSeenBy(host), peer, () => model.env.now());
    },
    findPending(healthy) {
      for (const { name } of healthy)
        for (const [path, { accepted, download }] of model.host(name).replicas)
          if (
            download === null &&
            isOlder(model.env.records(name, path).committed, accepted) &&
            serves(model.config(name), path)
          )
            return [
              "promise_lost",
              `${name} accepted ${model.describe(path, accepted)} at ${path}, but neither has it nor is downloading it`,
            ];
      return null;
    },
    onReport(client, report) {
      if (report.type === "finished" && report.ok) checkSuccess(client, report);
    },
  };
}
