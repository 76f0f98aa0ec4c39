/**
 * Follows `docs/tutorial.md` on one machine, as `docs/reference/one-machine.md` describes: runs each command, with the client on a
 * pseudo-terminal, and compares the output with the page. Only the addresses, the port and the `npm install` differ from what a reader
 * does. `test/system/packaging/tutorial.system.ts` runs the tutorial on three separate servers.
 */
import { mkdirSync, readFileSync, symlinkSync } from "node:fs";
import { readFile } from "node:fs/promises";
import { afterAll, beforeAll, expect, test } from "vitest";
import { build } from "../../../support/ensure-built.ts";
import {
  type ProcessResult,
  type RunningProcess,
  spawnProcess,
  until,
} from "../../../support/rig/child-processes.ts";
import { ClusterRig } from "../../../support/rig/cluster-rig.ts";
import { CLIENT_PROGRAM, SERVER_PROGRAM } from "../../../support/rig/server-config.ts";
import { checkStep, parseSteps } from "../../../support/tutorial-steps.ts";

const SUBNET = "127.0.239";
const RECIPE = "docs/reference/one-machine.md";
const WAIT_MS = 90_000;

let rig: ClusterRig;
const shells: RunningProcess[] = [];

beforeAll(async () => {
  await build();
  rig = await ClusterRig.create(SUBNET);
  for (const directory of ["bin", "home/project"]) mkdirSync(rig.path(directory), { recursive: true });
  const programs = {
    npm: "",
    ciruela: `exec script -qec "stty cols 120 rows 50; ${process.execPath} ${CLIENT_PROGRAM} --port ${rig.port} $*" /dev/null`,
    "ciruela-server": `exec ${process.execPath} ${SERVER_PROGRAM} --port ${rig.port} "$@"`,
  };
  for (const [name, text] of Object.entries(programs)) symlinkSync(rig.script(text), rig.path(`bin/${name}`));
});

afterAll(() => {
  // Each shell's process group includes the servers that it started.
  for (const shell of shells) shell.signal("SIGKILL");
  return rig.close();
});

/** Turns a command that uses `ssh` or `setup` into a local one, with the table of replacements in the recipe. */
function localise(command: string): string {
  const [ssh = command, server = "", quoted, bare] = /ssh root@(\S+) (?:'(.*)'|(.*))/.exec(command) ?? [];
  let local = quoted ?? bare ?? command;
  for (const [, from = "", to = ""] of readFileSync(RECIPE, "utf8").matchAll(/^\| `(.*)` \| `(.*)` \|$/gm))
    local = local.replaceAll(from, () => to.replaceAll("web3", () => server));
  return command.replace(ssh, () => local);
}

function run(command: string): Promise<ProcessResult> {
  const shell = spawnProcess(["bash", "-ec", localise(command).replaceAll("127.0.0.", `${SUBNET}.`)], {
    cwd: rig.path("home/project"),
    env: rig.environment({ PATH: `${rig.path("bin")}:${process.env["PATH"]}`, NO_COLOR: "1" }),
    group: true,
  });
  shells.push(shell);
  return shell.ended;
}

/** Waits for servers to start, reload or stop. A human reader types slowly enough not to need this. */
async function waitForServers(command: string): Promise<void> {
  const fileOf = (name: string): Promise<string> =>
    readFile(rig.path("home/project", name), "utf8").catch(() => "");
  const event = command.includes("sh start.sh")
    ? "listening"
    : command.includes("-HUP")
      ? "config_changed"
      : null;
  if (event !== null)
    for (const server of ["web1", "web2", "web3"])
      await until(
        `${server} logs ${event}`,
        async () => (await fileOf(`${server}/log`)).includes(`"${event}"`),
        WAIT_MS,
      );
  else if (command.includes("web3/pid")) {
    const pid = (await fileOf("web3/pid")).trim();
    const hasExited = (): Promise<boolean> =>
      readFile(`/proc/${pid}/stat`, "utf8").then(
        (stat) => stat.includes(") Z "),
        () => true,
      );
    await until("web3 exits", hasExited, WAIT_MS);
  }
}

test("each command in the tutorial prints the documented output", async () => {
  const tutorial = parseSteps("docs/tutorial.md");
  const isSetUp = ({ section }: { readonly section: string }): boolean => section === "Set up the servers";
  const steps = tutorial
    .filter((step) => !isSetUp(step))
    .toSpliced(tutorial.findIndex(isSetUp), 0, ...parseSteps(RECIPE));
  expect(steps.filter(({ output }) => output !== null && output.length > 0).length).toBeGreaterThan(8);
  for (const step of steps) {
    await checkStep(step, run);
    await waitForServers(localise(step.command));
  }
});
