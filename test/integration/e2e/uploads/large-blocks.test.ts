/** Tests versions with blocks of 1 MiB on real servers, through every command that reads or derives a version. */
import { randomBytes } from "node:crypto";
import { once } from "node:events";
import {
  closeSync,
  mkdirSync,
  openSync,
  readFileSync,
  statfsSync,
  statSync,
  truncateSync,
  writeFileSync,
  writeSync,
} from "node:fs";
import { join } from "node:path";
import { afterAll, beforeAll, expect, test } from "vitest";
import { build } from "../../../support/ensure-built.ts";
import { until } from "../../../support/rig/child-processes.ts";
import { ClusterRig, parseJsonResult, parseJsonRows } from "../../../support/rig/cluster-rig.ts";
import { canMount, FuseMounts } from "../../../support/rig/fuse-mounts.ts";

const MIB = 1024 * 1024;
const WEIGHTS = randomBytes(3 * MIB + 5);
const LARGE = ["--block-size", "1MiB"];

let rig: ClusterRig;
let sources = 0;
beforeAll(async () => {
  await build();
  rig = await ClusterRig.create("127.0.49");
  for (const server of [1, 2]) {
    rig.configure(server, [1, 2]);
    writeFileSync(join(rig.configOf(server), "server.yaml"), "keep-versions: 3\nmtime-step: 1ms\n");
  }
  await rig.startAll(2);
});
afterAll(() => rig.close());

function sourceOf(files) {
  const source = rig.path(`source-${sources++}`);
  mkdirSync(source);
  for (const [name, bytes] of Object.entries(files)) writeFileSync(join(source, name), bytes);
  return source;
}

const sync = (name, files, ...options) =>
  rig.sync(
    "--json",
    ...(options.includes("--confirm") ? [] : ["--confirm", "all"]),
    "--replace",
    `${sourceOf(files)}:/site/${name}`,
    ...options,
    rig.addressOf(1),
  );

async function succeeds(running) {
  const ended = await running;
  expect(ended.status, ended.stdout + ended.stderr).toBe(0);
  return ended;
}

const change = (command, ...options) =>
  succeeds(rig.client(rig.signed(command, "--json", "--confirm", "all", ...options, rig.addressOf(1))));
const reasonsOf = (ended) => parseJsonRows(ended).map(({ reason }) => reason);
const isStored = (file, bytes, servers = [1, 2]) =>
  servers.every((server) => readFileSync(join(rig.rootOf(server), file)).equals(bytes));

function editedAt(offset) {
  const edited = Buffer.from(WEIGHTS);
  edited.write("edited", offset);
  return edited;
}

test("an update fetches only its changed block, and the version can be read, patched, promoted and rolled back", async () => {
  await succeeds(sync("model", { weights: WEIGHTS, config: "1" }, ...LARGE));
  const before = await rig.bytesOf(2, "fetched");
  const edited = editedAt(MIB + 9);
  expect(reasonsOf(await succeeds(sync("model", { weights: edited, config: "1" }, ...LARGE)))).not.toContain(
    "block_size_changed",
  );
  expect((await rig.bytesOf(2, "fetched")) - before).toBe(MIB);
  expect(isStored("model/weights", edited)).toBe(true);

  await succeeds(rig.client(["get", "-d", "/site/model", "-o", rig.path("copy"), rig.addressOf(2)]));
  expect(readFileSync(rig.path("copy", "weights")).equals(edited)).toBe(true);

  await change("rollback", "-d", "/site/model");
  expect(isStored("model/weights", WEIGHTS)).toBe(true);

  const text = randomBytes(MIB).toString("hex");
  await change("patch", "-d", "/site/model", "--put", `${sourceOf({ text })}/text:/text`);
  const printed = await succeeds(rig.client(["cat", "-d", "/site/model", "-f", "/text", rig.addressOf(2)]));
  expect(printed.stdout === text).toBe(true);

  const promoted = await change("promote", "--from", "/site/model", "--to", "/site/promoted");
  expect(isStored("promoted/weights", WEIGHTS)).toBe(true);
  // The changes have kept the block size, so the same files give the same image.
  const again = await succeeds(sync("promoted", { weights: WEIGHTS, config: "1", text }, ...LARGE));
  expect(parseJsonResult(again).image).toBe(parseJsonResult(promoted).image);
});

test("a version without a large file has one image ID with either size", async () => {
  const files = { small: randomBytes(32_768) };
  const [first, second] = [
    await succeeds(sync("small", files)),
    await succeeds(sync("small", files, ...LARGE)),
  ];
  expect(parseJsonResult(second).image).toBe(parseJsonResult(first).image);
  const grown = await succeeds(sync("small", { weights: WEIGHTS }, ...LARGE));
  expect(reasonsOf(grown)).not.toContain("block_size_changed");
});

test("responses with several large blocks are stored whole, also if they are compressed", async () => {
  const files = { random: randomBytes(160 * MIB), text: Buffer.from(randomBytes(80 * MIB).toString("hex")) };
  await succeeds(sync("long", files, ...LARGE));
  expect([isStored("long/random", files.random), isStored("long/text", files.text)]).toEqual([true, true]);
});

