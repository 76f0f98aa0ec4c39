/**
 * Follows `docs/tutorial.md`: runs each command as printed, with the client on a pseudo-terminal, and compares the output with the page.
 * Only the addresses, the port and the `npm install` differ from what a reader does.
 */
import { existsSync, mkdirSync, readFileSync, symlinkSync } from "node:fs";
import { readFile } from "node:fs/promises";
import { afterAll, beforeAll, expect, test } from "vitest";
import { build } from "../../../support/ensure-built.ts";
import { parseMarkdown } from "../../../repo/docs/markdown-parser.ts";
import { type RunningProcess, spawnProcess, until } from "../../../support/rig/child-processes.ts";
import { ClusterRig } from "../../../support/rig/cluster-rig.ts";
import { finalScreen } from "../../../support/rig/terminal-emulator.ts";
import { CLIENT_PROGRAM, SERVER_PROGRAM } from "../../../support/rig/server-config.ts";

const SUBNET = "127.0.239";
/** The tutorial tells the reader to wait a few seconds before some of these commands. The test retries them instead. */
const READ_ONLY = /^(?:cat web|ciruela (?:status|history) )/;
const WAIT_MS = 90_000;

type Step = { readonly command: string; readonly output: readonly string[] };
type Result = { readonly status: number | null; readonly output: readonly string[] };

let rig: ClusterRig;
const shells: RunningProcess[] = [];

beforeAll(async () => {
  await build();
  rig = await ClusterRig.create(SUBNET);
  for (const directory of ["bin", "home"]) mkdirSync(rig.path(directory), { recursive: true });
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

/**
 * Parses the tutorial into steps. A `sh` block is one step without output; in a `console` block, each `$` line starts a
 * step.
 */
function parseSteps(path: string): readonly Step[] {
  return parseMarkdown(path, readFileSync(path, "utf8")).code.flatMap(
    ({ language, text }): readonly Step[] => {
      if (language === null) return [];
      if (language !== "console") return [{ command: text, output: [] }];
      return text
        .split(/^\$ /m)
        .slice(1)
        .map((part) => {
          const [command = "", ...output] = part.split("\n");
          return { command, output: normalise(output.join("\n")) };
        });
    },
  );
}

/** Masks the details that depend on timing. Image IDs depend only on content, so they must match. */
function normalise(text: string): readonly string[] {
  return (
    text
      // The client may not have noticed the stopped server yet.
      .replaceAll(/^ {2}\S+ +(?:not confirmed|unreachable).*/gm, "")
      .replaceAll(/\bweb\d\b|\b127\.0\.\d+\.\d(?::\d+)?/g, "SERVER")
      .replaceAll(/SERVER(?:(?:,| and) SERVER)+/g, "SERVER")
      .replaceAll(/(?<=reverted.*)\d of 3/g, "N of 3") // A slow server may never have received the rejected version.
      .replaceAll(/\d+ \w+ ago|just now|(?<= in )\d[^(]*?(?= \(|\.$)/gm, "TIME")
      .replaceAll(/\d+ B uploaded/g, "N B uploaded")
      .split("\n")
      .map((line) => line.replaceAll(/\s+/g, " ").trim())
      .filter((line) => line !== "")
  );
}

async function run(command: string): Promise<Result> {
  const directory = rig.path("home/ciruela-tutorial");
  const shell = spawnProcess(["bash", "-ec", command.replaceAll("127.0.0.", `${SUBNET}.`)], {
    cwd: existsSync(directory) ? directory : rig.path("home"),
    env: rig.environment({ PATH: `${rig.path("bin")}:${process.env["PATH"]}`, NO_COLOR: "1" }),
    group: true,
  });
  shells.push(shell);
  const { status, stdout, stderr } = await shell.ended;
  return { status, output: normalise(finalScreen(stdout + stderr)) };
}

/** Waits for servers to start, find each other or stop. A human reader types slowly enough not to need this. */
async function waitForServers(command: string): Promise<void> {
  if (command.includes("sh start.sh")) {
    const knowsPeers = async (server: number): Promise<boolean> => {
      const page = await rig.page(server, "/cluster/configs/").catch(() => ({}));
      const peers = Object.values(page as Record<string, { readonly configs: readonly string[] }>);
      return peers.filter(({ configs }) => configs.length > 0).length === 2;
    };
    for (const server of [1, 2, 3])
      await until(`web${server} knows its peers`, () => knowsPeers(server), WAIT_MS);
  } else if (command.includes("web3/pid")) {
    const pid = readFileSync(rig.path("home/ciruela-tutorial/web3/pid"), "utf8").trim();
    const hasExited = (): Promise<boolean> =>
      readFile(`/proc/${pid}/stat`, "utf8").then(
        (stat) => stat.includes(") Z "),
        () => true,
      );
    await until("web3 exits", hasExited, WAIT_MS);
  }
}

test("each command in the tutorial prints the documented output", async () => {
  const steps = parseSteps("docs/tutorial.md");
  expect(steps.filter(({ output }) => output.length > 0).length).toBeGreaterThan(10);
  for (const { command, output } of steps) {
    if (READ_ONLY.test(command)) {
      await expect
        .poll(() => run(command), { timeout: WAIT_MS, message: command })
        .toEqual({ status: 0, output });
      continue;
    }
    const result = await run(command);
    const outcome = output.at(-1);
    expect(result.output.at(-1), command).toBe(outcome);
    expect(result.output, command).toEqual(expect.arrayContaining([...output])); // A slow run may print extra notes.
    expect(result.status, command).toBe(outcome?.startsWith("Error:") === true ? 3 : 0);
    await waitForServers(command);
  }
}, 300_000);
