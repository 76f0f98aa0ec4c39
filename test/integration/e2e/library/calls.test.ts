/**
 * Tests each call of the built library against three real servers.
 *
 * @module-tag ci
 * @module-tag slow
 */
import { mkdirSync, readdirSync, readFileSync, statSync, symlinkSync, writeFileSync } from "node:fs";
import { createRequire } from "node:module";
import { afterAll, beforeAll, expect, test, vi } from "vitest";
import type * as api from "../../../../adapters/client/api/declarations.d.ts";
import { build } from "../../../support/ensure-built.ts";
import { pause, until } from "../../../support/rig/child-processes.ts";
import { ClusterRig, writeFileTree } from "../../../support/rig/cluster-rig.ts";
import { EXPIRING_DEADLINE_MS, withGrowingPeriod } from "../../../support/time-limits.ts";

const SERVERS = [1, 2, 3];
let rig: ClusterRig;
let library: typeof api;
let cluster: api.Cluster;
const warnings: api.Warning[] = [];

beforeAll(async () => {
  await build();
  library = createRequire(import.meta.url)("ciruela") as typeof api;
  rig = await ClusterRig.create("127.0.110");
  for (const [name, value] of Object.entries(rig.environment())) vi.stubEnv(name, value);
  const check = rig.script(`[ ! -e "$CIRUELA_DIR/broken" ] || { echo "the page is broken"; exit 1; }`);
  const after = rig.script(`[ ! -e "$CIRUELA_DIR/no-reload" ]`);
  for (const server of SERVERS) {
    rig.configure(server, SERVERS);
    writeFileSync(
      `${rig.configOf(server)}/server.yaml`,
      `check: [${check}]\nafter: [${after}]\nkeep-versions: 5\n`,
    );
  }
  await rig.startAll(3);
  cluster = await connect({ onWarning: (warning) => warnings.push(warning) });
});
afterAll(async () => {
  await cluster.close();
  vi.unstubAllEnvs();
  await rig.close();
});

const connect = (options: api.ConnectOptions = {}) =>
  library.connect({ hosts: [rig.addressOf(1)], port: rig.port, key: rig.keyFile, ...options });
const served = (file: string) =>
  SERVERS.map((server) => readFileSync(`${rig.rootOf(server)}/${file}`, "utf8"));
const failureOf = (call: Promise<unknown>) =>
  call.then(
    () => expect.unreachable("the call succeeded"),
    (error: api.CiruelaError) => {
      expect(error).toBeInstanceOf(library.CiruelaError);
      return error;
    },
  );

test("deploys a directory with exclusions, and lists and reads it", async () => {
  const directory = writeFileTree(rig.path("build"), {
    "index.html": "häme",
    "js/app.map": "map",
    run: "#!/bin/sh\n",
    ".env": "TOKEN=1",
  });
  symlinkSync("index.html", `${directory}/link`);
  expect(await failureOf(cluster.deploy("/site/web", { directory }))).toMatchObject({
    code: "sensitive_file",
    outcome: "not_applied",
    message: expect.stringContaining(".env"),
  });
  const progress: api.Progress[] = [];
  const deployed = await cluster.deploy(
    "/site/web",
    { directory },
    { exclude: ["*.map", "!.env"], executable: ["run"], onProgress: (each) => progress.push(each) },
  );
  expect(deployed).toMatchObject({ path: "/site/web", deployed: true, missing: [] });
  expect(deployed.servers.map(({ address }) => String(address)).toSorted()).toEqual(
    SERVERS.map((server) => `${rig.addressOf(server)}:${rig.port}`),
  );
  expect(progress.at(-1)).toMatchObject({ phase: "upload", servers: deployed.servers });
  expect(served("web/index.html")).toEqual(["häme", "häme", "häme"]);
  const { image, entries } = await cluster.list("/site/web");
  expect(image).toBe(deployed.image);
  expect(entries.toSorted((a, b) => (a.path < b.path ? -1 : 1))).toEqual([
    { kind: "file", path: "/.env", size: 7, executable: false },
    { kind: "file", path: "/index.html", size: 5, executable: false },
    { kind: "directory", path: "/js" },
    { kind: "link", path: "/link", target: "index.html" },
    { kind: "file", path: "/run", size: 10, executable: true },
  ]);
  expect(await cluster.read("/site/web", "index.html")).toBe("häme");
  expect(await failureOf(cluster.read("/site/web", "/none"))).toMatchObject({
    code: "no_such_file",
    outcome: "not_applied",
  });
});

