/** Tests the table that `ciruela status` prints in a terminal. */
import { legacyProblem } from "../../../../../support/problems.ts";
import { expect, test } from "vitest";
import type { SurveyedServer } from "../../../../../../adapters/client/report/server-state.ts";
import {
  renderStatus,
  type StatusView,
} from "../../../../../../adapters/cli/output/terminal/status-table.ts";
import type { ListedVersion } from "../../../../../../kernel/client/survey/survey.ts";
import { IMAGE, REPORT_SUBJECT } from "../report-fixtures.ts";
import { NOW, PREVIOUS, server, holding, surveyedServer } from "./survey-fixtures.ts";

test("`status` output shows a canary rollout in progress and prints a problem that several servers share only once", () => {
  const hold = { waitsFor: ["web1.example.org"], step: 1, steps: 2, isChecked: false };
  const problems = [legacyProblem("space in /srv", "2% free")];
  const facts: StatusView = {
    servers: [
      surveyedServer(1, [holding(IMAGE, 1)], { problems }),
      surveyedServer(2, [holding(PREVIOUS, 180), holding(IMAGE, 1, { state: "downloading", hold })], {
        problems,
        relayedBy: server(1).address,
      }),
      surveyedServer(4, []),
    ],
    path: null,
    mode: "closed",
    signers: new Map(),
    configured: new Map([[server(4).machine, new Set(["other"])]]),
    nowMs: NOW,
  };
  expect(renderStatus(facts, 120).join("\n")).toMatchInlineSnapshot(`
    "Cluster: 3 of 3 servers reachable, traffic encrypted

    PATH           VERSION   DEPLOYED      SERVERS  STATE
    /site/current  abababab  1 minute ago  1 of 2   live on web1; web2: waiting for web1 (canary step 1 of 2)
    /site/current  cdcdcdcd  3 hours ago   1 of 2   live on web2

    Note: web2 was reached through web1.
    Problem on web1 and web2: space in /srv: 2% free
    web2 is not serving the newest version of /site/current."
  `);
});

test.each([
  ["damage of /site/current", /^No reachable server has all the files .*ciruela sync.*ciruela rollback/],
  ["state of /site/current", /^No reachable server lists a version of \/site\/current, but files may/],
  ["damage of /site/other", /^Nothing is deployed/],
])("status distinguishes a lost path from a new one, given the problem %s", (about, line) => {
  const servers = [surveyedServer(1, [], { problems: [legacyProblem(about, "deleted")] })];
  const view = { mode: null, signers: new Map(), configured: new Map(), servers, nowMs: NOW };
  expect(renderStatus({ ...view, path: REPORT_SUBJECT.path }, 80).at(-1)).toMatch(line);
});

test.each([
  ["no server has a source", { state: "downloading", hasSource: false }, true],
  ["another server still has a source", { state: "downloading" }, false],
  ["another server has the version", {}, false],
] as const)(
  "status advises resuming an interrupted upload only if it cannot finish: %s",
  (_, other, isAdvised) => {
    const servers = [
      surveyedServer(1, [holding(IMAGE, 1, { state: "downloading", hasSource: false })]),
      surveyedServer(2, [holding(IMAGE, 1, other)]),
    ];
    const view = { mode: null, signers: new Map(), configured: new Map(), servers, path: null, nowMs: NOW };
    const text = renderStatus(view, 120).join("\n");
    expect(text).toMatch(/web1(?: and web2)?: stalled/);
    expect(text.includes("repeat that upload to resume it")).toBe(isAdvised);
    expect(text).not.toContain("release stop"); // The path has no version to return to.
  },
);

test("status calls neither side of a conflict at an append-only path outdated", () => {
  const problems = [{ about: "conflict at /site/current", what: "", code: "versions_conflict", fields: {} }];
  const servers = [
    surveyedServer(1, [holding(IMAGE, 1)], { problems }),
    surveyedServer(2, [holding(PREVIOUS, 180)], { problems }),
  ];
  const view = { mode: null, signers: new Map(), configured: new Map(), servers, path: null, nowMs: NOW };
  expect(renderStatus(view, 120).join("\n")).toContain("conflict at /site/current");
  expect(renderStatus(view, 120).join("\n")).not.toContain("not serving");
});

test.each([
  ["is idle", {}, /0 of 1 .*web1: damaged/],
  ["has no source", { state: "downloading", hasSource: false }, /web1: damaged.*repair the damaged copy/s],
  ["is running", { state: "downloading", hasSource: true }, /web1: damaged, repairing/],
] as const)("status reports a damaged copy whose repair %s", (_, state, expected) => {
  const problems = [legacyProblem("damage of /site/current", "/file differs")];
  const servers = [surveyedServer(1, [holding(IMAGE, 1, state)], { problems })];
  const view = { mode: null, signers: new Map(), configured: new Map(), servers, path: null, nowMs: NOW };
  expect(renderStatus(view, 120).join("\n")).toMatch(expected);
  expect(renderStatus(view, 120).join("\n")).not.toContain("not serving");
});

