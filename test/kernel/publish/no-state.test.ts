/** Nothing is known of a path, and a tree may stand there all the same: its state went with the database. */
import { expect, test } from "vitest";
import { receive } from "../../../kernel/publish/publish.ts";
import { addressOf, createRig, imageOf, pathOf, WALL } from "../rig.ts";

test.each([
  [false, "replace"],
  [true, "append"],
] as const)("what a peer has, append-only %s: %s", (appendOnly, mode) => {
  const rig = createRig({ settings: { appendOnly } });
  rig.start();
  const version = { timestamp: WALL, image: imageOf(1), signatures: [new Uint8Array(64)] };
  const origin = { kind: "peer", address: addressOf(1), listing: "/site" } as const;
  receive(rig.node, { origin, path: pathOf("a"), mode: "append", version });
  const [asked] = rig.node.out.splice(0);
  if (asked?.kind !== "verify") throw new Error("its signature is verified first");
  rig.feed({ kind: "verified", op: asked.op, holds: [true] });
  expect(rig.pending).toMatchObject([{ request: { kind: "put_promise", mode } }]);
});
