/**
 * The README and `docs/install.md`, typed into a shell as they are printed. All servers that they name are one on this machine, and
 * the folders of the system are below that of the test. Programs that would change the system have stand-ins; the real package
 * under systemd is in `test/system/packaging/deb.system.ts`.
 */
import { execFileSync } from "node:child_process";
import { cpSync, existsSync, mkdirSync, readFileSync, symlinkSync, writeFileSync } from "node:fs";
import { afterEach, beforeAll, beforeEach, expect, test } from "vitest";
import { build } from "../adapters/built.ts";
import { commandsOf } from "../docs/commands.ts";
import { type Code, pageOf } from "../docs/markdown.ts";
import { type Ended, type Running, start, until } from "../rig/process.ts";
import { Rig } from "../rig/rig.ts";
import { CLIENT, machineOf, SERVER } from "../rig/server.ts";

/** The shell finds no other program of this machine. */
const TOOLS = ["bash", "cat", "cp", "date", "mkdir", "sed", "sh", "sleep", "ssh-keygen", "umount"];
const canMount = existsSync("/dev/fuse") && process.geteuid?.() === 0;
/** `sleep` waits for the server, however busy this machine is. */
const STAND_INS = `
npm() { if [ "$1" = root ]; then echo "$HOME/node_modules"; fi; }
apt() { :; }; useradd() { :; }; kubectl() { :; }
install() { mkdir -p "\${@:6}"; }
runuser() { "\${@:4}"; }
sleep() { until [[ $(cat server.log) = *'"listening"'* ]]; do kill -0 $!; command sleep 0.05; done; }
systemctl() {
  case $1 in
    enable) ciruela-server > server.log 2>&1 & echo $! > server.pid; sleep ;;
    reload) ciruela-server --check-config; kill -HUP "$(cat server.pid)"
      until [[ $(cat server.log) = *'"config_changed"'* ]]; do command sleep 0.05; done ;;
  esac
}
`;

let rig: Rig;
const shells: Running[] = [];
beforeAll(build);
beforeEach(async () => {
  rig = await Rig.create("127.0.214");
  for (const folder of ["bin", "home/.ssh", "etc/systemd/system"])
    mkdirSync(rig.path(folder), { recursive: true });
  const installed = rig.path("home/node_modules/ciruela/packaging");
  cpSync("packaging", installed, { recursive: true });
  const site = `${installed}/etc/configs/site.yaml`;
  writeFileSync(site, moved(readFileSync(site, "utf8")));
  const tools = execFileSync("sh", ["-c", 'for each; do command -v "$each"; done', "sh", ...TOOLS], {
    encoding: "utf8",
  }).split("\n");
  for (const [at, name] of TOOLS.entries()) symlinkSync(tools[at] ?? "", rig.path(`bin/${name}`));
  const own = `--port ${rig.port} --host ${rig.addressOf(1)} --override-machine-id ${machineOf(1)}`;
  const folders = `-c ${rig.path("etc/ciruela")} --db-dir ${rig.path("var/lib/ciruela")}`;
  const programs = {
    ciruela: `exec ${process.execPath} ${CLIENT} --port ${rig.port} "$@"`,
    "ciruela-server": `[ "$1" = keygen ] || set -- ${own} ${folders} "$@"\nexec ${process.execPath} ${SERVER} "$@"`,
  };
  for (const [name, text] of Object.entries(programs)) symlinkSync(rig.script(text), rig.path(`bin/${name}`));
});
afterEach(() => {
  for (const shell of shells.splice(0)) shell.signal("SIGKILL"); // its group has the server that it has started
  return rig.close();
});

