// An abstract model of the voting protocol with changing voter lists and lost databases. It shares no code with the
// kernel. Messages are delivered in random order or lost, servers are cut off, and timestamps are arbitrary.
//
// It compares two ways to change the list. With `handover`, each voter reads from a majority of its own previous list.
// With `epochs`, the old voters agree on the next list by Paxos, as the kernel does. `deletion` adds to `epochs` that
// voters replace their version with a tombstone and delete its record.
import { keyedPrng, randomBelow, sample } from "../../../kernel/core/base/prng.ts";

const SERVERS = [0, 1, 2, 3, 4];
const FIRST = { time: 0, changes: [] };

const isMajority = (count, list) => 2 * count > list.length;
const newer = (a, b) => (b.time > a.time ? b : a);

/** Runs one history. `isSafe` is false if a version was published that omits an earlier decided change. */
export function runHistory(seed, policy, bug = null) {
  const prng = keyedPrng(seed, "voter lists");
  const pick = (items) => items[randomBelow(prng, items.length)];
  const steps = [];
  let cutOff = [];
  const later = (step, to) => !cutOff.includes(to) && randomBelow(prng, 100) >= 3 && steps.push(step);
  let tokens = 0;
  const blank = (id) => ({
    id,
    token: tokens++,
    has: FIRST,
    base: FIRST,
    reserved: 0,
    view: null,
    readyFor: -1,
  });
  const servers = SERVERS.map(blank);
  const rules = (policy === "handover" ? handoverRules : epochRules)({ servers, later, pick, bug, prng });
  const [published, decided] = [[FIRST], []];
  const leastBase = (server) => newer(server.has, server.base);

  function propose(change) {
    const { view } = pick(servers);
    if (view === null) return;
    const base = pick(servers).has;
    const version = { time: base.time + 1 + randomBelow(prng, 6), changes: [...base.changes, change] };
    const collect = (accepts, done) => {
      let count = 0;
      for (const { id } of view.members)
        later(() => {
          if (!rules.votesUnder(servers[id], view) || !accepts(servers[id])) return;
          later(() => ++count === (view.members.length >> 1) + 1 && done());
        }, id);
    };
    const grant = (voter) => {
      if (version.time <= voter.reserved || leastBase(voter).time > base.time) return false;
      voter.reserved = version.time;
      return true;
    };
    const counts = (voter) => voter.has === version && voter.reserved <= version.time;
    collect(grant, () => {
      published.push(version);
      for (const id of SERVERS)
        if (view.members.some((member) => member.id === id) || randomBelow(prng, 4) === 0)
          later(() => (servers[id].has = newer(servers[id].has, version)), id);
      for (let query = 0; query < 3; query++)
        later(() => later(() => collect(counts, () => decided.push(version))));
    });
  }

  /** The tombstone stays in `has`, because it refuses the same bases as the version. */
  function deleteRecord(server) {
    const { has, base, reserved } = server;
    if (base.time > has.time && bug !== "newer_base_deleted") return;
    if (reserved > has.time && bug !== "newer_reservation_deleted") return;
    Object.assign(server, { tombstone: has, base: FIRST, reserved: 0 });
  }

  for (let action = 0; action < 120 || steps.length > 0;) {
    if (steps.length > 0 && (action >= 120 || randomBelow(prng, 100) >= 6)) {
      steps.splice(randomBelow(prng, steps.length), 1)[0]();
      continue;
    }
    const draw = randomBelow(prng, 100);
    action += 1;
    if (draw < 10) cutOff = sample(prng, SERVERS, randomBelow(prng, 4));
    else if (draw < 45) propose(action);
    else if (draw < 55) rules.changeList(sample(prng, SERVERS, 3).toSorted((a, b) => a - b));
    else if (draw < 65 && policy === "deletion") servers.forEach(deleteRecord);
    else if (draw < 98 || policy === "handover") rules.catchUp(pick(servers));
    else rules.loseDatabase(blank(pick(SERVERS)));
  }
  const isSafe = decided.every((witness) =>
    published.every(({ time, changes }) => time < witness.time || changes.includes(witness.changes.at(-1))),
  );
  return {
    isSafe,
    decided: new Set(decided).size,
    lists: Math.max(...servers.map(({ readyFor }) => readyFor)),
  };
}

