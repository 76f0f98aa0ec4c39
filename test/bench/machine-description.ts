/** Describes the hardware and software on which the benchmarks run. */
import { spawnSync } from "node:child_process";
import { cpus, loadavg, release, totalmem } from "node:os";
import { isProgramOnPath } from "./harness/process-usage.ts";

const PROGRAMS = ["cp", "tar", "rsync", "b2sum", "casync", "aria2c", "sshfs", "etcd"];

/**
 * Returns a one-line description of this machine.
 *
 * @param directory any directory on the file system being measured
 */
export function describeMachine(directory: string): string {
  const processors = cpus();
  const [fileSystem = "", size = ""] =
    outputLinesOf("df", "-h", "--output=fstype,size", directory)[1]?.trim().split(/\s+/) ?? [];
  const rsync = /version (\S+)/.exec(outputLinesOf("rsync", "--version")[0] ?? "")?.[1];
  return [
    `${processors.length} x ${processors[0]?.model ?? "processor"}`,
    `${Math.round(totalmem() / 2 ** 30)} GiB of memory`,
    `${fileSystem} of ${size}`,
    `Linux ${release()}`,
    `Node ${process.version}`,
    ...(rsync === undefined ? [] : [`rsync ${rsync}`]),
    `load at the start ${loadavg()[0]?.toFixed(1)}`,
  ].join(", ");
}

export function missingPrograms(): readonly string[] {
  return PROGRAMS.filter((program) => !isProgramOnPath(program));
}

function outputLinesOf(program: string, ...args: readonly string[]): readonly string[] {
  return (spawnSync(program, args, { encoding: "utf8" }).stdout ?? "").split("\n");
}
