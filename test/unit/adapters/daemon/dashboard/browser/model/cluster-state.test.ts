/** Tests the dashboard's model of the cluster: rollout status, grouping of problems, summaries and URLs. */
import { expect, test } from "vitest";
import {
  parseChanges,
  parseServersResponse,
} from "../../../../../../../adapters/daemon/dashboard/browser/model/response-parser.ts";
import { createClusterState } from "../../../../../../../adapters/daemon/dashboard/browser/model/cluster-state.ts";
import { classifyChanges } from "../../../../../../../adapters/daemon/dashboard/browser/model/change-outcome.ts";
import {
  dashboardUrlOf,
  statusUrlOf,
} from "../../../../../../../adapters/daemon/dashboard/browser/model/urls.ts";
import { summariseRecent } from "../../../../../../../adapters/daemon/dashboard/browser/model/recent-changes.ts";
import { formatRolloutCount } from "../../../../../../../adapters/daemon/dashboard/browser/model/rollout-status.ts";
import { formatClusterSummary } from "../../../../../../../adapters/daemon/dashboard/browser/model/cluster-summary.ts";
import { groupProblems } from "../../../../../../../adapters/daemon/dashboard/browser/model/problem-groups.ts";
import {
  formatFullTime,
  formatHoldReason,
  formatConnectionLost,
  formatRejection,
  withLocalTimes,
} from "../../../../../../../adapters/daemon/dashboard/browser/components/format.ts";
import { describeDiskError } from "../../../../../../../kernel/storage/io/error-messages.ts";

const PATH = "/site/x";
const overview = (overrides: object) => ({
  run: "r",
  state: "running",
  directories: ["site"],
  paths: {},
  ...overrides,
});
const downloading = {
  running: [{ path: PATH, image_id: "new", new_blocks: 4, missing_blocks: 1, stalled: false }],
};

function rolloutFor(state: "answers" | "silent") {
  const cluster = createClusterState();
  const held = { paths: { [PATH]: { image: "old", timestamp: "2026-01-01T00:00:00.000Z" } } };
  const other = { address: "10.0.0.2:1", name: "n2", state, heard: 1, page: overview(downloading) };
  cluster.take(
    parseServersResponse({ now: 2, self: overview({ hostname: "n1", ...held }), servers: [other] }),
  );
  const { image, holders, fetching, behind } = cluster.spreadOf(PATH);
  return [image, holders.length, fetching.map(([, share]) => share), behind.map(({ name }) => name)];
}

test("shows a server's download progress only while the server responds", () => {
  expect(rolloutFor("answers")).toEqual(["new", 0, [0.75], ["n1"]]);
  expect(rolloutFor("silent")).toEqual(["old", 1, [], ["n2"]]);
});

test("the dashboard says what a fully downloaded version is waiting for when its commit is held", () => {
  const cluster = createClusterState();
  const held = {
    ...downloading.running[0],
    missing_blocks: 0,
    waits_for: ["n1"],
    canary: { step: 1, steps: 3 },
  };
  const other = {
    address: "10.0.0.2:1",
    name: "n2",
    state: "answers",
    heard: 1,
    page: overview({ running: [held] }),
  };
  cluster.take(parseServersResponse({ now: 2, self: overview({ hostname: "n1" }), servers: [other] }));
  expect(formatHoldReason(cluster.spreadOf(PATH).hold)).toBe("canary rollout, step 1 of 3: waiting for n1");
  expect(formatHoldReason({ waitsFor: [], isBeingChecked: true, step: null })).toBe(
    "the check hook is running",
  );
});

