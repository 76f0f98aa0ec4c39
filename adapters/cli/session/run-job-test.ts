/** Runs the command of `--test` through the user's shell, without the deploy keys in its environment. */
import type { TestFailure } from "../../../kernel/client/deployment/outcome.ts";
import { DEFAULT_KEY_VARIABLE, type SigningKey } from "../../crypto/ssh-keys/private-keys.ts";
import { IS_WINDOWS } from "../../process/platform.ts";
import { runUserCommand } from "./run-user-command.ts";

type TestSettings = { readonly test: string | null; readonly identityVariables: readonly string[] };

/** How long a test may take to exit after SIGTERM. The client then continues without it. */
const GRACE_MS = 2_000;
const STDERR = 2;
/** The statuses with which a shell reports that a signal has ended its last command. */
const SIGNALS: Readonly<Record<number, string>> = {
  129: "SIGHUP",
  130: "SIGINT",
  137: "SIGKILL",
  143: "SIGTERM",
};

/** Returns the fields of a deployment that run its test. */
export function jobTestOf(
  { test, identityVariables }: TestSettings,
  keys: readonly SigningKey[],
  stop: AbortSignal,
): { readonly runTest?: (timeoutMs: number) => Promise<TestFailure | null> } {
  if (test === null) return {};
  const names = [DEFAULT_KEY_VARIABLE, ...identityVariables];
  const secrets = names.flatMap((name) => process.env[name] || []);
  const hidden = [
    ...names,
    ...Object.keys(process.env).filter((name) => secrets.includes(process.env[name] ?? "")),
    ...(keys.some(({ agent }) => agent !== undefined) ? ["SSH_AUTH_SOCK"] : []),
  ];
  return { runTest: (timeoutMs) => runTest(test, hidden, timeoutMs, stop) };
}

async function runTest(
  command: string,
  hidden: readonly string[],
  timeoutMs: number,
  stop: AbortSignal,
): Promise<TestFailure | null> {
  const ended = new AbortController();
  const end = (): void => ended.abort();
  const timers = [setTimeout(end, timeoutMs)];
  const abandoned = new Promise<null>((resolve) =>
    ended.signal.addEventListener("abort", () => timers.push(setTimeout(resolve, GRACE_MS, null))),
  );
  // While `stop` has a listener, a signal lets the command finish its report.
  stop.addEventListener("abort", end);
  const args = IS_WINDOWS ? [command] : ["/bin/sh", "-c", command];
  const options = { environment: {}, hidden, shell: IS_WINDOWS, stdout: STDERR, stop: ended.signal };
  const result = await Promise.race([runUserCommand(args, options), abandoned]);
  stop.removeEventListener("abort", end);
  for (const timer of timers) clearTimeout(timer);
  if (result === null || ended.signal.aborted)
    return { kind: "unfinished", how: stop.aborted ? "was interrupted" : "did not end before the deadline" };
  if (result.kind === "not_started") return { kind: "unfinished", how: result.how };
  const signal = result.signal ?? SIGNALS[result.status ?? 0];
  if (signal !== undefined) return { kind: "unfinished", how: `was ended by ${signal}` };
  return result.status === 0 ? null : { kind: "failed", how: `exited with status ${result.status}` };
}