/** The blocks and spans of a page, with the heading above each. */
function codeOf(file: string): readonly (Code & { readonly heading: string })[] {
  const page = pageOf(file, readFileSync(file, "utf8"));
  const lines = page.prose.split("\n");
  const above = (line: number) => lines.slice(0, line).findLast((each) => each.startsWith("#")) ?? "";
  return page.code.map((code) => ({ ...code, heading: above(code.line).replace(/^#+ /, "") }));
}

const hasOwnLine = ({ text }: Code): boolean =>
  commandsOf(text).some(({ words }) => words[0]?.startsWith("ciruela"));

/** With the server and the folders of this test. */
function moved(text: string): string {
  return text
    .replaceAll(/\bnode\d(?:\.example\.org)?|127\.0\.0\.1/g, rig.addressOf(1))
    .replaceAll(/(?<= )\/(?=etc\/|srv\/|var\/)/g, `${rig.path("")}/`);
}

function begin(text: string, folder: string, environment = {}) {
  const env = rig.environment({ PATH: rig.path("bin"), ...environment });
  const shell = start(["bash", "-ec", `${STAND_INS}${moved(text)}`], {
    cwd: rig.path(folder),
    env,
    group: true,
  });
  shells.push(shell);
  return shell;
}

/** Ends with the shell: a server that it has started keeps its output open. */
async function type(
  text: string,
  folder: string,
  environment = {},
): Promise<Pick<Ended, "status"> & { log: string }> {
  const shell = begin(text, folder, environment);
  await until(`this ends: ${text}`, () => shell.end() !== null, 55_000);
  return { status: Number(shell.end()), log: `${text}\n${shell.log()}` };
}

const read = (path: string): string => readFileSync(rig.path(path), "utf8");

test("the README starts a server, and each command of its table works after that", async () => {
  const code = codeOf("README.md");
  const [own] = code.filter(({ heading, language }) => heading === "A server of your own" && language === "");
  const rows = code.filter((each) => each.heading === "Use it" && hasOwnLine(each));
  expect(code.filter(hasOwnLine)).toEqual([own, ...rows]);
  const begun = await type(`ssh-keygen -qt ed25519 -N '' -f ~/.ssh/id_ed25519\n${own?.text}`, "home");
  expect(begun.status, begun.log).toBe(0);
  expect(read("home/ciruela/site/current/rates.json")).toBe('{"EUR": 1.08}\n');
  for (const { text } of rows) {
    const [, command] = text.split(" ");
    if (command === "watch") {
      const watching = begin(text, "home/ciruela");
      await until("date has run", () => /\d\d:\d\d:\d\d/.test(watching.log()));
      await watching.stop("SIGINT");
    } else if (command === "mount") {
      if (!canMount) continue;
      const mounted = await type(
        `${text}\ntrap 'umount -l mounted' EXIT\ncp mounted/rates.json seen`,
        "home/ciruela",
      );
      expect(mounted.status, mounted.log).toBe(0);
      expect(read("home/ciruela/seen")).toContain("1.09");
    } else {
      const ended = await type(text, "home/ciruela", { EDITOR: "sed -i s/1.08/1.09/" });
      expect(ended.status, ended.log).toBe(command === "release" ? 3 : 0);
    }
  }
  expect(read("home/ciruela/copy/rates.json")).toContain("1.09"); // edited, removed, and brought back
}, 120_000);

test("the steps of the installation end with a rollback that works", async () => {
  const code = codeOf("docs/install.md");
  const blocks = ["Without the Debian package", "Set up a cluster", "Kubernetes"].flatMap((title) =>
    code.filter(({ heading, language }) => heading === title && language === ""),
  );
  const spans = code.filter((each) => each.language === null && hasOwnLine(each));
  expect(code.filter((each) => hasOwnLine(each) && ![...blocks, ...spans].includes(each))).toEqual([]);
  symlinkSync(".ssh/id_ciruela.pub", rig.path("home/id_ciruela.pub"));
  const ended = await type([...blocks, ...spans].map(({ text }) => text).join("\n"), "home");
  expect(ended.status, ended.log).toBe(0);
  expect(read("srv/ciruela/site/current/index.html")).toBe("one\n");
}, 120_000);
