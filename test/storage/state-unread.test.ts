/**
 * Tests startup after an interrupted replace when the state file is temporarily unreadable. The displaced tree must not
 * be mistaken for a foreign tree; it is left for the next recovery attempt.
 */
import { expect, test } from "vitest";
import {
  adoptRequest,
  done,
  failing,
  isCall,
  PowerCut,
  put,
  run,
  sealedOf,
  simWorld,
  upload,
  watched,
} from "./world.ts";

/**
 * Interrupts a replace after the atomic switch: the new tree is live, the old tree has the stage's name, and the state
 * file is still the old one.
 */
function halfReplaced() {
  const world = simWorld("weak");
  const old = put(world, { file: "old ".repeat(50) });
  const sealed = sealedOf(world, { file: "new ".repeat(50) });
  const killing = watched(world, (call) => {
    if (call.call === "rename" && call.to === "app.state" && call.from === "app.new.state")
      throw new PowerCut();
  });
  expect(() => upload(killing, { sealed, stage: "s2", mode: "replace" })).toThrow(PowerCut);
  world.restart();
  return { world, oldImage: old.index.image, newImage: sealed.index.image };
}

test("changes nothing while the state file is unreadable, and finishes the commit on the next attempt", () => {
  const { world, oldImage: old, newImage: young } = halfReplaced();
  const names = () => [...world.tree(world.roots.images).keys()].filter((name) => !name.includes("/file"));
  const before = names();
  const first = run(failing(world, isCall("open_file", "app.state"), "too_many_open"), adoptRequest(world));
  expect(first).toMatchObject({ ok: true, value: { unread: [{ key: "key" }] } });
  expect(names()).toEqual(before);
  const { found, unread, problems } = done(world, "adopted", adoptRequest(world, "r2"));
  expect({ unread, problems }).toEqual({ unread: [], problems: [] });
  expect(found).toMatchObject([{ committed: { image: young }, promised: null }]);
  expect(names()).toEqual(["group", "group/app"]);
  expect(young).not.toBe(old);
  expect(run(world, { kind: "load_index", image: young }).ok).toBe(true);
});