/** Reads versions and reservations from the `sources` that qualify, and calls `done` once `isEnough` holds. */
function copy({ servers, later, bug }, reader, sources, qualifies, isEnough, done) {
  let count = 0;
  for (const source of sources)
    later(() => {
      if (!qualifies(servers[source.id], source)) return;
      const { has, base, reserved, tombstone } = servers[source.id];
      const floor = has === tombstone && bug === "tombstone_not_copied" ? base : newer(has, base);
      later(() => {
        if (servers[reader.id] !== reader) return;
        reader.base = newer(reader.base, floor);
        if (bug !== "reservations_not_copied") reader.reserved = Math.max(reader.reserved, reserved);
        if (isEnough(++count)) done();
      });
    }, source.id);
}

function handoverRules(world) {
  const { servers, later } = world;
  const listOf = (ids) => ({ name: ids.join(), members: ids.map((id) => ({ id })) });
  for (const server of servers) Object.assign(server, { view: listOf([0, 1, 2]), wanted: null, readyFor: 0 });
  const votesUnder = (server, { name }) => server.wanted === null && server.view.name === name;
  return {
    votesUnder,
    changeList(ids) {
      for (const server of servers)
        later(
          () => (server.wanted = server.view.name === ids.join() ? server.wanted : listOf(ids)),
          server.id,
        );
    },
    catchUp(server) {
      const { view, wanted } = server;
      if (wanted === null) return;
      const isEnough = (count) => isMajority(count, view.members);
      copy(
        world,
        server,
        view.members,
        (source) => !votesUnder(source, view),
        isEnough,
        () => {
          if (server.wanted === wanted)
            Object.assign(server, { view: wanted, wanted: null, readyFor: server.readyFor + 1 });
        },
      );
    },
  };
}

function epochRules(world) {
  const { servers, later, pick, bug, prng } = world;
  const membersOf = (ids) => ids.map((id) => ({ id, token: servers[id].token }));
  const first = { number: 0, members: membersOf([0, 1, 2]), previous: [] };
  for (const id of [0, 1, 2]) Object.assign(servers[id], { view: first, readyFor: 0 });
  const isActive = ({ id, token, view, readyFor }, epoch) =>
    (view === epoch || bug === "sealed_voter_grants") &&
    readyFor === epoch.number &&
    epoch.members.some((member) => member.id === id && member.token === token);
  const adopt = (server, epoch) => {
    if (epoch.number > (server.view?.number ?? -1))
      Object.assign(server, { view: epoch, promised: 0, accepted: null });
  };
  let ballots = 0;
  return {
    votesUnder: isActive,
    changeList(ids) {
      const epoch = pick(servers).view;
      if (epoch === null) return;
      const ballot = randomBelow(prng, 4) * 1000 + ++ballots;
      const round = (act, done) => {
        const replies = [];
        for (const { id } of epoch.members)
          later(() => {
            const voter = servers[id];
            if (voter.view !== epoch || !isActive(voter, epoch) || ballot < (voter.promised ?? 0)) return;
            voter.promised = ballot;
            const reply = act(voter);
            later(() => replies.push(reply) === (epoch.members.length >> 1) + 1 && done(replies));
          }, id);
      };
      const own = { number: epoch.number + 1, members: membersOf(ids), previous: epoch.members };
      const announce = (next) => servers.forEach(({ id }) => later(() => adopt(servers[id], next), id));
      if (bug === "successor_not_agreed") announce(own);
      else
        round(
          (voter) => voter.accepted ?? { ballot: 0, next: own },
          (promises) => {
            const { next } = promises.toSorted((a, b) => b.ballot - a.ballot)[0];
            round(
              (voter) => (voter.accepted = { ballot, next }),
              () => announce(next),
            );
          },
        );
    },
    catchUp(server) {
      const epoch = server.view ?? pick(servers).view;
      if (epoch === null || server.readyFor === epoch.number) return;
      adopt(server, epoch);
      const done = () => server.view === epoch && (server.readyFor = epoch.number);
      const isSealed = (source, { token }) => {
        adopt(source, epoch);
        return source.token === token && source.readyFor >= epoch.number - 1;
      };
      copy(
        world,
        server,
        epoch.previous,
        isSealed,
        (count) => bug === "minority_copied" || isMajority(count, epoch.previous),
        done,
      );
      copy(
        world,
        server,
        epoch.members,
        (source) => source.view === epoch && isActive(source, epoch),
        () => true,
        done,
      );
    },
    loseDatabase(server) {
      const { token, view, readyFor } = servers[server.id];
      servers[server.id] = bug === "lost_database_votes" ? { ...server, token, view, readyFor } : server;
    },
  };
}
