/** When commands of the operator run, what is written down of them, and what others hear. */
import { expect, test } from "vitest";
import { pathsBehind } from "../../../kernel/behind.ts";
import { getEntry } from "../../../kernel/catalog/catalog.ts";
import type { Version } from "../../../kernel/catalog/version.ts";
import { DEFAULT_SETTINGS, type DirectoryConfig, type DirectorySettings } from "../../../kernel/config.ts";
import type { Effect, HookRun } from "../../../kernel/effect.ts";
import { FEATURES } from "../../../kernel/features/feature.ts";
import { printOffer } from "../../../kernel/features/offer.ts";
import type { HookEnd } from "../../../kernel/hook-report.ts";
import type { ConnId, OpId } from "../../../kernel/ids.ts";
import { isRefused } from "../../../kernel/hooks/owed.ts";
import { happened } from "../../../kernel/node/facts.ts";
import { overviewOf } from "../../../kernel/overview.ts";
import type { DiskValue } from "../../../kernel/storage/request.ts";
import type { ByteString } from "../../../kernel/text.ts";
import { type HookMark, NO_MARK } from "../../../kernel/wire/hook-file.ts";
import { encodePacket, type GossipMessage } from "../../../kernel/wire/packet.ts";
import {
  addressOf,
  createRig,
  found,
  imageOf,
  machineOf,
  NOTHING,
  pathOf,
  type Rig,
  sentFrames,
  stateOf,
  WALL,
} from "../rig.ts";

const HOOK = { command: ["true"], timeoutMs: 1_000 };
const [A, B] = [imageOf(1), imageOf(2)];
const PATH = pathOf("a");
const OK: HookEnd = { kind: "ok", how: "", output: "" };
const NO: HookEnd = { kind: "refused", how: "exit code 1", output: "line 3" };

/** A server with such hooks that has just started. */
function started(hooks: Partial<DirectorySettings>, here?: Parameters<typeof found>[1]): Rig {
  const rig = createRig();
  const { directories } = rig.node.config;
  const settings = { ...DEFAULT_SETTINGS, everywhere: { ...DEFAULT_SETTINGS.everywhere, ...hooks } };
  rig.node.config = { ...rig.node.config, settings, directories };
  rig.start(here === undefined ? [] : [found(PATH, here)]);
  rig.wait(1_000);
  return rig;
}

/** The same, which also knows what a run before has left of them. */
function hooked(hooks: Partial<DirectorySettings>, mark?: HookMark, here?: Parameters<typeof found>[1]): Rig {
  const rig = started(hooks, here);
  rig.done("read_marks", { kind: "marks", marks: mark === undefined ? [] : [{ path: PATH, mark }] });
  return rig;
}

/** A client (connection 2) uploads an image of one block, which is here already. */
function arrive(rig: Rig, image = A, timestamp = WALL): void {
  if (!rig.node.links.conns.has(2 as never)) rig.open(2);
  rig.frame(2, { kind: "notification", notification: { type: "PublishImage", image } });
  rig.upload(2, 1, "a", image, timestamp);
  rig.done("put_promise");
  rig.prepare(image);
}

function runs(rig: Rig): readonly (Effect & HookRun)[] {
  return rig.all.flatMap((effect) => (effect.kind === "run_hook" ? [effect] : []));
}

/** @param files  what the command has written into */
function end(rig: Rig, how: HookEnd, files: readonly string[] = []): readonly Effect[] {
  const last = runs(rig).at(-1);
  if (last?.kind !== "run_hook") throw new Error("no command runs");
  const effects = rig.feed({ kind: "hook_done", op: last.op, end: how });
  if (!rig.pending.some(({ request }) => request.kind === "find_written")) return effects;
  return [...effects, ...rig.done("find_written", written(files))];
}

function written(files: readonly string[]): DiskValue {
  return { kind: "written", files: files as readonly ByteString[], others: [] };
}

const told = (effects: readonly Effect[]) =>
  sentFrames(effects, 2).flatMap((message) =>
    message.kind === "notification" ? [message.notification] : [],
  );

