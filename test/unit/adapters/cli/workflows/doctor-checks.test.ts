/** Tests the findings and remedies of `ciruela doctor` for given responses of three servers. */
import { SAMPLE_PROBLEMS } from "../../../../support/sample-problems.ts";
import { legacyProblem } from "../../../../support/problems.ts";
import { expect, test } from "vitest";
import type { ClusterFacts, ExaminedServer } from "../../../../../adapters/client/diagnosis/cluster-facts.ts";
import { predictDeployment } from "../../../../../adapters/client/diagnosis/predict-deployment.ts";
import { runChecks } from "../../../../../adapters/cli/workflows/doctor/run-checks.ts";
import {
  findBlockedTcpLinks,
  findUnauthorisedPaths,
} from "../../../../../adapters/client/diagnosis/server-probes.ts";
import { checkData } from "../../../../../adapters/cli/workflows/doctor/server-checks.ts";
import { checkSource } from "../../../../../adapters/cli/workflows/doctor/source-check.ts";
import type { TargetSettings } from "../../../../../adapters/client/diagnosis/target-check.ts";
import { checkVoters } from "../../../../../adapters/cli/workflows/doctor/voter-check.ts";
import { parseDiagnostics } from "../../../../../kernel/boundary/status/diagnostics-page.ts";
import { parseRelayRequest, printRelayResponse } from "../../../../../kernel/boundary/status/relay.ts";
import { parseServerStatus } from "../../../../../kernel/boundary/status/server-status.ts";
import type { VPath } from "../../../../../kernel/core/model/ids.ts";
import type { PublicKey } from "../../../../../kernel/signatures/public-key.ts";
import { ConnectionDiagnostics } from "../../../../../adapters/client/connection/diagnostics.ts";
import { findSelfApprovals } from "../../../../../adapters/client/diagnosis/access-check.ts";

const [OWN, OTHER] = ["a".repeat(64), "b".repeat(64)] as const;
const addressOf = (n: number): string => `10.0.0.${n}:24783`;

/** The differences from a healthy server: fields of its base directories, its problems by subject, and its progress. */
type Fault = {
  readonly directory?: object;
  readonly problems?: Readonly<Record<string, string>>;
  readonly state?: "downloading";
  /** The servers whose datagrams this one has never accepted. */
  readonly silent?: readonly number[];
};

function createServers(faults: readonly Fault[] = []): readonly ExaminedServer[] {
  return [1, 2, 3].map((n) => {
    const { directory = {}, problems = {}, state = "complete", silent = [] } = faults[n - 1] ?? {};
    const [name, address] = [`web${n}`, addressOf(n)];
    const describe = (key: string) => ({ deploy_keys: [OWN], directory: `/srv/${key}`, ...directory });
    const diagnostics = parseDiagnostics({
      hostname: name,
      machine_id: `${n}`,
      mode: "closed",
      now: 0,
      peers: [1, 2, 3].flatMap((peer) =>
        peer === n
          ? []
          : [{ addr: addressOf(peer), name: `web${peer}`, silent_ms: silent.includes(peer) ? null : 0 }],
      ),
      directories: { flags: describe("flags"), site: describe("site") },
    });
    const status = {
      ...parseServerStatus({}),
      problems: Object.entries(problems).map(([about, what]) => legacyProblem(about, what)),
    };
    const holdings = [{ path: "/site/current", image: "1", since: "", state }];
    const survey = { address, addresses: [address], machine: null, answered: true, denial: null, holdings };
    const settings = new Map([["site", {}]]);
    const unknown = { release: null, fingerprint: null, aheadMs: null };
    return {
      name,
      survey,
      isUp: true,
      mode: "closed",
      status,
      diagnostics,
      peers: diagnostics?.peers,
      settings,
      ...unknown,
    } as unknown as ExaminedServer;
  });
}

