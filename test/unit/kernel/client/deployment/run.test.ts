/** Tests the steps, notices and refusals of the deployment routine against scripted servers. */
import { expect, test } from "vitest";
import { concludeSteps, uploadJobs } from "../../../../../kernel/client/deployment/upload-steps.ts";
import {
  findPrecedingTimestamp,
  knownServersOf,
  observePath,
} from "../../../../../kernel/client/deployment/observe.ts";
import { deployWithRetention } from "../../../../../kernel/client/deployment/retain/two-steps.ts";
import { previewBuild, runDeployment } from "../../../../../kernel/client/deployment/run.ts";
import { filesOf } from "../../../../../kernel/client/deployment/retain/retain-plan.ts";
import { isInManifest, manifestTreeOf } from "../../../../../kernel/core/index/retain-manifest.ts";
import { overlay } from "../../../../../kernel/core/index/trees/overlay.ts";
import {
  constant,
  EARLIER,
  failedRead,
  indexOf,
  readOf,
  runScripted,
  serverOf,
  serving,
  uploadOf,
  versionOf,
} from "../update/scripted-routine.ts";
import { BASE, IMAGE, PATH, RIVAL, START, WALL } from "../upload/transfer-fixture.ts";

const PLACE = { path: PATH, cluster: { name: "c", entryPoints: ["n1"] } };
const RETENTION = { policy: { patterns: ["*.js"], periodMs: 1_000 }, dropsRetained: false };
const [EMPTY, SITE, BUILD] = [indexOf(BASE), indexOf(BASE, "old"), indexOf(IMAGE, "a.js", "new")];

/** Returns a command whose host records the notices, and excludes `/secret`. */
function commandOf({ signer, agrees = false, inherited = { ok: true, value: {} }, ...options } = {}) {
  const [notices, identity] = [[], { key: "k", trust: "trusted", ...signer }];
  const request = {
    path: PATH,
    from: PLACE,
    clusters: [PLACE.cluster],
    mode: "replace",
    to: null,
    version: null,
    confirm: null,
    startedAt: WALL,
    now: WALL,
    deadlineMs: 10_000,
    earlyMs: 300,
    earlyHosts: 3,
    earlyShare: 750,
    ...options,
  };
  const host = {
    notify: (_, { kind, finding }) => kind === "observed" || notices.push(finding?.guard ?? kind),
    identify: (_, signings) => constant(signings.map(() => identity)),
    identifyBase: () => constant(identity),
    inheritRecord: () => constant(inherited),
    open: () => constant("a"),
    findSecrets: (_, { tree }) =>
      constant(
        [
          { path: "/.env", cause: "environment" },
          // The file has a token only in trees that also have the file `token`.
          ...(filesOf(tree).includes("/token") ? [{ path: "/.npmrc", cause: "credential" }] : []),
        ].filter(({ path }) => filesOf(tree).includes(path)),
      ),
    exclusionsOf: () => (file) => file === "/secret",
    confirm: () => constant(agrees),
  };
  return { request, host, notices, start: START, deadline: START + request.deadlineMs };
}

