/** Tests `GetTimes`, which returns the modification times of the files of a committed version. */
import { expect, test } from "vitest";
import type { Effect } from "../../../../../../kernel/boundary/effect.ts";
import type { Request } from "../../../../../../kernel/core/wire/messages/message-types.ts";
import {
  createRig,
  foundImage,
  imageOf,
  pathOf,
  type Rig,
  sentFrames,
  stateOf,
  START_WALL_MS,
} from "../../../node-rig.ts";

const IMAGE = imageOf(1);
const TIMES_REQUEST: Request = { type: "GetTimes", image: IMAGE, path: pathOf("a"), from: 7 };
const DATA = Uint8Array.of(1, 2, 3, 4);
const responsesIn = (effects: readonly Effect[]) =>
  sentFrames(effects).map((each) => (each.kind === "response" ? each.response : each));

function rigWithImage(): Rig {
  const rig = createRig();
  rig.start([foundImage(pathOf("a"), stateOf(IMAGE, START_WALL_MS))]);
  rig.open(2);
  return rig;
}

test("`GetTimes` returns the file modification times of a committed version from disk, and its response uses flow-control credit", () => {
  const rig = rigWithImage();
  expect(responsesIn(rig.request(2, 1, TIMES_REQUEST))).toEqual([]);
  expect(rig.pending.at(-1)?.request).toMatchObject({ kind: "list_times", image: IMAGE, from: 7 });
  expect(rig.node.serving.credit.unlistedBytes).toBe(256 * 1024);
  expect(responsesIn(rig.done("list_times", { kind: "bytes", bytes: DATA }))).toEqual([
    { type: "GetTimes", data: DATA },
  ]);
  expect(rig.node.serving.credit.unlistedBytes).toBe(0);
});

test("`GetTimes` returns no modification times for another version, a path without an image, or a tree that cannot be read", () => {
  const rig = rigWithImage();
  const none = { type: "GetTimes", data: null };
  const others = [{ image: imageOf(2) }, { path: pathOf("b") }, { path: "/other/a" }, { path: "/site" }];
  for (const [id, other] of others.entries())
    expect(responsesIn(rig.request(2, id, { ...TIMES_REQUEST, ...other } as Request))).toEqual([none]);
  rig.request(2, 9, TIMES_REQUEST);
  expect(responsesIn(rig.disk("list_times", { ok: false, code: "missing", detail: "" }))).toEqual([none]);
});

test("`GetTimes` returns no modification times if the version is replaced while they are being read", () => {
  const rig = rigWithImage();
  rig.request(2, 1, TIMES_REQUEST);
  rig.upload(2, 2, "a", imageOf(2), START_WALL_MS + 1);
  rig.frame(2, { kind: "notification", notification: { type: "PublishImage", image: imageOf(2) } });
  rig.commit(imageOf(2));
  const out = rig.done("list_times", { kind: "bytes", bytes: DATA });
  expect(responsesIn(out)).toEqual([{ type: "GetTimes", data: null }]);
});
