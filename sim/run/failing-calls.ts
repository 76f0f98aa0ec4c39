/** Injects errors into file-system calls, as the script's `fail` verb specifies. */
import type { FsCall, FsCode } from "../../kernel/storage/call.ts";
import type { Host } from "../world/host-types.ts";
import { FAILING_CALLS } from "../script/script.ts";
import type { Oracle } from "../oracle/oracle.ts";
import type { Sight, Tally } from "./tally.ts";

/** An injected disk error. The next `left` matching calls fail with `code`. */
export type Fault = {
  readonly call: FsCall["call"] | "*";
  readonly code: FsCode;
  readonly count: number;
  left: number;
};

/** The parts of the cluster state that error injection needs. */
type Cluster = {
  readonly faults: ReadonlyMap<string, readonly Fault[]>;
  readonly coverage: Tally;
  readonly oracle: Pick<Oracle, "disturbed">;
};

export function watchFaults(cluster: Cluster, host: Host): void {
  host.disk.setFaultHook((call) => {
    const faults = cluster.faults.get(host.name);
    if (faults === undefined) return null;
    const canFail = FAILING_CALLS.some((each) => each === call.call);
    const fault = faults.find(
      (each) => each.left > 0 && (each.call === call.call || (each.call === "*" && canFail)),
    );
    if (fault === undefined) return null;
    fault.left -= 1;
    cluster.coverage.hit(fault.code, host);
    cluster.oracle.disturbed(host.name);
    const sight = sightOf(call, fault.code);
    if (sight !== null) cluster.coverage.countRareEvent(sight);
    return fault.code;
  });
}

function sightOf(call: FsCall, code: FsCode): Sight | null {
  if (code === "io" && (call.call === "sync" || call.call === "sync_file_system")) return "sync_failed";
  if (call.call !== "rename") return null;
  if (code === "no_space") return "no_space_at_rename";
  return code === "unsupported" && call.mode === "exchange" ? "exchange_refused" : null;
}
