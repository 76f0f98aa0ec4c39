/**
 * A root shell on a host, over one connection of the user's own `ssh`. It runs the steps of `remote.sh` one at a time.
 *
 * One connection means one authentication. It also holds the host's lock, which is released when this process dies or
 * its heartbeats stop.
 * If the user's own route to the host fails, the connection uses the project's SSH proxy as a jump host.
 */
import type { ChildProcessWithoutNullStreams } from "node:child_process";
import { randomBytes } from "node:crypto";
import { hostname, userInfo } from "node:os";
import { createInterface } from "node:readline";
import { singleQuote } from "../../../kernel/core/base/shell-quote.ts";
import { parseProxyUrl, type SshProxy } from "../../net/proxy/proxy-url.ts";
import {
  CAN_SHARE_LOGIN,
  configuredLogin,
  jumpOptionsOf,
  sharedLogin,
  isLoggedIn,
} from "../../net/proxy/ssh-login.ts";
import { asOptions, spawnSsh } from "../../net/proxy/ssh-process.ts";
import { tryOr } from "../../process/io/os-error.ts";
import { readUtf8 } from "../../process/io/utf8-file.ts";
import { fail, failAlive } from "./failure.ts";
import { AUDIT_DESCRIPTOR, findSudoAccess, rootShellScript, withoutPrompts } from "./sudo.ts";

/** A function of `remote.sh` or `configure.sh`, with its arguments. */
export type ShellStep = readonly [string, ...string[]];
export type StepResult = { readonly ok: boolean; readonly output: string };
type Response = { readonly status: number; readonly output: string };
type Connection = {
  readonly ssh: ChildProcessWithoutNullStreams;
  readonly lines: AsyncIterator<string>;
  readonly closed: Promise<unknown>;
  /** The last line that was no response. */
  stdout: string;
  stderr: string;
};

