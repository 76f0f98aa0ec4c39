/** Stops or supersedes a version while a 0.6.12 server, which cannot cancel a download, is still downloading it. */
import { appendFileSync, existsSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { afterEach, beforeAll, beforeEach, expect, test } from "vitest";
import { build } from "../../../support/ensure-built.ts";
import { FakeLegacyServer } from "../../../support/rig/legacy/fake-server.ts";
import { type ProcessResult, collectOutput, until } from "../../../support/rig/child-processes.ts";
import { writeFileTree, ClusterRig } from "../../../support/rig/cluster-rig.ts";

const PATH = "/site/current";
const BUSY = "already_uploading_different_version";

let rig: ClusterRig;
let legacyServer: FakeLegacyServer;
beforeAll(build);
beforeEach(async () => {
  rig = await ClusterRig.create("127.0.165");
  rig.configure(1, [1, 2]);
  // The hook deletes the marker itself, because the server reports a check before the hook's process has started.
  const check = rig.script(`! rm ${rig.path("slow")} 2>/dev/null || exec sleep 50`);
  appendFileSync(join(rig.configOf(1), "server.yaml"), `check: [${check}]\n`);
  legacyServer = await FakeLegacyServer.listen(rig.addressOf(2), rig.port, {
    peers: [rig.addressOf(1)],
    stallTimeoutMs: 0,
  });
  await rig.start(1);
  expect(await upload("first")).toMatchObject({ status: 0 });
  await waitForLegacyServer("first");
});
afterEach(async () => {
  legacyServer.close();
  await rig.close();
});

const syncArgs = (page: string): readonly string[] =>
  rig.signed(
    "sync",
    "--replace",
    `${writeFileTree(rig.path(page), { page })}:${PATH}`,
    "-t",
    "30s",
    rig.addressOf(1),
  );
const upload = (page: string): Promise<ProcessResult> => rig.client(syncArgs(page));
const waitForLegacyServer = (page: string): Promise<unknown> =>
  until(`0.6.12 serves ${page}`, () => legacyServer.tree(PATH)["/page"] === page, 30_000);

/** Starts an upload and leaves it blocked: in the check hook on our server, and at `step` on the 0.6.12 server. */
async function startBlockedUpload(page: string, step: "blocks" | "commit"): Promise<void> {
  writeFileSync(rig.path("slow"), "");
  legacyServer.holdAt = step;
  const client = rig.spawnClient(syncArgs(page));
  const ended = collectOutput(client);
  await until("0.6.12 downloads", () => legacyServer.isHeld, 30_000);
  await expect.poll(() => rig.page(1, "/downloading/")).toMatchObject({ [PATH]: { is_checked: true } });
  await until("the check hook is blocked", () => !existsSync(rig.path("slow")));
  client.kill("SIGKILL");
  await ended;
}

test("release stop ends the download on a 0.6.12 server, and the same image can be uploaded again later", async () => {
  await startBlockedUpload("bad", "blocks");
  const stop = rig.client([...rig.signed("release", "stop", "-d", PATH), "-t", "30s", rig.addressOf(1)]);
  await expect.poll(() => rig.page(1, "/downloading/")).toEqual({});
  await until("0.6.12 rejects the stop", () => legacyServer.rejections.includes(BUSY));
  legacyServer.holdAt = null;
  const stopped = await stop;
  expect(stopped, stopped.stderr).toMatchObject({ status: 0 });
  expect(legacyServer.tree(PATH)).toEqual({ "/page": "first" });
  expect(await upload("bad")).toMatchObject({ status: 0 });
  await waitForLegacyServer("bad");
  expect(await rig.page(1, "/deleted/")).not.toContainEqual([PATH, expect.any(String)]);
});

test("a 0.6.12 server that rejected a new version as busy fetches it after finishing its download of the older version", async () => {
  await startBlockedUpload("bad", "commit");
  await upload("fixed");
  // One rejection is of the client's upload, and one comes from its own reconciliation.
  await until("0.6.12 has compared the digest", () => legacyServer.rejections.length >= 2, 30_000);
  legacyServer.holdAt = null;
  await waitForLegacyServer("fixed");
});
