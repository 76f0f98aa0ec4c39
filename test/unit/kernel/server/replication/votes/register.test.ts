/** Tests a voter's rules for a reservation that it has inherited from another voter. */
import { expect, test } from "vitest";
import type { ImageId, VPath } from "../../../../../../kernel/core/model/ids.ts";
import type { VersionId } from "../../../../../../kernel/core/model/votes.ts";
import {
  inheritRecord,
  readPath,
  reserve,
} from "../../../../../../kernel/server/replication/votes/register.ts";
import { openDirectoryVotes } from "../../../../../../kernel/server/state/replication/votes.ts";
import { createRig } from "../../../node-rig.ts";

const PATH = "/site/current" as VPath;
const versionAt = (timestamp: number): VersionId => ({
  timestamp,
  image: String(timestamp).repeat(64) as ImageId,
});
const GRANT = { version: versionAt(9), base: versionAt(1), attempt: "a".repeat(32) };

/** Returns a voter that has merged the record of the only voter that made `GRANT` with another voter's. */
function voterWithInherited(otherBase: VersionId) {
  const rig = createRig();
  rig.start();
  const directory = openDirectoryVotes(rig.node.votes, "site");
  inheritRecord(directory, { path: PATH, reserved: 9, base: GRANT.base, grants: [GRANT], forgotten: 0 });
  inheritRecord(directory, { path: PATH, reserved: 0, base: otherBase, grants: [], forgotten: 0 });
  return { node: rig.node, directory };
}

test.each([
  ["its base is still current", GRANT.base, "granted"],
  ["its version has been committed", GRANT.version, "granted"],
  ["an earlier rival has been committed on the same base", versionAt(5), "stale_base"],
] as const)("answers a repeated reservation when %s", (_, base, verdict) => {
  const { node, directory } = voterWithInherited(base);
  expect(reserve(node, directory, PATH, GRANT)).toBe(verdict);
});

test("refuses a repeated reservation after its client has queried the outcome", () => {
  const { node, directory } = voterWithInherited(GRANT.base);
  readPath(node, directory, PATH, { id: GRANT.attempt, first: 9, last: 9 });
  expect(reserve(node, directory, PATH, GRANT)).toBe("stale_time");
});