const filesIn = (...names: string[]) => readOf(indexOf(BASE, ...names));
const UNTRUSTED = { signer: { trust: "none" } };
test.each([
  ["promote", "promoting uploaded", {}],
  ["promote", "excluded promoting uploaded", { kept: readOf(indexOf(BASE, "a", "secret")) }],
  ["promote", "excluded refused empty", { kept: readOf(indexOf(BASE, "secret")) }],
  ["promote", "refused empty", { kept: readOf(EMPTY), live: failedRead("deadline") }],
  ...[
    { agrees: true },
    { allowEmpty: true },
    { live: readOf(EMPTY) },
    { live: failedRead("nothing_there") },
    { mode: "append", retention: RETENTION },
  ].map((each) => ["promote", "promoting uploaded", { kept: readOf(EMPTY), ...each }]),
  ["promote", "refused untrusted", UNTRUSTED],
  ["promote", "refused none_trusted", { ...UNTRUSTED, mustBeSigned: true }],
  ["promote", "refused unsigned", { signer: { key: null } }],
  ["promote", "refused record", { inherited: { ok: false } }],
  ["promote", "refused unreadable", { kept: failedRead("deadline") }],
  ["promote", "refused not_listed", { version: "00" }],
  ["promote", "refused canary_clusters", { canary: [], clusters: [PLACE.cluster, PLACE.cluster] }],
  ["promote", "build_planned", { dryRun: true }],
  ["rollback", "refused sensitive", { kept: failedRead("deadline") }],
  ["rollback", "empty releasing uploaded", { kept: readOf(EMPTY) }],
  ["rollback", "refused sensitive", { kept: filesIn("secret") }],
  ["rollback", "releasing uploaded", { kept: filesIn("secret"), live: filesIn("new", "secret") }],
  ...[
    ["promote", "promoting uploaded", { version: BASE }],
    ["rollback", "releasing uploaded", { to: RIVAL }],
  ].flatMap(([intent, success, named]) => [
    [intent, "refused sensitive", { kept: filesIn(".env") }],
    [intent, "refused sensitive", { kept: filesIn(".env"), live: failedRead("deadline") }],
    [intent, success, { kept: filesIn(".env"), ...named }],
    [intent, success, { kept: filesIn(".env"), live: filesIn(".env", "new") }],
    [intent, "refused sensitive", { kept: filesIn(".npmrc", "token"), live: filesIn(".npmrc") }],
    [intent, success, { kept: filesIn(".npmrc", "token"), live: filesIn(".npmrc", "new", "token") }],
  ]),
  ["rollback", "releasing refused canary_unsupported", { canary: [] }],
  ["rollback", "release_planned", { canary: [], dryRun: true }],
  ["rollback", "refused ambiguous", { to: "" }],
  ["rollback", "unchanged", { to: BASE }],
  ["retry", "refused nothing_to_retry", {}],
  ["retry", "steps_skipped releasing uploaded", { to: BASE, kept: readOf(EMPTY) }],
  ["stop", "refused nothing_to_stop", {}],
])("%s ends with '%s' (%#)", (intent, expected, { kept = readOf(SITE), live = readOf(SITE), ...options }) => {
  const { request, host, notices } = commandOf({ intent, ...options });
  const versions = [versionOf(BASE), versionOf(RIVAL, { isPresent: false, timestamp: 2 })];
  const { result, requests } = runScripted(runDeployment(request, host), {
    survey: [[serverOf(1, BASE, { versions })]],
    index: [kept],
    read: [live],
    uploads: [{ transfers: [] }],
  });
  expect(
    [...notices, result.kind, result.refusal?.finding?.guard ?? result.refusal?.kind].join(" ").trim(),
  ).toBe(expected);
  expect(requests("uploads")).toHaveLength(Number(result.kind === "uploaded"));
});

test.each([
  [2_000, true, [2_000]],
  [4_000, true, [3_000, 1_000]],
  [8_000, false, [4_000]],
])(
  "a survey leaves part of a deadline of %i ms, unless it has tried no server (%s)",
  (deadlineMs, isUntried, expected) => {
    const { requests } = runScripted(observePath(commandOf({ deadlineMs }), PLACE), {
      survey: [[{ isUntried }]],
    });
    expect(requests("survey").map((each) => each.deadlineMs)).toEqual(expected);
  },
);

