import { expect, test } from "vitest";
import { statusPage } from "../../../kernel/status.ts";
import {
  createRig,
  found,
  imageOf,
  indexOf,
  pathOf,
  promised,
  sentFrames,
  stageLacking,
  stateOf,
  WALL,
} from "../rig.ts";
import { ANY_TIME } from "../../rig/since.ts";

/** A download of 20 blocks, of which the first has come and is being written. */
function writing() {
  const image = imageOf(7);
  const rig = promised(image);
  const blocks = Array.from({ length: 20 }, (_, at) => at);
  const prepare = () => {
    rig.done("load_index", { kind: "index", index: indexOf(image, 20) });
    return rig.done("prepare_stage", stageLacking(20, blocks));
  };
  const [first] = sentFrames(prepare(), 2).filter((message) => message.kind === "request");
  rig.respond(2, first!.id, { type: "GetBlock", data: new Uint8Array(32_768) });
  const problems = () => (statusPage(rig.node, "/status/") as { problems: unknown }).problems;
  return { rig, prepare, problems };
}

test("a block that the disk does not take is a problem on the status page", () => {
  const { rig, problems } = writing();
  expect(problems()).toEqual([]);
  rig.disk("write_block", { ok: false, code: "no_space", detail: "write: ENOSPC" });
  expect(problems()).toEqual([
    {
      about: "download /site/a",
      since: ANY_TIME,
      what: expect.stringMatching(/^the disk is full \(no_space: write: ENOSPC\); make room/),
    },
  ]);
});

test.each([
  ["busy", "EBUSY"],
  ["other_device", "EXDEV"],
] as const)("a mount point at the path of an image is named, and what to do (%s)", (code, errno) => {
  const { rig, problems } = writing();
  rig.disk("write_block", { ok: false, code, detail: `rename: ${errno}` });
  expect(problems()).toMatchObject([
    { what: expect.stringMatching(/^a mount point .*is in the way \(.*\); unmount it/) },
  ]);
});

test("a block that is not the one of its hash is no problem of this disk", () => {
  const { rig, problems } = writing();
  rig.disk("write_block", { ok: false, code: "block_hash_mismatch", detail: "file" });
  expect(problems()).toEqual([]);
});

test("the problem is gone when the download has been committed", () => {
  const { rig, problems } = writing();
  rig.disk("write_block", { ok: false, code: "no_space", detail: "write: ENOSPC" });
  rig.wait(1_000);
  rig.done("load_index", { kind: "index", index: indexOf(imageOf(7), 20) });
  rig.done("prepare_stage", stageLacking(20, []));
  expect(problems()).toHaveLength(1);
  rig.done("commit");
  expect(problems()).toEqual([]);
});

test("it is gone with a download that is not wanted any more, because what was here before is uploaded again", () => {
  const rig = createRig();
  rig.start([found(pathOf("a"), stateOf(imageOf(1), WALL))]);
  rig.open(2);
  rig.upload(2, 1, "a", imageOf(2), WALL + 1);
  rig.done("put_promise");
  rig.disk("load_index", { ok: false, code: "io", detail: "read: EIO" });
  expect([...rig.node.problems.list.keys()]).toEqual(["download /site/a"]);
  rig.upload(2, 2, "a", imageOf(1), WALL + 2);
  rig.done("put_state");
  expect([...rig.node.problems.list.keys()]).toEqual([]);
});

test("a stage that is found incomplete again and again is given up, and its client is told", () => {
  const image = imageOf(7);
  const rig = promised(image, { peers: 0 });
  const problems = () => (statusPage(rig.node, "/status/") as { problems: { what: string }[] }).problems;
  let told: unknown = null;
  let commits = 0;
  while (told === null && commits < 100) {
    rig.done("load_index", { kind: "index", index: indexOf(image, 1) });
    rig.done("prepare_stage", stageLacking(1, []));
    commits += 1;
    const answer = rig.disk("commit", { ok: false, code: "stage_incomplete", detail: "/file differs" });
    told = sentFrames(answer, 2)[0] ?? null;
    if (told !== null) break;
    expect(problems()).toMatchObject([
      { what: expect.stringMatching(/; then the download goes on automatically$/) },
    ]);
    for (let second = 0; second < 10; second++) rig.wait(1_000);
  }
  expect(told).toMatchObject({ notification: { type: "AbortedImage", reason: "stage_incomplete" } });
  expect(problems()).toMatchObject([
    { what: expect.stringMatching(/; the download is given up, and tried again/) },
  ]);
  expect([commits, rig.node.downloads.running.size]).toEqual([5, 0]);
});

test.each([
  ["already_exists", ["upload_refused"]],
  ["no_space", ["disk_failed", "upload_refused"]],
] as const)("a promise that the disk answers with %s is logged as %j", (code, marks) => {
  const rig = createRig();
  rig.start();
  rig.open(2);
  rig.upload(2, 1, "a", imageOf(1));
  const effects = rig.disk("put_promise", { ok: false, code, detail: "/site/a" });
  expect(effects.flatMap((each) => (each.kind === "trace" ? [each.mark] : []))).toEqual(marks);
});
