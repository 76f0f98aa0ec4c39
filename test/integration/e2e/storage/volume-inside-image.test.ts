/**
 * Tests a real server when the operator has mounted a volume inside a deployed image. The server must never delete the
 * volume's files.
 */
import { mkdirSync, readdirSync, writeFileSync } from "node:fs";
import { expect, onTestFinished, test } from "vitest";
import { build } from "../../../support/ensure-built.ts";
import { until } from "../../../support/rig/child-processes.ts";
import { ClusterRig, parseJsonRows } from "../../../support/rig/cluster-rig.ts";
import { canMountVolumes, mountTmpfs, unmountBelow } from "../../../support/rig/bind-mounts.ts";

test.runIf(canMountVolumes)(
  "preserves a volume mounted inside an image across uploads and a restart, and reports it until it is unmounted (needs root)",
  async () => {
    await build();
    const rig = await ClusterRig.create("127.0.107");
    onTestFinished(async () => {
      unmountBelow(rig.directory);
      await rig.close();
    });
    const untilProblem = (about: string, text: string): Promise<unknown> =>
      until(about, async () =>
        (await problems()).some((each) => each.about === about && each.what.includes(text)),
      );
    const problems = async () =>
      ((await rig.page(1)) as { problems: { about: string; what: string }[] }).problems;
    async function upload(content: string): Promise<void> {
      mkdirSync(rig.path("source/photos"), { recursive: true });
      writeFileSync(rig.path("source/index.html"), content);
      expect((await rig.sync("--replace", `${rig.path("source")}:/site/shop`, rig.addressOf(1))).status).toBe(
        0,
      );
    }

    rig.configure(1, [1]);
    await rig.start(1, "--keep-replaced", "2s");
    await upload("one");
    const photos = `${rig.rootOf(1)}/shop/photos`;
    mountTmpfs(photos);
    writeFileSync(`${photos}/1.jpg`, "a photo");
    await upload("one");
    expect(readdirSync(photos)).toEqual(["1.jpg"]);
    await untilProblem("mount in /site/shop", photos);
    const status = (...more: readonly string[]) => rig.client(["status", ...more, rig.addressOf(1)]);
    expect((await status()).stdout).toContain(`(mount in /site/shop: a volume is mounted at ${photos};`);
    expect(parseJsonRows(await status("--json"))[0]).toMatchObject({
      problems: [{ about: "mount in /site/shop" }],
    });

    await upload("two");
    await untilProblem("cleanup of /site/shop", "/photos");
    await untilProblem("mount in /site/shop", "/.tmp.old.shop.");
    expect(rig.logOf(1)).not.toContain("image_damaged");
    await rig.stop(1);
    await rig.start(1);
    await untilProblem("start: /site", "/photos");
    const [trash] = readdirSync(rig.rootOf(1));
    expect(readdirSync(`${rig.rootOf(1)}/${trash}`, { recursive: true })).toEqual(["photos", "photos/1.jpg"]);

    unmountBelow(rig.directory);
    await until("no problem is left", async () => (await problems()).length === 0);
    expect(readdirSync(rig.rootOf(1))).toEqual(["shop"]);
  },
);
