/** Tests the verdict of `ciruela safe-to-remove` for a cluster in which web1 leaves, and web2 to web4 remain. */
import { expect, test } from "vitest";
import { parseDiagnostics } from "../../../../../kernel/boundary/status/diagnostics-page.ts";
import { assessRemoval, type InspectedServer } from "../../../../../kernel/client/survey/safe-removal.ts";
import type { ImageId, VPath } from "../../../../../kernel/core/model/ids.ts";

type Difference = Partial<InspectedServer> & {
  readonly page?: object;
  readonly site?: object;
  readonly voters?: object;
};
type Differences = Readonly<Record<number, Difference>>;

const PATH = "/site/current" as VPath;
const DOWN = { answered: false, diagnostics: null, holdings: [] };
const peer = (n: number) => ({ name: `line${n}`, addr: `10.0.0.${n}:24783`, machine_id: `abcd${n}f` });
const version = (time: number, state: "complete" | "downloading" = "complete"): Difference => ({
  holdings: [{ path: PATH, image: `${time}` as ImageId, since: new Date(time).toISOString(), state }],
});
const removed = (times: object): Difference => ({
  holdings: [],
  removals: new Map([[PATH, { deletedAt: null, expiredAt: null, removedUntil: null, ...times }]]),
});
const most = (difference: Difference): Differences => ({ 3: difference, 4: difference });
const all = (difference: Difference): Differences => ({ 2: difference, ...most(difference) });
const start = (name = "web1") => ({ named: [{ name, addresses: [] }], baseline: null });

function cluster(differences: Differences): readonly InspectedServer[] {
  const members = [2, 3, 4].map(peer);
  return [1, 2, 3, 4].map((n) => {
    const { page, site, voters, ...rest } = { ...version(5), ...differences[n] };
    const { addr, machine_id } = peer(n);
    const hostname = `web${n}`;
    const list = { cluster_id: "a", epoch: 2, is_voting: n > 1, members, ...voters };
    const own = { hostname, machine_id, mode: "open", now: 0, peers: members };
    return {
      name: hostname,
      hostname,
      machine: machine_id,
      addresses: [addr],
      answered: true,
      features: ["membership"],
      isRestricted: false,
      diagnostics: parseDiagnostics({ ...own, directories: { site: { voters: list, ...site } }, ...page }),
      unresolved: [],
      removals: new Map(),
      ...rest,
    } as InspectedServer;
  });
}

test.each<[string, Differences]>([
  ["the hand-over is complete", {}],
  ["one remaining server is down", { 4: DOWN }],
  ["one remaining server rejects the version", { 4: version(4) }],
  ["the remaining servers have a newer version", all(version(6))],
  ["the leaving server has an outdated voter list", { 1: { voters: { epoch: 1, members: [peer(1)] } } }],
  ["the path was deleted", all(removed({ deletedAt: 6 }))],
  ["auto-clean has removed the path", all(removed({ removedUntil: 5 }))],
])("allows the removal when %s", (_, differences) => {
  expect(assessRemoval(cluster(differences), start()).obstacles).toEqual([]);
});

test.each<[string, string, Differences]>([
  ["unreachable", "the leaving server is down", { 1: DOWN }],
  ["unreachable", "a diagnostics page is lost", { 2: { diagnostics: null } }],
  ["unreachable", "the survey has skipped a server", { 2: { ...DOWN, isUntried: true } }],
  ["unreachable,no_majority", "most remaining servers are down", most(DOWN)],
  ["none_remaining", "no other server responds", all(DOWN)],
  ["may_not_read", "a directory is hidden", { 1: { isRestricted: true } }],
  ["older_server", "a server does not report voters", { 2: { features: [] } }],
  ["listed", "one server lists it", { 2: { page: { peers: [peer(1)] } } }],
  ["listed", "its line does not resolve", { 2: { unresolved: ["web1"] } }],
  ["voter", "only it knows the newest list", { 1: { voters: { epoch: 3, members: [peer(1)] } } }],
  ["no_majority", "most voters are joining", most({ voters: { is_voting: false } })],
  ["no_majority", "most voters use an earlier list", most({ voters: { epoch: 1 } })],
  ["missing_version", "most servers are behind", most(version(4))],
  ["missing_version", "most servers are downloading", most(version(5, "downloading"))],
  [
    "missing_version",
    "most servers have yet to verify their copy",
    most({ holdings: [{ ...version(5).holdings[0], isVerifying: true }] }),
  ],
  ["missing_version", "most servers have lost their volume", most({ site: { unavailable: ["/site"] } })],
  ["missing_version", "the version is newer than a deletion", all(removed({ deletedAt: 4 }))],
  ["not_served,no_majority", "only it has the directory", all({ page: { directories: {} } })],
])("reports %s when %s", (expected, _, differences) => {
  const { obstacles } = assessRemoval(cluster(differences), start());
  expect(obstacles.map(({ kind }) => kind).join()).toBe(expected);
});

test.each([
  ...["WEB1", "line1", "10.0.0.1", "10.0.0.1:24783", "abcd1"].map((name) => [name, "listed"]),
  ["wbe1", "unknown_server"],
  ["abcd", "ambiguous_server"],
])("looks up the name %s, and reports %s", (name, kind) => {
  const servers = cluster({ 2: { page: { peers: [peer(1)] } } });
  expect(assessRemoval(servers, start(name)).obstacles).toMatchObject([{ kind }]);
});

