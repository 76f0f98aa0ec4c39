/** Runs the packed client on Node.js for Windows, in a new Wine prefix. */
import { type ChildProcess, execFileSync, spawn } from "node:child_process";
import { closeSync, mkdirSync, mkdtempSync, openSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir, userInfo } from "node:os";
import { join } from "node:path";
import { quoteShellArgument } from "../../../kernel/core/base/shell-quote.ts";
import { collectOutput, type Environment, type ProcessResult } from "../../support/rig/child-processes.ts";

const NODE_VARIABLE = "CIRUELA_WINDOWS_NODE";
export const WINDOWS_CLIENT = String.raw`C:\package\dist\adapters\cli\main.js`;
export const WINDOWS_SERVER = String.raw`C:\package\dist\adapters\daemon\main.js`;

export type WineOptions = {
  readonly environment?: Environment;
  readonly stdin?: string /** The working directory, below `C:\site`. */;
  readonly directory?: string;
};

export class Wine {
  readonly #prefix = mkdtempSync(join(tmpdir(), "ciruela-wine-"));
  readonly #node = process.env[NODE_VARIABLE] ?? "";
  readonly #environment = {
    PATH: process.env["PATH"],
    WINEPREFIX: this.#prefix,
    WINEDEBUG: "-all",
    LANG: "C.UTF-8",
  };
  #runs = 0;

  /** Creates the prefix, and unpacks `npm pack` of this checkout into `C:\package`. */
  constructor() {
    if (this.#node === "") throw new Error(`set ${NODE_VARIABLE} to the path of node.exe`);
    const options = { env: this.#environment, stdio: "ignore" } as const;
    execFileSync("wineserver", ["--persistent"], options);
    execFileSync("wine", ["winecfg", "-v", "win10"], options); // Node.js refuses Wine's default, Windows 7.
    const pack = ["pack", "--silent", "--ignore-scripts", "--pack-destination", this.#prefix];
    const tarball = execFileSync("npm", pack, { encoding: "utf8" }).trim();
    execFileSync("tar", ["-xzf", join(this.#prefix, tarball), "-C", this.path()]);
    mkdirSync(this.path("site"));
  }

  /** Returns the Linux path of a file on drive C. */
  path(...parts: readonly string[]): string {
    return join(this.#prefix, "drive_c", ...parts);
  }

  /** Returns the Linux path of a file below `%USERPROFILE%`. */
  profile(...parts: readonly string[]): string {
    return this.path("users", userInfo().username, ...parts);
  }

  /** Runs Node.js in `C:\site`. Its streams are files, because it cannot use a Unix pipe under Wine. */
  async node(args: readonly string[], options: WineOptions = {}): Promise<ProcessResult> {
    const { child, output } = this.start(args, options);
    const { status } = await collectOutput(child);
    return { status, ...output() };
  }

  start(
    args: readonly string[],
    { environment = {}, stdin = "", directory = "" }: WineOptions = {},
  ): { readonly child: ChildProcess; readonly output: () => Omit<ProcessResult, "status"> } {
    const base = join(this.#prefix, `run-${this.#runs++}`);
    writeFileSync(`${base}.in`, stdin);
    const stdio = [openSync(`${base}.in`, "r"), openSync(`${base}.out`, "w"), openSync(`${base}.err`, "w")];
    const env = { ...this.#environment, ...environment };
    // Without a controlling terminal, Wine attaches no console.
    const child = spawn("wine", [this.#node, ...args], {
      cwd: this.path("site", directory),
      env,
      stdio,
      detached: true,
    });
    stdio.forEach(closeSync);
    const read = (stream: string): string => readFileSync(`${base}.${stream}`, "utf8");
    return { child, output: () => ({ stdout: read("out"), stderr: read("err") }) };
  }

  /** Starts Node.js in a Windows console, which Wine connects to a pseudo-terminal. */
  startAtConsole(args: readonly string[]): ChildProcess {
    const line = ["wine", this.#node, ...args].map(quoteShellArgument).join(" ");
    // Turn off the echo of the pseudo-terminal itself, so that any echo comes from the console.
    return spawn("script", ["-qec", `stty -echo cols 200 rows 50; ${line}`, "/dev/null"], {
      cwd: this.path("site"),
      env: { ...this.#environment, TERM: "xterm" },
    });
  }

  close(): void {
    execFileSync("wineserver", ["--kill"], { env: this.#environment });
    execFileSync("wineserver", ["--wait"], { env: this.#environment });
    rmSync(this.#prefix, { recursive: true, force: true });
  }
}
