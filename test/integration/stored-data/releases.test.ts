/** Opens the snapshots of released servers' data. The system tests do the same with real builds, which needs the Git history. */
import { existsSync, readdirSync, readFileSync, readlinkSync, statSync } from "node:fs";
import { basename, join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { build, COMPILED_ADAPTERS } from "../../support/ensure-built.ts";
import { until } from "../../support/rig/child-processes.ts";
import { RELEASES } from "../interop/harness/build-old-release.ts";
import { createServer, LARGE_FILE, SNAPSHOTS } from "./snapshot.ts";

const snapshots = readdirSync(SNAPSHOTS)
  .filter((name) => name.endsWith(".json"))
  .map((name) => ({
    version: basename(name, ".json"),
    ...JSON.parse(readFileSync(join(SNAPSHOTS, name), "utf8")),
  }));

async function unpackSnapshot(version: string) {
  await build();
  const server = await createServer(COMPILED_ADAPTERS, 2);
  onTestFinished(() => server.rig.close());
  server.unpack(join(SNAPSHOTS, `${version}.tar.gz`));
  return { ...server, at: (file: string) => server.rig.rootOf(1, file) };
}

test("the last release has a snapshot", () => {
  const releases = snapshots.map(({ release }) => release);
  expect(releases, "run: npx tsx test/integration/stored-data/record.ts").toContain(RELEASES.at(-1));
});

test.each(snapshots)(
  "the versions, log, approvals, expiry and votes of $version remain usable",
  async ({ version, paths }) => {
    const { rig, run, start, describePaths, at } = await unpackSnapshot(version);
    const { ino } = statSync(at("site/edited/page"));
    await start();
    await until("the preview has expired", () => !existsSync(at("site/preview")));
    expect(await describePaths(paths.map(({ path }) => path))).toMatchObject(paths);
    expect([statSync(at("site/edited/page")).ino, existsSync(at("site/deleted"))]).toEqual([ino, false]);
    // The next test examines the problems that the later snapshots contain on purpose.
    const isUnexpected = ({ about }) => !/\/app\/|\/site\/unfinished/.test(about);
    await expect.poll(async () => (await rig.page(1)).problems.filter(isUnexpected)).toEqual([]);

    await run("patch -d /site/edited --remove /page --rename /copy:/page");
    await run("rollback -d /site/retained");
    await run("rollback -d /site/deleted");
    await run("rollback -d /prod/current");
    for (const path of ["site/edited", "site/retained", "site/deleted", "prod/current"])
      expect(readFileSync(at(`${path}/page`), "utf8"), path).toBe("first");
    expect(readdirSync(at("site/retained/assets")).toSorted()).toEqual(["first.js", "second.js"]);
  },
);

// The snapshot of alpha.5 does not have these.
test.each(snapshots.filter(({ version }) => version !== "1.0.0-alpha.5"))(
  "the versions directory, kept builds, hook state and unfinished upload of $version remain usable",
  async ({ version, paths }) => {
    const { rig, run, start, at } = await unpackSnapshot(version);
    const target = readlinkSync(at("app/code"));
    await start();
    expect(readlinkSync(at("app/code"))).toBe(target);
    expect(readdirSync(at("app/code")).toSorted()).toEqual(["a", "assets", "b", "c", "page"]);

    await until("a hook has run", () => existsSync(rig.path("hook-runs")));
    const problems = async () => (await rig.page(1)).problems.map(({ about, code }) => `${about}: ${code}`);
    await expect
      .poll(problems)
      .toEqual(["hooks of /app/failed: after_failed", "hooks of /app/rejected: check_rejected"]);
    expect(readFileSync(rig.path("hook-runs"), "utf8")).toBe("/app/pending\n");
    expect(existsSync(at("app/rejected"))).toBe(false);

    const { log } = paths.find(({ path }) => path === "/app/code");
    const { image } = log.find(({ record }) => record?.message === "first");
    await run(`rollback -d /app/code --to ${image}`);
    expect(readFileSync(at("app/code/page"), "utf8")).toBe("first");

    const before = await rig.bytesOf(1, "fetched");
    await run("sync --replace large:/site/unfinished");
    expect(readFileSync(at("site/unfinished/file")).equals(LARGE_FILE)).toBe(true);
    expect((await rig.bytesOf(1, "fetched")) - before).toBeLessThan(LARGE_FILE.length);
  },
);
