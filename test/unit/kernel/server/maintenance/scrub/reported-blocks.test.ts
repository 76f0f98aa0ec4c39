/** Tests the limits on the work that a reader's report of a corrupt block can cause. */
import { expect, test } from "vitest";
import { createStory } from "../../../../../support/story/interpreter.ts";
import { imageOf, pathOf } from "../../../node-rig.ts";

test("verifies one reported block at a time, and repairs only the damage that it confirms", () => {
  const { scene, run } = createStory(
    "has a A@-1; start; send c1 GetBlocks image=A blocks=[0]; done load_index blocks=2",
  );
  const { rig } = scene;
  const [conn] = rig.node.connections.conns.keys();
  const request = { type: "GetBlocks", path: pathOf("a"), image: imageOf(1), wasCorrupt: true } as const;
  const readsAfterReport = (...blocks: number[]): readonly number[] => {
    rig.request(conn!, scene.requests.push({}), { ...request, blocks });
    const ends = rig.pending.flatMap((each) =>
      each.request.kind === "scrub_blocks"
        ? each.request.pieces.map(({ offset, length }) => offset + length)
        : [],
    );
    scene.processEffects();
    return ends;
  };
  expect(readsAfterReport(2)).toEqual([]);
  expect(readsAfterReport(1)).toEqual([65_536]);
  expect(readsAfterReport(0)).toEqual([]);
  run("done scrub_blocks");
  expect(rig.node.scrub.damaged.size).toBe(0);
  expect(readsAfterReport(0, 1)).toEqual([32_768]);
  run("done scrub_blocks wrong=differs; fail put_promise no_space");
  expect([...rig.node.problems.list.keys()]).toEqual(["damage of /site/a"]);
  expect(readsAfterReport(0)).toEqual([]);
});