test("deploys every given file under any umask, and leaves no temporary file", async () => {
  const bytes = Uint8Array.from([0xff, 0, 0xfe]);
  const [umask, before] = [process.umask(0o077), warnings.length];
  await cluster
    .deploy("/site/files", { files: { ".ciruelaignore": "*\n", "a/b.bin": bytes } })
    .finally(() => process.umask(umask));
  expect(statSync(`${rig.rootOf(2)}/files/a/b.bin`).mode & 0o777).toBe(0o644);
  expect(await cluster.read("/site/files", "a/b.bin", { binary: true })).toEqual(bytes);
  expect((await failureOf(cluster.update("/site/files", "a/b.bin", (old) => `${old}`))).message).toContain(
    "is not UTF-8",
  );
  expect(warnings.slice(before)).toEqual([]);
  expect(readdirSync(rig.path("tmp"))).toEqual([]);
});

test("update creates a file, skips an unchanged one, and repeats after a conflict", async () => {
  await cluster.deploy("/site/flags", { files: { other: "kept" } });
  const created = await cluster.update("/site/flags", "count", (old) => old ?? "none");
  expect(await cluster.update("/site/flags", "count", (old) => old!)).toMatchObject({
    deployed: false,
    image: created.image,
  });
  const rival = await connect({ hosts: [rig.addressOf(2)] });
  const seen: unknown[] = [];
  const result = await cluster.update("/site/flags", "count", async (old) => {
    if (seen.push(old) === 1) await rival.update("/site/flags", "count", () => "rival");
    return `${old}+ours`;
  });
  await rival.close();
  expect([seen, result.attempts, result.deployed]).toEqual([["none", "rival"], 2, true]);
  expect([...served("flags/count"), ...served("flags/other")]).toEqual([
    ...Array(3).fill("rival+ours"),
    ...Array(3).fill("kept"),
  ]);
});

test("concurrent updates through one object take turns, also after one has thrown", {
  tags: "full",
}, async () => {
  await cluster.deploy("/site/turns", { files: { count: "0" } });
  const own = new RangeError("ours");
  const calls = Array.from({ length: 6 }, (_, at) =>
    cluster.update("/site/turns", "count", (old) =>
      at === 2 ? Promise.reject(own) : String(Number(old) + 1),
    ),
  );
  const results = await Promise.allSettled(calls);
  expect(results.map((each) => (each.status === "fulfilled" ? each.value.attempts : each.reason))).toEqual([
    1,
    1,
    own,
    1,
    1,
    1,
  ]);
  expect(served("turns/count")).toEqual(["5", "5", "5"]);
});