test("a check sees the complete tree, and its commit follows", () => {
  const rig = hooked({ check: HOOK });
  arrive(rig);
  expect(rig.pending.map(({ request }) => request.kind)).toContain("ready_stage");
  rig.done("ready_stage", { kind: "ready", isThere: false });
  rig.done("list_changes", { kind: "bytes", bytes: Uint8Array.of(1, 2) });
  const stage = rig.node.downloads.running.get(PATH)?.promised.stage;
  expect(runs(rig)).toMatchObject([
    { event: "check", stage, image: A, old: null, changes: Uint8Array.of(1, 2) },
  ]);
  end(rig, OK);
  expect(rig.pending.at(-1)?.request).toMatchObject({ kind: "commit", isReady: true });
  expect(told(rig.done("commit"))).toMatchObject([{ type: "ReceivedImage" }]);
});

test("what a check has said of an image goes with the image", () => {
  const rig = hooked({ check: HOOK });
  arrive(rig);
  rig.done("ready_stage", { kind: "ready", isThere: false });
  rig.done("list_changes", { kind: "bytes", bytes: new Uint8Array() });
  end(rig, OK);
  rig.done("commit");
  expect([...rig.node.hooks.reports.keys()]).toEqual([PATH]);
  const version = getEntry(rig.node.catalog, PATH).committed as Version;
  const [directory] = rig.node.config.directories as readonly [DirectoryConfig];
  const removal = { path: PATH, version, directory };
  happened<"removed">(rig.node, { kind: "removed", removal });
  expect(rig.node.hooks.reports.size).toBe(0);
});

test("a refused version is written down before it is given up, and only a newer one is taken again", () => {
  const rig = hooked({ check: HOOK });
  arrive(rig);
  rig.done("ready_stage", { kind: "ready", isThere: false });
  rig.done("list_changes", { kind: "bytes", bytes: new Uint8Array() });
  expect(told(end(rig, NO))).toEqual([]);
  const { request } = rig.pending.at(-1) ?? {};
  expect(request).toMatchObject({
    kind: "put_mark",
    mark: { owed: [], refused: { image: A, timestamp: WALL }, failed: null },
  });
  expect(told(rig.done("put_mark"))).toMatchObject([{ type: "AbortedImage", reason: "check_refused" }]);
  expect(rig.node.catalog.promises).toBe(0);
  rig.done("abort");
  expect([...pathsBehind(rig.node)]).toEqual([PATH]);
  expect(overviewOf(rig.node, [PATH])).toMatchObject({
    paths: { [PATH]: null },
    refused: { [PATH]: { image: A } },
  });
  arrive(rig, A, WALL + 1);
  rig.done("ready_stage", { kind: "ready", isThere: false });
  rig.done("list_changes", { kind: "bytes", bytes: new Uint8Array() });
  expect(runs(rig)).toHaveLength(2);
});

test.each([OK, NO, { ...NO, kind: "failed" as const }])(
  "a version into which its check has written is refused once, and images that share its files are mended: $kind",
  (how) => {
    const rig = hooked({ check: HOOK }, undefined, stateOf(B, WALL - 1));
    arrive(rig);
    rig.done("ready_stage", { kind: "ready", isThere: false, at: WALL + 5 });
    rig.done("list_changes", { kind: "bytes", bytes: new Uint8Array() });
    end(rig, how, ["/log"]);
    expect(rig.node.hooks.marks.get(PATH)?.refused).toMatchObject({ image: A, timestamp: WALL });
    expect(rig.node.hooks.reports.get(PATH)?.[0]?.report.how).toContain("written into the directory (log)");
    expect(told(rig.done("put_mark"))).toMatchObject([{ type: "AbortedImage", reason: "check_changed" }]);
    rig.done("abort");
    expect(rig.pending.at(-1)?.request).toMatchObject({ stage: null, image: B, since: WALL });
    rig.done("find_written", written(["/log"]));
    expect(rig.node.problems.list.get(`damage of ${PATH}`)).toMatch(/`check` has written into log: .*again/);
    expect(rig.pending.at(-1)?.request).toMatchObject({ kind: "put_promise", state: { image: B } });
  },
);

