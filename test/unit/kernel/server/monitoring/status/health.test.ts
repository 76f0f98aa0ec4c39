/** Tests the scope of `/caught-up`, and the text of the health probes. */
import { expect, test } from "vitest";
import {
  formatHealth,
  formatHealthSummary,
} from "../../../../../../kernel/server/monitoring/status/health.ts";
import { healthOf } from "../../../../../../kernel/server/monitoring/status/status.ts";
import { createStory } from "../../../../../support/story/interpreter.ts";
import { pathOf } from "../../../node-rig.ts";

const READY = "has a A@0; start peers=0; wait 2s";
const LOST =
  "has a A@0; has ab B@0 missing=true; start peers=1; fail put_promise; lists n1 a=A@0; wait 9s; lists n1 a=A@0 ab=B@0";

test.each([
  [READY, "path=/site/a&path=%2Fsite/", /^ok$/],
  [READY, "path=/site/a&path=/site/b", /no version of a requested path/],
  [READY, "path=/site/a/b", /^not configured/],
  [READY, "path=/other", /^not configured/],
  [READY, "name=/site", /^not configured/],
  ["begin", "path=/site/b", /is starting/],
  ["start", "path=/site/b", /^catching up/],
  [LOST, "path=/site/a", /^ok$/],
  [LOST, "path=/site", /has lost/],
])("checks only the requested paths after `%s`: %s", (commands, query, reason) => {
  const { node } = createStory(commands).scene.rig;
  expect(healthOf(node, `/caught-up?${query}`)).toMatchObject({
    ok: reason.test("ok"),
    reason: expect.stringMatching(reason),
  });
});

test.each([
  [20, true, "/site/?19: lost"],
  [21, true, "and 1 more paths"],
  [21, false, "a path: lost"],
])(
  "names at most 20 of %i paths, without control characters, and only if permitted (%s)",
  (length, mayName, last) => {
    const rejected = Array.from({ length }, (_, at) => ({ path: pathOf(`\u001B${at}`), cause: "lost" }));
    expect(formatHealth({ ok: true, reason: "ok", rejected }, mayName).split("\n").at(-2)).toBe(last);
  },
);

test.each([
  ["begin", "starting: scanning its disks"],
  [READY, "1 path"],
  ["has a null promised=A@0; start; space freeBytes=1", "0 paths, downloading 1; problems: 1, see /status/"],
])("summarises the server for systemd after `%s`", (commands, summary) => {
  expect(formatHealthSummary(createStory(commands).scene.rig.node)).toBe(summary);
});
