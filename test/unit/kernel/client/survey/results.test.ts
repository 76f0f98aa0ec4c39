/**
 * Tests that a survey counts each machine exactly once, includes listed servers that no peer has ever seen, and
 * diagnoses unreachable servers.
 */
import { expect, test } from "vitest";
import type { Address, MonoMs, UnixMs, VPath } from "../../../../../kernel/core/model/ids.ts";
import {
  createSurvey,
  step,
  type SurveyedServer,
  surveyResults,
} from "../../../../../kernel/client/survey/survey.ts";
import { utf8Encode } from "../../../../../kernel/core/base/text.ts";
import type { Event } from "../../../../../kernel/boundary/event.ts";

const NOW = { mono: 0 as MonoMs, wall: 1_700_000_000_000 as UnixMs };
const PATH = "/site/current" as VPath;
const IMAGE = "ab".repeat(32);
const idOf = (number: number): string => String(number).padStart(32, "0");
const silentAt = (addr: string, name = addr, since: string | null = null) => ({ addr, name, since });

type StatusPages = Readonly<Record<string, object>>;

/**
 * Returns the status pages of a server that has the image. If `silent` is null, the server does not report its silent
 * peers.
 */
function server(
  number: number,
  silent: readonly object[] | null = [],
  overrides: StatusPages = {},
): StatusPages {
  const peers = silent === null ? {} : { silent };
  return {
    "/status/": { machine_id: idOf(number), hostname: `n${number}`, peers, problems: [] },
    "/peers/": {},
    "/configs/": { site: {} },
    "/cluster/configs/": {},
    "/downloading/": {},
    "/base-dirs/": { "/site": {} },
    "/list-dir/site": { current: { image: IMAGE, signatures: [{ timestamp: "2026-12-20T12:00:00.000Z" }] } },
    ...overrides,
  };
}

/**
 * Runs a survey, by default from the first of `servers`. Other addresses do not respond. An array of pages is
 * served one element per request.
 */
function runSurvey(
  servers: Readonly<Record<string, StatusPages>>,
  path: VPath | null = PATH,
  entryPoints = Object.keys(servers).slice(0, 1),
): readonly SurveyedServer[] {
  const state = createSurvey({ path, entryPoints, deadlineMs: 1_000 }, NOW);
  const events: Event[] = [{ kind: "wake" }];
  for (let event = events.shift(); event !== undefined; event = events.shift())
    for (const effect of step(state, event, NOW)) {
      if (effect.kind === "resolve")
        events.push({ kind: "resolved", op: effect.op, addresses: [effect.name as Address] });
      if (effect.kind !== "http_get") continue;
      const found = servers[effect.address]?.[effect.path];
      const page: unknown = Array.isArray(found) ? found.shift() : found;
      const body = page === undefined ? null : utf8Encode(JSON.stringify(page));
      events.push({ kind: "http_got", op: effect.op, body });
    }
  return surveyResults(state);
}

const summarise = (servers: readonly SurveyedServer[]) =>
  servers.map(({ address, answered, silence }) => [address, answered, silence?.since]);
const [ONE, TWO, THREE, FOUR] = ["10.0.0.1:5", "10.0.0.2:5", "10.0.0.3:5", "[fd00::3]:5"] as const;
const peerEntry = (number: number, addr: string, last_heard?: string) => ({
  [idOf(number)]: { id: idOf(number), addr, hostname: `n${number}`, name: addr, last_heard },
});

test("reports a listed server that no peer has ever seen as unresponsive", () => {
  const one = server(1, [silentAt(THREE, "node3")], { "/peers/": peerEntry(2, TWO) });
  const found = runSurvey({ [ONE]: one, [TWO]: server(2, [silentAt(THREE, "node3")]) });
  expect(summarise(found)).toEqual([
    [ONE, true, undefined],
    [TWO, true, undefined],
    [THREE, false, null],
  ]);
  expect(found[2]).toMatchObject({ silence: { name: "node3" }, machine: null });
});

test("takes a silent server's last-seen time from the peer that saw it most recently", () => {
  const [early, late] = ["2026-12-20T10:00:00.000Z", "2026-12-20T11:00:00.000Z"];
  const pages = { "/peers/": { ...peerEntry(2, TWO), ...peerEntry(3, THREE, late) } };
  const two = server(2, [silentAt(THREE, "node3", early)]);
  expect(summarise(runSurvey({ [ONE]: server(1, [silentAt(THREE)], pages), [TWO]: two }))).toContainEqual([
    THREE,
    false,
    late,
  ]);
});