const SSH_OPTIONS = ["-T", ...asOptions(["ConnectTimeout=20", "ServerAliveInterval=15"])];
/** The host was reached, so another route would only repeat the prompts, and the failed logins that it may count. */
const REJECTED_LOGIN = /Permission denied \(|Host key verification failed|Too many authentication failures/;
const SSH_ERROR_STATUS = 255;
const SILENCE_SECONDS_MAX = 100;
/** `exit_when_silent` restarts its timeout only after eight reads. */
const HEARTBEATS_PER_TIMEOUT = 50;
const NO_INPUT = Buffer.alloc(0);
const OUTPUT_LINES_SHOWN_MAX = 6;
const STDERR_LENGTH_MAX = 4_096;

/** The proxies that have reached a host after the user's own route failed. They come first, which saves a timeout per host. */
const neededProxies = new Set<string>();

export class RemoteShell {
  readonly destination: string;
  readonly #proxy: SshProxy | null;
  /** The first step opens the connection. */
  #connection: Connection | null = null;
  /** Distinguishes responses from the output of login scripts. */
  readonly #tag = randomBytes(8).toString("hex");
  #heartbeat: NodeJS.Timeout | undefined;
  #usesSudo = false;
  #isClosed = false;

  /** @param proxyUrl the proxy of the target. As for other commands, `CIRUELA_PROXY` overrides it. */
  constructor(destination: string, proxyUrl: string | null = null) {
    this.destination = destination;
    const proxy = parseProxyUrl(process.env["CIRUELA_PROXY"] || (proxyUrl ?? ""));
    this.#proxy = proxy.ok && proxy.value.kind === "ssh" ? proxy.value : null;
  }

  /** Tries each route until the host responds, and returns the connection. */
  async #connect(): Promise<Connection> {
    const proxy = this.#proxy;
    const routes = proxy === null ? [null] : [null, ...routesThrough(proxy)];
    if (proxy !== null && neededProxies.has(proxy.label)) routes.push(...routes.splice(0, 1));
    const causes: string[] = [];
    let hasResponded = false;
    for (const route of routes) {
      const options = route === null ? [] : await route().catch((error: Error) => error);
      if (options instanceof Error) {
        causes.push(options.message.replace(/;.*/, ""));
        continue;
      }
      const connection = openConnection(this.destination, options);
      connection.ssh.stdin.write(`printf '\\n%s 0\\n' ${this.#tag}\n`);
      if ((await this.#readResponse(connection)) !== null) {
        if (route !== null && proxy !== null) neededProxies.add(proxy.label);
        return connection;
      }
      await connection.closed;
      causes.push(
        (route === null ? "" : `through ${proxy?.label}: `) +
          lastLinesOf(connection.stdout + connection.stderr),
      );
      const isRejected = REJECTED_LOGIN.test(connection.stderr);
      // A forced command, with which cloud images turn root away, has an exit status of its own.
      hasResponded ||=
        isRejected || ((connection.ssh.exitCode ?? 0) > 0 && connection.ssh.exitCode !== SSH_ERROR_STATUS);
      if (isRejected) break;
    }
    const remedy = `check that \`ssh ${this.destination} bash\` works`;
    return (hasResponded ? failAlive : fail)(
      "ssh_failed",
      this.destination,
      `cannot log in (${causes.join("; ")}): ${remedy}`,
    );
  }

  async #open(): Promise<Connection> {
    this.#connection ??= await this.#connect();
    if (this.#isClosed) this.close();
    return this.#connection;
  }

  /** @param askPassword returns null if the user cannot be asked */
  async becomeRoot(askPassword: (isRetry: boolean) => string | null): Promise<void> {
    const access = await findSudoAccess((step, input) => this.#call(step, input), askPassword);
    if (!access.ok) return this.#failNotRoot(access.output, access.remedy);
    const connection = await this.#open();
    connection.ssh.stdin.write(rootShellScript(access.password, `${this.#tag} 0`));
    if ((await this.#readResponse(connection)) === null) {
      await connection.closed;
      if (connection.ssh.exitCode === SSH_ERROR_STATUS) return this.#failClosed(connection);
      this.#failNotRoot(
        connection.stderr,
        "check that `sudo bash` works, and that /dev/shm or /tmp is writable",
      );
    }
    this.#usesSudo = true;
    defineSteps(connection);
  }

  #failNotRoot(output: string, remedy: string): never {
    const cause = lastLinesOf(withoutPrompts(output));
    return failAlive(
      "not_root",
      this.destination,
      `cannot become root (${cause}): log in as root@HOST, or ${remedy}`,
    );
  }

  /**
   * Waits for the host's lock. The last step of a killed setup may still hold it.
   *
   * @param silenceSeconds the shell exits if it receives nothing for this long. sshd would notice a lost client only after two hours.
   */
  async lock(waitSeconds: number, silenceSeconds = SILENCE_SECONDS_MAX): Promise<boolean> {
    const { stdin } = (await this.#open()).ssh;
    stdin.write(`exit_when_silent ${silenceSeconds}; open_lock\n`);
    this.#heartbeat = setInterval(
      () => stdin.write("\n"),
      (silenceSeconds * 1_000) / HEARTBEATS_PER_TIMEOUT,
    ).unref();
    const owner = `${tryOr("unknown", () => userInfo().username)}@${hostname()}`;
    return (await this.attempt(["lock", `${waitSeconds}`, owner])).ok;
  }

  async attempt(step: ShellStep, input: Uint8Array = NO_INPUT): Promise<StepResult> {
    const { status, output } = await this.#call(step, input);
    return { ok: status === 0, output };
  }

  async #call(step: ShellStep, input: Uint8Array): Promise<Response> {
    const connection = this.#connection ?? (await this.#open());
    // Only the name goes to sudo's log, because the arguments can hold secrets.
    const audit = this.#usesSudo ? `echo ${singleQuote(step[0])} >&${AUDIT_DESCRIPTOR}; ` : "";
    // The braces keep bash from running a line that was cut off.
    connection.ssh.stdin.write(`{ ${audit}call ${this.#tag} ${input.length} ${quote(step)}; }\n`);
    connection.ssh.stdin.write(input);
    return (await this.#readResponse(connection)) ?? this.#failClosed(connection);
  }

  /** Returns null if the connection has ended. */
  async #readResponse(connection: Connection): Promise<Response | null> {
    for (;;) {
      const line = await connection.lines.next();
      if (line.done === true) return null;
      const [tag, status, output = ""] = line.value.split(" ");
      if (tag === this.#tag)
        return { status: Number(status), output: Buffer.from(output, "base64").toString() };
      if (line.value !== "") connection.stdout = `${line.value.slice(0, STDERR_LENGTH_MAX)}\n`;
    }
  }

  /** Runs a step that must succeed, and returns its output. `action` completes the words "cannot ...". */
  async run(action: string, step: ShellStep, input?: Uint8Array): Promise<string> {
    const { ok, output } = await this.attempt(step, input);
    return ok
      ? output
      : failAlive("step_failed", this.destination, `cannot ${action}: ${lastLinesOf(output)}`);
  }

  async #failClosed(connection: Connection): Promise<never> {
    await connection.closed;
    const cause = lastLinesOf(withoutPrompts(connection.stderr));
    return failAlive("ssh_failed", this.destination, `the SSH connection was lost (${cause})`);
  }

  close(): void {
    this.#isClosed = true;
    clearInterval(this.#heartbeat);
    this.#connection?.ssh.stdin.end();
  }
}

/** Returns functions that log in to the proxy, and return the options for jumping through it. */
function routesThrough(proxy: SshProxy): readonly (() => Promise<readonly string[]>)[] {
  if (!CAN_SHARE_LOGIN)
    return proxy.hosts.map((host) => () => Promise.resolve(jumpOptionsOf(configuredLogin(host))));
  return [
    async () => {
      const current = sharedLogin(proxy, true);
      // An idle login ends, for example while the user types a password for sudo.
      const isAlive = await isLoggedIn(await current);
      return jumpOptionsOf(await (isAlive ? current : sharedLogin(proxy, true, current)));
    },
  ];
}

function openConnection(destination: string, options: readonly string[]): Connection {
  const ssh = spawnSsh({ destination, port: null }, [...SSH_OPTIONS, ...options], true, "bash");
  const connection: Connection = {
    ssh,
    lines: createInterface({ input: ssh.stdout })[Symbol.asyncIterator](),
    closed: new Promise((resolve) => ssh.once("close", resolve)),
    stdout: "",
    stderr: "",
  };
  ssh.on("error", ({ message }) => (connection.stderr = `${message}: install an OpenSSH client`));
  ssh.stderr.on("data", (text: Buffer) => {
    connection.stderr = (connection.stderr + text.toString()).slice(-STDERR_LENGTH_MAX);
  });
  defineSteps(connection);
  return connection;
}

function defineSteps({ ssh }: Connection): void {
  // A checkout on Windows may have other line endings.
  for (const script of ["remote.sh", "configure.sh"])
    ssh.stdin.write(readUtf8(new URL(script, import.meta.url)).replaceAll("\r", ""));
}

function quote(step: ShellStep): string {
  return step.map(singleQuote).join(" ");
}

export function lastLinesOf(output: string): string {
  const lines = output.split("\n").flatMap((line) => line.trim().replace(/\.$/, "") || []);
  return lines.slice(-OUTPUT_LINES_SHOWN_MAX).join("; ") || "no message";
}