test("lists a server with both an IPv4 and an IPv6 address once", () => {
  const cluster = createClusterState();
  const at = (address: string, name: string, state: string, run: string | null) => {
    return { address, name, state, heard: 1, page: run === null ? null : overview({ run, hostname: name }) };
  };
  const servers = [
    at("10.0.0.2:1", "n2", "answers", "b"),
    at("[fd00::2]:1", "n2", "silent", null),
    at("10.0.0.3:1", "n3", "answers", "c"),
    at("[fd00::3]:1", "n3", "answers", "c"),
    at("10.0.0.4:1", "n4", "silent", null),
    at("[fd00::4]:1", "n4", "silent", null),
  ];
  const peers = { contacts: { "10.0.0.4:1": "udp_only" } };
  cluster.take(parseServersResponse({ now: 2, self: overview({ hostname: "n1", peers }), servers }));
  expect(cluster.servers.map(({ name }) => name)).toEqual(["n4", "n1", "n2", "n3"]);
  expect(groupProblems(cluster.servers)).toMatchObject([
    { about: "unreachable", what: expect.stringMatching(/^is reachable over UDP but not over TCP/) },
  ]);
});

const dayOf = (day: number): string => `2026-01-0${day}T00:00:00.000Z`;
const version = (day: number) => ({ image: `v${day}`, timestamp: dayOf(day) });
const serves = (day: number) => ({ paths: { [PATH]: version(day) } });
const downloads = (day: number, timestamp: string | null = dayOf(day)) => ({
  running: [{ path: PATH, image_id: `v${day}`, timestamp }],
});

/**
 * Builds a cluster model. `self` serves the dashboard, and a string in `others` is the state of a server without a
 * response.
 */
function clusterOf(self: object, ...others: readonly (object | string)[]) {
  const cluster = createClusterState();
  const servers = others.map((each, at) => {
    const response =
      typeof each === "string"
        ? { state: each }
        : { state: "answers", page: overview({ run: `r${at}`, ...each }) };
    return { address: `10.0.0.${at + 2}:1`, name: `n${at + 2}`, heard: at, ...response };
  });
  cluster.take(parseServersResponse({ now: 100, self: overview({ hostname: "n1", ...self }), servers }));
  return cluster;
}

test.each([
  [
    "a server is stuck with a replaced version",
    [serves(3), serves(3), { ...serves(1), ...downloads(2) }],
    "v3 on 2 of 3",
  ],
  ["the dashboard's own server is stuck", [{ ...serves(1), ...downloads(2) }, serves(3)], "v3 on 1 of 2"],
  [
    "a stuck server of an earlier release reports no timestamp",
    [serves(3), { ...serves(1), ...downloads(2, null) }],
    "v3 on 1 of 2",
  ],
  ["a new version is being downloaded", [serves(1), { ...serves(1), ...downloads(2) }], "v2 on 0 of 2"],
  [
    "two versions are being downloaded",
    [
      { ...serves(1), ...downloads(2) },
      { ...serves(1), ...downloads(3) },
    ],
    "v3 on 0 of 2",
  ],
  [
    "a check hook rejected the version being downloaded",
    [
      { ...serves(1), refused: { [PATH]: version(2) } },
      { ...serves(1), ...downloads(2) },
    ],
    "v1 on 2 of 2",
  ],
  [
    "a rejected image was signed again",
    [
      { ...serves(1), refused: { [PATH]: version(2) } },
      { ...serves(1), ...downloads(2, dayOf(3)) },
    ],
    "v2 on 0 of 2",
  ],
  [
    "one server's check hook rejected a version that another serves",
    [{ ...serves(1), refused: { [PATH]: version(2) } }, serves(2)],
    "v2 on 1 of 2",
  ],
  ["some servers have not been polled for the path", [serves(1), {}, "unasked"], "v1 on 1, 2 not polled yet"],
  [
    "a 0.6.12 server does not report its version of the path",
    [serves(1), { run: undefined }],
    "v1 on 1 of 1, 1 unknown",
  ],
] as const)(
  "the dashboard treats the most recently signed version of a path as the newest: %s",
  (_, [self, ...others], expected) => {
    const found = clusterOf(self, ...others).spreadOf(PATH);
    expect(`${found.image} ${formatRolloutCount(found)}`).toBe(expected);
  },
);

test("the dashboard shows a check hook's rejection, with the live version's signing time, until a newer version arrives", () => {
  const rejecting = { ...serves(1), refused: { [PATH]: version(2) } };
  const before = clusterOf(rejecting, serves(1)).spreadOf(PATH);
  expect([before.signed, formatRejection(before)]).toEqual([
    Date.parse(dayOf(1)),
    "the check hook rejected v2 on n1",
  ]);
  const after = clusterOf(rejecting, { ...serves(1), ...downloads(3) }).spreadOf(PATH);
  expect([after.signed, formatRejection(after)]).toEqual([Date.parse(dayOf(3)), ""]);
});

