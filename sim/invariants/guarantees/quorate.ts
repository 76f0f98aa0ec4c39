/**
 * Quorate: conditional changes stay guarded and available while servers come and go.
 *
 * A live majority of the voters must suffice. That alone would let the servers choose a list that has none, so a list must
 * shrink only when most of its members have delisted one of them. A healthy cluster must choose a list, and an automatic one
 * must replace its dead members, and grow and shrink with the cluster.
 */
import { type Epoch, type Fact, isSame, type Member } from "../../model/facts.ts";
import {
  AUTOMATIC_VOTERS_MAX,
  foundingOf,
  hasCommand,
  holderOf,
  listEachOther,
  voterListOf,
} from "../../model/membership.ts";
import { serves } from "../../model/configuration.ts";
import { SECOND } from "../../world/hosts/timeline.ts";
import { SITE_KEY } from "../../world/network/addresses.ts";
import { cborFieldOf } from "../frame-decoder.ts";
import { type CheckedRun, type Invariant, type Pending, perProcess } from "../invariant.ts";
import { Violation } from "../violation.ts";

/** The time after the last fault in which servers reconnect and finish a change of the voters. */
const RECOVERY_MICROS = 90 * SECOND;
/** The longest time from a poll to the proposal that is based on it. */
const ELECTION_MICROS = 60 * SECOND;
const FOUNDERS_MIN = 3;
const ADDRESS_GRACE_MICROS = 600 * SECOND;

