import { expect, test } from "vitest";
import { awaitReplacedBuild } from "../../../../../kernel/client/deployment/retain/replaced-build.ts";
import { runScripted, serverOf, versionOf } from "../update/scripted-routine.ts";
import { START } from "../upload/transfer-fixture.ts";

const SILENT = [serverOf(1, null, { answered: false })];
const withHook = (afterFailed) => [serverOf(1, "b", { versions: [versionOf("b", { afterFailed })] })];

test.each([
  ["no server responds again", "deadline", [SILENT]],
  ["a server returns with a failed hook", "hook", [SILENT, withHook(true)]],
  ["a server returns with a passed hook", "received", [SILENT, withHook(false)]],
])("if %s, a replaced deployment ends with %s", (_, why, survey) => {
  const run = {
    buildRef: { id: "b" },
    signedAt: 0,
    command: { deadline: START + 5_000, request: { confirm: null } },
    settings: { place: { path: "/site/a", cluster: { entryPoints: ["n1"] } } },
  };
  const replaced = { outcome: { kind: "made" }, winner: "c", finished: { ok: true, why: "received" } };
  const { result } = runScripted(awaitReplacedBuild(run, replaced), { survey });
  expect(result).toMatchObject({
    outcome: { kind: why === "received" ? "made" : "failed" },
    finished: { why },
  });
});