test("history, diff, status, a read of a kept version and rollback agree on the versions", {
  tags: "full",
}, async () => {
  const first = await cluster.deploy("/site/past", { files: { a: "1", gone: "x" } });
  const second = await cluster.deploy("/site/past", { files: { a: "22", new: "y" } });
  expect(await cluster.history("/site/past")).toMatchObject([
    {
      image: second.image,
      current: true,
      servers: 3,
      key: expect.stringMatching(/^ssh-ed25519 /),
      changes: { added: 1, changed: 1, removed: 1 },
    },
    { image: first.image, current: false, changes: null },
  ]);
  expect(await cluster.diff("/site/past")).toEqual({
    from: first.image,
    to: second.image,
    changes: [
      { kind: "content", path: "/a", oldSize: 1, size: 2 },
      { kind: "removed", path: "/gone", oldSize: 1, size: null },
      { kind: "added", path: "/new", oldSize: null, size: 1 },
    ],
  });
  expect(await cluster.read("/site/past", "a", { version: first.image.slice(0, 8) })).toBe("1");
  expect(await cluster.rollback("/site/past", { confirm: "all" })).toMatchObject({
    image: first.image,
    deployed: true,
  });
  expect(await cluster.rollback("/site/past", { to: first.image })).toMatchObject({
    image: first.image,
    deployed: false,
  });
  const state = {
    state: "up",
    versions: [{ path: "/site/past", image: first.image, state: "complete", signed: expect.any(Date) }],
  };
  expect(await cluster.status("/site/past")).toMatchObject([state, state, state]);
  expect(await failureOf(cluster.rollback("/site/past", { to: "0000" }))).toMatchObject({
    code: "no_such_version",
  });
});

test("watch yields the current version and the next one, and ends when the cluster is closed", async () => {
  const first = await cluster.deploy("/site/watched", { files: { a: "1" } });
  const watcher = await connect();
  const versions = watcher.watch("/site/watched");
  expect((await versions.next()).value).toMatchObject({ image: first.image, oldImage: null });
  const second = await cluster.deploy("/site/watched", { files: { a: "2" } });
  expect((await versions.next()).value).toMatchObject({ image: second.image, oldImage: first.image });
  // A loop may have read a version that is rolled back before it continues.
  await cluster.deploy("/site/watched", { files: { a: "3" } });
  await cluster.rollback("/site/watched");
  expect((await versions.next()).value).toMatchObject({ image: second.image, oldImage: second.image });
  const pending = versions.next();
  await watcher.close();
  expect((await pending).done).toBe(true);
  expect(await failureOf(watcher.status())).toMatchObject({ code: "usage" });
  expect(await failureOf(cluster.watch("/none/a").next())).toMatchObject({ code: "nothing_there" });
});

test("a failed deployment has the servers' reason code, and says whether it took effect", async () => {
  const { image } = await cluster.deploy("/site/hooked", { files: { a: "1" } });
  const broken = await failureOf(
    cluster.deploy("/site/hooked", { files: { broken: "" } }, { canary: "1,all" }),
  );
  expect(broken).toMatchObject({
    code: "check_refused",
    outcome: "not_applied",
    message: expect.stringContaining("the page is broken"),
  });
  expect(await failureOf(cluster.deploy("/site/hooked", { files: {} }))).toMatchObject({
    code: "source_empty",
    outcome: "not_applied",
    message: expect.stringContaining("add `allowEmpty`"),
  });
  expect(await failureOf(cluster.deploy("/site/hooked", { files: { "no-reload": "" } }))).toMatchObject({
    code: "hook",
    outcome: "applied",
  });
  expect(
    await failureOf(cluster.deploy("/site/hooked", { files: { a: "3" } }, { oldImage: image })),
  ).toMatchObject({ code: "superseded", outcome: "not_applied" });
  expect(await cluster.deploy("/site/hooked", { files: { a: "4" } }, { mode: "append_weak" })).toMatchObject({
    deployed: false,
  });
  const unknown = await connect({ key: rig.newKey("unknown").privateText });
  for (const call of [
    unknown.deploy("/site/a", { files: { a: "1" } }),
    unknown.update("/site/hooked", "a", () => "2"),
  ])
    expect(await failureOf(call)).toMatchObject({ code: "signature_mismatch", outcome: "not_applied" });
});

