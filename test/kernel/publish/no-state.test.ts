/** Nothing is known of a path, and a tree may stand there all the same: its state went with the database. */
import { expect, test } from "vitest";
import { publishView } from "../../../kernel/uploads/uploads.ts";
import { createPublish, receive, verified } from "../../../kernel/publish/publish.ts";
import { addressOf, createRig, imageOf, pathOf, WALL } from "../rig.ts";

test.each([
  [false, "replace"],
  [true, "append"],
] as const)("what a peer has, append-only %s: %s", (appendOnly, mode) => {
  const rig = createRig({ settings: { appendOnly } });
  rig.start();
  const view = publishView(rig.node);
  const state = createPublish();
  const version = { timestamp: WALL, image: imageOf(1), signatures: [new Uint8Array(64)] };
  const origin = { kind: "peer", address: addressOf(1), listing: "/site" } as const;
  const [asked] = receive(state, { origin, path: pathOf("a"), mode: "append", version }, view);
  expect(asked).toMatchObject({ kind: "verify", ticket: 1 });
  expect(verified(state, 1, [true], view)).toMatchObject([{ kind: "put_promise", promised: { mode } }]);
});
