/**
 * Runs the packed client on Node.js for Windows, under Wine, against Linux servers in open and in closed mode.
 *
 * Requires the Debian packages wine, wine64 and openssh-client, and the path of `node.exe` in CIRUELA_WINDOWS_NODE.
 */
import { execFileSync } from "node:child_process";
import {
  chmodSync,
  cpSync,
  existsSync,
  mkdirSync,
  readdirSync,
  readFileSync,
  statSync,
  symlinkSync,
  writeFileSync,
} from "node:fs";
import { join } from "node:path";
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { build } from "../../support/ensure-built.ts";
import { collectOutput, type ProcessResult, until } from "../../support/rig/child-processes.ts";
import { configureClosedMode } from "../../support/rig/closed-mode.ts";
import { ClusterRig, parseJsonResult, parseJsonRows, writeFileTree } from "../../support/rig/cluster-rig.ts";
import { startAgentBehindPipe } from "./agent-pipe.ts";
import { WINDOWS_CLIENT, WINDOWS_SERVER, Wine, type WineOptions } from "./wine.ts";

/** The last two names sort differently in UTF-8 and in UTF-16, and the deepest path exceeds 260 characters. */
const FILES = {
  "index.html": "<p>one</p>\r\n",
  "Zebra.txt": "",
  "año/niño/größe.txt": "ñ",
  "日本語/large.bin": "0123456789".repeat(20_000),
  [`${"long-directory-name/".repeat(15)}file`]: "deep",
  "\u{1f600}.txt": "astral",
  "\uff21.txt": "wide",
};
const SERVERS = [1, 2, 3];

let wine: Wine;
beforeAll(async () => {
  await build();
  wine = new Wine();
}, 600_000);
afterAll(() => wine.close());

/** Starts three servers for the tests of a `describe` block, and returns functions that run clients against them. */
function useCluster(net: string, mode: "open" | "closed") {
  let rig: ClusterRig;
  beforeAll(async () => {
    rig = await ClusterRig.create(net);
    for (const each of SERVERS) {
      rig.configure(each, SERVERS);
      if (mode === "closed") configureClosedMode(rig.configOf(each));
      const file = join(rig.configOf(each), "server.yaml");
      writeFileSync(file, "keep-versions: 5\n", { flag: "a" });
    }
    await rig.startAll(SERVERS.length);
    mkdirSync(wine.profile(".ssh"), { recursive: true });
    cpSync(rig.keyFile, wine.profile(".ssh", "id_ed25519"));
  });
  afterAll(() => rig.close());
  const argsOf = (words: readonly string[]) => [
    WINDOWS_CLIENT,
    "--port",
    String(rig.port),
    ...words,
    rig.addressOf(1),
  ];
  const windows = (words: readonly string[], options?: WineOptions) => wine.node(argsOf(words), options);
  return {
    rig: () => rig,
    argsOf,
    windows,
    /** Runs the Windows client, and fails unless it succeeds. */
    run: async (...words: readonly string[]): Promise<ProcessResult> => {
      const result = await windows(words);
      expect(result, result.stderr).toMatchObject({ status: 0 });
      return result;
    },
    syncFromLinux: async (tree: string, path: string): Promise<ProcessResult> => {
      const result = await rig.sync("--json", "--replace", `${tree}:${path}`, rig.addressOf(1));
      expect(result, result.stdout).toMatchObject({ status: 0 });
      return result;
    },
    deployed: (...parts: readonly string[]) => join(rig.rootOf(1), ...parts),
  };
}

const imageOf = (result: ProcessResult): string =>
  String(parseJsonRows(result).find((row) => "image" in row)?.["image"]);
const read = (file: string): string => readFileSync(file, "utf8");
const isExecutable = (file: string): boolean => (statSync(file).mode & 0o100) !== 0;