test("an aborted deployment has an unknown outcome only once it may have been sent", async () => {
  const source = { files: { a: "1" } };
  const early = await failureOf(
    cluster.deploy("/site/aborted", source, { signal: AbortSignal.abort("early") }),
  );
  expect(early).toMatchObject({ code: "interrupted", outcome: "not_applied", cause: "early" });
  const stop = new AbortController();
  const late = failureOf(cluster.deploy("/site/aborted", source, { signal: stop.signal, confirm: 4 }));
  await until("the version is live", () => readdirSync(rig.rootOf(1)).includes("aborted"));
  stop.abort();
  expect(await late).toMatchObject({ code: "interrupted", outcome: "unknown" });
  const cause = new Error("ours");
  const onProgress = () => Promise.reject(cause);
  expect(await failureOf(cluster.deploy("/site/aborted", source, { onProgress }))).toMatchObject({
    code: "interrupted",
    outcome: "unknown",
    cause,
  });
  const hanging = new AbortController();
  const hang = () => new Promise<string>(() => hanging.abort());
  expect(
    await failureOf(cluster.update("/site/aborted", "a", hang, { signal: hanging.signal })),
  ).toMatchObject({ outcome: "not_applied" });
  await until("the temporary files are gone", () => readdirSync(rig.path("tmp")).length === 0);
});

test("a deployment with oldImage fails if a rival has deployed the same content", async () => {
  const { image: oldImage } = await cluster.deploy("/site/swap", { files: { count: "0" } });
  await cluster.deploy("/site/swap", { files: { count: "1" } }, { oldImage });
  expect(
    await failureOf(cluster.deploy("/site/swap", { files: { count: "1" } }, { oldImage })),
  ).toMatchObject({ code: "superseded", outcome: "not_applied" });
});

test("an update that loses a race and may not repeat has a known outcome", { tags: "full" }, async () => {
  const rival = await connect({ hosts: [rig.addressOf(2)] });
  async function race(limit: string, timeoutMs: number) {
    const { image } = await cluster.deploy("/site/race", { files: { a: limit } });
    const overtaken = vi.fn(async () => {
      await Promise.all([
        rival.update("/site/race", "a", () => "rival"),
        pause(limit === "timeoutMs" ? timeoutMs : 0),
      ]);
      return "ours";
    });
    const options = limit === "oldImage" ? { oldImage: image } : { timeoutMs };
    const failure = await failureOf(cluster.update("/site/race", "a", overtaken, options));
    return { failure, calls: overtaken.mock.calls.length };
  }
  for (const limit of ["oldImage", "timeoutMs"]) {
    const { failure, calls } = await withGrowingPeriod(
      3,
      (seconds) => race(limit, seconds * 1_000),
      (result) => result.calls > 0,
    );
    expect(failure).toMatchObject({ code: "superseded", outcome: "not_applied" });
    expect([calls, ...served("race/a")]).toEqual([1, "rival", "rival", "rival"]);
  }
});

test("hides a byte order mark from text, and keeps it in the file", async () => {
  await cluster.deploy("/site/bom", { files: { "a.json": "\ufeff[1]", twice: "\ufeff\ufeffx" } });
  await cluster.update("/site/bom", "a.json", (old) => JSON.stringify([...JSON.parse(old!), 2]));
  expect([await cluster.read("/site/bom", "a.json"), served("bom/a.json")[0]]).toEqual([
    "[1,2]",
    "\ufeff[1,2]",
  ]);
  await cluster.update("/site/bom", "twice", (old) => old!);
  expect(served("bom/twice")[0]).toBe("\ufeff\ufeffx");
});

test("a project file supplies the hosts, key, source, destination and exclusions", async () => {
  const project = writeFileTree(rig.path("project"), { "out/a": "from the project", "out/a.map": "" });
  const target = `    hosts: ["${rig.addressOf(3)}:${rig.port}"]\n    identity: ${rig.keyFile}\n    source: out\n    destination: /site/project\n    exclude: ["*.map"]\n`;
  writeFileSync(`${project}/ciruela.yaml`, `targets:\n  production:\n${target}`);
  await (await library.connect({ project: `${project}/ciruela.yaml` })).deploy();
  expect(readdirSync(`${rig.rootOf(1)}/project`)).toEqual(["a"]);
  expect(
    await failureOf(library.connect({ project: `${project}/ciruela.yaml`, target: "other" })),
  ).toMatchObject({ code: "project" });
});