export function quorate({ model, world }: CheckedRun): Invariant {
  /** The epoch that a server had when it received each request of a client. */
  const requestsAt = perProcess(() => new Map<string, Epoch | null>());
  let healed: { readonly at: number; readonly servers: readonly string[] } | null = null;
  const epochOf = (host: string): Epoch | null => voterListOf(model, host);
  const hasForgedVotes = (): boolean =>
    model.excuse("unsigned_steps_and_votes", model.isAnyImpaired("byzantine", "corrupt_stream"));
  const isPinned = (servers: readonly string[]): boolean =>
    servers.some((host) => model.config(host).settings?.everywhere.voters !== undefined);
  const wasPinned = (): boolean =>
    [...model.servers.keys()].some((host) =>
      model.configsSince(host, 0).some(({ settings }) => settings?.everywhere.voters !== undefined),
    );

  /** Returns the healthy servers that `host` can count on: they list each other, and are configured to vote alike. */
  function partnersOf(host: string): readonly string[] {
    const partners = (healed?.servers ?? []).filter((name) => {
      const { isServing, levels, keys } = model.config(name);
      return (
        listEachOther(model, host, name) &&
        (epochOf(name) === null || foundingOf(model, name) === foundingOf(model, host)) &&
        isServing &&
        levels === model.config(host).levels &&
        keys.filter(({ key, until }) => key !== "stranger" && until === null).length > 1 &&
        model
          .configsSince(name, 0)
          .every(({ features }) => features.includes("votes") && features.includes("membership"))
      );
    });
    return partners.includes(host) ? partners : [];
  }

  const seatedAmong = (servers: readonly string[], { members }: Pick<Epoch, "members">): readonly string[] =>
    servers.filter((name) => members.some((member) => holderOf(model, member) === name));

  /** Such a DNS name may show only one side of a partition, so its former addresses still count as listed. */
  function hasLostMostAddresses(host: string): boolean {
    const { peers, hasDnsName } = model.config(host);
    const recent = model
      .configsSince(host, model.env.now() - ADDRESS_GRACE_MICROS)
      .flatMap((each) => each.peers);
    return hasDnsName === true && 2 * (peers.length + 1) < new Set(recent.map(({ name }) => name)).size + 1;
  }

  /** Creation needs every listed server. A new list also needs a source for the records of the previous one. */
  function hasQuorum(host: string): boolean {
    const [partners, { peers, hasUnresolvedName }] = [partnersOf(host), model.config(host)];
    const epoch = epochOf(host);
    if (epoch === null)
      return (
        partners.length > peers.length &&
        hasUnresolvedName !== true &&
        !isPinned(partners) &&
        !model.excuse("dns_lost_most_addresses", hasLostMostAddresses(host))
      );
    const hasMajority = (list: Pick<Epoch, "members">): boolean =>
      2 * seatedAmong(partners, list).length > list.members.length;
    const isHandedOver = seatedAmong(partners, epoch).some(
      (name) => model.host(name).votes?.activeIn === epoch.id,
    );
    return hasMajority(epoch) && (isHandedOver || hasMajority(epoch.previous ?? epoch));
  }

  function findUnrepairedList(host: string): Pending | null {
    const epoch = epochOf(host);
    if (epoch === null || epoch.isManual || !hasQuorum(host)) return null;
    const partners = partnersOf(host);
    const voters = seatedAmong(partners, epoch);
    if (isPinned(voters)) return null;
    const hasCaughtUp = (name: string, voter: string): boolean =>
      [...model.signatures.keys()].every((path) =>
        isSame(model.replica(name, path).version, model.replica(voter, path).version),
      );
    const usable = partners.filter((name) =>
      voters.every((voter) => listEachOther(model, name, voter) && hasCaughtUp(name, voter)),
    );
    if (!voters.includes(host) || !voters.every((name) => usable.includes(name))) return null;
    const [size, spares] = [epoch.members.length, usable.length - voters.length];
    const count = Math.min(
      ...voters.map((name) => model.config(name).settings?.everywhere.voterCount ?? AUTOMATIC_VOTERS_MAX),
    );
    const hasDeadMember = epoch.members.some(({ machine }) =>
      [...model.servers.values()].every(
        (each) => each.machine !== machine || world.host(each.name)?.state() === "down",
      ),
    );
    const canGrow = voters.length === size && size + 1 + (size % 2) <= Math.min(count, size + spares);
    return count > 0 && spares > 0 && (hasDeadMember || canGrow) && !hasForgedVotes()
      ? [
          "voters_stale",
          `${host} keeps a list of ${size} with ${voters.length} live voters, although ${usable.length} servers could vote`,
        ]
      : null;
  }

  /** Returns true if the list has lost only the members that most had delisted, and at most one more to stay odd. */
  function followsDelisting({ id, members, previous }: Epoch): boolean {
    const since = (model.proposals.get(id) ?? model.env.now()) - ELECTION_MICROS;
    const hostsOf = ({ machine }: Member): readonly string[] =>
      [...model.servers.keys()].filter((name) =>
        model.configsSince(name, 0).some((each) => each.machine === machine),
      );
    const omits = (host: string, { machine }: Member): boolean =>
      model
        .configsSince(host, since)
        .some(
          ({ peers, hasUnresolvedName, hasDnsName }) =>
            (hasUnresolvedName !== true || hasDnsName === true) &&
            !peers.some(({ name }) =>
              model.configsSince(name, since).every((each) => each.machine === machine && each.isServing),
            ),
        );
    // A voter that has seen its own address leave DNS no longer lists itself.
    const omitsItself = (host: string): boolean =>
      model.configsSince(host, since).some(({ listedAddress }) => listedAddress === null);
    const seats = previous?.members ?? [];
    const delisted = seats.filter(
      (seat) =>
        2 *
          seats.filter((voter) =>
            hostsOf(voter).some((host) => (voter === seat ? omitsItself(host) : omits(host, seat))),
          ).length >
        seats.length,
    );
    return delisted.length > 0 && members.length >= seats.length - delisted.length - 1;
  }

  /** Checks a cluster in which every server is healthy and lists exactly the others. */
  function findMisfittingList(host: string): Pending | null {
    const [partners, epoch] = [partnersOf(host), epochOf(host)];
    const isWhole = partners.every(
      (name) =>
        hasQuorum(name) &&
        model.config(name).hasUnresolvedName !== true &&
        model.config(name).peers.length === partners.length - 1 &&
        partners.every((other) => listEachOther(model, name, other)),
    );
    if (partners.length < FOUNDERS_MIN || !isWhole || isPinned(partners)) return null;
    if (new Set(partners.map((name) => model.config(name).machine)).size < partners.length) return null;
    // A tree from an earlier `num-levels` is not a version of the directory, and no change can name it.
    const hasVersion = [...model.signatures.keys()].some(
      (path) =>
        path.startsWith(`/${SITE_KEY}/`) &&
        serves(model.config(host), path) &&
        model.replica(host, path).version !== null,
    );
    if (partners.every((name) => epochOf(name) === null))
      return hasVersion && !hasForgedVotes()
        ? ["voters_stale", `${host} has a version and ${partners.length} healthy servers, but no voters`]
        : null;
    const isAutomatic =
      epoch?.isManual === false &&
      partners.every((name) => model.config(name).settings?.everywhere.voterCount !== 0);
    return isAutomatic &&
      epoch.members.length > partners.length &&
      seatedAmong(partners, epoch).length === partners.length &&
      !hasForgedVotes()
      ? [
          "voters_stale",
          `${host} keeps a list of ${epoch.members.length} for ${partners.length} listed servers`,
        ]
      : null;
  }

  function checkNewList({ host, state: { epoch } }: Fact<"votes_stored">): void {
    // `pair-dissolution.ts` checks an empty list.
    if (epoch === null || epoch.members.length === 0 || model.foundings.has(epoch.id)) return;
    const isOrdered = hasCommand(model, host, "init", "change", "reset");
    const isShorter =
      !epoch.isForced &&
      epoch.members.length < (epoch.previous?.members.length ?? 0) &&
      !followsDelisting(epoch);
    const isTakenOver = epoch.isManual && epochOf(host)?.isManual !== true;
    if (!isOrdered && !wasPinned() && (isShorter || isTakenOver) && !hasForgedVotes())
      throw new Violation(
        "voters_seized",
        `${host} chose a ${isShorter ? "shorter" : "manual"} list of voters without an order from a master key`,
      );
  }

  /** Returns true if a change has holders, but none is a previous voter or in the peer list of a new one. */
  function isStranded(voters: readonly string[], holders: readonly string[]): boolean {
    const isWithinReach = (holder: string, voter: string): boolean =>
      model.config(voter).peers.some(({ name }) => name === holder) ||
      seatedAmong([holder], epochOf(voter)?.previous ?? { members: [] }).length > 0;
    return (
      holders.length > 0 && !holders.some((holder) => voters.some((voter) => isWithinReach(holder, voter)))
    );
  }

  /** The operator may now switch off every other server. */
  function checkHandover({ host, machines, epoch, startedAt }: Fact<"voters_confirmed">): void {
    const voters = [...model.servers.keys()].filter(
      (name) =>
        model.host(name).votedIn.has(epoch) &&
        model.configsSince(name, 0).some(({ machine }) => machines.includes(machine)),
    );
    if (2 * voters.length <= machines.length && !hasForgedVotes())
      throw new Violation(
        "handover_early",
        `${host} succeeded before a majority of the new voters had the records`,
      );
    for (const { client, path, ending, endedAt, timestamp, isGuarded } of model.changes.values()) {
      const hasChange = (name: string): boolean =>
        (model.replica(name, path).floor?.timestamp ?? 0) >= timestamp ||
        // A later deletion has replaced the change.
        model.replica(name, path).saved.some(({ kind, time }) => kind === "delete" && time >= timestamp) ||
        // Recovery may have completed a commit that the server never confirmed.
        [model.replica(name, path).version, model.env.records(name, path).committed].every(
          (each) => (each?.timestamp ?? 0) >= timestamp,
        );
      const isDecided = ending === "made" && isGuarded && endedAt < startedAt;
      if (!isDecided || voters.some(hasChange)) continue;
      // A disk that fails during the command takes its versions with it.
      const hadChange = (name: string): boolean =>
        hasChange(name) || model.host(name).diskReplacedAt >= startedAt;
      const clusters = new Set([...model.foundings.values()].filter(({ isDissolved }) => !isDissolved));
      if (
        !voters.some(hadChange) &&
        !model.excuse("unlisted_holder", isStranded(voters, [...model.servers.keys()].filter(hadChange))) &&
        !model.excuse("separate_clusters", clusters.size > 1) &&
        !hasForgedVotes()
      )
        throw new Violation(
          "handover_early",
          `${host} succeeded before any new voter had the change of ${client}`,
        );
    }
  }

  return {
    onFact(fact) {
      if (fact.kind === "voters_confirmed") checkHandover(fact);
      if (fact.kind === "votes_stored") checkNewList(fact);
    },
    onStep(host, { received, sent }) {
      if (received?.kind === "request" && (received.type === "ReplaceDir" || received.type === "Outcome")) {
        const path = cborFieldOf(received.body, "path");
        if (typeof path === "string" && path.startsWith(`/${SITE_KEY}/`))
          requestsAt(host).set(`${received.conn} ${received.id}`, epochOf(host.name));
      }
      for (const { kind, type, conn, id, body } of sent) {
        if (kind !== "response" || (type !== "ReplaceDir" && type !== "Outcome")) continue;
        const epoch = requestsAt(host).get(`${conn} ${id}`);
        if (epoch === undefined) continue;
        const status = cborFieldOf(type === "Outcome" ? body : cborFieldOf(body, "vote"), "kind");
        // The list may have dissolved while the request was waiting.
        if (
          status === "unguarded" &&
          epoch !== null &&
          epochOf(host.name) !== null &&
          !model.excuse("unused_list_of_two", epoch.cluster === null && epoch.members.length === 2) &&
          !hasForgedVotes()
        )
          throw new Violation("guard_dropped", `${host.name} has voters, but lets a change bypass them`);
        const isRecovered = healed !== null && model.env.now() > healed.at + RECOVERY_MICROS;
        if (status === "no_majority" && isRecovered && hasQuorum(host.name) && !hasForgedVotes())
          throw new Violation(
            "change_hangs",
            `${host.name} finds no majority, although enough voters are healthy`,
          );
      }
    },
    onHealed(healthy) {
      healed = { at: model.env.now(), servers: healthy.map(({ name }) => name) };
    },
    findPending: (healthy) =>
      healthy.reduce<Pending | null>(
        (pending, { name }) => pending ?? findUnrepairedList(name) ?? findMisfittingList(name),
        null,
      ),
  };
}