test("what a check has written that the server ends is found before its tree is deleted", () => {
  const rig = hooked({ check: HOOK }, undefined, stateOf(B, WALL - 1));
  arrive(rig);
  rig.done("ready_stage", { kind: "ready", isThere: false, at: WALL + 5 });
  rig.done("list_changes", { kind: "bytes", bytes: new Uint8Array() });
  arrive(rig, imageOf(3), WALL + 1);
  const kinds = rig.pending.map(({ request }) => request.kind);
  expect(kinds.indexOf("find_written")).toBeLessThan(kinds.indexOf("delete_old"));
  rig.done("find_written", written(["/log"]));
  rig.done("find_written", written(["/log"]));
  expect(rig.node.problems.list.has(`damage of ${PATH}`)).toBe(true);
});

test("a tree that cannot be looked at after its check is compared again by the commit", () => {
  const rig = hooked({ check: HOOK });
  arrive(rig);
  rig.done("ready_stage", { kind: "ready", isThere: false, at: WALL });
  rig.done("list_changes", { kind: "bytes", bytes: new Uint8Array() });
  const { op } = rig.node.hooks.running.get(PATH) ?? {};
  rig.feed({ kind: "hook_done", op: op as OpId, end: OK });
  rig.disk("find_written", { ok: false, code: "io", detail: "" });
  expect(rig.pending.at(-1)?.request).toMatchObject({ kind: "commit" });
  expect(rig.pending.at(-1)?.request).not.toHaveProperty("isReady");
});

test("a version that another one supersedes is checked no longer", () => {
  const rig = hooked({ check: HOOK });
  arrive(rig);
  rig.done("ready_stage", { kind: "ready", isThere: false });
  rig.done("list_changes", { kind: "bytes", bytes: new Uint8Array() });
  const [first] = runs(rig);
  arrive(rig, B, WALL + 1);
  expect(rig.all).toContainEqual({ kind: "end_hook", op: first?.kind === "run_hook" ? first.op : 0 });
  rig.done("ready_stage", { kind: "ready", isThere: false });
  end(rig, NO); // too late for the first, and the second is not asked yet
  rig.done("list_changes", { kind: "bytes", bytes: new Uint8Array() });
  expect(runs(rig)).toMatchObject([{ image: A }, { image: B }]);
  end(rig, OK);
  expect(rig.pending.at(-1)?.request).toMatchObject({ kind: "commit", image: B });
});

test("a version counts as received when its command has ended, and that is on the disk", () => {
  const rig = hooked({ after: HOOK });
  arrive(rig);
  const owed = [{ image: A, timestamp: WALL, old: null }];
  expect(rig.pending.at(-1)?.request).toMatchObject({
    kind: "commit",
    mark: { owed, refused: null, failed: null },
  });
  expect(told(rig.done("commit"))).toEqual([]);
  rig.done("list_changes", { kind: "bytes", bytes: new Uint8Array() });
  expect(runs(rig)).toMatchObject([{ event: "after", stage: null, image: A }]);
  expect(told(end(rig, OK))).toEqual([]);
  expect(told(rig.done("put_mark"))).toMatchObject([{ type: "ReceivedImage" }]);
});

test.each([
  ["what was cut off", [{ image: A, timestamp: WALL, old: B }], 1],
  ["nothing that has ended", [], 0],
  ["nothing for a version that is not here any more", [{ image: B, timestamp: WALL, old: null }], 0],
])("a start runs %s", (_, owed, count) => {
  const rig = hooked({ after: HOOK }, { owed, refused: null, failed: null }, stateOf(A, WALL));
  if (count > 0) rig.done("list_changes", { kind: "bytes", bytes: new Uint8Array() });
  expect(runs(rig)).toHaveLength(count);
});

test("of versions in quick succession the last one has its command run", () => {
  const rig = hooked({ after: HOOK });
  for (const [at, image] of [A, B, imageOf(3)].entries()) {
    arrive(rig, image, WALL + at);
    rig.done("commit");
    if (at === 0) rig.done("list_changes", { kind: "bytes", bytes: new Uint8Array() });
  }
  end(rig, OK);
  rig.done("list_changes", { kind: "bytes", bytes: new Uint8Array() });
  expect(runs(rig)).toMatchObject([{ image: A }, { image: imageOf(3), old: B }]);
});

