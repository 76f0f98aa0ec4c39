/**
 * Runs `ciruela-server` as a process, and tests its startup validation, `--check-config`, log output and exit statuses.
 */
import { spawn } from "node:child_process";
import { randomBytes } from "node:crypto";
import {
  appendFileSync,
  chmodSync,
  mkdirSync,
  readdirSync,
  readFileSync,
  rmSync,
  statSync,
  symlinkSync,
  writeFileSync,
} from "node:fs";
import { join } from "node:path";
import { newKeyPair } from "../../../../adapters/crypto/ssh-keys/generate-key-pair.ts";
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { digestTree } from "../../../../adapters/demo/tree-digest.ts";
import { build } from "../../../support/ensure-built.ts";
import { configureClosedMode } from "../../../support/rig/closed-mode.ts";
import {
  type ProcessResult,
  collectOutput,
  spawnProcess,
  until,
} from "../../../support/rig/child-processes.ts";
import { ClusterRig } from "../../../support/rig/cluster-rig.ts";
import { SERVER_PROGRAM } from "../../../support/rig/server-config.ts";

let rig: ClusterRig;
beforeAll(async () => {
  await build();
  rig = await ClusterRig.create("127.0.26");
});
afterAll(() => rig.close());

/** Runs a server that is expected to exit by itself. */
function run(
  server: number,
  more: readonly string[] = [],
  commandPrefix: readonly string[] = [],
): Promise<ProcessResult> {
  return spawnProcess([...commandPrefix, ...rig.commandOf(server), ...more]).ended;
}

/** Returns a command prefix that makes file permissions apply to root too, by dropping its override capabilities. */
function withoutRootPrivileges(): readonly string[] {
  return process.getuid?.() === 0 ? ["setpriv", "--bounding-set=-dac_override,-dac_read_search"] : [];
}

const dirOf = (server: number) => rig.path(`server-${server}`);

