import { problemSaying } from "../../../../../support/problems.ts";
import { expect, test } from "vitest";
import { detectStalls } from "../../../../../../kernel/server/monitoring/stalls/stall-detector.ts";
import { setProblem } from "../../../../../../kernel/server/state/monitoring/problems.ts";
import { requestDisk } from "../../../../../../kernel/server/state/node-state.ts";
import { PATH, serverAfter } from "../../replication/replication-rig.ts";

const place = { path: PATH, root: "/srv/site" };

test.each([
  [{ kind: "commit", place }, "/srv/site"],
  [{ kind: "adopt", root: "/srv/web" }, "/srv/web"],
  [{ kind: "find_deleted", root: "/srv/web", trees: [] }, "/srv/web"],
  [{ kind: "put_state", place }, "the database"],
  [{ kind: "load_index" }, "the database"],
])("blames the disk of a stalled request, and counts a pause of the process as 5 s: %j", (request, disk) => {
  const { node, at } = serverAfter("start stillMs=6s");
  node.stalls.disks.inFlight.clear();
  requestDisk(node, { kind: "save" }, request);
  const subjects = [1_000, 100_000, 100_999, 101_000].map((ms) => {
    detectStalls(at(ms));
    return [...node.problems.list.keys()].join();
  });
  expect(subjects).toEqual(["", "", "", `frozen disk ${disk}`]);
});

test("neither replaces nor clears another module's message about a stall", () => {
  const { node, run } = serverAfter("start; space isFrozen=true; wait 2s");
  setProblem(node, "frozen disk /srv/site", problemSaying("specific"));
  run("wait 2s; space; wait 2s");
  expect(node.problems.list.get("frozen disk /srv/site")?.what).toBe("specific");
});
