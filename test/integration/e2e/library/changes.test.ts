/** Tests the library's patches, downloads, dry runs, rollouts and queues against three real servers. Each test has its own path. */
import { existsSync, mkdirSync, readdirSync, readFileSync, rmSync, statSync, writeFileSync } from "node:fs";
import { createRequire } from "node:module";
import { afterAll, beforeAll, expect, test, vi } from "vitest";
import type * as api from "../../../../adapters/client/api/declarations.d.ts";
import { build } from "../../../support/ensure-built.ts";
import { until } from "../../../support/rig/child-processes.ts";
import { ClusterRig, writeFileTree } from "../../../support/rig/cluster-rig.ts";

const SERVERS = [1, 2, 3];
const DRY = { dryRun: true };
let rig: ClusterRig;
let library: typeof api;
let cluster: api.Cluster;
let rival: api.Cluster;

beforeAll(async () => {
  await build();
  library = createRequire(import.meta.url)("ciruela") as typeof api;
  rig = await ClusterRig.create("127.0.158");
  for (const [name, value] of Object.entries(rig.environment())) vi.stubEnv(name, value);
  const second = rig.newKey("second");
  const after = rig.script(
    `[ -e "$CIRUELA_DIR/first-passes" ] && mkdir ${rig.path("passed")} && exit\n` +
      `while [ -e "$CIRUELA_DIR/slow" ] && [ -e ${rig.path("hold")} ]; do sleep 0.1; done`,
  );
  const settings = [
    "keep-versions: 5",
    "directories:",
    "  prod: { required-signatures: 2 }",
    "  unkept: { keep-versions: 0 }",
    `  checked: { check: [test, "!", -e, "{}/broken"] }`,
    `  hooked: { after: [${after}] }`,
  ];
  for (const server of SERVERS) {
    rig.writeFiles(
      server,
      SERVERS,
      { site: {}, prod: {}, unkept: {}, checked: {}, hooked: {} },
      { masterKeys: [rig.publicKey, second.publicLine] },
    );
    writeFileSync(`${rig.configOf(server)}/server.yaml`, `${settings.join("\n")}\n`);
  }
  await rig.startAll(3);
  [cluster, rival] = [await connect(), await connect({ hosts: [rig.addressOf(2)], key: second.file })];
});
afterAll(async () => {
  await Promise.all([cluster.close(), rival.close()]);
  vi.unstubAllEnvs();
  await rig.close();
});

const connect = (options: api.ConnectOptions = {}) =>
  library.connect({ hosts: [rig.addressOf(1)], port: rig.port, key: rig.keyFile, ...options });
const filesIn = (directory: string) =>
  Object.fromEntries(
    readdirSync(directory, { recursive: true, encoding: "utf8" })
      .filter((name) => statSync(`${directory}/${name}`).isFile() && !name.startsWith(".ciruela-retain"))
      .map((name) => [name, readFileSync(`${directory}/${name}`, "utf8")]),
  );
const expectServed = (path: string, files: object) =>
  expect(SERVERS.map((server) => filesIn(rig.rootOf(server, path.slice(1))))).toEqual(
    SERVERS.map(() => files),
  );
const expectRefusal = (call: Promise<unknown>, code: string, text = "") =>
  expect(call).rejects.toMatchObject({
    code,
    outcome: "not_applied",
    message: expect.stringContaining(text),
  });
const changesOf = ({ preview }: api.Deployment) =>
  preview?.changes?.map(({ kind, path }) => `${kind} ${path}`);

