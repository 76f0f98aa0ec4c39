/** Tests the `/inventory/` endpoint, which counts paths and finds images without listing every path. */
import { expect, test } from "vitest";
import { parseRelayRequest, printRelayRequest } from "../../../../../../kernel/boundary/status/relay.ts";
import type { ImageId } from "../../../../../../kernel/core/model/ids.ts";
import { restrictTarget } from "../../../../../../kernel/server/cluster/auth/page-filter.ts";
import { statusPage } from "../../../../../../kernel/server/monitoring/status/status.ts";
import { createRig, foundImage, pathOf, START_WALL_MS, stateOf } from "../../../node-rig.ts";

const [COMMON, RARE] = ["a".repeat(64) as ImageId, "b".repeat(64) as ImageId];

function pageOf(target: string): unknown {
  const rig = createRig();
  rig.start(
    Array.from({ length: 100 }, (_, at) =>
      foundImage(pathOf(`p${at}`), stateOf(at === 99 ? RARE : COMMON, START_WALL_MS)),
    ),
  );
  return statusPage(rig.node, target);
}

test.each([RARE, `0${RARE.slice(1)}`, `${RARE.slice(1)}0`])("finds the image that resembles %s", (id) => {
  expect(pageOf(`/inventory/?image=${id}`)).toEqual({
    site: { paths: 100, live: [{ path: "/site/p99", image: RARE }] },
  });
});

test("limits the paths of each image separately", () => {
  expect(pageOf(`/inventory/?image=${COMMON}&image=${RARE}`)).toMatchObject({
    site: { live: { length: 7 } },
  });
});

test("can be relayed, and omits directories that the user may not read", () => {
  const page = `/inventory/?image=${RARE}&image=${COMMON}`;
  const request = { address: null, machine: null, pages: [page], isRetry: false };
  expect(parseRelayRequest(printRelayRequest(request))).toEqual(request);
  expect(pageOf(restrictTarget(page, ["site"]) ?? "")).toEqual(pageOf(page));
  expect(pageOf(restrictTarget(page, ["blog"]) ?? "")).toEqual({});
});
