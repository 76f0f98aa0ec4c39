/** Stops or supersedes a version while a 0.6.12 server, which cannot cancel a download, is still downloading it. */
import { appendFileSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { afterEach, beforeAll, beforeEach, expect, test } from "vitest";
import { build } from "../adapters/built.ts";
import { OldServer } from "../rig/old-server.ts";
import { type Ended, endOf, until } from "../rig/process.ts";
import { plant, Rig } from "../rig/rig.ts";

const PATH = "/site/current";
const BUSY = "already_uploading_different_version";

let rig: Rig;
let old: OldServer;
beforeAll(build);
beforeEach(async () => {
  rig = await Rig.create("127.0.165");
  rig.configure(1, [1, 2]);
  const check = rig.script(`test ! -e ${rig.path("slow")} || exec sleep 50`);
  appendFileSync(join(rig.configOf(1), "server.yaml"), `check: [${check}]\n`);
  old = await OldServer.listen(rig.addressOf(2), rig.port, { peers: [rig.addressOf(1)], stallTimeoutMs: 0 });
  await rig.start(1);
  expect(await upload("first")).toMatchObject({ status: 0 });
  await oldServes("first");
}, 60_000);
afterEach(async () => {
  old.close();
  await rig.close();
});

const syncWords = (page: string): readonly string[] =>
  rig.signed(
    "sync",
    "--replace",
    `${plant(rig.path(page), { page })}:${PATH}`,
    "-t",
    "30s",
    rig.addressOf(1),
  );
const upload = (page: string): Promise<Ended> => rig.client(syncWords(page));
const oldServes = (page: string): Promise<unknown> =>
  until(`0.6.12 serves ${page}`, () => old.tree(PATH)["/page"] === page, 30_000);

/** Starts an upload and leaves it blocked: in the check hook on our server, and at `step` on the 0.6.12 server. */
async function beginRelease(page: string, step: "blocks" | "commit"): Promise<void> {
  writeFileSync(rig.path("slow"), "");
  old.holdAt = step;
  const client = rig.spawnClient(syncWords(page));
  const ended = endOf(client);
  await until("0.6.12 downloads", () => old.isHeld, 30_000);
  await expect
    .poll(() => rig.page(1, "/downloading/"), { timeout: 30_000 })
    .toMatchObject({ [PATH]: { is_checked: true } });
  client.kill("SIGKILL");
  await ended;
  rmSync(rig.path("slow"));
}

test("release stop ends the download on a 0.6.12 server, and the same image can be uploaded again later", async () => {
  await beginRelease("bad", "blocks");
  const stop = rig.client([...rig.signed("release", "stop", "-d", PATH), "-t", "30s", rig.addressOf(1)]);
  await expect.poll(() => rig.page(1, "/downloading/"), { timeout: 30_000 }).toEqual({});
  await until("0.6.12 rejects the stop", () => old.rejections.includes(BUSY), 30_000);
  old.holdAt = null;
  const stopped = await stop;
  expect(stopped, stopped.stderr).toMatchObject({ status: 0 });
  expect(old.tree(PATH)).toEqual({ "/page": "first" });
  expect(await upload("bad")).toMatchObject({ status: 0 });
  await oldServes("bad");
  expect(await rig.page(1, "/deleted/")).not.toContainEqual([PATH, expect.any(String)]);
}, 120_000);

test("a 0.6.12 server fetches an upload that it rejected as busy once it has finished the superseded version", async () => {
  await beginRelease("bad", "commit");
  await upload("fixed");
  // One rejection is of the client's upload, and one comes from its own reconciliation.
  await until("0.6.12 has compared the digest", () => old.rejections.length >= 2, 30_000);
  old.holdAt = null;
  await oldServes("fixed");
}, 120_000);