test("patch applies all edits as the one version that its dry run names, or none", async () => {
  const path = "/site/edits";
  const first = await cluster.deploy(path, { files: { "d/a": "1", gone: "x", bom: "\ufeff1" } });
  const edits: api.Edit[] = [
    { rename: "d", to: "e" },
    { put: "new/run", content: Buffer.from("2") },
    { copy: "new/run", to: "copy" },
    { chmod: "new/run", executable: true },
    { remove: "gone" },
  ];
  await expectRefusal(cluster.patch(path, [...edits, { remove: "d" }]), "no_such_entry", 'remove "/d"');
  const planned = await cluster.patch(path, edits, DRY);
  expect(planned).toMatchObject({ deployed: false, preview: { oldImage: first.image } });
  expect(await cluster.patch(path, edits, { message: "why" })).toMatchObject({
    image: planned.image,
    deployed: true,
    attempts: 1,
  });
  expect((await cluster.diff(path)).changes).toEqual(planned.preview?.changes);
  expect(await cluster.history(path)).toMatchObject([{ record: { message: "why" } }, { image: first.image }]);
  for (const same of [[], [{ put: "new/run", content: "2" }]])
    expect(await cluster.patch(path, same)).toMatchObject({ image: planned.image, deployed: false });
  await expectRefusal(cluster.patch(path, [], { oldImage: first.image }), "superseded", "`oldImage`");
  await cluster.patch(path, [{ chmod: "copy", executable: true }]);
  await cluster.patch(path, async ({ read }) => [{ put: "bom", content: `0${await read("bom")}` }]);
  expectServed(path, { "e/a": "1", "new/run": "2", copy: "2", bom: "\ufeff01" });
  for (const file of ["new/run", "copy"])
    expect(statSync(`${rig.rootOf(3)}/edits/${file}`).mode & 0o100).toBe(0o100);
  expect(readdirSync(rig.path("tmp"))).toEqual([]);
});

test.each(["/site/transfer", "/unkept/transfer"])(
  "a patch of %s repeats if a rival makes the same change between two of its reads",
  async (path) => {
    // The file in between keeps the second one from being read ahead.
    await cluster.deploy(path, { files: { a: "10", m: "x".repeat(300_000), z: "0" } });
    const sums: number[] = [];
    const transfer =
      (between: () => unknown): api.EditFunction =>
      async ({ read }) => {
        const a = Number(await read("a"));
        await between();
        const z = Number(await read("z").catch(() => "NaN"));
        sums.push(a + z);
        return [
          { put: "a", content: `${a - 1}` },
          { put: "z", content: `${z + 1}` },
        ];
      };
    const overtake = vi.fn().mockImplementationOnce(() =>
      rival.patch(
        path,
        transfer(() => {}),
      ),
    );
    expect(await cluster.patch(path, transfer(overtake))).toMatchObject({ attempts: 2 });
    expect(sums).toEqual([10, path.startsWith("/unkept") ? Number.NaN : 10, 10]);
    expectServed(path, { a: "8", m: expect.any(String), z: "2" });
  },
);

test("patch refuses invalid edits and reads, and passes on an exception or a hook's rejection", async () => {
  const path = "/checked/invalid";
  await cluster.deploy(path, { files: { "d/empty": "" } });
  const invalid = [
    {},
    [null],
    [{ put: "a" }],
    [{ put: "a", content: 1 }],
    [{ remove: "d", to: "e" }],
    [{ chmod: "d", executable: 1 }],
    () => {},
  ];
  for (const edits of invalid) await expectRefusal(cluster.patch(path, edits as never), "usage");
  await expectRefusal(cluster.patch(path, [{ remove: "../d" }]), "destination");
  await expectRefusal(cluster.patch("/site/never", []), "nothing_there");
  await expectRefusal(
    cluster.update(path, "a", () => "", DRY as never),
    "usage",
  );
  const own = new RangeError("ours");
  let kept!: api.Snapshot;
  const failing = cluster.patch(path, async (current) => {
    kept = current;
    expect([await current.read("d/empty"), await current.read("none"), current.entries.length]).toEqual([
      "",
      undefined,
      2,
    ]);
    await expectRefusal(current.read("d"), "is_a_directory");
    throw own;
  });
  await expect(failing).rejects.toBe(own);
  await expectRefusal(kept.read("d/empty"), "usage");
  await expect(cluster.patch(path, [{ put: "broken", content: "" }])).rejects.toMatchObject({
    code: "check_refused",
  });
  expectServed(path, { "d/empty": "" });
});

test("changes of one path run in the order of their calls, and one that times out in the queue never runs", async () => {
  const path = "/site/queue";
  let release!: (text: string) => void;
  const held = new Promise<string>((done) => (release = done));
  const buffer = Buffer.from("3");
  await cluster.deploy(path, { files: { a: "0" } });
  const calls: Promise<unknown>[] = [
    cluster.update(path, "a", () => held),
    cluster.patch(path, [{ remove: "a" }, { put: "b", content: buffer }]),
  ];
  buffer.fill("x");
  const never = vi.fn();
  await expectRefusal(cluster.update(path, "a", never, { timeoutMs: 50 }), "deadline", "earlier calls");
  await expectRefusal(cluster.patch(path, never, { signal: AbortSignal.timeout(50) }), "interrupted");
  calls.push(cluster.patch(path, [{ rename: "b", to: "c" }]));
  await cluster.deploy(path, { files: { a: "1" } }); // A deployment does not wait for them.
  release("2");
  await Promise.all(calls);
  expectServed(path, { c: "3" });
  expect(never).not.toHaveBeenCalled();
});

