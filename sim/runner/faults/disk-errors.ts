/** Injects errors into file-system calls, as the script's `fail` verb specifies. */
import type { FsCall, FsCode } from "../../../kernel/storage/io/syscall-types.ts";
import type { FaultHook } from "../../world/disk/disk.ts";
import type { Host } from "../../world/hosts/host-types.ts";
import { FAILING_CALLS } from "../../scenarios/script/script.ts";
import type { Oracle } from "../../invariants/black-box/oracle.ts";
import type { RareEvent, FaultCoverage } from "./fault-coverage.ts";

/** An injected disk error. The next `left` matching calls fail with `code`. */
export type InjectedDiskError = {
  readonly call: FsCall["call"] | "*";
  readonly code: FsCode;
  readonly count: number;
  left: number;
};

/** The parts of the cluster state that error injection needs. */
type Cluster = {
  readonly faults: ReadonlyMap<string, readonly InjectedDiskError[]>;
  readonly coverage: FaultCoverage;
  readonly oracle: Pick<Oracle, "onDiskFault">;
};

/** @param otherwise injects errors into a host for which the script has no `fail` line */
export function installDiskErrorHook(cluster: Cluster, host: Host, otherwise: FaultHook | null = null): void {
  host.disk.setFaultHook((call) => {
    const faults = cluster.faults.get(host.name);
    if (faults === undefined) return otherwise?.(call) ?? null;
    const canFail = FAILING_CALLS.some((each) => each === call.call);
    const fault = faults.find(
      (each) => each.left > 0 && (each.call === call.call || (each.call === "*" && canFail)),
    );
    if (fault === undefined) return null;
    fault.left -= 1;
    cluster.coverage.hit(fault.code, host);
    cluster.oracle.onDiskFault(host.name);
    const rareEvent = rareEventOf(call, fault.code);
    if (rareEvent !== null) cluster.coverage.countRareEvent(rareEvent);
    return fault.code;
  });
}

function rareEventOf(call: FsCall, code: FsCode): RareEvent | null {
  if (code === "io" && (call.call === "sync" || call.call === "sync_file_system")) return "sync_failed";
  if (call.call !== "rename") return null;
  if (code === "no_space") return "no_space_at_rename";
  return code === "unsupported" && call.mode === "exchange" ? "exchange_refused" : null;
}
