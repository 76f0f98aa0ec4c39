/** Tests that a server which has lost its database advises deleting a path only if no peer can replace its files. */
import { expect, test } from "vitest";
import { handleExamination } from "../../../../../../kernel/server/maintenance/scrub/unrecorded-trees.ts";
import { scheduleExamination } from "../../../../../../kernel/server/state/maintenance/presence.ts";
import { PATH, serverAfter } from "../../records/records-rig.ts";

test.each([
  ["no peer has the path", [`state of ${PATH}`], () => {}],
  ["a peer's signature is being verified", [], ({ admission }) => admission.uploads.set(1, { path: PATH })],
  [
    "a peer's digest differs",
    [],
    ({ antiEntropy, now }) =>
      antiEntropy.catchUp.reports.set("", {
        seenAt: now.mono,
        isComplete: true,
        unmatched: new Map([["/site", ""]]),
      }),
  ],
  [
    "a peer's listing is in flight",
    [],
    ({ antiEntropy }) => antiEntropy.inFlight.set("", { base: "/site", undecided: null }),
  ],
])("if %s, an unrecorded tree has the problems %j", (_, expected, prepare) => {
  const node = serverAfter("start", {});
  prepare(node);
  scheduleExamination(node.presence, PATH, Infinity, false);
  const examination = node.presence.examinations.get(PATH);
  const operation = { kind: "examine_path", path: PATH, root: "/srv/site", examination };
  handleExamination(node, operation, { ok: true, value: { kind: "unrecorded" } });
  expect([...node.problems.list.keys()].filter((about) => about.startsWith("state of"))).toEqual(expected);
});
