/**
 * Tests how the client reports the progress of an upload, and which servers are still missing the image when it is
 * interrupted.
 */
import { randomBytes } from "node:crypto";
import { mkdirSync, writeFileSync } from "node:fs";
import { afterAll, beforeAll, expect, test } from "vitest";
import { build } from "../../../support/ensure-built.ts";
import { collectOutput } from "../../../support/rig/child-processes.ts";
import { ClusterRig } from "../../../support/rig/cluster-rig.ts";

const MEGABYTE = 1_000_000;
let rig: ClusterRig;
let source: string;
beforeAll(async () => {
  await build();
  rig = await ClusterRig.create("127.0.101");
  for (const server of [1, 2]) {
    rig.configure(server, [1, 2, 3]); // Server 3 is never started.
    writeFileSync(rig.path(`server-${server}`, "config/server.yaml"), "download-rate: 1MB\n");
    await rig.start(server);
  }
  source = rig.path("source");
  mkdirSync(source);
  for (const name of ["a", "b"]) writeFileSync(`${source}/${name}`, randomBytes(3 * MEGABYTE));
});
afterAll(() => rig.close());

const syncArgs = (path: string, ...more: readonly string[]) => [
  ...rig.signed("sync", ...more, "--append", `${source}:${path}`),
  rig.addressOf(1),
];

test("prints an increasing percentage in progress lines that contain no control characters", async () => {
  const { status, stderr } = await rig.client(syncArgs("/site/lines", "--print-progress", "1s"));
  expect(status, stderr).toBe(0);
  const percentMatches = [
    ...stderr.matchAll(/^Progress of .*: (\d+)% of the new data is on the servers \(/gm),
  ];
  const numbers = percentMatches.map(([, share]) => Number(share));
  expect(numbers.length).toBeGreaterThan(1);
  expect(numbers).toEqual(numbers.toSorted((a, b) => a - b));
  expect(numbers.at(-1)).toBeGreaterThan(numbers[0] ?? 100);
  // oxlint-disable-next-line no-control-regex
  expect(stderr).not.toMatch(/[\u0000-\u0009\u000b-\u001f\u007f]/);
});

test("includes the combined percentage of all servers in JSON progress events", async () => {
  writeFileSync(`${source}/c`, randomBytes(3 * MEGABYTE)); // The servers already have the other files.
  const { status, stdout } = await rig.client(syncArgs("/site/json", "--json", "--print-progress", "1s"));
  expect(status, stdout).toBe(0);
  const rows = stdout
    .trimEnd()
    .split("\n")
    .map((line) => JSON.parse(line) as { readonly type: string; readonly percent?: number | null });
  const output = rows.flatMap(({ type, percent }) => (type === "progress" ? [percent ?? null] : []));
  expect(output.filter((percent) => percent !== null && percent > 0 && percent <= 100)).not.toEqual([]);
});

test("`sync` lists the servers that are still missing the image, with their progress, when it receives SIGTERM", async () => {
  writeFileSync(`${source}/d`, randomBytes(20 * MEGABYTE));
  const client = rig.spawnClient(syncArgs("/site/ended", "--print-progress", "1s"));
  let output = "";
  let isSignalled = false;
  client.stderr?.on("data", (bytes: Buffer) => {
    output += bytes.toString();
    // Send only one signal, because a second would make the client exit immediately.
    if (!isSignalled && /: [1-9]\d*% of the new data/.test(output)) isSignalled = client.kill("SIGTERM");
  });
  const { stderr } = await collectOutput(client);
  const last = stderr.slice(stderr.indexOf("missing: ")).trimEnd().split("\n");
  expect(last.pop()).toMatch(/^SIGTERM: /);
  expect(last.length).toBeGreaterThanOrEqual(2);
  for (const line of last) expect(line).toMatch(/^missing: /);
  expect(last.join("\n")).toMatch(/it has \d+% of the new data, and is downloading the rest/);
});
