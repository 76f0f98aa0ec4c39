/**
 * Tests startup after an interrupted replace when the state file is temporarily unreadable. The displaced tree must not
 * be mistaken for a foreign tree; it is left for the next recovery attempt.
 */
import { expect, test } from "vitest";
import {
  adoptRequest,
  mustRun,
  withFailingCalls,
  isCall,
  PowerCut,
  uploadTree,
  runDiskRequest,
  sealTree,
  createSimWorld,
  runUpload,
  withCallObserver,
} from "../storage-fixtures.ts";

/**
 * Interrupts a replace after the atomic switch: the new tree is live, the old tree has the stage's name, and the state
 * file is still the old one.
 */
function setUpInterruptedReplace() {
  const world = createSimWorld("weak");
  const oldImage = uploadTree(world, { file: "old ".repeat(50) });
  const sealed = sealTree(world, { file: "new ".repeat(50) });
  const crashing = withCallObserver(world, (call) => {
    if (call.call === "rename" && call.to === "app.state" && call.from === "app.new.state")
      throw new PowerCut();
  });
  expect(() => runUpload(crashing, { sealed, stage: "s2", mode: "replace" })).toThrow(PowerCut);
  world.restart();
  return { world, oldImage: oldImage.index.image, newImage: sealed.index.image };
}

test("recovery of an interrupted replace changes nothing while the state file is unreadable, and finishes the commit on the next attempt", () => {
  const { world, oldImage, newImage } = setUpInterruptedReplace();
  const names = () => [...world.tree(world.roots.images).keys()].filter((name) => !name.includes("/file"));
  const before = names();
  const first = runDiskRequest(
    withFailingCalls(world, isCall("open_file", "app.state"), "too_many_open"),
    adoptRequest(world),
  );
  expect(first).toMatchObject({ ok: true, value: { unread: [{ key: "key" }] } });
  expect(names()).toEqual(before);
  const { found, unread, problems } = mustRun(world, "adopted", adoptRequest(world, "r2"));
  expect({ unread, problems }).toEqual({ unread: [], problems: [] });
  expect(found).toMatchObject([{ committed: { image: newImage }, promised: null }]);
  expect(names()).toEqual(["group", "group/app"]);
  expect(newImage).not.toBe(oldImage);
  expect(runDiskRequest(world, { kind: "load_index", image: newImage }).ok).toBe(true);
});
