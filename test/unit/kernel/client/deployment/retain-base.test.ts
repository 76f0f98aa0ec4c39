/** Tests when, and for how long, the files of the current version may be retained. */
import { expect, test } from "vitest";
import {
  classifyRestore,
  planRetainedImages,
  planRetainedRollback,
} from "../../../../../kernel/client/deployment/retain/retain-base.ts";
import { filesOf } from "../../../../../kernel/client/deployment/retain/retain-plan.ts";
import { readManifest } from "../../../../../kernel/core/index/retain-manifest.ts";
import { indexOf, serverOf, versionOf } from "../update/scripted-routine.ts";

const SETTINGS = { policy: { patterns: ["*.js"], periodMs: 1e6 }, isDerived: false };
const baseOf = (tree) => ({ index: { ...tree, image: "b" }, provenance: { timestamp: 100_000 } });
const deploy = (tree, file, servers = [], now = 500_000) =>
  planRetainedImages(SETTINGS, indexOf("", file), tree && baseOf(tree), servers, now);
const FIRST = deploy(null, "a.js").plan.next;
const { interim: INTERIM, next: SECOND } = deploy(FIRST, "b.js").plan;
const live = (facts, more) => serverOf(1, "b", { versions: [versionOf("b", facts)], ...more });
const refusing = (image, timestamp) => serverOf(2, image, { refused: { image: "x", timestamp } });
const [APPROVAL, RELEASE] = [{ rules: { requiredSignatures: 2 } }, { release: { id: "r", isDerived: true } }];

test.each([
  [500_000, [], []],
  [100_000, [], [live(), serverOf(2, null)]],
  [470_000, [], [live({ liveMs: 90_000 }), live({ liveMs: 30_000 })]],
  [100_000, [], [live({ liveMs: 30_000 }, APPROVAL), live()]],
  [500_000, ["rejected"], [live(), refusing("x", 101_000)]],
  [500_000, [], [live(), refusing("x", 100_000)]],
  [100_000, [], [refusing("b", 101_000)]],
  [undefined, ["revoked"], [live({ isRevoked: true }), refusing("x", 101_000)]],
  [undefined, ["unverified"], [live({ isUnverified: true })]],
])("the period of a retained file starts at %s, with the warnings %j (%#)", (since, causes, servers) => {
  const { plan, notices } = deploy(SECOND, "c.js", servers);
  expect([readManifest(plan.next).files.get("/a.js"), notices.map(({ cause }) => cause)]).toEqual([
    since,
    causes,
  ]);
});

test("with approvals, files expire by the base's timestamp, and never on top of an interim image", () => {
  const base = { ...baseOf(deploy(SECOND, "c.js").plan.next), provenance: { timestamp: 1.5e6 } };
  const oldest = (facts) =>
    filesOf(planRetainedImages(SETTINGS, indexOf(""), base, [live(facts, APPROVAL)], 9e6).plan.next)[0];
  expect([oldest(), oldest(RELEASE)]).toEqual(["/b.js", "/a.js"]);
});

test("warns about a reused name, and retains nothing across hash algorithms", () => {
  const changed = { ...FIRST, hashes: FIRST.hashes.map(() => 1) };
  expect(deploy(changed, "a.js").notices).toEqual([{ kind: "names_reused", names: ["/a.js"] }]);
  expect(deploy({ ...FIRST, hashName: "sha512/256" }, "b.js").cause).toBe("format");
});

const keeping = (image) => ({
  signedAt: 1,
  responding: [serverOf(1, image, { versions: [{ image: "a" }] })],
});
test.each([
  ["resign", {}, {}, {}],
  ["compare", RELEASE, {}, {}],
  ["compare", {}, RELEASE, {}],
  ["resign", { isPresent: false }, RELEASE, {}],
  ["resign", { isPresent: false }, { ...RELEASE, isPresent: true }, {}],
  ["busy", RELEASE, {}, { arriving: {} }],
  ["busy", { ...RELEASE, isUnverified: true }, {}, {}],
  ["busy", RELEASE, {}, { signedAt: 1 }],
  ["busy", RELEASE, {}, keeping("a")],
  ["resign", RELEASE, {}, keeping("b")],
  ["resign", {}, RELEASE, { signedAt: 1 }],
  ["resign", RELEASE, { role: "assets" }, { signedAt: 1 }],
  ["resign", { ...RELEASE, role: "assets" }, {}, { signedAt: 1 }],
])("chooses '%s' to replace %j with %j (%#)", (kind, current, target, { signedAt, ...facts }) => {
  const versions = [versionOf("b", current), { image: "a", ...target }];
  const releases = { versions, responding: [live()], arriving: null, ...facts };
  expect(classifyRestore(releases, versions[1], { signedAt }).kind).toBe(kind);
});

test.each([
  ["/a.js,/b.js", SECOND, indexOf("", "a.js"), true, live()],
  ["unusable", SECOND, indexOf("", "a.js"), false, live()],
  ["unusable", SECOND, indexOf("", "a.js"), true, live({ isRevoked: true })],
  ["unusable", SECOND, FIRST, true, live({ isRevoked: true })],
  ["unusable", SECOND, FIRST, false, live({}, APPROVAL)],
  [null, SECOND, INTERIM, false, live()],
  [null, SECOND, INTERIM, true, live()],
  ["approval", SECOND, FIRST, true, live({}, APPROVAL)],
  ["/b.js", indexOf("", "c.js"), SECOND, false, live()],
])(
  "a rollback composes %s, and takes files only from a trusted version (%#)",
  (expected, current, kept, isTrusted, server) => {
    const result = planRetainedRollback(baseOf(current), kept, [server], 500_000, { isTrusted });
    expect(result?.next ? filesOf(result.next).join() : result).toBe(expected);
  },
);
