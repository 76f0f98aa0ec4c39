// An abstract model of how clusters are created, recognised and reset. It shares no code with the kernel. A change of the
// list is one atomic step here, because `voter-lists.ts` checks the hand-over.
//
// Production has five servers whose peer lists differ and change. A sixth server on the same network has the same deploy
// key, and is either a second cluster or a clone. It may list production, or be listed by it, but never both.
import { keyedPrng, randomBelow, sample } from "../../../kernel/core/base/prng.ts";

const PRODUCTION = [0, 1, 2, 3, 4];
const OUTSIDER = 5;
const ACTIONS = 80;
const FIRST = { time: 0, changes: [] };
const NO_BALLOT = { promised: 0, accepted: null };
const EMPTY = { epoch: null, has: FIRST, base: FIRST, reserved: 0, ...NO_BALLOT };

const isMajority = (count, list) => 2 * count > list.length;
const newer = (a, b) => (b.time > a.time ? b : a);
const holdsSeat = ({ token }, epoch) => epoch.members.some((member) => member.token === token);
const listEachOther = (a, b) => a.peers.includes(b.id) && b.peers.includes(a.id);

/**
 * Runs one history, and returns the names of the violated invariants. The scenarios are:
 *
 * - `creation`: any two peer lists share a server, and a server that has a changed version may get any list.
 * - `growth`: four new servers list all five, and the first lists only itself until it gets the same list.
 * - `restore`: all servers list each other, and databases are restored from backups of any age.
 * - `outsider`: the sixth server runs, and its operator clones and resets it.
 */
