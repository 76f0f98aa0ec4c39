/** Runs an example from `examples/` as a user would, and checks that it leaves nothing behind. */
import { execFileSync } from "node:child_process";
import { mkdirSync, mkdtempSync, readdirSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { expect, onTestFinished } from "vitest";
import { build } from "../ensure-built.ts";
import { type ProcessResult, spawnProcess, until } from "./child-processes.ts";

export const EXAMPLE_SERVERS = [1, 2, 3];

export type ExampleProcess = {
  readonly ended: Promise<ProcessResult>;
  log(): string;
  /** Waits until the example has printed `text`. */
  printed(text: string): Promise<void>;
  /** Signals the example's process group, as a terminal does for Ctrl-C. */
  signal(signal: NodeJS.Signals): void;
  /** Waits for the exit, and checks its status and that no process or file is left. */
  expectCleanExit(status: number): Promise<void>;
};

export type KeptExample = ExampleProcess & {
  /** Runs a command in the shell that the example offers for another terminal. */
  shell(command: string): Promise<ProcessResult>;
  /** Reads a file below the directory that stands for a server's `/srv/ciruela`. */
  readDeployed(server: number, file: string): string;
  fetchFrom(server: number, path: string): Promise<Response>;
};

export async function startExample(name: string, ...args: readonly string[]): Promise<ExampleProcess> {
  await build();
  const directory = mkdtempSync(join(tmpdir(), "ciruela-ex-"));
  const [temporary, home] = [join(directory, "tmp"), join(directory, "home")];
  for (const each of [temporary, home]) mkdirSync(each);
  // The example must ignore the settings of a user who has a real cluster.
  const env = { ...process.env, TMPDIR: temporary, HOME: home, CIRUELA_TARGET: "another" };
  const child = spawnProcess([process.execPath, `examples/${name}/run.js`, ...args], { env, group: true });
  onTestFinished(async () => {
    await child.stop("SIGINT");
    rmSync(directory, { recursive: true, force: true });
  });
  return {
    ended: child.ended,
    log: () => child.log(),
    signal: (signal) => child.signal(signal),
    async printed(text) {
      await until(`the example prints ${text}`, () => child.log().includes(text) || child.end() !== null);
      expect(child.log()).toContain(text);
    },
    async expectCleanExit(status) {
      await until("the example exits", () => child.end() !== null);
      expect((await child.ended).status, child.log()).toBe(status);
      expect([readdirSync(temporary), readdirSync(home)]).toEqual([[], []]);
      // Every descendant has inherited the directory's name in its environment.
      const listProcesses = () => execFileSync("ps", ["axeww"], { encoding: "utf8", maxBuffer: 2 ** 28 });
      await until("no process of the example is left", () => !listProcesses().includes(temporary));
    },
  };
}

/** Runs an example with `--keep` until it has finished its steps, which must include every command on its page. */
export async function keepExample(name: string): Promise<KeptExample> {
  const example = await startExample(name, "--keep");
  await example.printed("until you press Ctrl-C");
  const documented = readFileSync(`examples/${name}/README.md`, "utf8").match(/^(web\d)?\$ .*/gm) ?? [];
  expect(documented.length).toBeGreaterThan(3);
  expect(example.log().split("\n")).toEqual(expect.arrayContaining([...documented]));
  const [, script = ""] = /run: \. (.*)/.exec(example.log()) ?? [];
  const [, port] = /first server: http:\/\/127\.0\.0\.1:(\d+)/.exec(example.log()) ?? [];
  return {
    ...example,
    shell: (command) => spawnProcess(["sh", "-c", `. ${script}\n${command}`]).ended,
    readDeployed: (server, file) => readFileSync(join(dirname(script), `server-${server}`, file), "utf8"),
    fetchFrom: (server, path) => fetch(`http://127.0.0.${server}:${port}${path}`),
  };
}
