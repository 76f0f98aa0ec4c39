/** Checks that the data of every earlier release opens unchanged, and that the release opens it again after records were added. */
import { once } from "node:events";
import { readdirSync, readFileSync, statSync, watch, writeFileSync } from "node:fs";
import { join } from "node:path";
import { setTimeout } from "node:timers/promises";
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

const KILLS = 12;

test("the last release opens the data of a server that was killed during a change", {
  timeout: 600_000,
}, async () => {
  const [built] = await Promise.all([buildRelease(RELEASES.at(-1)), build()]);
  if (!built.ok) throw new Error(built.why);
  const rig = await ClusterRig.create("127.0.245");
  onTestFinished(() => rig.close());
  const released = rig
    .commandOf(1)
    .map((word) => (word === SERVER_PROGRAM ? join(built.programs, "daemon/main.js") : word));
  const run = (command: string, ...more: string[]) =>
    rig.client(rig.signed(command, ...more, rig.addressOf(1)));
  const change = (text: string, ...more: string[]) =>
    run(
      "put-file",
      "-s",
      join(writeFileTree(rig.path(text), { text }), "text"),
      "-d",
      "/site/a",
      "-f",
      "/page",
      ...more,
    );
  const page = () => readFileSync(rig.rootOf(1, "site/a/page"), "utf8");
  rig.configure(1, [1]);
  await rig.start(1);
  await run("sync", "--replace", `${writeFileTree(rig.path("first"), { page: "first" })}:/site/a`);
  expect((await change("after-0")).status).toBe(0);
  await rig.stop(1);

  for (let nth = 1; nth <= KILLS; nth++) {
    await rig.start(1);
    // The change makes its first write in the votes, and needs a few milliseconds from there to its receipt.
    const watcher = watch(join(rig.dbOf(1), "votes/site/paths"));
    const changed = change(`during-${nth}`, "--deadline", "2s");
    await once(watcher, "change");
    watcher.close();
    await setTimeout(2 * (nth - 1));
    await rig.stop(1, "SIGKILL");
    const { status } = await changed;
    expect(status === 0 ? [`during-${nth}`] : [`after-${nth - 1}`, `during-${nth}`]).toContain(page());

    await rig.run(1, released);
    const result = await change(`after-${nth}`);
    expect([result.status, page()], result.stderr).toEqual([0, `after-${nth}`]);
    expect(await rig.page(1)).toMatchObject({ images: 1, problems: [] });
    expect(readdirSync(join(rig.dbOf(1), "signatures/site")).toSorted()).toEqual(["a.floor", "a.state"]);
    await rig.stop(1);
  }
});
