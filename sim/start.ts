/** Entry point of `npm run sim`: bundles the simulator, then runs the bundle in this process. */
import { exitOnClosedPipe } from "./cli/closed-pipe.ts";
import { exitOnStopSignals } from "./cli/interruption.ts";
import { createBundle } from "./cli/workers/bundle.ts";

const removePipeHandler = exitOnClosedPipe();
if (process.argv.length === 2) {
  // Bundling takes a moment, so print the demo's introduction first.
  process.stdout.write(
    `The simulator runs a Ciruela cluster in one process, on a virtual clock. A seed determines which messages are
lost, which disks fail and which servers lose power. Invariants are checked after every step.

This demo plants a bug in a copy of the code, then finds, reduces and explains it. It takes about 20 seconds.

`,
  );
}

const { program } = await createBundle(new URL("./main.ts", import.meta.url), null);
exitOnStopSignals();
// npm runs scripts in the project root. Return to the user's directory, so that relative paths work as typed.
const { INIT_CWD, npm_lifecycle_event: script } = process.env;
if (INIT_CWD !== undefined && script?.startsWith("sim") === true) process.chdir(INIT_CWD);
removePipeHandler(); // the bundle installs its own handler, which tracks its own builds
await import(program.href);
