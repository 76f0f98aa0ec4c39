/** Entry point of the `ciruela` executable. */
import { runCli } from "./run-command-line.ts";

void runCli(process.argv.slice(2)).then((status) => process.exit(status));
