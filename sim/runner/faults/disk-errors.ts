/** Injects errors into file-system calls, as the script's `fail` verb specifies. */
import type { FsCall, FsCode } from "../../../kernel/storage/io/syscall-types.ts";
import type { FaultHook } from "../../world/disk/disk.ts";
import type { Host } from "../../world/hosts/host-types.ts";
import type { RareEvent } from "./fault-coverage.ts";
import { FAILING_CALLS } from "../../scenarios/script/fault-verbs.ts";
import type { SimulatedCluster } from "../cluster/cluster-state.ts";

/** @param otherwise injects errors into a host for which the script has no `fail` line */
export function installDiskErrorHook(
  cluster: SimulatedCluster,
  host: Host,
  otherwise: FaultHook | null = null,
): void {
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
    cluster.monitor.impair(host.name, "disk_error", 0);
    if (fault.code === "no_space") cluster.monitor.impair(host.name, "disk_full", 0);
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
