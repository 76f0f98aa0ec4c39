/** Checks that the data of every earlier release opens unchanged, and that the release opens it again after records were added. */
import { readFileSync, statSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { buildRelease, RELEASES } from "../integration/interop/harness/build-old-release.ts";
import { build } from "../support/ensure-built.ts";
import { ClusterRig, parseJsonRows, writeFileTree } from "../support/rig/cluster-rig.ts";
import { SERVER_PROGRAM } from "../support/rig/server-config.ts";

test.each(RELEASES)("the data of release %s opens unchanged", { timeout: 600_000 }, async (commit) => {
  const [built] = await Promise.all([buildRelease(commit), build()]);
  if (!built.ok) throw new Error(built.why);
  const rig = await ClusterRig.create("127.0.245");
  onTestFinished(() => rig.close());
  const released = join(built.programs, "daemon/main.js");
  const startReleased = () =>
    rig.run(
      1,
      rig.commandOf(1).map((word) => (word === SERVER_PROGRAM ? released : word)),
    );
  const run = async (command: string, ...more: string[]) => {
    const result = await rig.client(rig.signed(command, ...more, "--json", rig.addressOf(1)));
    expect(result.status, result.stdout).toBe(0);
    return parseJsonRows(result);
  };
  const deploy = (name: string, page: string, ...more: string[]) =>
    run("sync", "--replace", `${writeFileTree(rig.path(page), { page })}:/site/${name}`, ...more);
  const versions = async () =>
    (await run("status")).flatMap(({ path, image, state }) => (image ? [{ path, image, state }] : []));
  const page = rig.rootOf(1, "site/a/page");
  rig.configure(1, [1]);
  const settings = join(rig.configOf(1), "server.yaml");
  const keepsVersions = commit !== RELEASES[0];
  if (keepsVersions) writeFileSync(settings, "keep-versions: 2\n");
  await startReleased();
  for (const [name, text] of [
    ["a", "first"],
    ["a", "second"],
    ["b", "other"],
  ] as const)
    await deploy(name, text);
  const before = [await versions(), statSync(page).ino];
  await rig.stop(1);

  await rig.start(1);
  expect([await versions(), statSync(page).ino]).toEqual(before);
  expect(await rig.page(1)).toMatchObject({ images: 2, problems: [] });
  if (keepsVersions) await run("rollback", "-d", "/site/a", "--message", "After the upgrade");
  else await deploy("a", "first", "--message", "After the upgrade");
  expect(readFileSync(page, "utf8")).toBe("first");
  await run("delete", "-d", "/site/b");
  const after = await versions();
  expect(after).toHaveLength(1);
  await rig.stop(1);

  await startReleased();
  expect(await versions()).toEqual(after);
});
