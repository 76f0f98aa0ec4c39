/** Validates process IDs before a test signals them. To kill(2), 0 means our own process group, and -1 every process. */

/** Returns the ID, or throws if it cannot belong to a process that the test started. */
export function checkedPid(pid: number | undefined): number {
  if (pid === undefined || !Number.isInteger(pid) || pid <= 1 || pid === process.pid || pid === process.ppid)
    throw new Error(`${pid} is not the ID of a process that this test started`);
  return pid;
}
