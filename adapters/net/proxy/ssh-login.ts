/**
 * One SSH login per proxy and process, which all tunnels share through OpenSSH's connection multiplexing. A login for each
 * tunnel would repeat every prompt, and exceed sshd's `MaxStartups`.
 *
 * The master runs no remote command, so the account needs no shell. It is stopped when this process exits. If this
 * process is killed, its tunnels close, and `ControlPersist` ends the master.
 */
import { existsSync, readFileSync, rmSync, truncateSync } from "node:fs";
import { join } from "node:path";
import { isatty } from "node:tty";
import { tryOr } from "../../process/io/os-error.ts";
import type { SshHost, SshProxy } from "./proxy-url.ts";
import { makeSocketDirectory } from "./socket-pair.ts";
import {
  asOptions,
  cleanUpByExit,
  resultOf,
  runSshSync,
  spawnSsh,
  sshArguments,
  summariseMessages,
} from "./ssh-process.ts";
import { raceStaggered } from "./staggered-race.ts";

export type SshLogin = {
  readonly host: SshHost;
  /** The options with which `ssh` uses this login. */
  readonly options: readonly string[];
  /** Returns the messages of the master, which alone learns why a tunnel was refused. */
  readonly readLog: () => string;
  readonly close: () => void;
};

/** OpenSSH for Windows has no multiplexing. */
export const CAN_SHARE_LOGIN = process.platform !== "win32";

const IDLE_SECONDS = 60;
const CONNECT_TIMEOUT_SECONDS = 15;
/** Applies if a second attempt with prompts follows, which a host that is down would delay. */
const SHORT_CONNECT_TIMEOUT_SECONDS = 3;
const LOG_LENGTH_MAX = 65_536;
/** Commands reconnect quickly, and a host may ban an address after a few failed logins. */
const BACKOFF_MIN_MS = 5_000;
const BACKOFF_MAX_MS = 60_000;

type Attempt = { readonly login: Promise<SshLogin>; backoffMs: number; retryAt: number };

const attempts = new Map<string, Attempt>();

/**
 * Returns the current login, or logs in.
 *
 * @param ended an earlier result whose master has exited
 */
export function sharedLogin(
  proxy: SshProxy,
  mayPrompt: boolean,
  ended?: Promise<SshLogin>,
): Promise<SshLogin> {
  const last = attempts.get(proxy.label);
  if (last !== undefined && last.login !== ended && performance.now() < last.retryAt) return last.login;
  const attempt: Attempt = { login: logInToAny(proxy, mayPrompt), backoffMs: 0, retryAt: Infinity };
  attempts.set(proxy.label, attempt);
  attempt.login.catch(() => {
    attempt.backoffMs = Math.min(BACKOFF_MAX_MS, Math.max(BACKOFF_MIN_MS, 2 * (last?.backoffMs ?? 0)));
    attempt.retryAt = performance.now() + attempt.backoffMs;
  });
  return attempt.login;
}

export async function isLoggedIn({ host, options }: SshLogin): Promise<boolean> {
  return (await resultOf(spawnSsh(host, [...options, "-O", "check"]))).ok;
}

/** Returns the login that the user's own configuration provides. */
export function configuredLogin(host: SshHost): SshLogin {
  return { host, options: ["-o", "ControlMaster=no"], readLog: () => "", close: () => {} };
}

/**
 * Returns the options with which another `ssh` connects through a login. `ProxyJump` would start a process without our
 * settings. A shell reads the command, but no word needs quoting, because hosts and socket paths are validated.
 */
export function jumpOptionsOf({ host, options }: SshLogin): readonly string[] {
  return asOptions([`ProxyCommand=ssh ${sshArguments(host, [...options, "-W", '"[%h]:%p"']).join(" ")}`]);
}

/** Alternatives race without prompts, which would garble each other. If all fail, each may prompt in turn. */
async function logInToAny({ hosts }: SshProxy, mayPrompt: boolean): Promise<SshLogin> {
  /** In the order of failure, so that a host that is down comes last. */
  const failures = new Map<SshHost, string>();
  const attempt = (host: SshHost, seconds: number, lost?: AbortSignal): Promise<SshLogin> =>
    logIn(host, seconds, lost).catch((error: Error) => {
      failures.set(host, `${host.label} (${error.message})`);
      throw error;
    });
  let inTurn = hosts;
  if (hosts.length > 1 || !mayPrompt) {
    const canPrompt = mayPrompt && (isatty(0) || isatty(2) || process.env["SSH_ASKPASS"] !== undefined);
    const seconds = canPrompt ? SHORT_CONNECT_TIMEOUT_SECONDS : CONNECT_TIMEOUT_SECONDS;
    const login = await raceStaggered(hosts, (host, lost) => attempt(host, seconds, lost)).catch(() => null);
    if (login !== null) return login;
    inTurn = canPrompt ? [...failures.keys()] : [];
  }
  for (const host of inTurn) {
    const login = await attempt(host, CONNECT_TIMEOUT_SECONDS).catch(() => null);
    if (login !== null) return login;
  }
  const causes = hosts.map((host) => failures.get(host)).join(" or ");
  throw new Error(`cannot log in to the proxy ${causes}; check that \`ssh ${hosts[0]?.label}\` works`);
}

/** @param lost is given in a race, and rules out prompts */
async function logIn(host: SshHost, timeoutSeconds: number, lost?: AbortSignal): Promise<SshLogin> {
  const configured = configuredLogin(host);
  if (await isLoggedIn(configured)) return configured;
  lost?.throwIfAborted();
  const directory = makeSocketDirectory();
  const [socket, log] = [join(directory, "master"), join(directory, "log")];
  const readLog = (): string => tryOr("", () => readAndLimit(log));
  const close = cleanUpByExit(() => {
    if (existsSync(socket)) runSshSync(sshArguments(host, ["-S", socket, "-O", "exit"]));
    rmSync(directory, { recursive: true, force: true });
  });
  lost?.addEventListener("abort", close);
  const settings = asOptions([
    "ControlMaster=yes",
    `ControlPersist=${IDLE_SECONDS}`,
    `ConnectTimeout=${timeoutSeconds}`,
    "LogLevel=INFO",
  ]);
  const master = spawnSsh(host, ["-f", "-N", "-S", socket, "-E", log, ...settings], lost === undefined);
  // A login may wait for the user, after a request such as to touch a security key.
  if (isatty(2)) master.stderr.on("data", (text: Buffer) => process.stderr.write(text));
  const { ok, stderr } = await resultOf(master, lost);
  // Without this `ProxyCommand`, each tunnel would log in by itself once the master has exited.
  if (ok)
    return {
      host,
      options: [...configured.options, "-S", socket, "-o", "ProxyCommand=false"],
      readLog,
      close,
    };
  const cause = summariseMessages(`${stderr}\n${readLog()}`);
  close();
  throw new Error(cause);
}

/** The master appends a line for every refused tunnel, and a mount may run for months. */
function readAndLimit(log: string): string {
  const text = readFileSync(log, "utf8");
  if (text.length > LOG_LENGTH_MAX) truncateSync(log);
  return text;
}
