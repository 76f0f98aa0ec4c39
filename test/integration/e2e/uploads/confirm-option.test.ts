/** Tests `--confirm`, which counts a server only after that server has confirmed the version to the client directly. */
import { writeFileSync } from "node:fs";
import { afterAll, beforeAll, expect, test } from "vitest";
import { build } from "../../../support/ensure-built.ts";
import { type ProcessResult, collectOutput, until } from "../../../support/rig/child-processes.ts";
import { writeFileTree, parseJsonResult, ClusterRig } from "../../../support/rig/cluster-rig.ts";
import { EXPIRING_DEADLINE } from "../../../support/time-limits.ts";

let rig: ClusterRig;
let source: string;
beforeAll(async () => {
  await build();
  rig = await ClusterRig.create("127.0.58");
  await rig.startAll(3);
  source = writeFileTree(rig.path("source"), { "a/b": "one", c: "two" });
});
afterAll(() => rig.close());

type UploadResult = {
  readonly uploads: readonly { readonly confirmed: readonly string[]; readonly reason: string }[];
};
const confirmedBy = (ended: ProcessResult) =>
  (parseJsonResult(ended) as UploadResult).uploads[0]?.confirmed.toSorted();
const addresses = (...servers: readonly number[]) =>
  servers.map((each) => `${rig.addressOf(each)}:${rig.port}`);

function client(command: string, ...args: readonly string[]): Promise<ProcessResult> {
  return rig.client(rig.signed(command, "--json", ...args, rig.addressOf(1)));
}

test("sync, put-file and patch exit with status 0 once all three servers have confirmed", async () => {
  const sent = await client("sync", "--replace", `${source}:/site/current`, "--confirm", "all");
  expect(sent).toMatchObject({ status: 0 });
  expect(confirmedBy(sent)).toEqual(addresses(1, 2, 3));
  const local = rig.path("local");
  writeFileSync(local, "three");
  const put = await client("put-file", "-d", "/site/current", "-s", local, "-f", "/d", "--confirm", "3");
  expect(put).toMatchObject({ status: 0 });
  expect(confirmedBy(put)).toEqual(addresses(1, 2, 3));
  const patched = await client("patch", "-d", "/site/current", "--remove", "/c", "--confirm", "all");
  expect(patched).toMatchObject({ status: 0 });
  expect(confirmedBy(patched)).toEqual(addresses(1, 2, 3));
});

test("--confirm all waits for a dead server to restart, while 2 and majority succeed and name it", async () => {
  await until("server 1 knows server 3", async () =>
    Object.keys((await rig.page(1, "/peers/")) as object).includes("3".padStart(32, "0")),
  );
  await rig.stop(3, "SIGKILL");
  writeFileSync(`${source}/c`, "four");
  const replace = ["--replace", `${source}:/site/current`] as const;
  const two = await client("sync", ...replace, "--confirm", "2");
  const withoutThird = { uploads: [{ missing: [{ address: addresses(3)[0], cause: "unreachable" }] }] };
  expect([two.status, parseJsonResult(two)]).toMatchObject([0, withoutThird]);
  const majority = await client("sync", ...replace, "--confirm", "majority");
  expect([majority.status, parseJsonResult(majority)]).toMatchObject([0, withoutThird]);
  const onAll = ["--confirm", "all", "--deadline", EXPIRING_DEADLINE] as const;
  expect(await client("sync", ...replace, ...onAll)).toMatchObject({ status: 3 });
  expect(await client("patch", "-d", "/site/current", "--remove", "/c", ...onAll)).toMatchObject({
    status: 75,
  });
  writeFileSync(`${source}/c`, "five");
  const args = rig.signed("sync", ...replace, "--confirm", "all", "--json", rig.addressOf(1));
  const waiting = rig.spawnClient(args);
  const ended = collectOutput(waiting);
  const confirmed = new Promise<void>((done) => {
    let output = "";
    waiting.stdout?.on("data", (bytes: Buffer) => {
      output += bytes.toString();
      if (addresses(1, 2).every((host) => output.includes(`"type":"confirmed","host":"${host}"`))) done();
    });
  });
  await Promise.race([confirmed, ended]);
  expect(waiting.exitCode).toBe(null);
  await rig.start(3);
  const all = await ended;
  expect(all).toMatchObject({ status: 0 });
  expect(confirmedBy(all)).toEqual(addresses(1, 2, 3));
});