describe.each([
  ["open", "127.66.1"],
  ["closed", "127.66.2"],
] as const)("against servers in %s mode", (mode, net) => {
  const { rig, run, windows, syncFromLinux, deployed } = useCluster(net, mode);
  const images: string[] = [];

  test("sync finds the default key, computes the same image ID as on Linux, and prints no warning", async () => {
    const tree = writeFileTree(wine.path("site", mode), FILES);
    mkdirSync(join(tree, "empty"));
    const synced = await run(
      "sync",
      "--json",
      "--confirm",
      "all",
      "--replace",
      `C:\\site\\${mode}:/site/current`,
    );
    images.push(imageOf(synced));
    expect(images[0]).toMatch(/^[0-9a-f]{64}$/);
    expect(images[0]).toBe(imageOf(await syncFromLinux(tree, "/site/linux")));
    execFileSync("diff", ["-r", tree, join(rig().rootOf(2), "current")]);
    const warnings = parseJsonRows(synced).filter(({ type }) => type === "warning");
    expect(warnings.map(({ reason }) => reason)).toEqual(mode === "closed" ? ["new_cluster"] : []);
    expect(existsSync(wine.profile("AppData/Roaming/ciruela/known_clusters"))).toBe(mode === "closed");
  });

  test("get downloads an equal tree", async () => {
    await run("get", "-d", "/site/current", "-o", `C:/site/${mode}-copy`);
    execFileSync("diff", ["-r", wine.path("site", mode), wine.path("site", `${mode}-copy`)]);
  });

  test("put-file and patch change files, and leave no temporary directory", async () => {
    writeFileSync(wine.path("site", "nuevo ñ.txt"), "new");
    const put = await run("put-file", "-d", "/site/current", "-s", "nuevo ñ.txt", "-f", "/año/put.txt");
    const changes = ["--put", `C:/site/${mode}/año:/copia`, "--rename", "/index.html:/a:b.html"];
    const patch = await run("patch", "--confirm", "all", "-d", "/site/current", ...changes);
    expect(read(deployed("current/año/put.txt"))).toBe("new");
    expect(read(deployed("current/copia/niño/größe.txt"))).toBe("ñ");
    expect(read(deployed("current/a:b.html"))).toBe(FILES["index.html"]);
    expect(put.stderr + patch.stderr).not.toContain("warning");
    expect(readdirSync(wine.profile("Temp"))).toEqual([]);
  });

  test("status, history, diff, ls and cat show the changes, and rollback undoes them", async () => {
    expect((await run("status", "-d", "/site/current")).stdout).toContain(rig().addressOf(2));
    expect((await run("history", "--json", "-d", "/site/current")).stdout).toContain(images[0]);
    expect((await windows(["diff", "-d", "/site/current"])).stdout).toContain("/copia");
    expect((await run("ls", "-d", "/site/current")).stdout).toContain("größe.txt");
    expect((await run("cat", "-d", "/site/current", "-f", "/a:b.html")).stdout).toBe(FILES["index.html"]);
    await run("rollback", "--confirm", "all", "-d", "/site/current", "--to", images[0] ?? "");
    execFileSync("diff", ["-r", wine.path("site", mode), deployed("current")]);
    await run("audit", "-d", "/site/current", "--local", mode);
  });
});

