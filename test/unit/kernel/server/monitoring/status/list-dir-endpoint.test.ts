/** Tests the `/list-dir/` endpoint, which lists one base directory. */
import { expect, test } from "vitest";
import type { VPath } from "../../../../../../kernel/core/model/ids.ts";
import { listPagePath } from "../../../../../../kernel/boundary/status/status-page-parser.ts";
import { statusPage } from "../../../../../../kernel/server/monitoring/status/status.ts";
import { createRig, foundImage, imageOf, pathOf, stateOf, START_WALL_MS } from "../../../node-rig.ts";

test("serves a directory's listing only under its canonical path", () => {
  const rig = createRig();
  rig.start([foundImage(pathOf("x"), stateOf(imageOf(1), START_WALL_MS))]);
  const pendingBefore = rig.pending.length;
  for (const path of ["/list-dir/site", "/list-dir/site/"])
    expect(statusPage(rig.node, path)).toMatchObject({ x: { image: imageOf(1) } });
  for (const path of [
    "site/../site",
    "site/../site/",
    "./site",
    "/site",
    "../site",
    "site/.",
    "site//",
    "other/../site",
  ])
    expect(statusPage(rig.node, `/list-dir/${path}`), path).toBeNull();
  expect(rig.pending).toHaveLength(pendingBefore);
});

test.each([
  ["plain", "/list-dir/plain"],
  ["50%", "/list-dir/50%"],
  ["a b", "/list-dir/a%20b"],
  ["a%20b", "/list-dir/a%20b"],
  ["größe #1?", "/list-dir/gr%C3%B6%C3%9Fe%20%231%3F"],
  ["100% of", "/list-dir/100%25%20of"],
])("the listing of a directory named %j is served at the URL %s", (key, url) => {
  const path = `/${key}` as VPath;
  expect(listPagePath(path)).toBe(url);
  const rig = createRig({ keys: [key] });
  rig.start([foundImage(`${path}/x` as VPath, stateOf(imageOf(1), START_WALL_MS))]);
  expect(statusPage(rig.node, url)).toMatchObject({ x: { image: imageOf(1) } });
});
