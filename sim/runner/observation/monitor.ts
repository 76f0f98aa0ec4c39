/** The monitor of a run: passes everything that happens in the simulated world to the invariants and the model. */
import type { Effect } from "../../../kernel/boundary/effect.ts";
import type { Event } from "../../../kernel/boundary/event.ts";
import { combineHandlers, createStepDecoder, parseTraceEvent } from "../../invariants/dispatch.ts";
import { GUARANTEES, TREE_GUARANTEES } from "../../invariants/guarantees/all.ts";
import type { CheckedRun, Invariant, InvariantFactory, Pending } from "../../invariants/invariant.ts";
import { PROTOCOL_INVARIANTS } from "../../invariants/protocol/all.ts";
import { type Fact, type Impairment, SMALL_BLOCK_BYTES } from "../../model/facts.ts";
import { recordCluster } from "../../model/membership.ts";
import type { Host } from "../../world/hosts/host-types.ts";
import { DB_ROOT } from "../../world/network/addresses.ts";
import type { ProtocolUnderTest } from "../protocols/protocol-interface.ts";
import { recordServerStep } from "./server-facts.ts";
import { createTreeWatcher, type TreeWatcher } from "./tree-watcher.ts";
import { createUnitResultWatcher } from "./unit-results.ts";
import type { Address } from "../../../kernel/core/model/ids.ts";

export type Monitor = Required<
  Pick<Invariant, "onFsCall" | "onReport" | "onHealed" | "findPending" | "findDelayed" | "onConverged">
> & {
  /** Checks a fact, and then applies it to the model. */
  readonly record: (fact: Fact) => void;
  /** Records a fault that can have effects for `micros`, or by default for the rest of the run. */
  readonly impair: (host: string, impairment: Impairment, micros?: number) => void;
  /** Reports the trees of a server after something has changed its disk. */
  readonly reviewTrees: TreeWatcher;
  readonly onStep: (host: Host, event: Event, effects: readonly Effect[]) => void;
};

/** A protocol with the invariants of `--invariant`, which run after the built-in ones. */
type CheckedProtocol = ProtocolUnderTest & { readonly invariants?: readonly InvariantFactory[] };

/** @param witness sees everything before the invariants do, and so also sees the fact that violates one */
export function createMonitor(
  run: CheckedRun,
  protocol: CheckedProtocol,
  witness?: InvariantFactory,
): Monitor {
  // The messages and the database of a custom protocol are opaque.
  const { speaks: runsKernel, invariants: own = [] } = protocol;
  const { model } = run;
  // Only a client's endpoint has port 0.
  const clientAt = (address: string): string | null =>
    run.world.network.endpointAt(address.replace(/:\d+$/, ":0") as Address)?.name ?? null;
  const checks = runsKernel ? [...GUARANTEES, ...PROTOCOL_INVARIANTS] : TREE_GUARANTEES;
  const invariants = [witness, ...checks, ...own].flatMap((create) => create?.(run) ?? []);
  const onFact = combineHandlers(invariants, "onFact");
  const onDiskResult = combineHandlers(invariants, "onDiskResult");
  const onLog = combineHandlers(invariants, "onLog");
  const onStep = combineHandlers(invariants, "onStep");
  const onFsCall = combineHandlers(invariants, "onFsCall");
  const decodeStep = createStepDecoder();
  const reviewTrees = createTreeWatcher(model, runsKernel, record);

  const recordUnitResults = createUnitResultWatcher(model, record);

  function record(fact: Fact): void {
    onFact(fact);
    if (fact.kind === "votes_loaded" || fact.kind === "votes_stored") recordCluster(model, fact);
    model.apply(fact);
    // An operator may have created a directory at the path before its first upload.
    if (fact.kind === "signed" && model.signatures.get(fact.signature.path)?.length === 1)
      for (const host of run.world.hosts()) if (model.servers.has(host.name)) reviewTrees(host, "server");
  }

  function findFirst(handler: "findPending" | "findDelayed", healthy: readonly Host[]): Pending | null {
    for (const invariant of invariants) {
      const pending = invariant[handler]?.(healthy) ?? null;
      if (pending !== null) return pending;
    }
    return null;
  }

  return {
    record,
    reviewTrees,
    impair: (host, impairment, micros = Infinity) =>
      record({ kind: "impaired", host, impairment, until: model.env.now() + micros }),
    onReport: combineHandlers(invariants, "onReport"),
    onHealed: combineHandlers(invariants, "onHealed"),
    onConverged: combineHandlers(invariants, "onConverged"),
    onStep(host, event, effects) {
      if (!runsKernel) return;
      const step = decodeStep(host.name, event, effects);
      if (event.kind === "disk_done" && event.result.ok && event.result.value.kind === "sealed") {
        const { image, blockBytes } = event.result.value.index;
        if (blockBytes !== SMALL_BLOCK_BYTES) record({ kind: "indexed", image, blockBytes });
      }
      if (event.kind === "disk_done") onDiskResult(host, event.result);
      if (step.finished?.request.kind === "adopt") reviewTrees(host, "recovery");
      if (model.servers.has(host.name)) recordUnitResults(host);
      if (model.servers.has(host.name)) recordServerStep(host, step, record, clientAt);
      for (const effect of effects)
        if (effect.kind === "trace") onLog(host, parseTraceEvent(effect.mark, effect.fields));
      onStep(host, step);
    },
    onFsCall(host, call, request) {
      const changesNames =
        call.call === "rename" || call.call === "unlink" || call.call === "remove_directory";
      if (
        changesNames &&
        model.servers.has(host.name) &&
        host.disk.rootOf(call.call === "rename" ? call.toDir : call.dir) !== DB_ROOT
      )
        reviewTrees(host, "server");
      if (call.call === "clone_range" && host.disk.hasCloned()) {
        const [inode, source] = [host.disk.inodeOf(call.handle) ?? 0, host.disk.inodeOf(call.source) ?? 0];
        record({ kind: "file_cloned", host: host.name, inode, source });
      }
      onFsCall(host, call, request);
    },
    findPending: (healthy) => findFirst("findPending", healthy),
    findDelayed: (healthy) => findFirst("findDelayed", healthy),
  };
}