function resultsOf(
  up: readonly ExaminedServer[],
  more: Partial<ClusterFacts> = {},
  trustErrors: readonly { reason: string; message: string }[] = [],
  target?: TargetSettings,
) {
  const facts = {
    path: null,
    entryPoints: [],
    unresolved: [],
    isProxied: false,
    diagnostics: new ConnectionDiagnostics(),
    servers: up,
    up,
    blockedLinks: [],
    unauthorisedPaths: [],
    missedRemovals: [],
    ...more,
  };
  const client = {
    keys: [{ publicKey: OWN as PublicKey }],
    release: "1",
    source: checkSource(undefined),
    target,
    trustErrors,
  };
  return runChecks(facts, client);
}

function findingsOf(...args: Parameters<typeof resultsOf>): readonly string[] {
  return Object.entries(resultsOf(...args)).flatMap(([check, { findings }]) =>
    findings.map(({ status, message, remedy }) => `${status} ${check} ${message} => ${remedy}`),
  );
}

test.each([
  { name: "no link", isBlocked: () => false, expected: [] },
  {
    name: "every link",
    isBlocked: () => true,
    expected: [/^failed tcp TCP traffic is blocked between web1, web2 and web3 => open TCP/],
  },
  {
    name: "the links to one server",
    isBlocked: (to: unknown) => to === addressOf(2),
    expected: [/^failed tcp web2 receives no TCP traffic from web1 and web3 => open TCP port 24783 on web2/],
  },
])("probes TCP between the servers when a firewall blocks $name", async ({ isBlocked, expected }) => {
  const up = createServers();
  const blockedLinks = await findBlockedTcpLinks(up, (_, url) => {
    const outcome = isBlocked(parseRelayRequest(url)?.address) ? {} : { status: 403 };
    return Promise.resolve(printRelayResponse([{ page: null, ...outcome }]));
  });
  expect(findingsOf(up, { blockedLinks })).toEqual(expected.map((each) => expect.stringMatching(each)));
});

test("names an unlisted sender even to a single server, but not one that has since been listed", () => {
  const unlistedSenders = [addressOf(2), addressOf(4)];
  const up = createServers().map((each) => ({ ...each, survey: { ...each.survey, unlistedSenders } }));
  expect(resultsOf(up.slice(0, 1)).config.findings).toMatchObject([
    {
      status: "warning",
      message: expect.stringContaining(addressOf(4)),
      remedy: expect.stringContaining("`ciruela setup HOST`"),
    },
  ]);
});

const WIPED = {
  directory: { write_error: "missing" },
  problems: { "disk of /srv/site": "", "start: directory /srv/flags": "", "download /site/current": "" },
};
const UNSIGNED =
  "/site/a: another server has a version signed on 2026-01-01 09:03 UTC, but not by any key: if you removed the key, and it was not stolen, add it; if it was stolen, deploy a trusted copy";