test("a command that ends with its directory counts as not run", () => {
  const rig = hooked({ after: HOOK });
  arrive(rig);
  rig.done("commit");
  rig.done("list_changes", { kind: "bytes", bytes: new Uint8Array() });
  const { directories } = rig.node.config;
  rig.feed({ kind: "config_changed", directories: [] });
  expect(rig.all.at(-1)).toMatchObject({ kind: "trace", mark: "config_changed" });
  end(rig, { kind: "failed", how: "the server does not need it any more", output: "" });
  expect(rig.pending.map(({ request }) => request.kind)).not.toContain("put_mark");
  rig.feed({ kind: "config_changed", directories });
  expect(rig.node.hooks.running.size).toBe(0);
});

test("until a start knows which commands have ended, no client hears of an image", () => {
  const rig = started({ after: HOOK }, stateOf(A, WALL));
  rig.open(2);
  rig.frame(2, { kind: "notification", notification: { type: "PublishImage", image: A } });
  const before = rig.all.length;
  rig.upload(2, 1, "a", A, WALL);
  expect(told(rig.all.slice(before))).toEqual([]);
  expect(told(rig.done("read_marks", { kind: "marks", marks: [] }))).toMatchObject([
    { type: "ReceivedImage", image: A },
  ]);
});

test("until a start knows which commands have ended, no new version takes its name", () => {
  const rig = started({ after: HOOK }, stateOf(A, WALL));
  arrive(rig, B, WALL + 1);
  rig.done("ready_stage", { kind: "ready", isThere: false });
  expect(rig.pending.map(({ request }) => request.kind)).not.toContain("commit");
  const owed = [{ image: A, timestamp: WALL, old: null }];
  rig.done("read_marks", { kind: "marks", marks: [{ path: PATH, mark: { ...NO_MARK, owed } }] });
  const { request } = rig.pending.find((each) => each.request.kind === "commit") ?? {};
  expect(request).toMatchObject({ mark: { owed: [{ image: A }, { image: B }] } });
});

test("a refused version stays refused when an older one comes after it", () => {
  const refused = { image: B, timestamp: WALL + 1 };
  const rig = hooked({ check: HOOK }, { ...NO_MARK, refused });
  arrive(rig, A, WALL);
  rig.done("ready_stage", { kind: "ready", isThere: false });
  rig.done("list_changes", { kind: "bytes", bytes: new Uint8Array() });
  end(rig, OK);
  expect(rig.pending.at(-1)?.request).toMatchObject({ kind: "commit", mark: { refused } });
  expect(rig.node.problems.list.get(`hooks of ${PATH}`)).toContain("`check` has refused");
});

test("a client whose version is replaced while its command runs hears of that at once", () => {
  const rig = hooked({ after: HOOK });
  arrive(rig);
  rig.done("commit");
  rig.done("list_changes", { kind: "bytes", bytes: new Uint8Array() });
  arrive(rig, B, WALL + 5);
  expect(told(rig.done("commit"))).toMatchObject([
    { type: "AbortedImage", image: A, reason: "superseded_by_newer" },
  ]);
});

test("a client that waits for other servers hears that its version was replaced here", () => {
  const rig = started({});
  arrive(rig);
  expect(told(rig.done("commit"))).toMatchObject([{ type: "ReceivedImage", image: A }]);
  arrive(rig, B, WALL + 5);
  expect(told(rig.done("commit"))).toContainEqual(
    expect.objectContaining({ type: "AbortedImage", image: A, reason: "superseded_by_newer" }),
  );
});

test("a client hears of a failed command before the disk has written that down", () => {
  const rig = hooked({ after: HOOK });
  arrive(rig);
  rig.done("commit");
  rig.done("list_changes", { kind: "bytes", bytes: new Uint8Array() });
  expect(told(end(rig, NO))).toMatchObject([{ type: "ReceivedImage", image: A }]);
});

