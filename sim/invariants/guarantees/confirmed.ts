/**
 * Confirmed: no success is false. A server confirms only a version that it has. A client counts only servers that have had
 * its version or applied its deletion, and reports no majority on the minority side of a partition, even if DNS hides the
 * other side. With `majority` or `auto`, it excuses no server that is running.
 *
 * Only a lie or `dns_hides_partition` may excuse these checks. `test/repo/exemptions.test.ts` enforces that.
 */
import { sum } from "../../../kernel/core/base/iterables.ts";
import type { UploaderReport } from "../../../kernel/boundary/upload-events.ts";
import { type Fact, imageOf, isOlder, newestOf, type Tree } from "../../model/facts.ts";
import { hasCommand, permanentMembers } from "../../model/membership.ts";
import type { ClientSpec, NodeSpec } from "../../runner/protocols/protocol-interface.ts";
import { SECOND } from "../../world/hosts/timeline.ts";
import type { CheckedRun, Invariant } from "../invariant.ts";
import { hasTrueMessages } from "../protocol/preconditions.ts";
import { trackReachability } from "../reachability.ts";
import { getOrCreate } from "../tables.ts";
import { Violation } from "../violation.ts";

/** How long a process is documented to remember an address that DNS no longer returns. */
const ADDRESS_GRACE_MICROS = 600 * SECOND;

export function confirmed(run: CheckedRun): Invariant {
  const { model, world } = run;
  const hasBeenReachable = trackReachability(run);
  /** By server: the peers that DNS has dropped while they were on the other side of a partition, and when. */
  const hiddenPeers = new Map<string, Map<string, number>>();
  const listedPeers = new Map<string, NodeSpec["peers"]>();
  /** By server: the peers that an operator's reset has declared lost, and that it has not seen since. */
  const lostPeers = new Map<string, Set<string>>();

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

  /** A reset starts a new cluster, which consists of the servers that respond from then on. */
  function trackReset({ host, state: { epoch } }: Fact<"votes_stored">): void {
    const isNew = epoch?.id !== model.host(host).votes?.epoch?.id;
    if (isNew && epoch?.isForced === true && hasCommand(model, host, "reset"))
      lostPeers.set(host, new Set(model.servers.keys()));
  }

  function checkMajority({ name, upload: { to, confirm } }: ClientSpec, holders: ReadonlySet<string>): void {
    /** Returns the size of the other side of the partition, counting the peers that DNS has dropped since a time. */
    const countHidden = (from: (host: string) => number): number =>
      Math.min(
        ...to.map((host) =>
          sum(
            hiddenPeers.get(host) ?? [],
            ([peer, since]) =>
              since >= from(host) &&
              !holders.has(peer) &&
              isCutOff(host, peer) &&
              lostPeers.get(host)?.has(peer) !== true,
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
    if (!model.excuse("dns_hides_partition", !isMinority(missing)))
      throw new Violation(
        "false_success",
        `${name} reported a majority with ${holders.size} servers, but ${missing} others are running behind a partition`,
      );
  }

  /** Returns the trees that a path has had since `time`, including the one that it had then. */
  function treesSince(host: string, path: string, time: number): readonly Tree[] {
    const { history } = model.replica(host, path);
    const first = history.findLastIndex(({ at }) => at <= time);
    const trees = history.slice(Math.max(first, 0)).map(({ tree }) => tree);
    return first < 0 ? [{ kind: "absent" }, ...trees] : trees;
  }

  /**
   * A server believes its database until it has noticed that a fault has taken the files away. A disk that was replaced
   * before the request, at the time `requestedAt`, voids what the earlier one had.
   */
  function hasHad(host: string, path: string, image: string, requestedAt: number): boolean {
    const since = model.host(host).diskReplacedAt;
    return treesSince(host, path, since <= requestedAt ? since : 0).some((each) => imageOf(each) === image);
  }

  function checkServer(fact: Fact<"receipt_sent" | "committed">): void {
    const { host, path } = fact;
    const image = fact.kind === "committed" ? fact.version.image : fact.image;
    const { tree, isDamageKnown } = model.replica(host, path);
    const isKnownLost = fact.kind === "receipt_sent" && isDamageKnown && tree.kind !== "image";
    if (isKnownLost || (!hasHad(host, path, image, model.env.now()) && !isLying(host)))
      throw new Violation(
        "false_success",
        `${host} confirmed ${model.describe(path, image)}, but has ${model.describe(path, imageOf(tree))} at ${path}`,
      );
  }

  function isLying(host: string): boolean {
    return model.excuse("compromised_server", model.isImpaired(host, "byzantine"));
  }

  function checkDeletion({ host, path, client, time }: Fact<"deletion_confirmed">): void {
    const { version, tree } = model.replica(host, path);
    // A tree without a record may be any version of its image.
    const isGone = (each: Tree): boolean =>
      each.kind !== "image" ||
      (((each === tree ? version : null) ?? newestOf(...model.signaturesOf(path, each.image)))?.timestamp ??
        0) > time;
    // The response was true if a restore has brought the version back only afterwards.
    const { startedAt } = model.host(client);
    const earlier =
      model.host(host).diskReplacedAt > startedAt ? treesSince(host, path, startedAt).slice(0, -1) : [];
    if (![tree, ...earlier].some(isGone) && hasTrueMessages(model, startedAt))
      throw new Violation(
        "false_success",
        `the deletion of ${path} was confirmed for ${host}, which still serves it`,
        host,
      );
  }

  function checkSuccess(
    client: ClientSpec,
    { path, image, servers }: Extract<UploaderReport, { type: "finished" }>,
  ): void {
    const [{ name }, { confirm = 1 }] = [client, client.upload];
    const [signature = null] = model.signaturesOf(path, image);
    const holders = new Set(
      [...model.servers.keys()].filter(
        (host) =>
          hasHad(host, path, image, model.host(name).startedAt) ||
          isOlder(signature, model.replica(host, path).floor) ||
          isLying(host),
      ),
    );
    const wrong = servers.find((host) => model.servers.has(host) && !holders.has(host));
    if (wrong !== undefined)
      throw new Violation(
        "false_success",
        `the upload of ${name} was confirmed for ${wrong}, which has never had it at ${path}`,
        wrong,
      );
    const members = typeof confirm === "number" ? [] : permanentMembers(model, path);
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

  return {
    onFact(fact) {
      if (fact.kind === "configured" && fact.config.hasDnsName === true && fact.config.isOld !== true)
        trackHiddenPeers(fact.config);
      if (fact.kind === "votes_stored") trackReset(fact);
      // Storing a newer signature of the recorded image confirms nothing: the receipt must wait for its files.
      if (fact.kind === "receipt_sent" || (fact.kind === "committed" && fact.isDownload)) checkServer(fact);
      if (fact.kind === "deletion_confirmed") checkDeletion(fact);
    },
    onStep({ name }, { event }) {
      const peer = event.kind === "datagram" ? world.network.endpointAt(event.from)?.name : undefined;
      if (peer !== undefined) lostPeers.get(name)?.delete(peer);
    },
    onReport(client, report) {
      if (report.type === "finished" && report.ok) checkSuccess(client, report);
    },
  };
}
