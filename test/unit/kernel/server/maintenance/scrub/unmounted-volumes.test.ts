/** Tests which sequences of measurements mean that a directory or its volume has gone. */
import { expect, test } from "vitest";
import type { DiskSpace } from "../../../../../../kernel/boundary/event.ts";
import type { VPath } from "../../../../../../kernel/core/model/ids.ts";
import { isOnUnmountedVolume } from "../../../../../../kernel/server/maintenance/scrub/unmounted-volumes.ts";
import { diagnosticsPage } from "../../../../../../kernel/server/monitoring/status/diagnostics.ts";
import { versionFor } from "../../../../../../kernel/server/state/path-state.ts";
import { createStory } from "../../../../../support/story/interpreter.ts";
import { pathOf } from "../../../node-rig.ts";

const VOLUME = { mountPoint: "/srv/site", identity: "2:1" };
const BENEATH = { mountPoint: "/srv", identity: "1:1" };
const STACKED = { ...VOLUME, layers: 2 };
const COVERED = { ...VOLUME, identity: "3:1" };
const INNER = { ...VOLUME, mounts: ["/x", "/unused", "/y/a/cache"] };
const DELETED = { refusal: { code: "missing", detail: "" } };

test.each<[string, object[], string[], string?]>([
  ["an unmount", [VOLUME, BENEATH, BENEATH], ["/site"], "/srv/site"],
  ["an unmount above it", [BENEATH, { ...COVERED, mountPoint: "/" }], ["/site"], "/srv"],
  ["a remount", [VOLUME, BENEATH, VOLUME], []],
  ["a new mount", [BENEATH, VOLUME], []],
  ["a move to another volume", [VOLUME, { ...BENEATH, mountPoint: "/srv/s" }], []],
  ["a replaced directory", [VOLUME, COVERED], []],
  ["the removal of a duplicate mount", [STACKED, VOLUME], []],
  ["the removal of the upper mount", [STACKED, COVERED, COVERED], ["/site"], "/srv/site"],
  ["an unchanged inner mount", [INNER, INNER], []],
  ["an inner unmount", [INNER, VOLUME, VOLUME], ["/site/x"], "/srv/site/x"],
  ["an inner remount", [INNER, VOLUME, INNER], []],
  ["a deletion", [VOLUME, DELETED], ["/site"]],
  ["a failed measurement", [VOLUME, {}], []],
  ["a failed first measurement", [DELETED], []],
])("reports the unavailable directories after %s", (name, measurements, unavailable, mountPoint) => {
  const { rig } = createStory(
    "has x/a A@0; has y/a A@0; has /other/x/a A@0; start other site numLevels=2",
  ).scene;
  const { node } = rig;
  for (const each of measurements)
    rig.feed({
      kind: "space",
      places: [{ root: "/srv/site", totalBytes: 0, freeBytes: 0, ...each } as DiskSpace],
    });
  expect(Object.values(diagnosticsPage(node).directories).map((each) => each.unavailable)).toEqual([
    [],
    unavailable,
  ]);
  expect(node.problems.list.get("images of site")?.what?.match(/volume at (.*?),/)?.[1]).toBe(mountPoint);
  expect(isOnUnmountedVolume(node, pathOf("x/a"))).toBe(mountPoint !== undefined);
  if (name.endsWith("remount"))
    expect(rig.wait(1_000).some((each) => each.kind === "disk" && each.request.kind === "find_deleted")).toBe(
      true,
    );
  else
    for (const path of ["/site/x/a", "/site/y/a", "/other/x/a"] as VPath[])
      expect(versionFor(node, path, "hold") === null).toBe(unavailable.some((each) => path.startsWith(each)));
});
