/** Runs the script of a benchmark round in new PID, mount and network namespaces. */
import { fileURLToPath } from "node:url";
import { isProgramOnPath, runMeasured } from "../harness/process-usage.ts";

const REQUIRED_PROGRAMS = ["ip", "tc", "unshare", "setpriv"];
const UNSHARE = ["unshare", "--mount", "--net", "--pid", "--fork", "--kill-child", "--mount-proc"];

/** If this process dies, Linux kills the processes in the namespaces and removes the namespaces. */
export async function runInNamespaces(script: URL, args: readonly string[]): Promise<void> {
  if (process.getuid?.() !== 0) throw new Error("network namespaces need root: run with sudo");
  const missing = REQUIRED_PROGRAMS.filter((program) => !isProgramOnPath(program));
  if (missing.length > 0)
    throw new Error(`needs ${missing.join(", ")}: install Debian's iproute2 and util-linux`);
  const program = [process.execPath, ...process.execArgv, fileURLToPath(script)];
  await runMeasured(["setpriv", "--pdeathsig", "KILL", ...UNSHARE, ...program, ...args]);
}
