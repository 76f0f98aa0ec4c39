/** What `npm run sim` runs: packs the simulator's program and runs it in this process. */
import { exitOnClosedPipe } from "./cli/closed-pipe.ts";
import { EXIT } from "./cli/command.ts";
import { pack } from "./cli/pack.ts";

const removePipeHandler = exitOnClosedPipe();
if (process.argv.length === 2) {
  // The program needs a moment to be packed, and a new user wants to know meanwhile what it is.
  process.stdout.write(
    `The simulator runs a Ciruela cluster in one process, on a virtual clock. A seed determines which messages are
lost, which disks fail and which servers lose power. Invariants are checked after every step.

This demo plants a bug in a copy of the code, then finds, reduces and explains it. It takes about 20 seconds.

`,
  );
}

const { program } = await pack(new URL("./main.ts", import.meta.url), null);
process.once("SIGINT", () => process.exit(EXIT.interrupted));
// npm runs a script in the root of the project, and paths on the command line start where the user has typed them.
const { INIT_CWD, npm_lifecycle_event: script } = process.env;
if (INIT_CWD !== undefined && script?.startsWith("sim") === true) process.chdir(INIT_CWD);
removePipeHandler(); // the program installs its own, which knows about the program's builds
await import(program.href);
