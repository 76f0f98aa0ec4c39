/** Tests when a change succeeds that proceeds without a majority of the voters, or reaches only some of the servers. */
import { expect, test } from "vitest";
import type { ReportedPeerName } from "../../../../../../kernel/client/peer-names.ts";
import { createConditionState } from "../../../../../../kernel/client/upload/conditional/state.ts";
import { finishIfDecided } from "../../../../../../kernel/client/upload/progress/completion-rules.ts";
import { ensureServer } from "../../../../../../kernel/client/upload/server-records.ts";
import type { UploadTransfer } from "../../../../../../kernel/client/upload/state.ts";
import type { Address, MachineId, Now } from "../../../../../../kernel/core/model/ids.ts";
import { IMAGE, UploaderTestBench } from "../uploader-test-bench.ts";

type Situation = {
  readonly command: "rollback" | "--without-majority";
  readonly isDecided: boolean;
  /** The servers that have the version. The other known servers are down. */
  readonly live: number;
  readonly known: number;
};

/** Returns the end reason at once and at the deadline. The cluster has three voters. */
function endingsOf({ command, isDecided, live, known }: Situation): readonly (string | undefined)[] {
  return [0, 1_800_000].map((mono) => {
    const { state } = new UploaderTestBench(["a"]);
    const [original] = state.transfers as [UploadTransfer];
    const condition = createConditionState(IMAGE, undefined, state.prng);
    if (isDecided) condition.outcome = { kind: "made", replacedBy: null };
    else
      Object.assign(condition, { unguarded: "no_majority", noMajority: { epoch: 1, size: 3, missing: [] } });
    const withoutMajority = command === "rollback" ? "unconditional" : "conditional";
    const transfer: UploadTransfer = { ...original, condition, job: { ...original.job, withoutMajority } };
    transfer.conns.clear();
    const byMachine = new Map<string, unknown>();
    for (let number = 1; number <= known; number++) {
      const [machine, address] = [`${number}` as MachineId, `10.0.0.${number}:1` as Address];
      transfer.discovered.set(machine, `n${number}` as ReportedPeerName);
      byMachine.set(machine, { machine, addresses: [], answered: number <= live, silence: null });
      if (number > live) continue;
      transfer.receipts.set(machine, `n${number}`);
      Object.assign(ensureServer(transfer, address), { isAccepted: true, isDone: true });
    }
    transfer.surveyed = { machines: [], byMachine } as never;
    state.now = { mono, wall: 0 } as Now;
    finishIfDecided(state, transfer);
    return transfer.decidedAt === null ? undefined : (transfer.finished?.why ?? "received");
  });
}

test.each<[string, Situation]>([
  ["no majority of the voters is available", { command: "rollback", isDecided: false, live: 1, known: 3 }],
  ["the only live voter reports no peers", { command: "rollback", isDecided: false, live: 1, known: 1 }],
  [
    "the voters decide it, but most servers are down",
    { command: "rollback", isDecided: true, live: 3, known: 7 },
  ],
])("a rollback fails at the deadline if %s", (_, situation) => {
  expect(endingsOf(situation)).toEqual([undefined, "deadline"]);
});

test.each<[string, Situation]>([
  ["a rollback that most servers have", { command: "rollback", isDecided: true, live: 2, known: 3 }],
  [
    "a change with --without-majority",
    { command: "--without-majority", isDecided: false, live: 1, known: 3 },
  ],
])("%s does not wait for servers that are down", (_, situation) => {
  expect(endingsOf(situation)[0]).toBe("received");
});
