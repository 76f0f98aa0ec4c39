/** The simulator as a program: seeds or a script in, a verdict and a digest out. */
import { runLine } from "./cli/commands.ts";

process.exitCode = await runLine(process.argv.slice(2));
