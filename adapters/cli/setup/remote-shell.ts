/**
 * A root shell on a host, over one connection of the user's own `ssh`. It runs the steps of `remote.sh` one at a time.
 *
 * One connection means one authentication. It also holds the host's lock, which is released when this process dies.
 */
import { type ChildProcessWithoutNullStreams, spawn } from "node:child_process";
import { randomBytes } from "node:crypto";
import { createInterface } from "node:readline";
import { singleQuote } from "../../../kernel/core/base/shell-quote.ts";
import { readUtf8 } from "../../process/io/utf8-file.ts";
import { fail } from "./failure.ts";
import { AUDIT_DESCRIPTOR, findSudoAccess, rootShellScript, withoutPrompts } from "./sudo.ts";

/** A function of `remote.sh` or `configure.sh`, with its arguments. */
export type ShellStep = readonly [string, ...string[]];
export type StepResult = { readonly ok: boolean; readonly output: string };
type Response = { readonly status: number; readonly output: string };

const SSH_OPTIONS = [
  "-T",
  "-o",
  "ConnectTimeout=20",
  "-o",
  "ServerAliveInterval=15",
  "-o",
  "RemoteCommand=none",
];
const SSH_ERROR_STATUS = 255;
const NO_INPUT = Buffer.alloc(0);
const OUTPUT_LINES_SHOWN_MAX = 6;
const STDERR_LENGTH_MAX = 4_096;

export class RemoteShell {
  readonly destination: string;
  readonly #ssh: ChildProcessWithoutNullStreams;
  readonly #lines: AsyncIterator<string>;
  readonly #closed: Promise<unknown>;
  /** Distinguishes responses from the output of login scripts. */
  readonly #tag = randomBytes(8).toString("hex");
  #stderr = "";
  #hasResponded = false;
  #usesSudo = false;

  constructor(destination: string) {
    this.destination = destination;
    this.#ssh = spawn("ssh", [...SSH_OPTIONS, "--", destination, "bash"]);
    this.#closed = new Promise((resolve) => this.#ssh.once("close", resolve));
    this.#ssh.on("error", ({ message }) => (this.#stderr = `${message}: install an OpenSSH client`));
    this.#ssh.stdin.on("error", () => {}); // The end of stdout reports a closed connection.
    this.#ssh.stderr.on("data", (text: Buffer) => {
      this.#stderr = (this.#stderr + text.toString()).slice(-STDERR_LENGTH_MAX);
    });
    this.#lines = createInterface({ input: this.#ssh.stdout })[Symbol.asyncIterator]();
    this.#defineSteps();
  }

  #defineSteps(): void {
    // A checkout on Windows may have other line endings.
    for (const script of ["remote.sh", "configure.sh"])
      this.#ssh.stdin.write(readUtf8(new URL(script, import.meta.url)).replaceAll("\r", ""));
  }

  /** @param askPassword returns null if the user cannot be asked */
  async becomeRoot(askPassword: (isRetry: boolean) => string | null): Promise<void> {
    const access = await findSudoAccess((step, input) => this.#call(step, input), askPassword);
    if (!access.ok) return this.#failNotRoot(access.output, access.remedy);
    this.#ssh.stdin.write(rootShellScript(access.password, `${this.#tag} 0`));
    if ((await this.#readResponse()) === null) {
      await this.#closed;
      if (this.#ssh.exitCode === SSH_ERROR_STATUS) return this.#failClosed();
      this.#failNotRoot(this.#stderr, "check that `sudo bash` works, and that /dev/shm or /tmp is writable");
    }
    this.#usesSudo = true;
    this.#defineSteps();
  }

  #failNotRoot(output: string, remedy: string): never {
    const cause = lastLinesOf(withoutPrompts(output));
    return fail(
      "not_root",
      this.destination,
      `cannot become root (${cause}): log in as root@HOST, or ${remedy}`,
    );
  }

  /** Waits for the host's lock. The last step of a killed setup may still hold it. */
  async lock(waitSeconds: number): Promise<boolean> {
    this.#ssh.stdin.write("open_lock\n");
    return (await this.attempt(["lock", `${waitSeconds}`])).ok;
  }

  async attempt(step: ShellStep, input: Uint8Array = NO_INPUT): Promise<StepResult> {
    const { status, output } = await this.#call(step, input);
    return { ok: status === 0, output };
  }

  async #call(step: ShellStep, input: Uint8Array): Promise<Response> {
    // Only the name goes to sudo's log, because the arguments can hold secrets.
    const audit = this.#usesSudo ? `echo ${singleQuote(step[0])} >&${AUDIT_DESCRIPTOR}; ` : "";
    // The braces keep bash from running a line that was cut off.
    this.#ssh.stdin.write(`{ ${audit}call ${this.#tag} ${input.length} ${quote(step)}; }\n`);
    this.#ssh.stdin.write(input);
    return (await this.#readResponse()) ?? this.#failClosed();
  }

  /** Returns null if the connection has ended. */
  async #readResponse(): Promise<Response | null> {
    for (;;) {
      const line = await this.#lines.next();
      if (line.done === true) return null;
      const [tag, status, output = ""] = line.value.split(" ");
      if (tag !== this.#tag) continue;
      this.#hasResponded = true;
      return { status: Number(status), output: Buffer.from(output, "base64").toString() };
    }
  }

  /** Runs a step that must succeed, and returns its output. `action` completes the words "cannot ...". */
  async run(action: string, step: ShellStep, input?: Uint8Array): Promise<string> {
    const { ok, output } = await this.attempt(step, input);
    return ok ? output : fail("step_failed", this.destination, `cannot ${action}: ${lastLinesOf(output)}`);
  }

  async #failClosed(): Promise<never> {
    await this.#closed;
    const cause = lastLinesOf(withoutPrompts(this.#stderr));
    return fail(
      "ssh_failed",
      this.destination,
      this.#hasResponded
        ? `the SSH connection was lost (${cause})`
        : `cannot log in (${cause}): check that \`ssh ${this.destination} bash\` works`,
    );
  }

  close(): void {
    this.#ssh.stdin.end();
  }
}

function quote(step: ShellStep): string {
  return step.map(singleQuote).join(" ");
}

export function lastLinesOf(output: string): string {
  const lines = output.split("\n").flatMap((line) => line.trim().replace(/\.$/, "") || []);
  return lines.slice(-OUTPUT_LINES_SHOWN_MAX).join("; ") || "no message";
}