test.each([
  [200, {}, false],
  [201, {}, true],
  [1_500, {}, true],
  [1_501, {}, false],
  [1_600, { aheadMs: 100 }, true],
  [200, { aheadMs: -100 }, false],
  [500, { unchangedSince: START - 1_000 }, false],
  [500, { unchangedSince: undefined }, false],
  [500, { versions: [], rules: { deletedAt: WALL + 500 } }, true],
  [
    500,
    {
      versions: [],
      holdings: [{ image: RIVAL, state: "downloading", since: new Date(WALL + 500).toISOString() }],
    },
    true,
  ],
])("a signature from %i ms into a command of 1.5 s, with %j, overtakes it: %s", (ms, facts, isOvertaken) => {
  const server = serverOf(1, BASE, {
    versions: [versionOf(BASE, { timestamp: WALL + ms })],
    unchangedSince: START - 999,
    ...facts,
  });
  const view = { responding: [server], observedAt: START + 500 };
  expect(findPrecedingTimestamp(commandOf({ now: WALL + 1_000 }), view)).toBe(isOvertaken ? null : WALL + ms);
});

const madeOn = (machines, more) =>
  uploadOf({ ok: true, holders: machines.map((machine) => ({ machine })), ...more });
const MADE = madeOn(["n1", "n2"]);
const lost = (reason) =>
  uploadOf({ outcome: { kind: "superseded", by: RIVAL } }, { type: "rejected", reason });
const REFUSAL = { missing: [{ machine: "n2", refusal: "no_space" }] };
/** The base has the assets already, but the second server is behind. */
const LAGGING = {
  read: [readOf(indexOf(IMAGE, "a.js"))],
  servers: serving(IMAGE, BASE),
  upload: [madeOn(["n1"])],
};
const FIRST = { read: [failedRead("nothing_there")] };
const NO_SOURCE = uploadOf({}, { type: "aborted", reason: "cluster_abort_no_file_source" });
const restoring = (hasSource) => ({
  read: [{ ...failedRead("unreachable"), detail: "n1: image not on the disk" }],
  servers: [serverOf(1, null, { holdings: [{ image: BASE, state: "downloading", since: "", hasSource }] })],
});

const missing = (facts) => ({ ...FIRST, servers: [serverOf(1, null, { missing: versionOf(BASE, facts) })] });
const FAILED_CANARY = {
  servers: [
    serverOf(1, null, { versions: [versionOf(BASE, { isUnverified: true })] }),
    serverOf(2, null, { missing: versionOf(RIVAL, { timestamp: 1 }) }),
  ],
  index: [readOf(indexOf(RIVAL, "old.js"))],
};

function retain({
  servers = serving(BASE, BASE),
  silent = [],
  read = [readOf(SITE)],
  index = [readOf(SITE)],
  upload = [MADE],
  oldImage = null,
  ...options
}) {
  const command = commandOf(options);
  const view = {
    servers: [...servers, ...silent],
    responding: servers,
    silent,
    observedAt: START,
    isComplete: true,
  };
  const settings = {
    ...RETENTION,
    place: PLACE,
    job: { oldImage },
    build: BUILD,
    view,
    isDerived: false,
    ...options,
  };
  return {
    ...runScripted(deployWithRetention(command, settings), { survey: [view.servers], read, index, upload }),
    notices: command.notices,
  };
}