describe("the conventions of Windows", () => {
  const { rig, argsOf, run, windows, syncFromLinux, deployed } = useCluster("127.66.3", "open");

  test("keeps executable bits through get, sync, put-file and patch, and sets new ones with --executable", async () => {
    const tree = writeFileTree(rig().path("tools"), {
      "bin/run": "#!/bin/sh\n",
      "bin/old": "#!/bin/sh\n",
      data: "x",
    });
    for (const name of ["run", "old"]) chmodSync(join(tree, "bin", name), 0o755);
    const image = imageOf(await syncFromLinux(tree, "/site/tools"));
    expect((await run("get", "-d", "/site/tools", "-o", "tools")).stderr).toMatch(/2 files are executable/);
    expect(imageOf(await run("sync", "--json", "--replace", "tools:/site/tools"))).toBe(image);
    expect(imageOf(await run("sync", "--json", "--dry-run", "--replace", "tools:/site/tools"))).toBe(image);
    await run("audit", "-d", "/site/tools", "--local", "tools");

    writeFileTree(wine.path("site/tools"), { "bin/new": "#!/bin/sh\n", "bin/run": "#!/bin/sh\n# two\n" });
    const { stderr } = await run("sync", "--replace", "tools:/site/tools");
    expect(stderr).toMatch(/warning: .*"\/bin\/new".*--executable/);
    const bits = () =>
      ["bin/new", "bin/old", "bin/run", "data"].map((name) => isExecutable(deployed("tools", name)));
    expect(bits()).toEqual([false, true, true, false]);
    await run("sync", "--replace", "tools:/site/tools", "--executable", "/bin/new", "--executable", "!old");
    expect(bits()).toEqual([true, false, true, false]);

    await run("put-file", "-d", "/site/tools", "-s", "tools\\data", "-f", "/bin/run");
    await run(
      "patch",
      "-d",
      "/site/tools",
      "--put",
      "tools\\data:/bin/new",
      "--put",
      "tools\\bin\\run:/data",
      "--set-exec",
      "/data",
    );
    expect(bits()).toEqual([true, false, true, true]);
    const added = await run("put-file", "-d", "/site/tools", "-s", "tools\\bin\\run", "-f", "/other");
    expect(added.stderr).toMatch(/warning: .*"\/other".*--set-exec/);
  });

  test.each([
    [{ "..\\..\\escaped": "x" }, "escaped cannot be created"],
    [{ "C:escaped/file": "x" }, "C:escaped cannot be created"],
    [{ "file:stream": "x" }, "file:stream cannot be created"],
    [{ "aux.js": "x" }, "aux.js cannot be created"],
    [{ ".. /escaped": "x" }, "..  cannot be created"],
    [{ README: "x", readme: "y" }, "/README and /readme collide"],
    [{ "Lib/a": "x", "lib/b": "y" }, "/Lib and /lib collide"],
    [null, "the symbolic link /link -> file cannot be created"],
  ])("get refuses %j and leaves nothing behind", async (files, message) => {
    const name = `names-${readdirSync(deployed()).length}`;
    const tree = writeFileTree(rig().path(name), files ?? { file: "x" });
    if (files === null) symlinkSync("file", join(tree, "link"));
    await syncFromLinux(tree, `/site/${name}`);
    mkdirSync(wine.path("site", name, "inner"), { recursive: true });
    const { status, stderr } = await windows(["get", "-d", `/site/${name}`, "-o", `${name}\\inner\\copy`]);
    expect(stderr).toContain(message);
    expect(stderr).toContain("unsupported_name");
    expect(status).toBe(74);
    expect(readdirSync(wine.path("site", name), { recursive: true })).toEqual(["inner"]);
  });

  test("put-file and patch refuse paths that their temporary directory cannot hold", async () => {
    await syncFromLinux(writeFileTree(rig().path("small"), { "a&b%PATH%.txt": "one\n" }), "/site/small");
    writeFileSync(wine.path("site/local"), "x");
    const put = await windows(["put-file", "-d", "/site/small", "-s", "local", "-f", "/..\\..\\escaped"]);
    expect([put.status, put.stderr]).toEqual([
      1,
      expect.stringContaining("not a valid file name on Windows"),
    ]);
    const patch = await windows(["patch", "-d", "/site/small", "--put", "local:/A/x", "--put", "local:/a/y"]);
    expect([patch.status, patch.stderr]).toEqual([74, expect.stringContaining("collides")]);
    expect(readdirSync(wine.profile("Temp"))).toEqual([]);
  });

  test("edit runs a batch file as the editor, and put-file reads stdin", async () => {
    writeFileSync(wine.path("site/my editor.cmd"), "@copy /y C:\\site\\local %1 >nul\r\n");
    const environment = { EDITOR: "C:\\site\\my editor.cmd" };
    await windows(["put-file", "-d", "/site/small", "-s", "/dev/stdin", "-f", "/a&b ñ.txt"], {
      stdin: "piped",
    });
    expect(read(deployed("small/a&b ñ.txt"))).toBe("piped");
    const edit = await windows(["edit", "-d", "/site/small", "-f", "/a&b ñ.txt"], { environment });
    expect(edit, edit.stderr).toMatchObject({ status: 0 });
    expect(read(deployed("small/a&b ñ.txt"))).toBe("x");
  });

  test("a drive letter is not mistaken for the source, and a path that Git Bash rewrote is explained", async () => {
    expect((await windows(["sync", "--replace", "C:/site/tools"])).stderr).toContain(
      "the destination is missing",
    );
    const rewritten = ["ls", "-d", "C:/Program Files/Git/site/current"];
    expect((await windows(rewritten, { environment: { MSYSTEM: "MINGW64" } })).stderr).toContain(
      "MSYS_NO_PATHCONV=1",
    );
  });

  test("caches block hashes in %LOCALAPPDATA%, and notices a later change", async () => {
    const files = Object.fromEntries(Array.from({ length: 300 }, (_, at) => [`file-${at}`, "one"]));
    const tree = writeFileTree(wine.path("site/many"), files);
    const cache = wine.profile("AppData/Local/ciruela");
    await until(
      "the files are old enough to be cached",
      async () => {
        await run("sync", "--replace", "many:/site/many");
        return existsSync(cache);
      },
      100_000,
    );
    writeFileTree(tree, { "file-7": "two" });
    await run("sync", "--replace", "many:/site/many");
    execFileSync("diff", ["-r", tree, deployed("many")]);
  });

  test("prompts for a passphrase at the console without echo, and prints Unicode there", async () => {
    const key = wine.path("site/locked");
    cpSync(rig().keyFile, key);
    execFileSync("ssh-keygen", ["-q", "-p", "-a", "1", "-N", "contraseña", "-f", key]);
    writeFileTree(wine.path("site/größe"), { file: "locked" });
    const child = wine.startAtConsole(argsOf(["sync", "-i", "locked", "--replace", "größe:/site/locked"]));
    let screen = "";
    child.stdout?.on("data", (bytes: Buffer) => (screen += bytes.toString()));
    const ended = collectOutput(child);
    await until(
      "the prompt appears",
      () => screen.includes("passphrase") || child.exitCode !== null,
      100_000,
    );
    child.stdin?.write("contraseñx\x7fa\r");
    expect(await ended, screen).toMatchObject({ status: 0, stdout: expect.stringContaining("größe") });
    expect(screen).not.toContain("contrase");
    expect(read(deployed("locked/file"))).toBe("locked");
  });

  test("signs through the agent at the named pipe of Windows OpenSSH", async () => {
    const { publicLine, file } = rig().key;
    writeFileSync(wine.path("site/agent.pub"), publicLine);
    const agent = await startAgentBehindPipe(wine, rig(), file);
    try {
      await run("sync", "-i", "agent.pub", "--replace", "größe:/site/agent");
    } finally {
      agent.stop();
    }
    expect(read(deployed("agent/file"))).toBe("locked");
  });

  test("init writes a project file whose exclusions and executable patterns apply in a subdirectory", async () => {
    const project = writeFileTree(wine.path("site/project"), {
      ".ciruelaignore": "*.map\r\nout/site/cache/\r\n",
      "out/site/bin/run": "#!/bin/sh\n",
      "out/site/app.js": "console.log(1);\n".repeat(50_000),
      "out/site/app.js.map": "map",
      "out/site/cache/entry": "cached",
      "out/site/.env": "SECRET=1",
    });
    const init = ["init", "-s", "out\\site", "-d", "/site/project", "--executable", "bin/"];
    expect(await windows(init, { directory: "project" })).toMatchObject({ status: 0 });
    expect(read(join(project, "ciruela.yaml"))).toContain("source: out/site\n");
    for (const command of ["sync", "status"]) {
      const result = await wine.node([WINDOWS_CLIENT, command], { directory: "project/out" });
      expect(result, result.stderr).toMatchObject({
        status: 0,
        stderr: expect.not.stringContaining("warning"),
      });
    }
    expect(readdirSync(deployed("project"), { recursive: true, encoding: "utf8" }).toSorted()).toEqual([
      "app.js",
      "bin",
      "bin/run",
    ]);
    expect(isExecutable(deployed("project/bin/run"))).toBe(true);
    const doctor = await wine.node([WINDOWS_CLIENT, "doctor"], { directory: "project" });
    expect(doctor, doctor.stdout + doctor.stderr).toMatchObject({ status: 0 });
  });

  test("compresses text in an upload, and downloads it again", async () => {
    const text = Array.from({ length: 50_000 }, (_, at) => `console.log(${at});\n`).join("");
    writeFileTree(wine.path("site/text"), { "app.js": text });
    const result = parseJsonResult(await run("sync", "--json", "--replace", "text:/site/text"));
    expect(result["sent_bytes"]).toBeLessThan(text.length / 2);
    await run("get", "-d", "/site/text", "-o", "text-copy");
    expect(read(wine.path("site/text-copy/app.js"))).toBe(text);
  });

  test("reads trusted_keys from %APPDATA%", async () => {
    const other = rig().newKey("other");
    writeFileSync(wine.path("site/other"), other.privateText);
    const preview = () =>
      windows(["patch", "--dry-run", "-i", "other", "-d", "/site/small", "--remove", "/a&b ñ.txt"]);
    expect((await preview()).stderr).toContain("trusted_keys");
    const line = `${rig().addressOf(1)}:${rig().port} /site ${rig().publicKey}\n`;
    writeFileTree(wine.profile("AppData/Roaming/ciruela"), { trusted_keys: line });
    expect(await preview()).toMatchObject({ status: 0, stderr: expect.not.stringContaining("trusted_keys") });
  });

  test("mount and ciruela-server say what they need", async () => {
    const needs = /^[^\n]*needs Linux with glibc[^\n]*\n$/;
    expect(await windows(["mount", "-d", "/site/small", "here"])).toMatchObject({
      status: 74,
      stderr: expect.stringMatching(needs),
    });
    expect(await wine.node([WINDOWS_SERVER, "-c", "."])).toMatchObject({
      stderr: expect.stringMatching(needs),
    });
  });
});