test("does not count an extra address of a known machine as another server", () => {
  const one = server(1, [silentAt("10.1.0.1:5"), silentAt("10.1.0.2:5")], { "/peers/": peerEntry(2, TWO) });
  const two = server(2);
  expect(summarise(runSurvey({ [ONE]: one, [TWO]: two, "10.1.0.1:5": one, "10.1.0.2:5": two }))).toEqual([
    [ONE, true, undefined],
    [TWO, true, undefined],
  ]);
});

test("counts an entry point that is down once, although only a proxy can resolve its name", () => {
  const rows = (silent: readonly object[] | null) =>
    runSurvey({ [ONE]: server(1, silent) }, PATH, ["node3:5", ONE]).map(({ address }) => address);
  expect(rows([silentAt(THREE)])).toEqual([ONE, THREE]);
  expect(rows(null)).toEqual([ONE, "node3:5"]); // Nothing else shows that this server is down.
});

test("counts a machine that is down once, even if peers know it by different addresses", () => {
  const one = server(1, [], { "/peers/": { ...peerEntry(2, TWO), ...peerEntry(3, THREE) } });
  const two = server(2, [], { "/peers/": peerEntry(3, "10.1.0.3:5") });
  expect(summarise(runSurvey({ [ONE]: one, [TWO]: two }))).toHaveLength(3);
});

test("a survey counts a host name with one IPv4 and one IPv6 address as one machine, but two IPv4 addresses as two machines", () => {
  const both = server(1, [silentAt(THREE, "node3"), silentAt(FOUR, "node3")]);
  expect(runSurvey({ [ONE]: both })).toHaveLength(2);
  const service = [TWO, THREE, FOUR].map((addr) => silentAt(addr, "tasks.site"));
  expect(runSurvey({ [ONE]: server(1, service) })).toHaveLength(3);
});

const cloneAt = (addr: string) => ({ addr, name: addr, machine_id: idOf(2) });
/**
 * Returns the status page of a server with this machine ID and incarnation. Null stands for 0.6.12, which has no
 * incarnation.
 */
const statusWithIncarnation = (number: number, text: string | null): StatusPages => ({
  "/status/": { machine_id: idOf(number), ...(text === null ? {} : { run: text }), peers: { silent: [] } },
});

test.each<readonly [string, string | null, string | null, number]>([
  ["the same incarnation as one server", "a", "a", 1],
  ["different incarnations as two servers", "a", "b", 2],
  ["only one incarnation as a current server and a 0.6.12 server", "a", null, 2],
  ["no incarnation as one 0.6.12 server", null, null, 1],
])(
  "a survey distinguishes clones from a single server when two addresses have the same machine ID and %s",
  (_, first, second, count) => {
    const peers = { "/peers/": { ...peerEntry(2, TWO), ...peerEntry(3, THREE) } };
    const found = runSurvey({
      [ONE]: server(1, [], peers),
      [TWO]: server(2, [], statusWithIncarnation(2, first)),
      [THREE]: server(2, [], statusWithIncarnation(2, second)),
    });
    expect(found.slice(1).map(({ machine, isCopy }) => [machine, isCopy])).toEqual(
      Array.from({ length: count }, () => [idOf(2), count > 1]),
    );
  },
);

test("a survey counts an unresponsive address as a separate server if it belongs to a clone, but not if a machine has moved away from it", () => {
  const found = (copies: readonly string[]) => {
    const status = { machine_id: idOf(1), peers: { silent: [silentAt(TWO)], copies: copies.map(cloneAt) } };
    const one = server(1, [], { "/status/": status, "/peers/": { ...peerEntry(2, THREE) } });
    return runSurvey({ [ONE]: one, [TWO]: server(2, [], statusWithIncarnation(2, "a")) }).map(
      ({ address }) => address,
    );
  };
  expect(found([TWO, THREE])).toEqual([ONE, TWO, THREE]);
  expect(found([])).toEqual([ONE, TWO]);
});

test("a survey ignores an unresponsive address when another address of the same host name belongs to a known server", () => {
  const named = { [idOf(2)]: { id: idOf(2), addr: TWO, name: "node2" } };
  const silent = [silentAt("[fd00::2]:5", "node2"), silentAt(THREE, "node3"), silentAt(FOUR, "node3")];
  const found = runSurvey({ [ONE]: server(1, silent, { "/peers/": named }), [TWO]: server(2) });
  expect(found.map(({ address }) => address)).toEqual([ONE, TWO, THREE]);
});

