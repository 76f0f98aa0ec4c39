/** What `npm run sim` runs: packs the simulator's program and runs it in this process. */
if (process.argv.length === 2) {
  // The program needs a moment to be packed, and a new user wants to know meanwhile what it is.
  process.stdout.write(
    `This simulates a cluster of ciruela servers in one process, with one virtual clock. A seed decides which
messages get lost, which disks fail and which servers lose their power; then every promise is checked.

As an example, a bug is planted in a copy of the code, found, made small and explained: about 20 seconds.

`,
  );
}
const { pack } = await import("./cli/pack.ts");
const { EXIT } = await import("./cli/command.ts");

const { program } = await pack(new URL("./main.ts", import.meta.url), null);
process.once("SIGINT", () => process.exit(EXIT.interrupted));
// npm runs a script in the root of the project, and paths on the command line start where the user has typed them.
const { INIT_CWD, npm_lifecycle_event: script } = process.env;
if (INIT_CWD !== undefined && script?.startsWith("sim") === true) process.chdir(INIT_CWD);
await import(program.href);