test("get downloads the current or a kept version, and leaves nothing behind if it fails", async () => {
  const [path, parent] = ["/site/download", rig.path("downloads")];
  mkdirSync(parent);
  const { image } = await cluster.deploy(path, { files: { "d/a": "1" } });
  await rival.deploy(path, { files: { b: "22" } });
  expect(await cluster.get(path, `${parent}/new`)).toMatchObject({ bytes: 2, directory: `${parent}/new` });
  writeFileSync(rig.path("trusted"), rig.publicKey);
  const strict = await connect({ trustedKeys: rig.path("trusted") });
  expect(await strict.get(path, `${parent}/old`, { version: image.slice(0, 8) })).toMatchObject({ image });
  await expectRefusal(strict.get(path, `${parent}/x`), "not_signed");
  await expectRefusal(
    strict.patch(path, () => expect.unreachable()),
    "not_signed",
  );
  await expectRefusal(cluster.get(path, `${parent}/old`), "destination", "already exists");
  await expectRefusal(cluster.get(path, `${parent}/x/y`), "destination", "create it first");
  await Promise.all([expectRefusal(strict.get(path, `${parent}/x`), "interrupted"), strict.close()]);
  await until("the partial download is gone", () => readdirSync(parent).length === 2);
  expect(filesIn(parent)).toEqual({ "new/b": "22", "old/d/a": "1" });
});

test("dry runs describe each call and record nothing, also with retained files", async () => {
  const [path, retain] = ["/site/dry", ["*.js"]];
  const first = await cluster.deploy(path, { files: { page: "a", "a.js": "a" } }, { retain });
  const source = { directory: writeFileTree(rig.path("build"), { page: "b", "b.js": "b", "b.map": "" }) };
  const options = { retain, exclude: ["*.map"] };
  const planned = await cluster.deploy(path, source, { ...options, ...DRY });
  expect(planned).toMatchObject({
    deployed: false,
    preview: { oldImage: first.image, excluded: ["/b.map"] },
  });
  expect(changesOf(planned)).toEqual(["retained /a.js", "content /page", "added /b.js"]);
  await cluster.deploy(path, source, options);
  const { image } = await cluster.patch(path, [{ put: "page", content: "c" }]);
  const log = await cluster.log(path);
  expect(changesOf(await cluster.rollback(path, DRY))).toEqual(["content /page"]);
  expect(changesOf(await cluster.rollback(path, { to: image, ...DRY }))).toEqual([]);
  expect(changesOf(await cluster.promote(path, "/site/promoted", DRY))).toEqual([
    "added /b.js",
    "added /page",
  ]);
  expect(await cluster.delete(path, DRY)).toEqual({ path, image, servers: [], missing: [] });
  await expectRefusal(cluster.deploy(path, { files: {} }, DRY), "source_empty");
  await expectRefusal(cluster.deploy(path, source, { oldImage: first.image, ...DRY }), "superseded");
  await expectRefusal(cluster.deploy(path, source, { mode: "append", ...DRY }), "already_exists");
  await expectRefusal(
    (await connect({ key: rig.newKey("unknown").file })).deploy(path, source, DRY),
    "signature_mismatch",
  );
  await expectRefusal(cluster.list("/site/promoted"), "nothing_there");
  expect(await cluster.log(path)).toEqual(log);
  expectServed(path, { page: "c", "a.js": "a", "b.js": "b" });
});

test("under a policy, the image of a dry run can be approved, and a dry approval does not count", async () => {
  const [path, source, edits] = ["/prod/site", { files: { a: "1" } }, [{ rename: "a", to: "b" }]];
  await rival.approve(path, (await cluster.deploy(path, source, DRY)).image);
  await cluster.deploy(path, source);
  const { image } = await cluster.patch(path, edits, DRY);
  expect(await rival.approve(path, image, DRY)).toMatchObject({ servers: [] });
  await expect(cluster.patch(path, edits)).rejects.toMatchObject({
    outcome: "not_applied",
    imagesToApprove: [image],
  });
  await rival.approve(path, image);
  await cluster.patch(path, edits);
  expectServed(path, { b: "1" });
});