test.each([
  ["assets deploy: retained next", 0, {}],
  ["deploy: no_assets retained next", 0, { build: SITE }],
  ["deploy: no_assets next", 0, { build: SITE, dropsRetained: true }],
  ["deploy: base_unusable next", 0, { ...UNTRUSTED, read: [readOf({ ...SITE, hashName: "sha512/256" })] }],
  [": unreadable", 0, { read: [failedRead("deadline")] }],
  [": mismatch", 0, { oldImage: RIVAL, isDerived: true }],
  [": untrusted", 0, { ...UNTRUSTED, mustBeSigned: true }],
  [": untrusted", 0, UNTRUSTED],
  ["assets deploy: retained next", 0, { read: [readOf(SITE, { timestamp: WALL })] }],
  [": overtaken", 700, { read: [readOf(SITE, { timestamp: WALL + 1 })] }],
  ["assets: interim", 0, { upload: [uploadOf({})] }],
  ["assets: resign_instead", 0, { upload: [uploadOf({})], isDerived: true }],
  ["assets: interim", 0, { upload: [lost("superseded_by_newer")], isDerived: true, oldImage: BASE }],
  [
    "assets deploy assets deploy: retained next",
    2_800,
    { upload: [MADE, lost("superseded_by_newer"), MADE] },
  ],
  ["assets deploy: next", 0, { upload: [MADE, lost("taken_back")] }],
  ["assets: awaiting_servers deadline", 11_100, LAGGING],
  ["assets: deadline", 700, { ...LAGGING, confirm: "all", deadlineMs: 700 }],
  ["assets deploy: servers_skipped retained next", 300, { ...LAGGING, confirm: 1 }],
  ["assets restore: servers_skipped retained next", 0, { ...LAGGING, isDerived: true }],
  ["assets deploy: servers_skipped retained next", 0, { ...LAGGING, upload: [madeOn(["n1"], REFUSAL)] }],
  ["assets: interim", 0, { ...LAGGING, upload: [madeOn(["n1"], { ...REFUSAL, ok: false })] }],
  ["deploy: retained next", 0, { ...LAGGING, servers: serving(IMAGE, null) }],
  [
    "deploy: servers_skipped retained next",
    0,
    {
      ...LAGGING,
      servers: [serverOf(1, IMAGE), serverOf(2, BASE, { refused: { image: IMAGE, timestamp: EARLIER } })],
    },
  ],
  ["assets deploy: interim_skipped retained next", 0, { upload: [NO_SOURCE, MADE] }],
  ["assets deploy: interim_skipped next", 0, { upload: [NO_SOURCE] }],
  ["assets: resign_instead", 0, { upload: [NO_SOURCE], isDerived: true }],
  ["deploy: awaiting_servers base_unusable next", 5_100, restoring(false)],
  [": awaiting_servers deadline", 11_100, restoring(undefined)],
  [": awaiting_servers deadline", 11_100, { ...restoring(false), servers: serving(null, BASE) }],
  [": unreadable", 0, { ...restoring(false), servers: [] }],
  ["deploy: interim_skipped retained next", 0, missing()],
  ["deploy: base_unusable interim_skipped retained next", 0, FAILED_CANARY],
  ["deploy: base_unusable base_unusable next", 0, { ...FAILED_CANARY, index: [failedRead("deadline")] }],
  ["deploy: retained next", 0, { ...missing(), index: [readOf(indexOf(BASE, "a.js"))] }],
  ["deploy deploy: interim_skipped base_unusable next", 0, { ...missing(), upload: [NO_SOURCE, MADE] }],
  ["deploy: interim_skipped next", 0, { ...missing(), upload: [lost("no_space")] }],
  ["deploy: base_unusable next", 0, { ...missing(), index: [failedRead("deadline")] }],
  ["deploy: base_unusable next", 0, missing({ isRevoked: true })],
  ["deploy: base_unusable next", 0, missing({ isUnverified: true })],
  [": untrusted", 0, { ...missing(), ...UNTRUSTED, mustBeSigned: true }],
  ["deploy: next", 0, { ...FIRST, servers: serving(null) }],
  [": awaiting_servers deadline", 11_100, { ...FIRST, servers: serving(null, BASE) }],
  [
    "deploy: awaiting_servers servers_skipped next",
    5_100,
    {
      ...FIRST,
      servers: [serverOf(1, null, { holdings: [{ image: RIVAL, state: "downloading", since: "" }] })],
    },
  ],
])("the uploads, notices and result of `retain` are '%s' after %i ms (%#)", (expected, ms, options) => {
  const { result, requests, notices, elapsedMs } = retain(options);
  const roles = requests("upload").map(({ job }) => job.role);
  expect([`${roles.join(" ")}: ${[...notices, result.step ?? result.kind].join(" ")}`, elapsedMs]).toEqual([
    expected,
    ms,
  ]);
});

