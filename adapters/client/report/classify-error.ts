/** Gives a reason code and a message to an exception that ended an operation. */
import { describeOsError } from "../../process/io/os-error.ts";

/**
 * Key errors are matched by name rather than by class, so that commands that sign nothing need not load the key module.
 */
const AGENT_REFUSED_ERROR = "AgentRefused";
const INVALID_KEYS_ERROR = "KeysWrong";

/** Anything other than a key error or an operating system error is a bug. */
export function classifyError(
  error: unknown,
): readonly [code: "keys" | "local_disk" | "bug", message: string] {
  const failure = describeOsError(error);
  if (failure !== null)
    return [
      "local_disk",
      `${failure}: check this machine's disks and resource limits, then run the command again`,
    ];
  if (error instanceof Error && error.name === INVALID_KEYS_ERROR) return ["keys", error.message];
  if (error instanceof Error && error.name === AGENT_REFUSED_ERROR)
    return [
      "keys",
      `ssh-agent did not sign (${error.message}): list its keys with \`ssh-add -l\`, and choose one with -i KEY.pub`,
    ];
  const details = error instanceof Error ? (error.stack ?? error.message) : String(error);
  return ["bug", `internal error, please report it: ${details.replace(/\s*\n\s*/g, " ")}`];
}