test("the client warns before it hashes a source that exceeds a server's free space", async ({ skip }) => {
  const source = sourceOf({ sparse: "" });
  const { bavail, bsize } = statfsSync(source);
  const bytes = bavail * bsize + 20_000 * MIB;
  skip(bytes > 1.5e12, "no version can exceed this much free space");
  truncateSync(join(source, "sparse"), bytes);
  const client = rig.spawnClient(
    rig.signed("sync", "--json", "--replace", `${source}:/site/huge`, rig.addressOf(1)),
  );
  let printed = "";
  client.stdout.on("data", (chunk) => {
    printed += chunk;
    if (printed.includes("low_space")) client.kill();
  });
  await once(client, "close");
  expect(printed).toMatch(/"reason":"low_space".*127\.0\.49\./);
});

test("a change of size is reported, links small files, and leaves large files uncompared", async () => {
  const files = { weights: WEIGHTS, config: "unchanged" };
  await succeeds(sync("resized", files));
  const inodeOf = () => statSync(join(rig.rootOf(1), "resized/config")).ino;
  const before = inodeOf();
  const refused = await sync("resized", files, ...LARGE, "--retain", "*.js");
  expect(reasonsOf(refused)).toContain("block_size_differs");
  expect(
    parseJsonRows(await sync("resized", files, ...LARGE, "--retain", "*.js", "--dry-run")),
  ).toContainEqual(expect.objectContaining({ reason: "would_fail", cause: "block_size_differs" }));
  expect(reasonsOf(await succeeds(sync("resized", files, ...LARGE, "--dry-run")))).toContain(
    "block_size_changed",
  );
  expect(reasonsOf(await succeeds(sync("resized", files, ...LARGE)))).toContain("block_size_changed");
  expect(inodeOf()).toBe(before);
  const audit = ["audit", "-d", "/site/resized", "--local", sourceOf(files), "-t", "5s", rig.addressOf(1)];
  expect((await rig.client(audit)).stderr).toContain("add --block-size 1MiB");
  await succeeds(rig.client([...audit, ...LARGE]));
  const rows = parseJsonRows(await rig.client(["diff", "--json", "-d", "/site/resized", rig.addressOf(1)]));
  expect(rows.filter(({ type }) => type === "difference")).toMatchObject([
    { kind: "not_compared", path: "/weights" },
  ]);
});

test("`retain` keeps a large file of the previous version", async () => {
  const options = [...LARGE, "--retain", "*.bin"];
  await succeeds(sync("retained", { "a.bin": WEIGHTS }, ...options));
  await succeeds(sync("retained", { "b.bin": editedAt(0) }, ...options));
  expect(isStored("retained/a.bin", WEIGHTS) && isStored("retained/b.bin", editedAt(0))).toBe(true);
});

test.each(["1MiB", "32KiB"])(
  "a renamed large file with blocks of %s is not fetched, and gets a later time",
  async (size) => {
    const bytes = randomBytes(2 * MIB);
    const timeOf = (name) => statSync(join(rig.rootOf(2), size, name)).mtimeMs;
    await succeeds(sync(size, { old: bytes }, "--block-size", size));
    const [fetched, time] = [await rig.bytesOf(2, "fetched"), timeOf("old")];
    await succeeds(sync(size, { renamed: bytes }, "--block-size", size));
    expect(await rig.bytesOf(2, "fetched")).toBe(fetched);
    expect(isStored(`${size}/renamed`, bytes)).toBe(true);
    expect(timeOf("renamed")).toBeGreaterThan(time);
  },
);

test.runIf(canMount)(
  "a mount reads large blocks, and its commit keeps their size",
  async ({ onTestFinished }) => {
    await succeeds(sync("mounted", { weights: WEIGHTS }, ...LARGE));
    const mounts = new FuseMounts(rig, "/site/mounted", [1, 2]);
    onTestFinished(() => mounts.close());
    await mounts.mount("mount", "--write");
    expect(readFileSync(mounts.at("mount", "/weights")).equals(WEIGHTS)).toBe(true);
    const file = openSync(mounts.at("mount", "/weights"), "r+");
    writeSync(file, "edited", 2 * MIB - 3);
    closeSync(file);
    await succeeds(mounts.control("commit", "mount"));
    await until("both servers have the change", () => isStored("mounted/weights", editedAt(2 * MIB - 3)));
    expect(reasonsOf(await succeeds(sync("mounted", { weights: WEIGHTS }, ...LARGE)))).not.toContain(
      "block_size_changed",
    );
  },
);

test("a server without the extension is refused by the client, reported by its peer, and catches up after its upgrade", async () => {
  const weights = randomBytes(2 * MIB);
  await succeeds(sync("mixed", { weights: "previous" }));
  await rig.stop(2);
  await succeeds(sync("mixed", { weights }, ...LARGE, "--confirm", "1"));
  await rig.start(2, "--disable-feature", "large-blocks");
  const problemsOf = async (server) => (await rig.page(server)).problems.map(({ code }) => code);
  await until("the peer is reported", async () => (await problemsOf(1)).includes("large_blocks_unsupported"));
  expect(isStored("mixed/weights", Buffer.from("previous"), [2])).toBe(true);
  expect(reasonsOf(await sync("other", { weights }, ...LARGE))).toContain("large_blocks_unsupported");

  await rig.stop(2);
  await rig.start(2);
  await until("the upgraded server has the version", () => isStored("mixed/weights", weights));
  await until("the problem has ended", async () => (await problemsOf(1)).length === 0);
});