test.each([
  [0, {}, undefined],
  [1, { earlyShare: 0 }, 2],
  [2, { earlyHosts: 1 }, 2],
  [2, { earlyHosts: 1, earlyShare: 500 }, undefined],
  [1, { confirm: "all" }, 2],
  [1, { confirm: "majority" }, undefined],
  [2, { confirm: "majority" }, 2],
  [1, { confirm: 2 }, undefined],
  [1, { isDerived: true }, null],
])(
  "with two servers up, %i down and %j, only the interim upload overrides `confirm`: %s",
  (down, options, confirm) => {
    const silent = Array.from({ length: down }, (_, at) => serverOf(3 + at, null, { answered: false }));
    const { requests } = retain({ ...options, silent });
    expect(requests("upload").map(({ rules }) => rules.confirm)).toEqual([confirm, undefined]);
    expect([requests("survey").length, requests("upload")[0].job.down.length]).toEqual([0, down]);
  },
);

function withManifest(index) {
  const manifest = { ...RETENTION.policy, files: new Map(), outgoing: [], isDerived: false };
  return { ...overlay(index, manifestTreeOf(manifest, index)), image: index.image };
}
const [LIVE, KEPT] = [indexOf(BASE, "b.js", "old"), indexOf(RIVAL, "a.js", "new")].map(withManifest);
const listFiles = (tree) =>
  tree &&
  filesOf(tree)
    .filter((path) => !isInManifest(path))
    .join(" ");

test.each([
  [null, "/a.js /new", ["retained_files_removed"], {}],
  [null, "/a.js /new", [], { build: KEPT }],
  [null, "/a.js /new", [], { live: readOf(SITE) }],
  [null, "/a.js /new", [], { live: failedRead("nothing_there") }],
  [null, "/a.js /new", [], { retention: RETENTION, mode: "append" }],
  ["/a.js /b.js /old", "/a.js /b.js /new", [], { retention: RETENTION }],
  [null, "/old", ["no_assets"], { retention: { ...RETENTION, dropsRetained: true }, build: SITE }],
  [null, "/a.js /new", [], { retention: RETENTION, live: failedRead("nothing_there") }],
])(
  "a preview has the interim files %s, the final files %s and the notices %j (%#)",
  (interim, next, expected, { build = BUILD, live = readOf(LIVE), ...options }) => {
    const { request, host, notices } = commandOf({ intent: "deploy", ...options });
    const upload = { path: PATH, source: "a", mode: request.mode };
    const { result } = runScripted(previewBuild(request, host, { ...PLACE, upload }, build), {
      survey: [serving(BASE)],
      read: [live],
    });
    expect([listFiles(result.interim), listFiles(result.next), notices]).toEqual([interim, next, expected]);
    expect(result.job).toMatchObject(upload);
  },
);

function rollBack({ live = readOf(LIVE), kept = readOf(KEPT), upload = MADE, server, ...options }) {
  const { request, host } = commandOf({ intent: "rollback", ...options });
  const notices = [];
  host.notify = (_, { kind, cause }) =>
    ["observed", "releasing"].includes(kind) || notices.push(cause ?? kind);
  const versions = [
    versionOf(BASE, { release: { id: BASE, isDerived: false } }),
    versionOf(RIVAL, { isPresent: false, timestamp: 2 }),
  ];
  const script = {
    survey: [[serverOf(1, BASE, { versions, ...server })]],
    index: [live, kept],
    read: [live],
    upload: [upload],
    uploads: [{ transfers: [] }],
  };
  return { ...runScripted(runDeployment(request, host), script), notices };
}