const withProblems = (...subjects: readonly string[]) => ({
  problems: subjects.map((about) => ({ about, what: "so" })),
});
const rowsOf = ({ servers }: ReturnType<typeof clusterOf>) =>
  groupProblems(servers).map((each) => `${each.servers.map(({ name }) => name).join()} ${each.about}`);

test("the dashboard's problem list puts causes before their consequences, and shows a server that reaches no peer as one row", () => {
  const cluster = clusterOf(
    withProblems("peer 10.0.0.2:1", "download /site/x", "space in /srv"),
    withProblems("peer 10.0.0.1:1", "peer 10.0.0.3:1", "network"),
    withProblems("peer 10.0.0.2:1", "peer 10.0.0.4:1"),
    "silent",
  );
  expect(rowsOf(cluster)).toEqual([
    "n2 network",
    "n4 unreachable",
    "n1 space in /srv",
    "n1 download /site/x",
  ]);
  const many = clusterOf(withProblems("clock"), "silent", "silent", "silent", "silent");
  expect(rowsOf(many)).toEqual(["n2,n3,n4,n5 unreachable", "n1 clock"]);
});

test("the dashboard reports a server with a different cluster key as a key problem, not as unreachable", () => {
  const others = clusterOf(
    withProblems("key of 10.0.0.3:1"),
    withProblems("key of 10.0.0.3:1", "clock"),
    "silent",
  );
  expect(rowsOf(others)).toEqual(["n3 key of 10.0.0.3:1", "n2 clock"]);
  expect(groupProblems(others.servers)[0]).toMatchObject({ tone: "bad", what: "so" });
  const keys = withProblems(...[2, 3, 4, 5].map((number) => `key of 10.0.0.${number}:1`));
  expect(rowsOf(clusterOf(keys, "silent", "silent", "silent", "silent"))).toEqual([
    "n2,n3,n4,n5 key of 10.0.0.2:1",
  ]);
});

test.each([
  ["space in", "the image needs 9 MiB (no_space): free some space"],
  ["space in", describeDiskError({ code: "no_space", detail: "ENOSPC" })],
  ["disk of", describeDiskError({ code: "read_only", detail: "" })],
  ["frozen disk", "no data has arrived for several minutes: the disk of /a is not responding: thaw it"],
])(
  "the dashboard merges the `%s` problems of one disk into one row, together with the downloads that they block: %s",
  (kind, what) => {
    const { problems: own } = withProblems(`${kind} /a`, `${kind} /b`, `${kind} /c`, "download /c/other");
    const waiting = ["/a/x", "/b/y"].map((path) => ({ about: `download ${path}`, what }));
    expect(groupProblems(clusterOf({ problems: [...own, ...waiting] }).servers)).toMatchObject([
      { about: `${kind} /a, /b, /c`, what: "so; this blocks /a/x, /b/y" },
      { about: "download /c/other" },
    ]);
  },
);

test.each([
  ["space in", { code: "version_too_large", fields: { error: "no_space" } }],
  ["disk of", { code: "download_failed", fields: { error: "read_only" } }],
  ["frozen disk", { code: "stalled_by_disk", fields: {} }],
])("the dashboard finds the downloads that `%s` blocks by their code and fields", (kind, cause) => {
  const problems = [
    { about: `${kind} /a`, what: "so" },
    { about: "download /a/x", what: "blah", ...cause },
    {
      about: "download /a/y",
      what: "(no_space) (read_only) the disk of /a is not responding",
      code: "no_source",
    },
  ];
  expect(groupProblems(clusterOf({ problems }).servers)).toMatchObject([
    { what: "so; this blocks /a/x" },
    { about: "download /a/y" },
  ]);
});

test("the dashboard's connection-lost message distinguishes a rejected access token from a server that does not respond", () => {
  expect(formatConnectionLost("n1", "noon", 401)).toMatch(
    /^Your token is no longer valid: n1 .* enter a valid token\.$/,
  );
  expect(formatConnectionLost("n1", "noon", 502)).toBe("n1 has not responded since noon (HTTP status 502).");
});

