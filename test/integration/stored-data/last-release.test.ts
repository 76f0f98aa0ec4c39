/** Opens a snapshot of the last release's data. The system tests do the same with real builds of every release, which needs the Git history. */
import { existsSync, readdirSync, readFileSync, statSync } from "node:fs";
import { expect, onTestFinished, test } from "vitest";
import { build, COMPILED_ADAPTERS } from "../../support/ensure-built.ts";
import { until } from "../../support/rig/child-processes.ts";
import { RELEASES } from "../interop/harness/build-old-release.ts";
import { createServer, RESPONSES } from "./snapshot.ts";

const recorded = JSON.parse(readFileSync(RESPONSES, "utf8"));

test("the snapshot is that of the last release", () => {
  expect(recorded.release, "run: npx tsx test/integration/stored-data/record.ts").toBe(RELEASES.at(-1));
});

test("the versions, log, approvals, expiry and votes of the last release remain usable", async () => {
  await build();
  const { rig, run, start, describePaths, unpack } = await createServer(COMPILED_ADAPTERS, 2);
  onTestFinished(() => rig.close());
  const at = (file: string) => rig.rootOf(1, file);
  unpack();
  const { ino } = statSync(at("site/edited/page"));
  await start();
  await until("the preview has expired", () => !existsSync(at("site/preview")));
  expect(await describePaths()).toMatchObject(recorded.paths);
  expect([statSync(at("site/edited/page")).ino, existsSync(at("site/deleted"))]).toEqual([ino, false]);
  await expect.poll(() => rig.page(1)).toMatchObject({ images: 3, problems: [] });

  await run("patch -d /site/edited --remove /page --rename /copy:/page");
  await run("rollback -d /site/retained");
  await run("rollback -d /site/deleted");
  await run("rollback -d /prod/current");
  for (const path of ["site/edited", "site/retained", "site/deleted", "prod/current"])
    expect(readFileSync(at(`${path}/page`), "utf8"), path).toBe("first");
  expect(readdirSync(at("site/retained/assets")).toSorted()).toEqual(["first.js", "second.js"]);
});