export function runHistory(seed, scenario, bug = null) {
  const prng = keyedPrng(seed, "cluster identity");
  const pick = (items) => items[randomBelow(prng, items.length)];
  const [steps, published, decided, backups] = [[], [], [], []];
  const [violations, chosen] = [new Set(), new Set()];
  let [cutOff, serial] = [[], 0];
  const ids = scenario === "outsider" ? [...PRODUCTION, OUTSIDER] : PRODUCTION;
  const othersOf = (id) => PRODUCTION.filter((other) => other !== id);
  const someList = (id, least) => [id, ...sample(prng, othersOf(id), least + randomBelow(prng, 5 - least))];
  const servers = ids.map((id) => {
    const isAlone = id === OUTSIDER || (id === 0 && scenario === "growth");
    const peers = isAlone ? [id] : someList(id, scenario === "restore" || scenario === "growth" ? 4 : 2);
    return { id, token: ++serial, peers, ...EMPTY };
  });
  const contacted = new Set();
  const isOnSameSide = (a, b) => cutOff.includes(a) === cutOff.includes(b);
  function reaches(a, b) {
    if (a.id !== b.id && isOnSameSide(a.id, b.id)) contacted.add(a.id).add(b.id);
    return isOnSameSide(a.id, b.id);
  }
  const seatsOf = (some) => some.map((id) => ({ id, token: servers[id].token }));
  const votersOf = (epoch) => servers.filter((server) => holdsSeat(server, epoch));

  /** Calls `done` once `needed` targets have responded. A target abstains by returning a falsy value. */
  function request(from, targets, needed, respond, done) {
    const responses = [];
    for (const id of targets)
      steps.push(() => {
        const response = reaches(from, servers[id]) && respond(servers[id]);
        if (!response || randomBelow(prng, 100) < 2) return;
        steps.push(() => responses.push(response) === needed && servers[from.id] === from && done(responses));
      });
  }

  function adopt(server, epoch) {
    if (server.id !== OUTSIDER && server.epoch?.isProduction && !epoch.isProduction)
      violations.add("captured");
    Object.assign(server, { epoch }, NO_BALLOT);
    if (!holdsSeat(server, epoch)) return;
    for (const { has, base, reserved } of epoch.records) {
      server.base = newer(server.base, newer(has, base));
      server.reserved = Math.max(server.reserved, reserved);
    }
  }

  function follows(server, sender, withVersion) {
    const [own, offered] = [server.epoch, sender.epoch];
    if (offered === null) return false;
    if (own === null) return withVersion || listEachOther(server, sender);
    if (own.cluster === offered.cluster || bug === "cluster_id_ignored") return offered.number > own.number;
    return (
      offered.replaces.includes(own.cluster) &&
      (listEachOther(server, sender) || bug === "reset_from_any_peer") &&
      (holdsSeat(sender, offered) || holdsSeat(server, offered) || bug === "reset_from_non_member")
    );
  }

  function announce(sender, server, withVersion = false) {
    if (server.peers.includes(sender.id) && follows(server, sender, withVersion)) adopt(server, sender.epoch);
  }

  function pull(server, source) {
    if (!reaches(server, source) || !server.peers.includes(source.id)) return;
    if (bug !== "version_without_epoch") announce(source, server, true);
    server.has = newer(server.has, source.has);
  }

  /** Starts a cluster ID by Paxos with a unanimous quorum. It replaces the proposer's ID, if there is one. */
  function found(proposer, quorum, members) {
    const { epoch } = proposer;
    const ballot = randomBelow(prng, 4) * 1_000 + ++serial;
    const own = {
      cluster: serial,
      number: (epoch?.number ?? 0) + 1,
      members: seatsOf(members),
      replaces: epoch === null ? [] : [epoch.cluster, ...epoch.replaces],
      isProduction: proposer.id !== OUTSIDER,
      records: quorum.map((id) => ({ ...servers[id] })),
    };
    const needed = bug === "majority_creates" ? (quorum.length >> 1) + 1 : quorum.length;
    const round = (act, done) => {
      const respond = (acceptor) => {
        if (!listEachOther(proposer, acceptor) || ballot < acceptor.promised) return null;
        if (acceptor.epoch !== epoch && bug !== "acceptor_has_epoch") return null;
        acceptor.promised = ballot;
        return act(acceptor);
      };
      request(proposer, quorum, needed, respond, done);
    };
    const choose = (next) => {
      if (proposer.epoch !== epoch) return;
      recordChoice(next);
      adopt(proposer, next);
      for (const server of servers) steps.push(() => reaches(proposer, server) && announce(proposer, server));
    };
    round(
      (acceptor) => acceptor.accepted ?? { ballot: 0, next: own },
      (promises) => {
        if (bug === (epoch === null ? "creation_not_agreed" : "reset_not_agreed")) return choose(own);
        const { next } = promises.toSorted((a, b) => b.ballot - a.ballot)[0];
        return round(
          (acceptor) => (acceptor.accepted = { ballot, next }),
          () => choose(next),
        );
      },
    );
  }

  const isViable = (epoch) => isMajority(votersOf(epoch).length, epoch.members);
  const latestOf = (cluster) => [...chosen].findLast((epoch) => epoch.cluster === cluster);

  /** Production must never have two cluster IDs whose voters can both form a majority. */
  function recordChoice(next) {
    if (!next.isProduction) return;
    chosen.add(next);
    const live = [...chosen].filter((epoch) => epoch === latestOf(epoch.cluster) && isViable(epoch));
    if (live.length > 1) violations.add("split");
  }

  function changeList(proposer) {
    const { epoch, id, peers } = proposer;
    if (epoch === null || !holdsSeat(proposer, epoch)) return;
    const responds = (server) => server.epoch === epoch && reaches(proposer, server);
    const sealed = votersOf(epoch).filter(responds);
    if (!isMajority(sealed.length, epoch.members)) return;
    const ready = peers.filter((peer) => responds(servers[peer]) && listEachOther(proposer, servers[peer]));
    const members = seatsOf(ready.length < 3 ? [id] : sample(prng, ready, pick([1, 3, 3])));
    const next = {
      ...epoch,
      number: epoch.number + 1,
      members,
      records: sealed.map((each) => ({ ...each })),
    };
    recordChoice(next);
    for (const server of [...sealed, ...votersOf(next)]) adopt(server, next);
  }

  function resetIfSeatsAreLost(proposer) {
    const members = proposer.epoch?.members.map(({ id }) => id) ?? [];
    if (!members.includes(proposer.id) || isViable(proposer.epoch)) return;
    found(proposer, bug === "reset_polls_only_members" ? members : proposer.peers, members);
  }

  /** The most cautious way to skip a stale line: one entry that no server has ever reached, among four equal lists. */
  function withoutStaleLine({ id, peers }) {
    const present = peers.filter((peer) => isOnSameSide(id, peer) || contacted.has(peer));
    return present.length === 4 && present.every((peer) => servers[peer].peers.length === 5)
      ? present
      : peers;
  }

  function change(entry) {
    const { epoch, has: base, peers } = entry;
    const quorum = bug === "stale_line_skipped" ? withoutStaleLine(entry) : peers;
    if (epoch === null)
      return found(entry, quorum, sample(prng, quorum, peers.length < 3 ? 1 : pick([1, 3])));
    const time = base.time + 1 + randomBelow(prng, 6);
    const version = { time, changes: [...base.changes, ++serial], cluster: epoch.cluster };
    const members = epoch.members.map(({ id }) => id);
    const isAttached =
      bug === "copy_uses_recorded_addresses" || votersOf(epoch).some((voter) => listEachOther(entry, voter));
    const targets = members.filter((id) => isAttached || peers.includes(id));
    if (entry.id === OUTSIDER && targets.some((id) => !peers.includes(id))) violations.add("leaked");
    const collect = (accepts, done) => {
      const respond = (voter) => voter.epoch === epoch && holdsSeat(voter, epoch) && accepts(voter);
      request(entry, targets, (members.length >> 1) + 1, respond, done);
    };
    const grant = (voter) =>
      time > voter.reserved && newer(voter.has, voter.base).time <= base.time && (voter.reserved = time);
    const counts = (voter) => voter.has === version && voter.reserved <= time;
    const publish = () => {
      published.push(version);
      entry.has = newer(entry.has, version);
      for (const id of ids) steps.push(() => pull(servers[id], servers[entry.id]));
      steps.push(() => steps.push(() => collect(counts, () => decided.push(version))));
    };
    return bug === "two_peers_bypass_epoch" && peers.length === 2 ? publish() : collect(grant, publish);
  }

  const discarded = bug === "copy_keeps_ballot" ? {} : NO_BALLOT;
  const restore = ({ id, peers }, backup) =>
    (servers[id] = { ...backup, ...discarded, id, peers, token: ++serial });
  const isOutsiderListed = randomBelow(prng, 2) === 0;
  const disturb = {
    creation(server) {
      server.peers = someList(server.id, server.has === FIRST ? 2 : 0);
    },
    growth(server) {
      server.peers = PRODUCTION;
    },
    restore(server) {
      backups.push(...servers.map((each) => ({ ...each })));
      restore(server, pick(backups.filter(({ id }) => id === server.id)));
    },
    outsider(server) {
      const outsider = servers[OUTSIDER];
      if (server === outsider) found(restore(outsider, pick(servers)), [OUTSIDER], [OUTSIDER]);
      else if (randomBelow(prng, 4) === 0) restore(outsider, server);
      else if (isOutsiderListed) server.peers = [...someList(server.id, 2), OUTSIDER];
      else outsider.peers = someList(OUTSIDER, 0);
    },
  }[scenario];

  for (let action = 0; action < ACTIONS || steps.length > 0;) {
    if (steps.length > 0 && (action >= ACTIONS || randomBelow(prng, 100) >= 10)) {
      steps.splice(randomBelow(prng, steps.length), 1)[0]();
      continue;
    }
    const [draw, server] = [randomBelow(prng, 100), pick(servers)];
    action += 1;
    if (draw < 6) cutOff = sample(prng, ids, pick([0, 0, 1, 2]));
    else if (draw < 45) change(server);
    else if (draw < 60) pull(server, pick(servers));
    else if (draw < 72) changeList(server);
    else if (draw < 85) disturb(server);
    else resetIfSeatsAreLost(server);
  }
  // A reset may lose changes, and versions of another cluster are unguarded writes.
  const omits = ({ time, changes, cluster }, witness) =>
    cluster === witness.cluster && time >= witness.time && !changes.includes(witness.changes.at(-1));
  const isGuarded = scenario !== "outsider" && new Set(published.map(({ cluster }) => cluster)).size === 1;
  if (isGuarded && decided.some((witness) => published.some((version) => omits(version, witness))))
    violations.add("lost");
  return { violations: [...violations], decided: decided.length };
}