test("refuses invalid arguments with a code, and never quotes a damaged key", async () => {
  mkdirSync(rig.path("empty"));
  const files = { files: { a: "1" } };
  const untyped = cluster as unknown as Record<string, (...args: unknown[]) => Promise<unknown>>;
  const cases: readonly (readonly [string, string, Promise<unknown>])[] = [
    ["usage", "connect needs hosts", library.connect({})],
    ["host", "not a valid host", connect({ hosts: ["http://web1"] })],
    ["keys", "no such file", connect({ key: rig.path("none") })],
    ["keys", "cannot be read", connect({ trustedKeys: rig.path("none") })],
    ["usage", "is not a fingerprint", connect({ cluster: "SHA256:short" })],
    ["usage", 'no option "oldimage"', untyped["deploy"]!("/site/a", files, { oldimage: "abcd" })],
    ["usage", "timeoutMs of deploy must be", cluster.deploy("/site/a", files, { timeoutMs: Number.NaN })],
    ["usage", "the source must be", untyped["deploy"]!("/site/a", "build")],
    ["usage", "the source must be", untyped["deploy"]!("/site/a", { files: new Map([["a", "1"]]) })],
    ["usage", "JSON.stringify", untyped["deploy"]!("/site/a", { files: { a: {} } })],
    ["usage", "the result of the change", untyped["update"]!("/site/flags", "count", () => {})],
    ["destination", "at least two components", cluster.deploy("/site", files)],
    ["destination", "not the path of a file", cluster.deploy("/site/a", { files: { "../a": "" } })],
    ["destination", "listed twice", cluster.deploy("/site/a", { files: { a: "", "/a": "" } })],
    ["destination", "inside another file", cluster.deploy("/site/a", { files: { "a/b": "", a: "" } })],
    ["missing", "no such directory", cluster.deploy("/site/a", { directory: rig.path("none") })],
    ["nothing_there", "deploy the path first", cluster.update("/site/never", "a", () => "")],
  ];
  const errors = await Promise.all(cases.map(([, , call]) => failureOf(call)));
  expect(errors.map(({ code, message, outcome }) => [code, message, outcome])).toEqual(
    cases.map(([code, text]) => [code, expect.stringContaining(text), "not_applied"]),
  );
  const body = rig.key.privateText.split("\n").slice(1, 4).join("");
  expect((await failureOf(connect({ key: body }))).message).not.toContain(body.slice(-40));
});

test("a watch loop can read while its host is down, and that host later passes off no outdated content as current", {
  tags: "full",
}, async () => {
  await cluster.deploy("/site/switch", { files: { state: "off" } });
  const versions = cluster.watch("/site/switch");
  await versions.next();
  await rig.stop(1);
  const others = await connect({ hosts: [rig.addressOf(2)] });
  await others.update("/site/switch", "state", () => "on", { confirm: 2 });
  // The only host of `cluster` is down, so this read needs the server that its watch has found.
  expect(await versions.next().then(() => cluster.read("/site/switch", "state"))).toBe("on");
  await versions.return();
  await Promise.all([rig.stop(2), rig.stop(3)]);
  await rig.start(1);
  expect(
    await failureOf(
      cluster.update("/site/switch", "state", () => "off", { timeoutMs: EXPIRING_DEADLINE_MS }),
    ),
  ).toMatchObject({ code: "no_majority", outcome: "not_applied" });
  await rig.stop(1);
  await Promise.all([rig.start(2), rig.start(3)]);
  await rig.start(1);
  expect(await cluster.read("/site/switch", "state")).toBe("on");
});
