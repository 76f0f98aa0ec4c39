/** Measures the traffic of text through a relay, with and without the `compression` feature. */
import { writeFileSync } from "node:fs";
import { afterAll, beforeAll, expect, test } from "vitest";
import { openCountingRelay, type CountingRelay } from "../../../bench/harness/byte-counting-relay.ts";
import { expectSameTree } from "../../../bench/harness/source-trees.ts";
import { build } from "../../../support/ensure-built.ts";
import { until } from "../../../support/rig/child-processes.ts";
import { writeFileTree, ClusterRig } from "../../../support/rig/cluster-rig.ts";

const FILES = 20;
const FILE_BYTES = 50_000;
const TOTAL_BYTES = FILES * FILE_BYTES;

let rig: ClusterRig;
let relay: CountingRelay;
beforeAll(async () => {
  await build();
  rig = await ClusterRig.create("127.0.241");
  for (const server of [1, 2]) rig.configure(server, [1, 2]);
  rig.configure(3, [3]); // A cluster of its own, so that the client sends every byte once.
  await Promise.all([rig.start(1), rig.start(2, "--disable-feature", "compression"), rig.start(3)]);
  relay = await openCountingRelay(rig.addressOf(9), rig.port, rig.addressOf(1));
});
afterAll(async () => {
  relay.close();
  await rig.close();
});

function writePages(name: string): string {
  const page = (file: number): string =>
    Array.from({ length: 2_000 }, (_, line) => `<li class="${name}">item ${file}.${line}</li>\n`)
      .join("")
      .slice(0, FILE_BYTES);
  const files = Array.from({ length: FILES }, (_, file) => [`${file}.html`, page(file)] as const);
  return writeFileTree(rig.path(name), Object.fromEntries(files));
}

/** Runs the client, and returns the bytes that passed through the relay in both directions. */
async function trafficOf(args: readonly string[]): Promise<number> {
  const before = relay.counted.sent + relay.counted.received;
  expect(await rig.client([...args, rig.addressOf(9)])).toMatchObject({ status: 0 });
  return relay.counted.sent + relay.counted.received - before;
}

test("sync and get compress text, and a server without the feature receives the same files", async () => {
  const source = writePages("pages");
  expect(await trafficOf(rig.signed("sync", "--replace", `${source}:/site/a`))).toBeLessThan(TOTAL_BYTES / 4);
  await until("both servers have it", () =>
    [1, 2].every((each) => rig.logOf(each).includes("download_done")),
  );
  for (const each of [1, 2]) await expectSameTree(source, `${rig.rootOf(each)}/a`);

  const get = (output: string) => rig.signed("get", "-d", "/site/a", "-o", rig.path(output));
  expect(await trafficOf(get("compressed"))).toBeLessThan(TOTAL_BYTES / 4);
  expect(await trafficOf(["--disable-feature", "compression", ...get("plain")])).toBeGreaterThan(TOTAL_BYTES);
  for (const output of ["compressed", "plain"]) await expectSameTree(source, rig.path(output));
});

test("sync reports the size of the version, the changed bytes and the bytes sent", async () => {
  const source = writePages("report");
  const sync = rig.signed("sync", "--replace", `${source}:/site/b`, rig.addressOf(3));
  expect((await rig.client(sync)).stderr).toMatch(
    /^Traffic of .*: 976\.6 KiB of 976\.6 KiB changed, 1?\d\d\.\d KiB sent$/m,
  );

  writeFileSync(`${source}/new.txt`, "a new page\n".repeat(1_000));
  const { stdout } = await rig.client([...sync, "--json"]);
  const result = JSON.parse(stdout.trim().split("\n").at(-1) ?? "") as { sent_bytes: number };
  expect(result).toMatchObject({ uploads: [{ bytes_total: TOTAL_BYTES + 11_000, changed_bytes: 11_000 }] });
  expect(result.sent_bytes).toBeGreaterThan(0);
  expect(result.sent_bytes).toBeLessThan(11_000);
});
