/** Entry point of the `ciruela` executable. */
import { runCli } from "./run-command-line.ts";

// Without a handler, this signal opens Node's debugger, and with it the deploy key, to every user of the machine.
process.on("SIGUSR1", () => {});
void runCli(process.argv.slice(2)).then((status) => process.exit(status));
