/** Entry point of the `ciruela` executable. */
import { run } from "./run.ts";

void run(process.argv.slice(2)).then((status) => process.exit(status));