describe("validation at startup", () => {
  const INVALID_CONFIGS: readonly {
    readonly name: string;
    readonly file: string;
    readonly text: string;
    readonly expectedError: string;
  }[] = [
    {
      name: "YAML with an invalid boolean",
      file: "configs/site.yaml",
      text: "directory: /srv\nappend-only: yes\nnum-levels: 1\n",
      expectedError: "configs/site.yaml:2:14: ",
    },
    {
      name: "YAML with an unknown option",
      file: "configs/site.yaml",
      text: "directory: /srv\nappend-only: true\nnum-levels: 1\nnum-level: 2\n",
      expectedError: "configs/site.yaml:4:1: ",
    },
  ];
  test.each(INVALID_CONFIGS)(
    "the server exits with status 78 and prints the file position of the configuration error: $name",
    async ({ file, text, expectedError }) => {
      rmSync(dirOf(9), { recursive: true, force: true });
      rig.configure(9, [9]);
      writeFileSync(rig.path("server-9/config", file), text);
      const before = digestTree(dirOf(9)).digest;
      const { status, stdout, stderr } = await run(9);
      expect(status).toBe(78);
      expect(stdout).toBe("");
      expect(stderr).toContain(rig.path("server-9/config", expectedError));
      // The error format is `FILE:LINE:COL: PROBLEM: REMEDY`.
      expect(stderr.trim().split("\n").at(-1)).toMatch(/^\/[^:]+:[0-9]+:[0-9]+: [^:]+.*: .+$/);
      expect(digestTree(dirOf(9)).digest).toBe(before);
    },
  );

  test("the server exits with status 64 for an invalid option and 78 for a missing database directory", async () => {
    rig.configure(9, [9]);
    expect(await run(9, ["--colour"])).toMatchObject({
      status: 64,
      stdout: "",
      stderr: expect.stringMatching(/^ciruela-server: .*'--colour'\n.*--help\n$/),
    });
    expect(await run(9, ["--port", "0"])).toMatchObject({ status: 64 });
    expect(await run(9, ["--db-dir", rig.path("nowhere")])).toMatchObject({
      status: 78,
      stderr: expect.stringContaining(`${rig.path("nowhere")}:1:1: no such directory: `),
    });
  });

  test.each(["", "signatures", "signatures/site", "lock"])(
    "exits with status 78 when a path in the database (/%s) is not writable",
    async (relativePath) => {
      rig.configure(9, [9]);
      const db = rig.path("server-9/db");
      mkdirSync(join(db, "signatures/site"), { recursive: true });
      mkdirSync(join(db, "lost+found"), { mode: 0 });
      writeFileSync(join(db, "lock"), "");
      const unwritable = join(db, relativePath);
      chmodSync(unwritable, 0o555);
      const ended = await run(9, [], withoutRootPrivileges());
      chmodSync(unwritable, 0o755);
      rmSync(db, { recursive: true });
      const expectedError = `${unwritable}:1:1: cannot be written (EACCES): make the server's user the owner of the database`;
      expect(ended).toMatchObject({ status: 78, stderr: expect.stringContaining(expectedError) });
    },
  );

  test("points out a misnamed key file when the cluster key is missing", async () => {
    rig.configure(7, [7]);
    writeFileSync(join(rig.configOf(7), "server.yaml"), "mode: closed\n");
    writeFileSync(join(rig.configOf(7), "cluster.key.txt"), "");
    const ended = await run(7);
    rmSync(dirOf(7), { recursive: true });
    expect(ended).toMatchObject({
      status: 78,
      stderr: expect.stringContaining("cluster.key.txt:1:1: ignored"),
    });
  });

  test("the server sets its lock file to mode 0600, even if an earlier release created it world-readable", async () => {
    rig.configure(8, [8]);
    const lock = join(rig.dbOf(8), "lock");
    for (const which of ["new", "old"]) {
      await rig.start(8);
      await rig.stop(8);
      expect(statSync(lock).mode & 0o777, which).toBe(0o600);
      chmodSync(lock, 0o644);
    }
  });

  test("--check-config validates the configuration when the user cannot access the database", async () => {
    rig.configure(9, [9]);
    chmodSync(rig.dbOf(9), 0);
    const ended = await run(9, ["--check-config"], withoutRootPrivileges());
    chmodSync(rig.dbOf(9), 0o755);
    expect(ended).toMatchObject({ status: 0, stdout: expect.stringContaining("is not writable (EACCES)") });
  });

  test("--check-config validates the configuration without modifying any file", async () => {
    rig.configure(9, [9]);
    writeFileSync(rig.path("server-9/config/master.key"), `${rig.publicKey}\n`);
    const before = digestTree(dirOf(9)).digest;
    expect(await run(9, ["--check-config"])).toMatchObject({
      status: 0,
      stdout: expect.stringMatching(/: sound \(directories: 1, master keys: 1, peers: 1\)\n$/),
    });
    expect(digestTree(dirOf(9)).digest).toBe(before);
    expect(readdirSync(rig.path("server-9/db"))).toEqual([]);
  });

  test("--check-config prints a summary of the parsed configuration", async () => {
    rig.configure(9, [9], { site: { more: "upload-keys: [ci]\nauto-clean: true\n" } });
    const config = rig.path("server-9/config");
    writeFileSync(join(config, "master.key"), `${newKeyPair("me@laptop").public}\n`);
    mkdirSync(join(config, "keys"));
    writeFileSync(join(config, "keys/ci.key"), `expiry-time="20990101Z" ${newKeyPair("ci").public}\n`);
    const { status, stdout } = await run(9, ["--check-config"]);
    expect(status).toBe(0);
    expect(
      stdout
        .replace(/SHA256:[\w+/]{43} /g, "HASH ")
        .split("\n")
        .slice(0, -1),
    ).toEqual([
      `/site: paths /site/NAME are stored in ${rig.rootOf(9)}, replaceable, deploy keys in master.key, keys/ci.key`,
      "/site: auto-clean keeps at least 2, and up to 100 if newer than 2 d",
      expect.stringMatching(/^key HASH (me@laptop )?in master\.key$/),
      expect.stringMatching(/^key HASH (ci )?in keys\/ci\.key, until 2099-01-01T00:00:00\.000Z$/),
      `peer ${rig.addressOf(9)}`,
      "mode open",
      "anyone who can connect can read the deployed files",
      `database ${rig.path("server-9/db")}`,
      `${config}: sound (directories: 1, master keys: 1, peers: 1)`,
    ]);
    rmSync(join(config, "keys"), { recursive: true });
  });

  test("--check-config warns but succeeds when a key file has an invalid line and the database directory is missing", async () => {
    rig.configure(9, [9]);
    const master = rig.path("server-9/config/master.key");
    writeFileSync(master, `${rig.publicKey}\necdsa-sha2-nistp256 AAAA\n`);
    const nowhere = rig.path("nowhere");
    const { status, stdout, stderr } = await run(9, ["--check-config", "--db-dir", nowhere]);
    expect([status, stderr]).toEqual([0, expect.stringContaining(`${master}:2:1: unsupported key type`)]);
    expect(stdout).toMatch(
      /: starts, but: master\.key:2: unsupported key type .*; nowhere: the database directory does not exist/,
    );
    await rig.start(9);
    await until("the status page reports the invalid key", async () =>
      JSON.stringify(await rig.page(9)).includes("unsupported key type"),
    );
    await rig.stop(9);
  });

  test("--check-config warns but succeeds when the TLS certificate file is missing", async () => {
    rig.configure(9, [9]);
    const config = rig.path("server-9/config");
    configureClosedMode(config);
    writeFileSync(join(config, "server.yaml"), "tls-certificate: own.pem\ntls-key: own-key.pem\n");
    const { status, stdout, stderr } = await run(9, ["--check-config"]);
    rmSync(join(config, "cluster.key"));
    rmSync(join(config, "server.yaml"));
    expect([status, stderr]).toEqual([
      0,
      expect.stringContaining(`${join(config, "own.pem")}:1:1: no such file: create the file`),
    ]);
    expect(stdout).toMatch(/: starts, but: own\.pem: no such file; own-key\.pem: no such file/);
  });

  test("--check-config warns about a base directory that no key may upload to", async () => {
    rig.configure(9, [9]);
    const master = rig.path("server-9/config/master.key");
    writeFileSync(master, "");
    const expectedError = `/configs/site.yaml:1:1: no key is allowed to deploy here: add a public key to ${master}, or `;
    expect(await run(9, ["--check-config"])).toMatchObject({
      status: 0,
      stderr: expect.stringContaining(expectedError),
    });
  });

  test("--check-config warns about IPv6 peers when the server listens on an IPv4 address", async () => {
    rig.configure(9, [9]);
    const file = rig.path("server-9/config/peers.txt");
    appendFileSync(file, "[::1]:24783\nfd00::2\n");
    const expectedError = `${file}:1:1: --host ${rig.addressOf(9)} cannot reach "[::1]:24783" (and 1 more): `;
    expect(await run(9, ["--check-config"])).toMatchObject({
      status: 0,
      stderr: expect.stringContaining(`${expectedError}start the server with --host ::`),
    });
    const both = await run(9, ["--check-config", "--host", "::", "--mode", "open"]);
    expect([both.status, both.stderr]).toEqual([0, expect.not.stringContaining("cannot reach")]);
  });

  test("--check-config leaves expired keys out of the number of master keys that it prints", async () => {
    rig.configure(9, [9]);
    const [later, past] = ["20990101Z", "20010101Z"].map(
      (date) => `expiry-time="${date}" ${newKeyPair("test").public}\n`,
    );
    writeFileSync(rig.path("server-9/config/master.key"), `${later}${past}`);
    expect(await run(9, ["--check-config"])).toMatchObject({
      status: 0,
      stdout: expect.stringContaining("master keys: 1,"),
    });
  });

  test("startup and --check-config both reject an image directory inside the database directory", async () => {
    rig.configure(9, [9]);
    const file = rig.path("server-9/config/configs/site.yaml");
    writeFileSync(file, readFileSync(file, "utf8").replace(rig.rootOf(9), rig.path("server-9/db")));
    for (const more of [[], ["--check-config"]])
      expect(await run(9, more)).toMatchObject({
        status: 78,
        stderr: expect.stringMatching(/\/site\.yaml:1:1: directory ".*" is the database directory "/),
      });
    // Without `--db-dir`, the check uses the default database directory.
    writeFileSync(file, "directory: /var/lib/ciruela/site\nappend-only: false\nnum-levels: 1\n");
    const own = [
      "-c",
      rig.path("server-9/config"),
      "--override-machine-id",
      "f".repeat(32),
      "--check-config",
    ];
    const { status, stderr } = await collectOutput(
      spawn(process.execPath, [SERVER_PROGRAM, ...own], { stdio: ["ignore", "pipe", "pipe"] }),
    );
    expect([status, stderr]).toEqual([78, expect.stringContaining("is inside the database directory")]);
  });

  test("--check-config reports an invalid line in a keep list", async () => {
    rig.configure(9, [9]);
    const list = rig.path("server-9/keep.txt");
    writeFileSync(list, "v1\nthe old one/v2\n");
    const cleaning = `auto-clean: true\nkeep-list-file: ${list}\n`;
    appendFileSync(rig.path("server-9/config/configs/site.yaml"), cleaning);
    expect(await run(9, ["--check-config"])).toMatchObject({
      status: 0,
      stderr: expect.stringContaining(
        `${list}:2:1: not a valid path under site: "the old one/v2": write one name`,
      ),
    });
  });

  test("--check-config warns about each hook in server.yaml that cannot be started", async () => {
    rig.configure(9, [9]);
    const file = rig.path("server-9/config/server.yaml");
    const good = rig.script("exit 0");
    const loop = rig.path("loop");
    symlinkSync("loop", loop);
    const text = `check: [/no/such/program]
after: [${good}/]
keep-versions: 3
directories:
  a: {check: [${rig.keyFile}], after: [${rig.path("server-9")}]}
  b: {check: no-such-program, after: [${loop}]}
  c: {check: "{}/comes/with/the/version", after: ./as-this-one}
  site: {check: sh, after: sh, hook-directory: no-directory}
`;
    writeFileSync(file, text);
    const { status, stdout, stderr } = await run(9, ["--check-config"]);
    rmSync(file);
    expect(status).toBe(0);
    expect(stdout).toContain("/site: previous versions kept for each path: 3\n");
    expect(stdout).toContain(": starts, but: ");
    const found = stderr
      .split("\n")
      .flatMap((line) => line.split(`${file}:`)[1]?.replace(/:\d+:/, ":") ?? []);
    const cannot = "cannot be started: ";
    const remedy = ": install it, or specify another program";
    expect(found.filter((each) => !each.includes("directories lists"))).toEqual([
      `1: check "/no/such/program" ${cannot}there is no such file${remedy}`,
      `2: after "${good}/" ${cannot}a component of its path is not a directory${remedy}`,
      `5: check "${rig.keyFile}" ${cannot}this user is not allowed to execute it${remedy}`,
      `5: after "${rig.path("server-9")}" ${cannot}it is a directory${remedy}`,
      `6: check "no-such-program" ${cannot}it was not found in PATH${remedy}`,
      `6: after "${loop}" ${cannot}it is a symbolic link loop${remedy}`,
      expect.stringMatching(/^7: after "\.\/as-this-one" cannot be started: it is a relative path/),
      `8: hook-directory "${rig.path("server-9/config/no-directory")}": there is no such directory: create it, or specify another directory`,
    ]);
  });

  test("--check-config reports a missing image directory and the file that configures it", async () => {
    rig.configure(9, [9]);
    rmSync(rig.rootOf(9), { recursive: true });
    expect(await run(9, ["--check-config"])).toMatchObject({
      status: 0,
      stderr: expect.stringMatching(/\/site\.yaml:1:1: directory ".*": no such directory: create it/),
    });
    writeFileSync(rig.rootOf(9), "");
    expect(await run(9, ["--check-config"])).toMatchObject({
      status: 0,
      stderr: expect.stringMatching(/\/site\.yaml:1:1: directory ".*": not a directory: specify a directory/),
    });
    rmSync(rig.rootOf(9));
  });
});

test("the server checks upload timestamps against a clock shifted by the --override-clock file, and rereads that file when it changes", async () => {
  rig.configure(5, [5]);
  const file = rig.path("offset");
  writeFileSync(file, "yesterday");
  expect(await run(5, ["--override-clock", file])).toMatchObject({
    status: 78,
    stderr: expect.stringContaining(`${file}:1:1: not a number of milliseconds: `),
  });
  writeFileSync(file, String(-86_400_000));
  await rig.start(5, "--override-clock", file);
  const source = rig.path("clocked");
  mkdirSync(source);
  const upload = () => rig.sync("--replace", `${source}:/site/clocked`, rig.addressOf(5));
  const early = await upload();
  expect(early).toMatchObject({ status: 3, stderr: expect.stringContaining("timestamp_in_future") });
  writeFileSync(file, "0\n");
  await until("the clock has stepped", async () => {
    const { headers } = await fetch(`http://${rig.addressOf(5)}:${rig.port}/status/`, { method: "HEAD" });
    return Date.now() - Date.parse(headers.get("date")) < 3_600_000;
  });
  expect((await upload()).status).toBe(0);
  await rig.stop(5);
});

test("the server starts with a limit of only 48 file descriptors", async () => {
  rig.configure(7, [7]);
  const shellScript = 'ulimit -n 48; node=$1; shift 2; exec "$node" "$0" "$@"';
  await rig.startUnder(["sh", "-c", shellScript, SERVER_PROGRAM], 7);
  expect(await rig.stop(7)).toBe(0);
});

test("a second server exits with distinct statuses when its port or its database is in use, and the first keeps running", async () => {
  rig.configure(1, [1]);
  await rig.start(1);
  rig.configure(2, [2]);
  const samePort = await run(2, ["--host", rig.addressOf(1)]);
  expect(samePort.status).toBe(74);
  expect(samePort.stderr).toContain("EADDRINUSE");
  const sameDb = await run(2, ["--db-dir", rig.path("server-1/db")]);
  expect(sameDb.status).toBe(75);
  expect(sameDb.stderr).toContain('"code":"locked"');
  expect(await rig.page(1)).toMatchObject({ state: "running" });
  expect(await rig.stop(1, "SIGINT")).toBe(0);
});

test("the server logs JSON events with stable names, and its transfer counters survive when it is killed", async () => {
  rig.configure(3, [3, 4]);
  rig.configure(4, [3, 4]);
  await Promise.all([rig.start(3), rig.start(4)]);
  const source = rig.path("source");
  mkdirSync(source);
  // Use random content, because identical blocks would be fetched only once.
  writeFileSync(`${source}/a`, randomBytes(100_000));
  const sent = await rig.sync("--replace", `${source}:/site/current`, rig.addressOf(3));
  expect(sent.status).toBe(0);
  await until("both servers have the image", async () => (await rig.bytesOf(4, "fetched")) === 100_000);
  const lines = rig
    .logOf(3)
    .trim()
    .split("\n")
    .map((line) => JSON.parse(line) as Record<string, unknown>);
  expect(lines.map((line) => line["event"])).toEqual(
    expect.arrayContaining(["starting", "recovered", "listening", "upload_accepted", "download_started"]),
  );
  const done = lines.find((line) => line["event"] === "download_done");
  expect(done).toMatchObject({ image: expect.stringMatching(/^[0-9a-f]{64}$/), fetched_bytes: 100_000 });
  expect(await rig.page(3)).toMatchObject({
    transfer: { fetched: { bytes: 100_000, blocks: 4 }, linked: { bytes: 0 }, reused: { bytes: 0 } },
    version: expect.stringMatching(/^[0-9]/),
  });
  await until("the counters are on the disk", () => {
    const counted = "\x1a\x00\x01\x86\xa0"; // The number 100,000 in CBOR.
    return readFileSafely(rig.path("server-3/db/transfer")).includes(counted);
  });
  await rig.stop(3, "SIGKILL");
  await rig.start(3);
  expect(await rig.page(3)).toMatchObject({ transfer: { fetched: { bytes: 100_000 } } });
});

test("applies added and removed keys without a restart, and keeps the old keys when the file has an error", async () => {
  const keys = newKeyPair("late");
  writeFileSync(rig.path("late"), keys.private, { mode: 0o600 });
  rig.configure(5, [5]);
  await rig.start(5);
  const source = rig.path("server-5/config");
  let names = 0;
  const upload = () =>
    rig.sync(
      "-i",
      rig.path("late"),
      "--append",
      `${source}:/site/v${(names += 1)}`,
      `${rig.addressOf(5)}:${rig.port}`,
    );
  const master = rig.path("server-5/config/master.key");
  await rig.changeKeys(5, "master.key", "");
  expect((await upload()).status).toBe(3);
  await rig.changeKeys(5, "master.key", `${keys.public}\n`);
  expect((await upload()).status).toBe(0);
  writeFileSync(master, `${keys.public}\nnonsense\n`);
  await until("the error is logged", () => rig.logOf(5).includes("keys_kept"));
  expect((await upload()).status).toBe(0);
});

function readFileSafely(path: string): string {
  try {
    return readFileSync(path, "latin1");
  } catch {
    return "";
  }
}
