/** The simulator as a program: seeds or a script in, a verdict and a digest out. */
import { exitOnClosedPipe } from "./cli/closed-pipe.ts";
import { runLine } from "./cli/commands.ts";

exitOnClosedPipe();
process.exitCode = await runLine(process.argv.slice(2));