test("a survey diagnoses why a server is silent from that server's own responses and from when its peers last saw it", () => {
  const longAgo = "2023-11-10T00:00:00.000Z";
  const at = (second: number) => `2023-11-14T22:13:0${second}.000Z`;
  const down = [silentAt("10.0.0.5:5", "node5", longAgo), silentAt(TWO)];
  const peers = [0, 2].map((second) => ({
    ...peerEntry(3, THREE, at(second)),
    ...peerEntry(4, "10.0.0.4:5"),
    ...peerEntry(6, "10.0.0.6:5", at(0)), // This server has just crashed.
  }));
  const found = runSurvey({
    [ONE]: server(1, down, { "/peers/": peers }),
    [TWO]: server(2),
    "10.0.0.4:5": { "/status/": {} },
  });
  expect(found.map(({ address, silence }) => [address, silence?.contact, silence?.isGone])).toEqual([
    [ONE, undefined, undefined],
    [TWO, "tcp_only", false],
    ["10.0.0.5:5", "unreachable", true],
    [THREE, "udp_only", false],
    ["10.0.0.4:5", "slow", false],
    ["10.0.0.6:5", "unreachable", false],
  ]);
  expect(found.slice(0, 3).map(({ isHeard }) => isHeard)).toEqual([true, false, false]);
});

test.each([
  ["the first two seconds", null, undefined],
  ["five seconds", { start_time: 0, timestamp: 5_000 }, undefined],
  ["a minute", { start_time: 0, timestamp: 60_000 }, "tcp_only"],
])(
  "a survey suspects a UDP port only once both servers have had time to gossip: %s",
  (_, process, contact) => {
    const contacts = (one: object, two: object) =>
      runSurvey({
        [ONE]: server(1, [], {
          "/status/": { machine_id: idOf(1), peers: { silent: [silentAt(TWO)] }, ...one },
        }),
        [TWO]: server(2, [], { "/status/": { machine_id: idOf(2), ...two } }),
      }).map(({ silence }) => silence?.contact);
    expect(contacts({ process }, {})).toEqual([undefined, contact]);
    expect(contacts({}, { process })).toEqual([undefined, contact]);
  },
);

test("a survey blames the server that reports silent peers, not those peers, if it receives no gossip or has no cluster key", () => {
  const now = "2023-11-14T22:13:20.000Z";
  const silenceOfOne = (peers: object, problems: readonly object[], peerPage = peerEntry(1, ONE, now)) => {
    const status = { hostname: "n3", peers: { ...peers, silent: [silentAt(ONE), silentAt(TWO)] }, problems };
    const three = server(3, [], { "/status/": { machine_id: idOf(3), ...status } });
    const found = runSurvey({
      [THREE]: three,
      [ONE]: server(1),
      [TWO]: server(2, [], { "/peers/": peerPage }),
    });
    return found.find(({ address }) => address === ONE)?.silence;
  };
  const OWN_PORT_BLOCKED = /^n3 receives no UDP traffic from any other server: open port 5 on n3 for UDP/;
  expect(silenceOfOne({ known: 0 }, [])?.cause).toMatch(OWN_PORT_BLOCKED);
  expect(silenceOfOne({ known: 2 }, [{ about: "network", what: "" }])?.cause).toMatch(OWN_PORT_BLOCKED);
  expect(silenceOfOne({ known: 0 }, [{ about: `key of ${ONE}`, what: "no key" }])?.cause).toBe(
    "n3 reports: no key",
  );
  expect(silenceOfOne({ known: 1 }, [])).not.toHaveProperty("cause");
  // No peer receives gossip from the first server either, so its port may be the blocked one.
  expect(silenceOfOne({ known: 0 }, [], {})).not.toHaveProperty("cause");
});

test("distinguishes a server that is not configured for the path from one that is missing the image", () => {
  const configs = { [idOf(3)]: { hash: "", configs: ["/other"] }, [idOf(4)]: { hash: null, configs: [] } };
  const peers = { ...peerEntry(2, TWO), ...peerEntry(3, THREE), ...peerEntry(4, FOUR) };
  const one = server(1, [], { "/peers/": peers, "/cluster/configs/": configs });
  const two = server(2, [], { "/configs/": { other: {} }, "/base-dirs/": {} });
  const found = runSurvey({ [ONE]: one, [TWO]: two }).map(({ address, isConfigured }) => [
    address,
    isConfigured,
  ]);
  expect(found).toEqual([
    [ONE, true],
    [TWO, false],
    [FOUR, null],
  ]);
  expect(runSurvey({ [ONE]: one, [TWO]: two }, null)).toHaveLength(4);
});

test("a survey includes a server that is down if any peer reports that the server is configured for the directory", () => {
  const listing = (...configs: readonly string[]) => ({ "/cluster/configs/": { [idOf(3)]: { configs } } });
  const peers = { "/peers/": { ...peerEntry(2, TWO), ...peerEntry(3, THREE) } };
  const one = server(1, [], { ...peers, ...listing("/other", "/site") });
  const found = runSurvey({ [ONE]: one, [TWO]: server(2, [], listing("/other")) });
  expect(found.map(({ address }) => address)).toEqual([ONE, TWO, THREE]);
});