test.each([
  [
    "a refused version",
    { refused: { image: B, timestamp: WALL + 5, why: "exit code 1: line 3" } },
    "`check` has refused 00000000: exit code 1: line 3",
  ],
  [
    "one without words, of an older release",
    { refused: { image: B, timestamp: WALL + 5 } },
    "`check` has refused 00000000; when the version is wrong, upload a corrected one",
  ],
  [
    "a failed command",
    { failed: { image: A, timestamp: WALL, why: "exit code 2" } },
    "`after` has failed for 00000000: exit code 2; when the version is wrong, upload a corrected one",
  ],
])("after a restart the page still tells of %s", (_, mark, words) => {
  const rig = hooked({ check: HOOK, after: HOOK }, { ...NO_MARK, ...mark }, stateOf(A, WALL));
  expect(rig.node.problems.list.get(`hooks of ${PATH}`)).toContain(words);
});

test("another check may take what the one before has refused", () => {
  const refused = { image: B, timestamp: WALL + 5 };
  const rig = hooked({ check: HOOK }, { ...NO_MARK, refused }, stateOf(A, WALL));
  const { directories, settings } = rig.node.config;
  const feed = (check: typeof HOOK): void => {
    const everywhere = { ...settings.everywhere, check };
    rig.feed({ kind: "config_changed", directories, settings: { ...settings, everywhere } });
  };
  feed({ ...HOOK });
  expect(isRefused(rig.node, PATH, refused)).toBe(true);
  feed({ ...HOOK, command: ["mended"] });
  expect(isRefused(rig.node, PATH, refused)).toBe(false);
  expect(rig.pending.at(-1)?.request).toMatchObject({ kind: "put_mark", mark: NO_MARK });
  expect(rig.node.problems.list.size).toBe(0);
});

test("a version that is signed again has its failed command run once more, and counts as received after that", () => {
  const failed = { image: A, timestamp: WALL, why: "exit code 1" };
  const rig = hooked({ after: HOOK }, { ...NO_MARK, failed }, stateOf(A, WALL));
  rig.open(2);
  rig.frame(2, { kind: "notification", notification: { type: "PublishImage", image: A } });
  rig.upload(2, 1, "a", A, WALL + 5);
  expect(told(rig.done("put_state"))).toEqual([]);
  rig.done("list_changes", { kind: "bytes", bytes: new Uint8Array() });
  // A client that compares the index itself waits as well.
  rig.frame(2, { kind: "request", id: 9, request: { type: "GetIndexAt", path: PATH } });
  const answer = rig.done("read_index", { kind: "bytes", bytes: new Uint8Array(1) });
  expect(sentFrames(answer, 2)).toMatchObject([{ response: { type: "GetIndexAt", isOwing: true } }]);
  end(rig, OK);
  expect(rig.node.problems.list.has(`hooks of ${PATH}`)).toBe(false);
  rig.done("put_mark");
  expect(told(rig.done("put_mark"))).toMatchObject([{ type: "ReceivedImage", image: A }]);
});

test("a client hears what the check of another server has said, also where a shorter message has come first", () => {
  const rig = started({});
  const offer = printOffer(FEATURES);
  rig.feed({ kind: "conn_open", conn: 2 as ConnId, address: addressOf(9), side: "accepted", offer });
  arrive(rig);
  rig.done("commit");
  const say = (message: GossipMessage) => {
    const packet = { machine: machineOf(1), yourConfig: rig.node.directories.digest, message };
    const features = message.type === "BaseDirs" ? { features: FEATURES } : {};
    const bytes = encodePacket({ ...packet, ...features });
    return told(rig.feed({ kind: "datagram", from: addressOf(1), bytes }));
  };
  const complete = { ...NOTHING, complete: new Map([[PATH, A]]) };
  const hooks = { check: "passed", after: null, how: "", output: "" } as const;
  expect(say(complete)).toEqual([]); // what the hooks have said is on its way
  expect(say(complete)).toMatchObject([{ type: "ReceivedImage", machine: machineOf(1) }]);
  expect(say({ type: "Complete", path: PATH, image: A, hooks })).toMatchObject([{ hooks }]);
  expect([say({ type: "Complete", path: PATH, image: A, hooks }), say(complete)]).toEqual([[], []]);
});