test.each([
  ["assets restore", "retained steps_ended", {}],
  ["re-sign", "", { live: readOf({ ...KEPT, image: BASE }) }],
  ["re-sign", "unreadable", { live: failedRead("deadline") }],
  ["", "", { kept: failedRead("deadline") }],
  ["re-sign", "approval", { server: { rules: { requiredSignatures: 2, deletions: [] } } }],
  ["assets re-sign", "assets_failed", { upload: uploadOf({}) }],
  ["", "", { dryRun: true }],
])(
  "a rollback from a version with `retain` has the steps '%s' and the notice '%s' (%#)",
  (steps, notice, options) => {
    const { requests, notices } = rollBack(options);
    const roles = [
      ...requests("upload").map(({ job }) => job.role),
      ...requests("uploads").map(() => "re-sign"),
    ];
    expect([roles.join(" "), notices.join(" ")]).toEqual([steps, notice]);
  },
);

test("a dry run of a rollback shows the retained files, and reads each index within half of the deadline", () => {
  const { result, requests } = rollBack({ dryRun: true, deadlineMs: 2_000 });
  expect(result.trees.map(listFiles)).toEqual(["/b.js /old", "/a.js /b.js /new"]);
  expect(requests("index").map(({ deadlineMs }) => deadlineMs)).toEqual([1_000, 1_000]);
});

/** Deploys one source to each of the paths, in the given modes. */
function deploy({ modes = ["replace"], index = BUILD, server, script, sourceFailed = false, ...options }) {
  const uploads = modes.map((mode, at) => ({ source: "a", path: PATH + at, mode, oldImage: null }));
  const { request, host, notices } = commandOf({ intent: "deploy", uploads, ...options });
  const upload = ({ jobs }) => ({
    succeeded: !sourceFailed,
    sourceFailed,
    transfers: jobs.map((job) => ({ job, source: { index }, signed: null, receipts: new Map() })),
  });
  const survey = [[serverOf(1, BASE, { features: ["records", "canary"], ...server })]];
  const results = { survey, read: [readOf(SITE)], upload: [MADE], uploads: [upload], ...script };
  return { ...runScripted(runDeployment(request, host), results), notices };
}

const MIXED = { retention: RETENTION, modes: ["replace", "append"] };
const REVOKED = { canary: [], server: { versions: [versionOf(BASE, { isRevoked: true })] } };
test.each([
  ["0 guarded true", {}],
  ["0 guarded empty", { index: EMPTY }],
  ["0 guarded plain true", { index: EMPTY, agrees: true }],
  ["0 plain true", { index: EMPTY, allowEmpty: true }],
  ["0 guarded false", { index: null, sourceFailed: true }],
  ["1 plain true", { ...MIXED, index: EMPTY, modes: ["append"] }],
  ["2 scan false", { ...MIXED, sourceFailed: true }],
  ["2 scan plain retained steps_ended true", MIXED],
  ["1 scan plain retained steps_ended true", { ...MIXED, script: { page: [{}] } }],
  ["2 scan plain steps_ended false", { ...MIXED, script: { upload: [uploadOf({})] } }],
  ["1 guarded permanent_replaced true", { expiresMs: 60_000 }],
  ["1 expiry", { expiresMs: 60_000, server: { features: [] } }],
  ["2 guarded rollout rollout true", { canary: [], modes: MIXED.modes, script: { page: [{}] } }],
  ["1 canary_unreachable", { canary: [], server: { answered: false } }],
  ["1 untrusted", { canary: [], ...UNTRUSTED, mustBeSigned: true }],
  ["1 revoked", REVOKED],
  ["1 revoked", { ...REVOKED, uploads: [{ path: PATH, mode: "replace", oldImage: RIVAL }] }],
  ["1 guarded rollout true", { ...REVOKED, uploads: [{ path: PATH, mode: "replace", oldImage: BASE }] }],
])("the surveys, uploads, notices and success of a deployment are '%s' (%#)", (expected, options) => {
  const { result, requests, notices } = deploy(options);
  const uploads = requests("uploads").map(({ jobs: [job] }) =>
    job.isScanOnly ? "scan" : job.mustHaveFiles ? "guarded" : "plain",
  );
  const end = result.succeeded ?? result.refusal.finding?.guard ?? result.refusal.kind;
  expect([requests("survey").length, ...uploads, ...notices, end].join(" ")).toBe(expected);
});

