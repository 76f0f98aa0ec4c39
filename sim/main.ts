/** Entry point of the simulator's bundle: runs the command line and sets the exit status. */
import { exitOnClosedPipe } from "./cli/closed-pipe.ts";
import { runLine } from "./cli/commands.ts";

exitOnClosedPipe();
process.exitCode = await runLine(process.argv.slice(2));