test("a survey records that a server is too old to report which of its peers are silent", () => {
  expect(runSurvey({ [ONE]: server(1, null, { "/configs/": {}, "/cluster/configs/": {} }) })).toMatchObject([
    { reportsSilentPeers: false },
  ]);
  expect(runSurvey({ [ONE]: server(1) })).toMatchObject([{ reportsSilentPeers: true }]);
});

test("reports only the server problems that could explain a missing image", () => {
  const problems = [
    ["clock", "it was set"],
    ["keep list of site", "gone"],
    ["modes", "they differ"],
    ["page tokens", "a wrong line"],
    ["certificate", "it has expired"],
    ["hooks of /other/current", "the check has refused a version"],
    ["hooks of /site/current2", "the command after has failed"],
    ["download /site/other", "busy"],
    ["mount in /site/other", "a volume"],
    ["mount in /site/current", "a volume"],
    ["upload-keys of other", "no key"],
    ["upload-keys of site", "no key"],
    ["download /site/current", "no_space"],
    ["space in /srv/site", "full"],
    ["hooks of /site/current", "the check has refused a version"],
  ].map(([about, what]) => ({ about, what }));
  const status = { "/status/": { machine_id: idOf(1), hostname: "n1", peers: { silent: [] }, problems } };
  const found = runSurvey({ [ONE]: server(1, [], status) })[0]?.problems.map(({ about }) => about);
  expect(found).toEqual([
    "download /site/current",
    "hooks of /site/current",
    "upload-keys of site",
    "clock",
    "mount in /site/current",
    "space in /srv/site",
  ]);
});

const serverWithProblems = (
  number: number,
  silent: readonly string[],
  ...subjects: readonly string[]
): StatusPages => {
  const problems = subjects.map((about) => ({ about, what: "so" }));
  const peers = { silent: silent.map((addr) => silentAt(addr)) };
  return server(number, [], {
    "/status/": { machine_id: idOf(number), hostname: `n${number}`, peers, problems },
  });
};

test("a survey does not blame a healthy server when a peer that receives no UDP reports it as silent", () => {
  const [isolated, healthy] = runSurvey({
    [ONE]: serverWithProblems(1, [TWO, THREE], "network"),
    [TWO]: server(2),
  });
  expect(isolated?.problems).toMatchObject([{ about: "network" }]);
  expect(healthy).toMatchObject({
    isHeard: true,
    silence: { cause: expect.stringMatching(/^n1 receives no UDP traffic from any other/) },
  });
});

test.each<readonly [string, readonly string[], StatusPages, string]>([
  ["only one peer reports the mismatch", [`key of ${THREE}`], server(3), "n2 reports: so"],
  [
    "only the silent server reports the mismatch",
    [],
    serverWithProblems(3, [], `key of ${ONE}`),
    "n3 reports: so",
  ],
  ["the silent server does not respond to the client", [`key of ${THREE}`], {}, "n2 reports: so"],
])("blames a mismatched cluster key rather than a blocked port when %s", (_, subjects, three, cause) => {
  const one = { ...serverWithProblems(1, [THREE]), "/peers/": peerEntry(2, TWO) };
  const found = runSurvey({ [ONE]: one, [TWO]: serverWithProblems(2, [THREE], ...subjects), [THREE]: three });
  expect(found.find(({ address }) => address === THREE)?.silence?.cause).toBe(cause);
});

test("a survey still reports a server as unreachable when its `last_heard` time advances only through rounding", () => {
  const pages = ["000", "001"].map((ms) => peerEntry(2, TWO, `2023-11-14T22:13:19.${ms}Z`));
  expect(runSurvey({ [ONE]: server(1, [], { "/peers/": pages }) })[1]?.silence?.contact).toBe("unreachable");
});

test("marks only the served version as verifying, also during a download", () => {
  const signatures = [
    { timestamp: "2026-12-20T12:00:00.000Z", signature: `ssh-ed25519 ${"A".repeat(86)}==` },
  ];
  const [committed, next] = [{ image: IMAGE, signatures, verifying: true }, "cd".repeat(32)];
  const flagsOf = (pages) =>
    runSurvey({ "10.0.0.1:1": server(1, [], pages) })[0].holdings.map(({ isVerifying }) => isVerifying);
  expect(flagsOf({})).toEqual([undefined]);
  expect(flagsOf({ "/list-dir/site": { current: committed } })).toEqual([true]);
  expect(
    flagsOf({
      "/list-dir/site": { current: { image: next, signatures, committed } },
      "/downloading/": { [PATH]: { image_id: next, committed } },
    }),
  ).toEqual([true, undefined]);
});