test("remembers a server whose name disappears from peers.txt", () => {
  const first = assessRemoval(cluster({ 2: { page: { peers: [peer(1)] } } }), start("line1"));
  expect(assessRemoval(cluster({}), first).obstacles).toEqual([]);
});

test("terminates when most servers stay one deployment behind, unless the only copy would be lost", () => {
  const first = assessRemoval(cluster(most(version(4))), start());
  expect(assessRemoval(cluster({ 1: version(6), 2: version(6) }), first).obstacles).toEqual([]);
  expect(assessRemoval(cluster({ 1: version(6) }), first).obstacles).toHaveLength(1);
});

const SAME_IMAGE = { holdings: [{ ...version(4).holdings[0], image: "5" }] };
test.each<[string, Differences, readonly object[]]>([
  ["an earlier signature of the same image", all(SAME_IMAGE), []],
  ["a lost path with a similar name", all({ site: { unavailable: ["/site/cur"] } }), []],
  ["a new machine at its address", { 2: { page: { peers: [{ ...peer(1), machine_id: "new" }] } } }, []],
  [
    "an unidentified peer at its address",
    { 2: { page: { peers: [{ ...peer(1), machine_id: null }] } } },
    [{ kind: "listed", name: "web1", servers: ["web2"] }],
  ],
  [
    "voters of another cluster",
    most({ voters: { cluster_id: "b" } }),
    [{ kind: "no_majority", key: "site", servers: ["line3", "line4"] }],
  ],
  [
    "half of the servers down",
    { 2: { page: { peers: [peer(5)] } }, 4: DOWN },
    [{ kind: "unreachable", servers: [peer(5).addr, peer(4).addr] }],
  ],
])("names the servers that block a removal with %s", (_, differences, obstacles) => {
  expect(assessRemoval(cluster(differences), start()).obstacles).toEqual(obstacles);
});

test("looks up only missing paths, and sets no baseline while the server is listed", () => {
  const servers = cluster({ 2: { unresolved: ["10.0.0.1"] }, 3: version(4), 4: { holdings: [] } });
  expect(assessRemoval(servers, start("10.0.0.1"))).toMatchObject({
    baseline: null,
    lookups: [{ server: "web4", path: PATH }],
    obstacles: [{ servers: ["web3", "web4"] }, { kind: "listed" }],
  });
});

test.each([
  [1, []],
  [9, [{ kind: "unreachable", servers: ["alias"] }]],
])("selects server %i by the address of its name", (n, obstacles) => {
  const named = [{ name: "alias", addresses: [peer(n).addr] }];
  expect(assessRemoval(cluster({}), { named, baseline: null }).obstacles).toEqual(obstacles);
});

/** Returns the verdict for a cluster in which only web2 and web3 remain. */
function shrinkToPair(voters: object, differences: Differences = {}) {
  const each = (n: number): Difference => ({ page: { peers: [2, 3].map(peer) }, voters, ...differences[n] });
  return assessRemoval(cluster({ 1: each(1), 2: each(2), 3: each(3) }).slice(0, 3), start());
}
const THREE = {
  mode: "automatic",
  members: [1, 2, 3].map(peer),
  is_voting: true,
  supports_dissolution: true,
};
const ONE = { mode: "automatic", members: [peer(2)] };
const DISSOLVED = { site: { voters: null, voters_dissolved: true } };
const UNDECIDED = [{ key: "site", servers: ["web2", "web3"], isChosen: false }];

test.each<[string, object, Differences, readonly object[], string]>([
  ["the list will dissolve", THREE, {}, [], "voter"],
  [
    "a voter objects",
    THREE,
    { 1: { voters: { ...THREE, supports_dissolution: undefined } } },
    UNDECIDED,
    "voter",
  ],
  ["the only voter may still dissolve it", { ...ONE, is_voting: false }, {}, [], "no_majority"],
  ["one server has not learnt of its end", ONE, { 2: DISSOLVED }, [], "no_majority"],
  ["only the leaving server has not", THREE, { 2: DISSOLVED, 3: DISSOLVED }, [], ""],
  ["one voter stays", ONE, {}, [{ key: "site", servers: ["web2"], isChosen: true }], ""],
  [
    "both servers vote",
    { mode: "manual", members: [2, 3].map(peer) },
    {},
    [{ key: "site", servers: ["web2", "web3"], isChosen: true }],
    "",
  ],
])("reports what a pair will depend on when %s", (_, voters, differences, dependencies, obstacles) => {
  const verdict = shrinkToPair(voters, differences);
  expect([verdict.dependencies, verdict.obstacles.map(({ kind }) => kind).join()]).toEqual([
    dependencies,
    obstacles,
  ]);
});

test.each<[string, Differences, boolean]>([
  ["no server lists", { 1: DOWN }, true],
  ["is still listed", { 1: DOWN, 2: { page: { peers: [peer(1)] } } }, false],
])(
  "gives up after a few surveys on a silent server only if it is delisted: one that %s",
  (_, differences, isLost) => {
    let verdict = assessRemoval(cluster(differences), start());
    expect(verdict.isLost).toBe(false);
    for (let surveys = 1; surveys < 10; surveys++) verdict = assessRemoval(cluster(differences), verdict);
    expect(verdict.isLost).toBe(isLost);
  },
);
