/** Entry point of the simulator's bundle: runs the command line and sets the exit status. */
import { exitOnClosedPipe } from "./cli/closed-pipe.ts";
import { runCommandLine } from "./cli/dispatch.ts";

exitOnClosedPipe();
process.exitCode = await runCommandLine(process.argv.slice(2));