test.each([
  legacyProblem("damage of /site/current", "/file differs"),
  legacyProblem("download /site/current", "no source for the file a.js"),
  { about: "download /site/current", what: "blah", code: "no_source", fields: {} },
])("status does not advise resuming an upload if a server reports $about", (problem) => {
  const servers = [
    surveyedServer(1, [], { problems: [problem] }),
    surveyedServer(2, [holding(IMAGE, 1, { state: "downloading", hasSource: false })]),
  ];
  const view = { mode: null, signers: new Map(), configured: new Map(), servers, path: null, nowMs: NOW };
  expect(renderStatus(view, 120).join("\n")).toContain("may need a damaged file");
});

test.each([
  [true, "blah a deployment with `retain`"],
  [false, "blah abababab"],
])("status hides the ID of a rejected image only if it is an interim image: %s", (interim, expected) => {
  const problem = { about: "hooks of /site/current", what: "blah abababab", code: "check_rejected" };
  const servers = [surveyedServer(1, [], { problems: [{ ...problem, fields: { image: IMAGE, interim } }] })];
  const view = { mode: null, signers: new Map(), configured: new Map(), servers, path: null, nowMs: NOW };
  expect(renderStatus(view, 120).join("\n")).toContain(expected);
});

test("status reports a reverted rollout, and does not show the revert as a deployment", () => {
  const signing = (timestamp: number) => ({
    timestamp,
    signatures: [],
    payload: new Uint8Array(),
    signers: [],
    isRevoked: false,
  });
  const flags = { isPresent: false, isTakenBack: false, afterFailed: false, first: null };
  const startedMs = NOW - 120_000;
  const cancelled: ListedVersion = { ...flags, ...signing(startedMs), image: IMAGE, isTakenBack: true };
  const render = (
    signedMs: number,
    canary: Partial<SurveyedServer>,
    kept: readonly ListedVersion[] = [],
  ): string => {
    const live = {
      ...flags,
      ...signing(signedMs),
      image: PREVIOUS,
      isPresent: true,
      first: signing(NOW - 3_600_000),
    };
    const servers = [
      surveyedServer(1, [holding(PREVIOUS, 2)], { versions: [live, ...kept], ...canary }),
      surveyedServer(2, [holding(PREVIOUS, 2)], { versions: [live] }),
    ];
    const view = {
      servers,
      path: REPORT_SUBJECT.path,
      mode: null,
      signers: new Map(),
      configured: new Map(),
      nowMs: NOW,
    };
    return renderStatus(view, 120).slice(3).join("\n");
  };
  const reverted =
    "/site/current  cdcdcdcd  1 hour ago  2 of 2\n\nThe last rollout to /site/current (abababab, started 2 minutes ago) was reverted.";
  expect(render(startedMs + 1, {}, [{ ...cancelled, afterFailed: true }])).toBe(
    `${reverted} Its after hook failed on web1.`,
  );
  expect(render(startedMs + 1, { refused: cancelled })).toBe(`${reverted} Its check hook failed on web1.`);
  expect(render(startedMs + 1, {}, [cancelled])).toBe(
    `${reverted} No server reports a failed hook. \`ciruela history\` shows whether it failed or was cancelled.`,
  );
  const stuck = render(startedMs + 1, {
    holdings: [holding(IMAGE, 2)],
    versions: [{ ...cancelled, isPresent: true, afterFailed: true }],
  });
  expect(stuck).toContain("was cancelled, but it is still live on web1. Its after hook failed on web1.");
  // The previous version was deployed again later, so the failed rollout is no longer the last one.
  expect(render(startedMs + 500, {}, [cancelled])).toBe(
    "/site/current  cdcdcdcd  2 minutes ago  2 of 2\n\nAll 2 servers are up to date.",
  );
});

test("status does not count a copy that its server has yet to verify", () => {
  const servers = [
    surveyedServer(1, [holding(IMAGE, 1)]),
    surveyedServer(2, [holding(IMAGE, 1, { isVerifying: true })]),
  ];
  const view = { mode: null, signers: new Map(), configured: new Map(), servers, nowMs: NOW, path: null };
  expect(renderStatus(view, 120).slice(3)).toEqual([
    "/site/current  abababab  1 minute ago  1 of 2   web2: verifying",
    "",
    "web2 may be serving other files at /site/current, as after a restore, and has yet to verify them.",
  ]);
});

test.each([
  ["state of /site/current", false],
  ["state of /site/other", true],
])("status calls a server outdated only if it knows its files, given the problem %s", (about, isOutdated) => {
  const servers = [
    surveyedServer(1, [holding(IMAGE, 1)]),
    surveyedServer(2, [], { problems: [legacyProblem(about, "unreadable")] }),
  ];
  const view = { mode: null, signers: new Map(), configured: new Map(), servers, nowMs: NOW, path: null };
  expect(renderStatus(view, 120).join("\n").includes("web2 is not serving the newest")).toBe(isOutdated);
});
