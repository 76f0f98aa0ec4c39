/**
 * A root shell on a host, over one connection of the user's own `ssh`. It runs the steps of `remote.sh` one at a time.
 *
 * One connection means one authentication. It also holds the host's lock, which is released when this process dies.
 */
import { type ChildProcessWithoutNullStreams, execFile, spawn } from "node:child_process";
import { randomBytes } from "node:crypto";
import { createInterface } from "node:readline";
import { singleQuote } from "../../../kernel/core/base/shell-quote.ts";
import { readUtf8 } from "../../process/io/utf8-file.ts";
import { fail } from "./failure.ts";

/** A function of `remote.sh`, with its arguments. */
export type Step = readonly [string, ...string[]];
export type StepResult = { readonly ok: boolean; readonly output: string };

const SSH_OPTIONS = [
  "-T",
  "-o",
  "ConnectTimeout=20",
  "-o",
  "ServerAliveInterval=15",
  "-o",
  "RemoteCommand=none",
];
const PASSWORD_TRIES_MAX = 3;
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
    this.#ssh.stdin.write(readUtf8(new URL("remote.sh", import.meta.url)).replaceAll("\r", ""));
  }

  /** @param askPassword returns null if the user cannot be asked */
  async becomeRoot(askPassword: (isRetry: boolean) => string | null): Promise<void> {
    let { ok, output } = await this.attempt(["sudo", "-n", "bash", "-c", ":"]);
    const withPassword: Step = ["sudo", "-S", "-k", "-p", "", "bash"];
    let password: string | null = null;
    for (
      let tries = 0;
      !ok && tries < PASSWORD_TRIES_MAX && /password is required|incorrect password/.test(output);
      tries++
    ) {
      password = askPassword(tries > 0);
      if (password === null) break;
      ({ ok, output } = await this.attempt([...withPassword, "-c", ":"], Buffer.from(`${password}\n`)));
    }
    const remedy =
      password === null
        ? ", allow sudo without a password, or run setup in a terminal"
        : ", or check the password";
    if (!ok)
      fail(
        "not_root",
        this.destination,
        `cannot become root (${lastLinesOf(output)}): log in as root@HOST${remedy}`,
      );
    this.#ssh.stdin.write(
      password === null ? "exec sudo -n bash\n" : `exec ${quote(withPassword)}\n${password}\n`,
    );
    this.#defineSteps();
  }

  /** Waits for the host's lock. The last step of a killed setup may still hold it. */
  async lock(waitSeconds: number): Promise<boolean> {
    this.#ssh.stdin.write("open_lock\n");
    return (await this.attempt(["lock", `${waitSeconds}`])).ok;
  }

  async attempt(step: Step, input: Uint8Array = NO_INPUT): Promise<StepResult> {
    // The braces keep bash from running a line that was cut off.
    this.#ssh.stdin.write(`{ call ${this.#tag} ${input.length} ${quote(step)}; }\n`);
    this.#ssh.stdin.write(input);
    for (;;) {
      const line = await this.#lines.next();
      if (line.done === true) return this.#failClosed();
      const [tag, status, output = ""] = line.value.split(" ");
      if (tag !== this.#tag) continue;
      this.#hasResponded = true;
      return { ok: status === "0", output: Buffer.from(output, "base64").toString() };
    }
  }

  /** Runs a step that must succeed, and returns its output. `action` completes the words "cannot ...". */
  async run(action: string, step: Step, input?: Uint8Array): Promise<string> {
    const { ok, output } = await this.attempt(step, input);
    return ok ? output : fail("step_failed", this.destination, `cannot ${action}: ${lastLinesOf(output)}`);
  }

  async #failClosed(): Promise<never> {
    await this.#closed;
    const cause = lastLinesOf(this.#stderr);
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

function quote(step: Step): string {
  return step.map(singleQuote).join(" ");
}

export function lastLinesOf(output: string): string {
  const lines = output.split("\n").flatMap((line) => line.trim().replace(/\.$/, "") || []);
  return lines.slice(-OUTPUT_LINES_SHOWN_MAX).join("; ") || "no message";
}

/** Returns the `HostName` that the user's SSH configuration gives a destination, or null if `ssh` does not report it. */
export function hostNameOf(destination: string): Promise<string | null> {
  return new Promise((resolve) => {
    execFile("ssh", ["-G", "--", destination], (_, stdout) =>
      resolve(/^hostname (\S+)/m.exec(stdout)?.[1] ?? null),
    );
  });
}
