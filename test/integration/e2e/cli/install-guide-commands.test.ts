/**
 * Runs the commands of the README, `docs/install.md` and `docs/migrate.md` as printed. Every host that they name is one server on this
 * machine, and system directories are moved into the test's directory. Programs that would change the system are replaced by shell
 * functions. `test/system/packaging/debian-package.system.ts` tests the real package under systemd, and `setup.system.ts` runs
 * `ciruela setup`, for which `ciruela init` stands in here.
 *
 * @module-tag ci
 */
import { execFileSync } from "node:child_process";
import { cpSync, existsSync, mkdirSync, readFileSync, symlinkSync, writeFileSync } from "node:fs";
import { afterEach, beforeAll, beforeEach, expect, test } from "vitest";
import { build } from "../../../support/ensure-built.ts";
import { parseShellCommands } from "../../../repo/docs/command-checker.ts";
import { type MarkdownCode, parseMarkdown } from "../../../repo/docs/markdown-parser.ts";
import { type RunningProcess, spawnProcess, until } from "../../../support/rig/child-processes.ts";
import { ClusterRig, writeFileTree } from "../../../support/rig/cluster-rig.ts";
import { CLIENT_PROGRAM, machineOf, SERVER_PROGRAM } from "../../../support/rig/server-config.ts";

/** The only system programs on the test shell's PATH. */
const TOOLS = ["bash", "cat", "cp", "mkdir", "sh", "sleep", "ssh-keygen"];
/**
 * Shell functions that replace system commands. `sleep` waits until the server is listening, however busy this machine
 * is.
 */
const SHELL_STUBS = `
npm() { if [ "$1" = root ]; then echo "$HOME/node_modules"; fi; }
apt() { :; }; useradd() { :; }; kubectl() { :; }
install() { mkdir -p "\${@:6}"; }
sleep() { until [[ $(cat server.log) = *'"listening"'* ]]; do kill -0 $!; command sleep 0.05; done; }
systemctl() {
  case $1 in
    enable) ciruela-server > server.log 2>&1 & echo $! > server.pid; sleep ;;
    reload*) ciruela-server --check-config; kill -HUP "$(cat server.pid)"
      until [[ $(cat server.log) = *'"config_changed"'* ]]; do command sleep 0.05; done ;;
  esac
}
`;

let rig: ClusterRig;
const shells: RunningProcess[] = [];
beforeAll(build);
beforeEach(async () => {
  rig = await ClusterRig.create("127.0.214");
  for (const directory of ["bin", "home/.ssh", "etc/systemd/system"])
    mkdirSync(rig.path(directory), { recursive: true });
  const installed = rig.path("home/node_modules/ciruela/packaging");
  cpSync("packaging", installed, { recursive: true });
  const site = `${installed}/etc/configs/site.yaml`;
  writeFileSync(site, relocate(readFileSync(site, "utf8")));
  const tools = execFileSync("sh", ["-c", 'for each; do command -v "$each"; done', "sh", ...TOOLS], {
    encoding: "utf8",
  }).split("\n");
  for (const [at, name] of TOOLS.entries()) symlinkSync(tools[at] ?? "", rig.path(`bin/${name}`));
  const serverOptions = `--port ${rig.port} --host ${rig.addressOf(1)} --override-machine-id ${machineOf(1)}`;
  const directoryOptions = `-c ${rig.path("etc/ciruela")} --db-dir ${rig.path("var/lib/ciruela")}`;
  const programs = {
    ciruela: `exec ${process.execPath} ${CLIENT_PROGRAM} --port ${rig.port} "$@"`,
    "ciruela-server": `[ "$1" = keygen ] || set -- ${serverOptions} ${directoryOptions} "$@"\nexec ${process.execPath} ${SERVER_PROGRAM} "$@"`,
  };
  for (const [name, text] of Object.entries(programs)) symlinkSync(rig.script(text), rig.path(`bin/${name}`));
});
afterEach(() => {
  // The shell's process group includes the server that it started.
  for (const shell of shells.splice(0)) shell.signal("SIGKILL");
  return rig.close();
});

/** Returns the code blocks and inline code spans of a Markdown file, each with its section heading. */
function codeOf(file: string): readonly (MarkdownCode & { readonly heading: string })[] {
  const page = parseMarkdown(file, readFileSync(file, "utf8"));
  const lines = page.prose.split("\n");
  const above = (line: number) => lines.slice(0, line).findLast((each) => each.startsWith("#")) ?? "";
  return page.code.map((code) => ({ ...code, heading: above(code.line).replace(/^#+ /, "") }));
}

const hasCiruelaCommand = ({ text }: MarkdownCode): boolean =>
  parseShellCommands(text).some(({ words }) => words[0]?.startsWith("ciruela"));

/** Rewrites host names and system directories to this test's server and directories. */
function relocate(text: string): string {
  return text
    .replaceAll(/\bweb\d\b/g, rig.addressOf(1))
    .replaceAll(/(?<= )\/(?=etc\/|srv\/|var\/)/g, `${rig.path("")}/`);
}

/** Runs commands. Waits only for the shell, because a server that it started keeps the output pipes open. */
async function runInShell(text: string): Promise<void> {
  const env = rig.environment({ PATH: rig.path("bin") });
  const shell = spawnProcess(["bash", "-ec", `${SHELL_STUBS}${relocate(text)}`], {
    cwd: rig.path("home"),
    env,
    group: true,
  });
  shells.push(shell);
  await until(`this exits: ${text}`, () => shell.end() !== null, 110_000);
  expect(shell.end(), `${text}\n${shell.log()}`).toBe(0);
}

const read = (path: string): string => readFileSync(rig.path(path), "utf8");

test("the documented installation steps and README commands deploy a directory and roll it back", async () => {
  const code = [...codeOf("docs/install.md"), ...codeOf("docs/migrate.md")].filter(
    ({ text }) => !text.startsWith("ciruela setup"),
  );
  const blocks = ["Install with npm", "Set up a cluster by hand"].flatMap((title) =>
    code.filter(({ heading, language }) => heading === title && language === "sh"),
  );
  const spans = code.filter((each) => each.language === null && hasCiruelaCommand(each));
  expect(code.filter((each) => hasCiruelaCommand(each) && ![...blocks, ...spans].includes(each))).toEqual([]);
  cpSync(rig.keyFile, rig.path("home/.ssh/id_ciruela"));
  writeFileSync(rig.path("home/id_ciruela.pub"), rig.publicKey);
  // A span that only names a command has no arguments to run it with.
  const complete = spans.filter(({ text }) => text.split(" ").length > 2);
  await runInShell([...blocks, ...complete].map(({ text }) => text).join("\n"));
  expect(read("etc/ciruela/server.yaml")).toContain("mode: closed");

  const everyday = codeOf("README.md")
    .filter((each) => each.language === "sh" && hasCiruelaCommand(each))
    .flatMap(({ text }) => text.trim().replace("ciruela setup", "ciruela init").split("\n"));
  const served: string[] = [];
  for (const line of everyday) {
    // Deploy twice, so that there is a version to roll back to.
    for (const content of line.startsWith("ciruela sync") ? ["one", "two"] : [null]) {
      writeFileTree(rig.path("home/build"), { "index.html": content ?? "" });
      await runInShell(line);
    }
    const page = "srv/ciruela/site/current/index.html";
    served.push(existsSync(rig.path(page)) ? read(page) : "nothing");
  }
  expect(served).toEqual(["nothing", "nothing", "two", "two", "one"]); // After init, doctor, sync, status and rollback.
});
