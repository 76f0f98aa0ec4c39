/**
 * Tests retrying a commit that failed after the atomic switch. By then, the replaced tree has the stage's name and must
 * not be mistaken for the stage.
 */
import { expect, test } from "vitest";
import { stateFile } from "../../kernel/storage/names.ts";
import {
  below,
  belowOf,
  codeOf,
  failing,
  type Garden,
  grown,
  put,
  run,
  sealedOf,
  simWorld,
  upToCommit,
  worlds,
} from "./world.ts";

const OLD: Garden = { same: "1", tool: "old" };
const NEW: Garden = { same: "1", tool: { run: "new" }, "sub/empty": "", empty: "", link: { to: "same" } };
const STAGE = "group/.tmp.app.s2";

test.each(worlds)(
  "a retried commit leaves the replaced tree unchanged for its readers: $world",
  async ({ make }) => {
    const world = await make();
    put(world, OLD);
    const commit = upToCommit(world, { sealed: sealedOf(world, NEW), stage: "s2", mode: "replace" });
    let [isExchanged, syncs] = [false, 0];
    const once = failing(world, (call) => {
      isExchanged ||= call.call === "rename" && call.mode === "exchange";
      return isExchanged && call.call === "sync" && ++syncs === 1;
    });
    expect(codeOf(run(once, commit))).toBe("io");
    expect(below(world.tree(world.roots.images), STAGE)).toEqual(grown(OLD));
    expect(codeOf(run(world, { ...commit, again: true }))).toBe("fine");
    expect(below(world.tree(world.roots.images), STAGE)).toEqual(grown(OLD));
    expect(below(world.tree(world.roots.images), "group/app")).toEqual(grown(NEW));
    world.end();
  },
);

test("a retried commit makes the state file and the floor durable after their first sync failed", () => {
  for (let seed = 0; seed < 20; seed++) {
    const world = simWorld("weak");
    const commit = upToCommit(world, { sealed: sealedOf(world, OLD) });
    let isNamed = false;
    const last = failing(world, (call) => {
      isNamed ||= call.call === "rename" && call.to === stateFile("app");
      return isNamed && call.call === "sync";
    });
    expect(codeOf(run(last, commit))).toBe("io");
    expect(codeOf(run(world, { ...commit, again: true }))).toBe("fine");
    world.disk.crash(belowOf(seed));
    const left = [...world.tree(world.roots.db).keys()].map((path) => path.slice(path.lastIndexOf("/") + 1));
    expect(left).toEqual(expect.arrayContaining(["app.floor", "app.state"]));
  }
});