test("the interim image gets neither the message, the expiry nor the canary plan of the build", () => {
  const record = { message: "m", environment: "e" };
  const { requests } = deploy({
    retention: RETENTION,
    record,
    canary: [],
    expiresMs: 60_000,
    withoutMajority: true,
  });
  const [interim, next] = requests("upload").map(({ job }) => job);
  expect([interim.record, interim.canary, interim.nextImage]).toEqual([
    { environment: record.environment, base: BASE, step: { live: { id: BASE }, coming: { id: IMAGE } } },
    undefined,
    undefined,
  ]);
  expect(next).toMatchObject({
    record: { ...record, expires: WALL + 60_000 },
    canary: { before: IMAGE },
    oldImage: IMAGE,
    startedAt: WALL,
    newest: EARLIER + 100,
    withoutMajority: "conditional",
    isExclusive: false,
  });
});

const TRANSFER = {
  job: { mode: "replace" },
  cluster: { job: PLACE.cluster },
  source: { index: BUILD },
  receipts: new Set(["n1"]),
  replacesRetained: true,
  signed: null,
};
test.each([
  [1, {}],
  [0, { replacesRetained: false }],
  [1, { replacesRetained: false, release: { id: BASE } }],
  [0, { job: { mode: "append" } }],
  [0, { job: { mode: "replace", known: IMAGE } }],
  [0, { receipts: new Set() }],
  [0, { source: { index: null } }],
  [0, { source: { index: KEPT } }],
])(
  "warns only if a server has replaced retained files with a plain build (%#)",
  (count, { release, ...facts }) => {
    const [command, responding] = [
      commandOf(),
      [serverOf(1, BASE, { versions: [versionOf(BASE, { release })] })],
    ];
    runScripted(uploadJobs(command, [], [], { responding }), {
      uploads: [{ transfers: [{ ...TRANSFER, ...facts }] }],
    });
    expect(command.notices).toEqual(Array(count).fill("retained_files_removed"));
  },
);

test.each([
  [{ type: "accepted" }, 1_000, 5_000, []],
  [{ type: "rejected", reason: "older_than_present" }, 9_000, 9_000, []],
  [{ type: "aborted", reason: "older_than_present" }, 9_000, 9_000, ["not_finalised"]],
  [{ type: "rejected", reason: "no_space" }, 60_000, 30_000, ["not_finalised"]],
])(
  "finalising a rollout with %j and %i ms left may take %i ms, and warns of %j",
  (report, deadlineMs, ms, warnings) => {
    const command = commandOf({ deadlineMs });
    const transfers = [
      { ...TRANSFER, signed: { canary: { steps: [], retreat: {} } }, finished: { ok: true } },
    ];
    const ended = { kind: "uploaded", step: "next", result: { transfers, outcome: { kind: "made" } } };
    const { result, requests } = runScripted(concludeSteps(command, PLACE, ended), {
      upload: [uploadOf({}, report)],
    });
    expect([result.succeeded, requests("upload")[0].rules.deadlineMs, command.notices.slice(1)]).toEqual([
      true,
      ms,
      warnings,
    ]);
  },
);

test("later steps skip only the servers that were tried and are unreachable, and none if all are", () => {
  const silent = [{}, { isUntried: true }, { silence: { contact: "slow" } }].map((facts, at) =>
    serverOf(5 + at, null, facts),
  );
  expect([serving(BASE), []].map((responding) => knownServersOf({ responding, silent }).down)).toEqual([
    ["n5:1"],
    [],
  ]);
});