test.each<readonly [string, readonly Fault[], RegExp]>([
  [
    "missing base directories",
    [{}, WIPED, WIPED],
    /^failed disk web2 and web3 cannot find \/srv\/flags and \/srv\/site => .*`install -d -o ciruela -g ciruela \/srv\/flags \/srv\/site`/,
  ],
  [
    "an unwritable base directory",
    [{ directory: { write_error: "not_permitted", directory: "/srv/a b" } }],
    /^failed disk web1 may not write to \/srv\/a b => .*`chown ciruela: '\/srv\/a b' /,
  ],
  [
    "a read-only disk",
    [{ directory: { write_error: "read_only" } }],
    /^failed disk web1 .* is read-only => check `dmesg` .*remount it read-write; if .*ReadWritePaths=/,
  ],
  [
    "an unwritable database",
    [
      {
        problems: {
          "disk of the database": "cannot write new files there: denied (not_permitted: EACCES); give access",
        },
      },
    ],
    /^failed disk web1 reports .*EACCES\) => give access$/,
  ],
  [
    "a full disk",
    [
      {
        directory: { is_full: true },
        problems: { "download /site/a": "too large (no_space): free up space" },
      },
    ],
    /^failed space web1 has too little/,
  ],
  [
    "a hook that cannot be started",
    [{ directory: { hook_errors: ["the after hook fails"] } }],
    /^failed hooks web1 reports that the after hook fails => .*chmod/,
  ],
  [
    "a key that one server still accepts",
    [{}, {}, { directory: { deploy_keys: [OWN, OTHER] } }],
    /^failed config SHA256:\S+ may deploy to \/flags and \/site on web3, but not on web1 and web2 => to revoke a key, remove it .* on web3;/,
  ],
  [
    "a version with an unknown signer",
    [{ problems: { "upload-keys of site": UNSIGNED } }],
    /any key => if the key was revoked, deploy a trusted copy of \/site\/a again .* not stolen, add it$/,
  ],
  [
    "a missing key file",
    [{ problems: { "upload-keys of site": "missing key file keys/ci.key: add the public key there" } }],
    /keys\/ci.key => add the public key there$/,
  ],
])("reports %s once, with a specific remedy", (_, faults, finding) => {
  expect(findingsOf(createServers(faults))).toEqual([expect.stringMatching(finding)]);
});

test.each<readonly [string, Fault]>([
  ["its disk is read-only", { directory: { write_error: "read_only" } }],
  ["it reports a problem with the download", { problems: { "download /site/current": "no source" } }],
])("warns that a downloading server is behind if %s", (_, fault) => {
  expect(findingsOf(createServers([{}, {}, { ...fault, state: "downloading" }]))).toContainEqual(
    expect.stringMatching(/^warning data web3 does not have the newest version of \/site\/current /),
  );
});

test("names the paths that a server has yet to verify", () => {
  const up = createServers();
  up[1].survey.holdings[0].isVerifying = true;
  up[1].survey.problems = [];
  expect(findingsOf(up)).toEqual([
    expect.stringMatching(/^warning data web2 may be serving other files at \/site\/current, /),
  ]);
});

test.each([
  ["/flags", true],
  ["/site", undefined],
])("skips the comparison of %s only if it contains an unreadable path", (path, isSkipped) => {
  const up = createServers();
  up[0].status.problems = [{ about: "start: /flags/a", what: "", code: "recovery_failed", fields: {} }];
  expect(resultsOf(up, { path }).data.isSkipped).toBe(isSkipped);
});

test("assigns an unmounted volume to the disk check", () => {
  const up = createServers([{ problems: { "images of site": "the volume was unmounted" } }]);
  expect(findingsOf(up)).toEqual([expect.stringMatching(/^failed disk web1 .* was unmounted/)]);
});

test.each([
  [{ unavailable: ["/site"] }, "all", [], ["missing"]],
  [{ unavailable: ["/site/ab"] }, "all", [], ["missing"]],
  [{ unavailable: ["/site/a"] }, "all", [], []],
  [{ write_error: "read_only" }, 2, ["web1"], ["read_only"]],
  [{ write_error: "read_only" }, 2, ["web2"], []],
] as const)(
  "predicts the effect of %j with --confirm %s and the canaries %j",
  (directory, confirm, canaryMachines, codes) => {
    const up = createServers([{ directory }]).map((each) => ({
      ...each,
      survey: { ...each.survey, machine: each.name },
    }));
    const cluster = {
      path: "/site/ab/c",
      servers: up,
      up,
      entryPoints: [],
      unresolved: [],
    } as unknown as ClusterFacts;
    const { target } = predictDeployment(cluster, { keys: null, replaces: true, confirm, canaryMachines });
    expect(target.findings.map(({ code }) => code)).toEqual(codes);
  },
);

test("names a server whose download is in progress, without a warning", () => {
  const resultFor = (faults: readonly Fault[]) =>
    checkData({
      up: createServers(faults),
      unauthorisedPaths: [],
      missedRemovals: [],
    } as unknown as ClusterFacts);
  expect(resultFor([])).toEqual({ findings: [], summary: "the servers agree on 1 path" });
  expect(resultFor([{}, {}, { state: "downloading", problems: { "download /site/other": "" } }])).toEqual({
    findings: [],
    summary: "the servers agree on 1 path, but web3 is still downloading",
  });
});

test("warns about a current version whose key was revoked, unless the server is too old to report that", async () => {
  const up = createServers();
  expect(await findUnauthorisedPaths(up, () => Promise.resolve({}))).toEqual([]);
  const unauthorisedPaths = await findUnauthorisedPaths(up, () => Promise.resolve({ is_authorised: false }));
  expect(findingsOf(up, { unauthorisedPaths })).toEqual([
    expect.stringMatching(
      /^warning data a new server would never fetch \/site\/current, .*revoked key and may be forged/,
    ),
  ]);
});

test("fails if the pinned fingerprint is outdated, although this client trusts the servers", () => {
  const notice = { reason: "outdated_fingerprint", message: "it was replaced: change it to SHA256:new" };
  expect(findingsOf(createServers(), {}, [notice])).toEqual([
    "failed tls it was replaced => change it to SHA256:new",
  ]);
});

test("fails if the target's source is missing or is not a directory", () => {
  const messagesFor = (source: string) =>
    checkSource({ name: "a", file: "ciruela.yaml", source }).findings.map(({ message }) => message);
  expect(["docs", "absent", "package.json"].map(messagesFor)).toEqual([
    [],
    ['the source "absent" of the target a does not exist'],
    ['the source "package.json" of the target a is not a directory'],
  ]);
});

const DOWN = { isUp: false, peers: null, connectError: { code: "ECONNREFUSED", message: "" } };
const RETIRED = { ...DOWN, name: "old", survey: { addresses: [addressOf(9)] } };

test("advises once to remove a retired host, whether or not its name still resolves", () => {
  const up = createServers();
  const target = { name: "live", file: "ciruela.yaml", source: "build", confirm: null };
  const survey = { address: addressOf(9), addresses: [addressOf(9)], denial: null, isUnlisted: true };
  const retired = { ...up[0], ...RETIRED, isEntryPoint: true, survey } as unknown as ExaminedServer;
  expect(findingsOf(up, { servers: [...up, retired] }, [], target)).toEqual([
    expect.stringMatching(
      /^failed tcp old: .* in no server's peers.txt => if it was retired, remove it from /,
    ),
  ]);
  expect(findingsOf(up, { unresolved: ["old"] }, [], target)).toEqual([
    expect.stringMatching(/^failed dns old does not resolve .*if it was retired, remove it from /),
  ]);
});

test.each([
  ["a server's name", "web2", ["canary"], []],
  ["an unknown name", "web9", ["canary"], [/^failed target .*the canary "web9", but no reachable server/]],
  ["older servers", "web2", [], [/^failed target .*do not support canary rollouts => upgrade/]],
])("checks a target's canary with %s", (_, name, features, expected) => {
  const up = createServers().map((each) => ({
    ...each,
    survey: { ...each.survey, hostname: each.name, features },
  }));
  const target = { name: "live", file: "ciruela.yaml", confirm: null, canary: [{ kind: "name", name }] };
  expect(findingsOf(up, {}, [], target)).toEqual(expected.map((each) => expect.stringMatching(each)));
});

test.each<
  readonly [string, TargetSettings["confirm"], { survey?: object; [field: string]: unknown }, RegExp[]]
>([
  ["all servers", 3, {}, []],
  [
    "more servers than exist",
    4,
    {},
    [/^failed .*confirm: 4, but \/site\/current is on only 3 servers.*to 3,/],
  ],
  ["a server without the directory", 3, { survey: { isConfigured: false } }, [/^failed .*only 2 servers/]],
  ["a majority while one server is down", "majority", DOWN, []],
  ["all while one server is down", "all", DOWN, [/^failed .*needs 3 servers, but web3 is unavailable/]],
  ["a server that it may not read", "all", { survey: { denial: "may_not_read" } }, []],
  [
    "a retired host",
    3,
    RETIRED,
    [/^failed .*only 2 servers/, /^warning target old is in the hosts .*remove it/],
  ],
  [
    "an append-only destination",
    null,
    { settings: new Map([["site", { "append-only": "true" }]]) },
    [/^failed .*\/site is append-only on web3/],
  ],
])("checks a target that needs %s", (_, confirm, third, expected) => {
  const servers = createServers().map((server, at) => {
    const changes = at === 2 ? third : {};
    return { ...server, ...changes, isEntryPoint: true, survey: { ...server.survey, ...changes.survey } };
  });
  const target = { name: "live", file: "ciruela.yaml", source: "build", confirm };
  const up = servers.filter(({ isUp }) => isUp);
  const findings = findingsOf(up, { servers, path: "/site/current" as VPath }, [], target);
  expect(findings.filter((each) => /^\w+ target /.test(each))).toEqual(
    expected.map((each) => expect.stringMatching(each)),
  );
});

test.each([
  ["three healthy voters", [{}, {}, {}], []],
  ["an older voter", [{}, {}], []],
  [
    "one voter without a seat",
    [{}, {}, { is_voting: false }],
    [/^warning voters one more failure .*missing: web3/],
  ],
  [
    "two voters without a seat",
    [{}, { is_voting: false }, { is_voting: false }],
    [/^failed voters .*blocked.*voters reset/],
  ],
  [
    "two cluster IDs",
    [{}, {}, { cluster_id: "b" }],
    [/^failed voters .* is a on web1 and web2, but b on web3/],
  ],
])("assesses a voter list with %s", (_, differences, expected) => {
  const members = [1, 2, 3].map((n) => ({ name: `web${n}`, addr: addressOf(n) }));
  const voters = { cluster_id: "a", epoch: 1, is_voting: true, members };
  const up = createServers(differences.map((each) => ({ directory: { voters: { ...voters, ...each } } })));
  expect(findingsOf(up, { path: "/site" as VPath })).toEqual(
    expected.map((each) => expect.stringMatching(each)),
  );
});

test("names the line of a server that is down while there are no voters", () => {
  const all = createServers([{ directory: { voters: null } }]);
  const servers = all.map((each) => ({ ...each, isUp: each.name !== "web3" }));
  const facts = { servers, up: all.slice(0, 2), path: null } as unknown as ClusterFacts;
  expect(checkVoters(facts).findings).toMatchObject([
    {
      status: "warning",
      message: expect.stringMatching(/blocked in .flags and .site: .* web3 does not respond$/),
      remedy: expect.stringMatching(/the line .web3. in peers.txt/),
    },
  ]);
});

test.each([
  ["warns", "no voters", { voters: null }, [expect.stringContaining("wbe4 does not resolve")]],
  ["does not warn", "pinned voters", { voters: null, settings: { voters: "web1" } }, []],
])("%s about a line that does not resolve in a directory with %s", (_, __, directory, expected) => {
  const up = createServers([{ directory }]).map((each) => ({ ...each, status: { unresolved: ["wbe4"] } }));
  const { findings } = checkVoters({ servers: up, up, path: null } as unknown as ClusterFacts);
  expect(findings.map(({ message }) => message)).toEqual(expected);
});

/** Returns the findings for one row of `/status/` on the first server. */
function diagnosisOf(problem: object, directory: object = {}): readonly string[] {
  const [first, ...others] = createServers([{ directory }]);
  return findingsOf([{ ...first, status: parseServerStatus({ problems: [problem] }) }, ...others]);
}

test.each([
  ["healthy", {}],
  ["full", { is_full: true }],
])("rewording a problem changes no finding, if the server's disk is %s", (_, directory) => {
  for (const problem of SAMPLE_PROBLEMS) {
    const findings = diagnosisOf(problem, directory);
    // The second text has the phrases by which the problems of older servers are recognised.
    for (const what of ["blah", "no source for it (no_space): blah"])
      expect(diagnosisOf({ ...problem, what }, directory), problem.code).toEqual(findings);
  }
});

test("a problem has the same finding without its code, as an older server reports it", () => {
  for (const { about, what, code, fields } of SAMPLE_PROBLEMS.filter(
    // Every server that detects one of these problems also reports its code.
    (each) =>
      !/^(foreign_files_in_use|service_down|repair_)/.test(each.code) &&
      each.about !== "refused connections" &&
      each.about !== "applied configuration" &&
      !/^(release of|state of|versions of|verification of|conflict at) /.test(each.about),
  ))
    for (const directory of [{}, { is_full: true }])
      expect(diagnosisOf({ about, what }, directory), code).toEqual(
        diagnosisOf({ about, what, code, fields }, directory),
      );
});

test("a service that is down is a warning, because the next deployment may be its remedy", () => {
  const problem = SAMPLE_PROBLEMS.find(({ code }) => code === "service_down");
  expect(diagnosisOf(problem)).toEqual([expect.stringMatching(/^warning problems web1 reports service /)]);
});

test("shows the message of a later release's code as it is, with the general remedy", () => {
  expect(diagnosisOf({ about: "download /site/a", what: "it rains (wet): wait", code: "flooded" })).toEqual([
    expect.stringMatching(
      /^failed problems web1 reports download \/site\/a: it rains \(wet\): wait => follow the message/,
    ),
  ]);
});

test.each([
  ["hook-directory", /=> create the directory/],
  ["after", /=> install the program/],
])("chooses the remedy for a faulty `%s` by the option, and not by the message", (option, remedy) => {
  const directory = { hook_errors: ["blah"], hook_faults: [{ option, what: "blah" }] };
  expect(findingsOf(createServers([{ directory }]))).toEqual([expect.stringMatching(remedy)]);
});

test("ignores the servers' own reports about the voter majority", () => {
  expect(findingsOf(createServers([{ problems: { "voter majority of site": "at risk" } }]))).toEqual([]);
});

test("accepts a single server as its own voter", () => {
  const voters = { epoch: 1, is_voting: true, members: [{ addr: addressOf(1) }] };
  expect(findingsOf(createServers([{ directory: { voters } }]).slice(0, 1)).join()).not.toContain("voters");
});

test.each([
  { name: "two default keys", keys: [OWN, OTHER], holder: "that your client loads by default" },
  { name: "two keys with one name", keys: [], names: ["dev@laptop"], holder: "named dev@laptop" },
  { name: "one key that is loaded twice", keys: [OWN, OWN] },
  { name: "a second key that may not deploy", keys: [OWN, "c".repeat(64)] },
  { name: "two keys and no threshold", keys: [OWN, OTHER], required: "1" },
])("checks whether one person meets the threshold with $name", ({ keys, names, holder, required = "2" }) => {
  const directory = {
    settings: { "required-signatures": required },
    deploy_keys: [OWN, OTHER],
    self_approving_names: names,
  };
  const facts = { path: "/site/a", up: createServers([{ directory }, { directory }]) } as ClusterFacts;
  const findings = findSelfApprovals(
    facts,
    keys.map((key) => ({ publicKey: key as PublicKey })),
  );
  const message = `the keys ${holder} meet required-signatures: 2 for /site on web1 and web2, so one person can deploy without an approval`;
  expect(findings).toMatchObject(holder === undefined ? [] : [{ status: "warning", message }]);
});

test("names a server that the comparisons could not read", () => {
  const [first, ...others] = createServers();
  const { config, data } = resultsOf([{ ...first, survey: { ...first.survey, answered: false } }, ...others]);
  for (const { summary } of [config, data]) expect(summary).toContain("(web1 could not be read)");
});

test("a server that has missed a key rotation is not blamed on a firewall", () => {
  const checksOf = (problems) =>
    findingsOf(createServers([{ silent: [3] }, { silent: [3] }, { silent: [1, 2], problems }])).map(
      (each) => each.split(" ")[1],
    );
  const what = "it uses another key: give both servers the same cluster.key";
  expect(checksOf({})).toEqual(["udp"]);
  expect(new Set(checksOf({ [`key of ${addressOf(1)}`]: what, [`key of ${addressOf(2)}`]: what }))).toEqual(
    new Set(["tls"]),
  );
});

test.each(["open", "mixed", null])("warns about servers whose mode is %s", (mode) => {
  const up = createServers().map((each) => ({ ...each, mode }));
  expect(findingsOf(up)).toEqual([
    expect.stringMatching(/^warning tls web1, web2 and web3 accept unencrypted/),
  ]);
});

test("names `hook-directory: none`", () => {
  expect(findingsOf(createServers([{ directory: { hooks_in_version: true } }]))).toEqual([
    expect.stringMatching(/^warning hooks web1 runs hooks inside the deployed files.*hook-directory: none/),
  ]);
});
