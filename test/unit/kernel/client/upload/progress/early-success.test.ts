/** Tests both sides of each threshold at which an upload succeeds without all of its servers. */
import { expect, test } from "vitest";
import type { ReportedPeerName } from "../../../../../../kernel/client/peer-names.ts";
import { createConditionState } from "../../../../../../kernel/client/upload/conditional/state.ts";
import { finishIfDecided } from "../../../../../../kernel/client/upload/progress/completion-rules.ts";
import { ensureServer } from "../../../../../../kernel/client/upload/server-records.ts";
import type { UploaderState, UploadTransfer } from "../../../../../../kernel/client/upload/state.ts";
import type { Address, MachineId, MonoMs, Now } from "../../../../../../kernel/core/model/ids.ts";
import { IMAGE, UploaderTestBench } from "../uploader-test-bench.ts";

type Situation = Partial<Pick<UploaderState["config"], "earlyHosts" | "earlyShare" | "confirm">> & {
  readonly known: number;
  /** The known servers that have the version. The others are down. */
  readonly received: number;
  /** Further receipts, from servers that have since left the cluster. */
  readonly departed?: number;
  readonly elapsedMs?: number;
  readonly isDecidedRollback?: boolean;
};

const BEGUN_AT = 5_000 as MonoMs;

/** The defaults are those of the manual: 30 seconds, 3 servers and a fraction of 0.75. */
function succeeds({
  known,
  received,
  departed = 0,
  elapsedMs = 30_000,
  isDecidedRollback,
  ...options
}: Situation): boolean {
  const { state } = new UploaderTestBench(["a"]);
  const [transfer] = state.transfers as [UploadTransfer];
  Object.assign(state.config, options);
  if (isDecidedRollback === true) {
    const condition = createConditionState(IMAGE, undefined, state.prng);
    condition.outcome = { kind: "made", replacedBy: null };
    Object.assign(transfer, { condition, job: { ...transfer.job, withoutMajority: "unconditional" } });
  }
  transfer.conns.clear();
  const byMachine = new Map<string, unknown>();
  for (let number = 1; number <= known + departed; number++) {
    const machine = `${number}` as MachineId;
    if (number <= known) transfer.discovered.set(machine, `n${number}` as ReportedPeerName);
    if (number <= received || number > known) transfer.receipts.set(machine, `n${number}`);
    byMachine.set(machine, { machine, addresses: [], answered: number <= received, silence: null });
  }
  if (known > 0)
    Object.assign(ensureServer(transfer, "10.0.0.1:1" as Address), {
      isAccepted: true,
      isDone: received > 0,
    });
  transfer.surveyed = { machines: [], byMachine } as never;
  transfer.begunAt = BEGUN_AT;
  state.now = { mono: BEGUN_AT + elapsedMs, wall: 0 } as Now;
  finishIfDecided(state, transfer);
  // A success may wait for a survey before it is final.
  return transfer.finished?.ok ?? transfer.decidedAt !== null;
}

test.each<[string, Situation, Partial<Situation>]>([
  ["the early timeout", { known: 4, received: 3 }, { elapsedMs: 29_999 }],
  ["every server before that timeout", { known: 4, received: 4, elapsedMs: 0 }, { received: 3 }],
  ["the fraction", { known: 8, received: 6 }, { received: 5 }],
  ["the fraction, rounded up", { known: 7, received: 6 }, { received: 5 }],
  ["the fraction if no number is set", { known: 4, received: 3, earlyHosts: 0 }, { received: 2 }],
  ["the number of servers", { known: 4, received: 3, earlyShare: 500 }, { received: 2 }],
  ["the number if no fraction is set", { known: 8, received: 3, earlyShare: 0 }, { received: 2 }],
  ["all servers of a smaller cluster", { known: 2, received: 2, earlyShare: 0 }, { received: 1 }],
  ["a known server", { known: 1, received: 1 }, { known: 0, received: 0 }],
  ["a threshold above zero", { known: 4, received: 1, earlyHosts: 1, earlyShare: 0 }, { earlyHosts: 0 }],
  ["receipts from current members", { known: 4, received: 3, departed: 1 }, { received: 2 }],
  ["confirmations with --confirm", { known: 4, received: 3 }, { confirm: 3 }],
  [
    "more than half of the servers for a rollback",
    { known: 4, received: 3, elapsedMs: 0, isDecidedRollback: true },
    { received: 2 },
  ],
])("success requires %s", (_, sufficient, shortfall) => {
  expect([succeeds(sufficient), succeeds({ ...sufficient, ...shortfall })]).toEqual([true, false]);
});
