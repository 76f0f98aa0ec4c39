/**
 * Counts the bytes that a survey of one path receives from the status pages of a real server state.
 *
 * @module-tag ci
 */
import { expect, test } from "vitest";
import type { Event } from "../../../../../kernel/boundary/event.ts";
import { createSurvey, step, surveyResults } from "../../../../../kernel/client/survey/survey.ts";
import { utf8Encode } from "../../../../../kernel/core/base/text.ts";
import type { Address, MonoMs, UnixMs, VPath } from "../../../../../kernel/core/model/ids.ts";
import { statusPage } from "../../../../../kernel/server/monitoring/status/status.ts";
import { createRig, foundImage, imageOf, START_WALL_MS, stateOf } from "../../node-rig.ts";

/** Surveys a server with `count` paths, which are `layout` with a number in place of `N`. */
function survey(layout: string, count: number, path: string, omittedField?: string) {
  const rig = createRig({ settings: { numLevels: layout.split("/").length - 2 } });
  const paths = Array.from({ length: count }, (_, at) => layout.replace("N", `${at}`) as VPath);
  rig.start(paths.map((each) => foundImage(each, stateOf(imageOf(1), START_WALL_MS))));
  rig.wait(1_000);
  const now = { mono: 0 as MonoMs, wall: START_WALL_MS as UnixMs };
  const state = createSurvey(
    { path: path as VPath, entryPoints: ["n0"], deadlineMs: 1_000, history: true },
    now,
  );
  const events: Event[] = [{ kind: "wake" }];
  let bytes = 0;
  for (const event of events)
    for (const effect of step(state, event, now)) {
      if (effect.kind === "resolve")
        events.push({ kind: "resolved", op: effect.op, addresses: ["192.0.2.1:1" as Address] });
      if (effect.kind !== "http_get") continue;
      const page = statusPage(rig.node, effect.path);
      const text = JSON.stringify(page, (name, value: unknown) =>
        name === omittedField ? undefined : value,
      );
      bytes += text.length;
      const response = page === null ? { status: 404, body: null } : { status: 200, body: utf8Encode(text) };
      events.push({ kind: "http_got", op: effect.op, ...response });
    }
  return { bytes, server: surveyResults(state)[0] };
}

test.each([
  ["/site/N", "/site/7", 1],
  ["/site/N/app", "/site/7/app", 1],
  ["/site/N", "/site/absent", 0],
  ["/site/N/app", "/unconfigured/7", 0],
])("the number of paths like %s does not affect the cost of surveying %s", (layout, path, holdings) => {
  const [few, many] = [survey(layout, 30, path), survey(layout, 3_000, path)];
  expect(many.server).toMatchObject({ answered: true, holdings: { length: holdings } });
  expect(many.bytes).toBeLessThanOrEqual(1.5 * few.bytes);
});

test("reads the listing for a base directory, or if an older server's history has no `head`", () => {
  expect(survey("/site/N", 30, "/site").server?.holdings).toHaveLength(30);
  expect(survey("/site/N", 30, "/site/7", "head").server).toEqual(survey("/site/N", 30, "/site/7").server);
});

test("does not take the holdings of a path whose history has the same URL", () => {
  expect(survey("/site/a N", 1, "/site/a%200").server?.holdings).toEqual([]);
});
