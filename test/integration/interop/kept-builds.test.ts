/** Checks that the last release opens a database with kept builds, derived roots and the records of an undo. */
import { spawnSync } from "node:child_process";
import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { build, COMPILED_ADAPTERS } from "../../support/ensure-built.ts";
import { ClusterRig, parseJsonRows, writeFileTree } from "../../support/rig/cluster-rig.ts";
import { lastRelease } from "./harness/build-old-release.ts";

test("the last release opens the database, lists the same log, and restores a kept build", async ({
  skip,
}) => {
  const [old] = await Promise.all([lastRelease(), build()]);
  const programs = old.ok ? old.programs : skip(old.why);
  const rig = await ClusterRig.create("127.0.179");
  onTestFinished(() => rig.close());
  rig.configure(1, [1]);
  const keepVersions = (count: number) =>
    writeFileSync(join(rig.configOf(1), "server.yaml"), `keep-versions: ${count}\n`);
  keepVersions(1);
  await rig.start(1);
  const words = (...args: string[]) => rig.signed(...args, "-d", "/site/a", rig.addressOf(1));
  const run = async (...args: string[]) => parseJsonRows(await rig.client(words(...args, "--json")));
  const imagesOf = (rows, type: string) => rows.flatMap((row) => (row.type === type ? row.image : []));
  function sync(page: string, ...more: string[]) {
    const source = writeFileTree(rig.path(page), { page });
    return rig.client(rig.signed("sync", "--replace", `${source}:/site/a`, ...more, rig.addressOf(1)));
  }
  for (const page of ["first", "second"]) {
    await sync(page);
    if (page === "first")
      expect((await sync("faulty", "--rollback-on-failure", "--test", "false")).status).toBe(3);
    // With --old-image, a change states no root.
    for (const text of ["1", "2", "3"]) {
      const [live] = imagesOf(await run("history"), "version");
      writeFileSync(rig.path("rates"), text);
      await run("put-file", "-s", rig.path("rates"), "-f", "/rates", "--old-image", live);
    }
  }
  const [kept, logged] = [
    imagesOf(await run("history"), "version"),
    imagesOf(await run("history", "--all"), "event"),
  ];
  await rig.stop(1);

  keepVersions(9);
  await rig.run(
    1,
    rig.commandOf(1).map((word) => word.replace(join(COMPILED_ADAPTERS, "/"), `${programs}/`)),
  );
  const runOld = (...args: string[]) =>
    parseJsonRows(
      spawnSync(
        process.execPath,
        [join(programs, "cli/main.js"), "--port", `${rig.port}`, ...words(...args, "--json")],
        {
          encoding: "utf8",
          env: rig.environment(),
        },
      ),
    );
  expect(readFileSync(`/proc/${rig.pidOf(1)}/cmdline`, "utf8")).toContain(programs);
  expect(imagesOf(runOld("history"), "version")).toEqual(kept);
  expect(logged).toHaveLength(10);
  expect(imagesOf(runOld("history", "--verify"), "event")).toEqual(logged);
  expect(runOld("rollback", "--to", kept.at(-1)).at(-1)).toMatchObject({ ok: true });
  expect(["page", "rates"].map((name) => readFileSync(join(rig.rootOf(1), "a", name), "utf8"))).toEqual([
    "first",
    "3",
  ]);
});
