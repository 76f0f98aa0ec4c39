/**
 * Installs signal handlers as soon as the process starts. By default, SIGHUP and SIGUSR2 would kill it, and SIGUSR1
 * would open Node's debugger to every user of the machine.
 */

/** Registers `reload` as the SIGHUP handler, and calls it at once if a SIGHUP has already arrived. */
export type OnHangup = (reload: () => void) => void;

export function installEarlySignalHandlers(): OnHangup {
  let reload: (() => void) | null = null;
  let wasSignalled = false;
  process.on("SIGHUP", () => {
    wasSignalled = true;
    reload?.();
  });
  for (const signal of ["SIGUSR1", "SIGUSR2"] as const) process.on(signal, () => {});
  return (run) => {
    reload = run;
    if (wasSignalled) run();
  };
}