test("stops a canary rollout that the same object is running, and retries it", async () => {
  const path = "/hooked/rollout";
  const { image } = await cluster.deploy(path, { files: { a: "1" } });
  await expect(cluster.stopRollout(path)).rejects.toThrow("nothing to stop");
  writeFileSync(rig.path("hold"), "");
  const rollout = cluster
    .deploy(path, { files: { slow: "" } }, { canary: "1,all" })
    .catch((error: unknown) => error);
  const isOnCanary = () => SERVERS.some((server) => existsSync(rig.rootOf(server, "hooked/rollout/slow")));
  await until("a canary has the version", isOnCanary);
  expect(await cluster.stopRollout(path, DRY)).toMatchObject({ image, deployed: false });
  const stopping = cluster.stopRollout(path);
  expect(await rollout).toMatchObject({ code: "taken_back" });
  rmSync(rig.path("hold")); // The stop waits for the hook of the restored version, which runs after this one.
  expect(await stopping).toMatchObject({ image, deployed: true });
  expectServed(path, { a: "1" });
  expect(changesOf(await cluster.retryRollout(path, DRY))).toEqual(["removed /a", "added /slow"]);
  const retrying = cluster.retryRollout(path, { canary: "1,all" });
  // A patch that overtook the retry would be replaced by it.
  await until("a canary has the version again", isOnCanary);
  await Promise.all([retrying, cluster.patch(path, [{ put: "b", content: "2" }])]);
  expectServed(path, { slow: "", b: "2" });
});

test("warns of an undefined key, and applies a target's retain only to its destination or to assets", async () => {
  const target = {
    hosts: [`${rig.addressOf(1)}:${rig.port}`],
    identity: rig.keyFile,
    destination: "/site/app",
    retain: ["*.js"],
  };
  const project = rig.path("ciruela.yaml");
  writeFileSync(project, JSON.stringify({ targets: { production: target } }));
  const onWarning = vi.fn();
  await library.connect({ project, onWarning });
  const own = await library.connect({ project, key: undefined, onWarning });
  await own.deploy("/site/data", { files: { a: "1" } });
  expect(onWarning.mock.calls).toEqual([
    [{ code: "undefined_key", message: expect.stringContaining(rig.publicKey.split(/\s/)[1]!) }],
  ]);
  await own.deploy("/site/app", { files: { a: "1" } });
  await own.deploy("/site/preview", { files: { "a.js": "1" } });
  expect(
    ["data", "app", "preview"].map((name) => existsSync(`${rig.rootOf(1)}/${name}/.ciruela-retain`)),
  ).toEqual([false, true, true]);
});

test("a deployment that is superseded after a server has confirmed it has an unknown outcome", async () => {
  const path = "/hooked/overtaken";
  await cluster.deploy(path, { files: { a: "1" } });
  writeFileSync(rig.path("hold"), "");
  let confirmed = 0;
  const onProgress = ({ servers }) => void (confirmed = servers.length);
  const rollout = cluster
    .deploy(path, { files: { slow: "", "first-passes": "" } }, { canary: "1,2,all", onProgress })
    .catch((error) => error);
  await until("the canary confirms", () => confirmed > 0);
  const newer = rival.deploy(path, { files: { a: "3" } });
  const result = await rollout;
  rmSync(rig.path("hold"));
  await newer;
  expect(result).toMatchObject({ outcome: "unknown", message: expect.stringContaining("superseded") });
});

test("warns about a WAL database in files from memory", async () => {
  const codes: string[] = [];
  const own = await connect({ onWarning: ({ code }) => codes.push(code) });
  const database = "SQLite format 3\0\x10\0\x02\x02".padEnd(512, "\0");
  await own.deploy("/site/wal", { files: { a: database } });
  await own.patch("/site/wal", [{ put: "/b", content: database }]);
  await own.update("/site/wal", "/c", () => database);
  await own.close();
  expect(codes).toEqual(["sqlite_wal", "sqlite_wal", "sqlite_wal"]);
});