test("the dashboard shows the earliest start time for a problem that several servers report", () => {
  const since = (day: number) => ({ problems: [{ about: "clock", what: "so", since: dayOf(day) }] });
  expect(groupProblems(clusterOf(since(3), since(2), withProblems("clock")).servers)).toMatchObject([
    { since: Date.parse(dayOf(2)) },
  ]);
});

test("the dashboard does not advise starting an unresponsive server whose gossip packets still arrive", () => {
  const cluster = clusterOf({}, "silent");
  const adviceAt = (now: number, lastSeen: number) => {
    cluster.take(parseServersResponse({ now, self: overview({}), heard: { "10.0.0.2:1": lastSeen } }));
    return groupProblems(cluster.servers)[0]?.what;
  };
  expect(adviceAt(1_000, 50)).toContain("start it");
  expect(adviceAt(2_000, 1_900)).not.toContain("start it");
  expect(adviceAt(99_000, 1_900)).toContain("start it");
});

test("the dashboard summary says 'all healthy' only while its data is up to date", () => {
  const { servers } = clusterOf({});
  expect([formatClusterSummary([], false), formatClusterSummary([], true)]).toEqual([
    "waiting for the server",
    "waiting for the server",
  ]);
  expect([formatClusterSummary(servers, false), formatClusterSummary(servers, true)]).toEqual([
    "1 server \u00b7 all healthy",
    "1 server \u00b7 out of date",
  ]);
});

test.each([
  ["https://10.0.0.1:24783/", "https://10.0.0.1:24783/servers/", "https://10.0.0.2:24783/"],
  ["https://a:token@n1:24783/#paths", "https://n1:24783/servers/", "https://10.0.0.2:24783/"],
  ["http://proxy:24783/ciruela/", "http://proxy:24783/ciruela/servers/", null],
  ["https://proxy/ciruela", "https://proxy/ciruela/servers/", null],
  ["https://proxy/", "https://proxy/servers/", null],
  ["http://localhost:24783/", "http://localhost:24783/servers/", null],
])("the dashboard at %s requests %s, and links to a peer as %s", (dashboardUrl, requestUrl, link) => {
  expect([
    statusUrlOf(new URL(dashboardUrl), "/servers/"),
    dashboardUrlOf(new URL(dashboardUrl), "10.0.0.2:24783"),
  ]).toEqual([requestUrl, link]);
});

test("converts timestamps in problem messages to local time, but not those inside paths", () => {
  const text = withLocalTimes(`/backup/${dayOf(1)} (last seen ${dayOf(2)})`);
  expect(text).toBe(`/backup/${dayOf(1)} (last seen ${formatFullTime(Date.parse(dayOf(2)))})`);
});

test("the dashboard's summary of recent changes counts them per path, most recently changed path first", () => {
  const rows = [
    [9, "/a", "given_up"],
    [8, "/b", "removed"],
    [7, "/a", "stored"],
    [6, "/a", "stored"],
    [4, "/c", "stored"],
  ];
  const changes = parseChanges({ changes: rows.map(([at, path, what]) => ({ at, path, what })) }, "");
  expect(summariseRecent(classifyChanges(changes), 5)).toMatchObject({
    words: "2 paths: 2 new versions, 1 removal, 1 aborted download",
    paths: [
      { last: { at: 9, path: "/a" }, words: "2 new versions, 1 aborted download" },
      { last: { at: 8, path: "/b" }, words: "1 removal" },
    ],
  });
  expect(summariseRecent(classifyChanges(changes), 10)).toEqual({ words: "no changes", paths: [] });
});

test("the dashboard lists the server that hosts it only once, even before that server has polled its own address", () => {
  const { servers } = clusterOf({ addresses: ["10.0.0.2:1"] }, "unasked", "unasked");
  expect(servers.map(({ name, address }) => `${name} ${address}`)).toEqual([
    "n1 10.0.0.2:1",
    "n3 10.0.0.3:1",
  ]);
});
