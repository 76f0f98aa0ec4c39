/** Tests when an upload ends and why, and what the client records after a success. */
import { expect, test } from "vitest";
import { createServerMemory } from "../../../../../../kernel/client/pool/server-memory.ts";
import { finishIfDecided } from "../../../../../../kernel/client/upload/progress/completion-rules.ts";
import { majorityNoticeOf } from "../../../../../../kernel/client/upload/progress/majority.ts";
import {
  awaitsSuccessRecord,
  handleSuccessRecorded,
} from "../../../../../../kernel/client/upload/progress/record-success.ts";
import { rememberTransfer } from "../../../../../../kernel/client/upload/progress/remember.ts";
import { explainMissing } from "../../../../../../kernel/client/upload/progress/wait-reasons.ts";
import { addressOf, PATH, RIVAL, START, times, uploadTo } from "../transfer-fixture.ts";

const [DONE, CONFIRMED] = ["accepted done", "accepted done confirmed up"];
const CONFLICT = "rejected=replace_doesnt_match_index";
const [ALL, MAJORITY, AUTO] = [{ confirm: "all" }, { confirm: "majority" }, { confirm: "auto" }];
const MADE = { outcome: { kind: "made", replacedBy: null } };
const REPLACED = { outcome: { kind: "made", replacedBy: RIVAL } };
const OVERTAKEN = { ...MADE, overtaken: new Set([addressOf(1)]) };
const BLOCKED = { noMajority: { size: 3 } };

test.each([
  ["received", [DONE, "disconnected forwarded"], {}],
  ["waiting", ["accepted forwarded"], {}],
  ["waiting", [DONE, "offered undiscovered"], {}],
  ["waiting", [DONE, "accepted undiscovered"], {}],
  ["received", [DONE, "up"], { job: { mode: "append_weak" } }],
  ["hook", [DONE], { transfer: { hasHookFailed: true } }],
  ["rejected", [...times(3, DONE), "aborted=no_space"], {}],
  ["source", ["accepted"], { transfer: { hasLostBlock: true } }],
  ["waiting", ["accepted"], { at: 2_999, transfer: { supersededAt: START } }],
  ["rejected", ["accepted"], { at: 3_000, transfer: { supersededAt: START } }],
  ["waiting", ["accepted"], { at: 1_799_999 }],
  ["deadline", ["accepted"], { at: 1_800_000, transfer: { clocks: "wanted" } }],
  ["waiting", ["rejected=x"], { transfer: { clocks: "wanted" } }],
  ["rejected", ["rejected=x", "refused"], {}],
  ["waiting", ["rejected=x", "refused dialling"], {}],
  ["waiting", ["rejected=x", "offered undiscovered"], {}],
  ["waiting", ["refused"], { at: 2_999, transfer: { announced: false } }],
  ["unreachable", ["refused"], { at: 3_000, transfer: { announced: false } }],
  ["waiting", ["refused"], { at: 119_999 }],
  ["unreachable", ["refused"], { at: 120_000 }],
  ["waiting", ["dialling"], { at: 120_000 }],
  ["rejected", ["disconnected aborted=x", "up"], {}],
  ["waiting", ["disconnected aborted=x", "disconnected"], {}],
  ["waiting", ["disconnected aborted=x", "offered"], {}],
  ["received", [CONFIRMED, "aborted=no_space"], { confirm: 1 }],
  ["rejected", [CONFIRMED, "aborted=x"], { confirm: 1 }],
  ["waiting", [CONFIRMED, CONFLICT], { confirm: 1 }],
  ["waiting", [DONE, "unreadable"], { confirm: 1 }],
  ["may_not_read", [DONE, "unreadable"], { confirm: 2 }],
  ["may_not_read", [DONE, "unreadable"], ALL],
  ["received", [DONE], { ...ALL, transfer: { foundExistingImage: true } }],
  ["waiting", ["done confirmed"], ALL],
  ["waiting", ["done confirmed down"], { ...ALL, surveys: { completedCount: 2 } }],
  ["received", ["done confirmed down"], { ...ALL, surveys: { completedCount: 3 } }],
  ["rejected", [CONFIRMED, "rejected=x"], ALL],
  ["waiting", [CONFIRMED, "rejected=x", "offered undiscovered"], ALL],
  ["waiting", [CONFIRMED, "rejected=x", "down"], ALL],
  ["rejected", [CONFIRMED, "rejected=x", "down"], MAJORITY],
  ["waiting", [CONFIRMED, "down"], MAJORITY],
  ["waiting", [CONFIRMED], { ...MAJORITY, surveys: { unaddressed: ["n2"] } }],
  ["waiting", [CONFIRMED], { ...MAJORITY, surveys: { unaddressed: null } }],
  ["waiting", [CONFIRMED], { ...MAJORITY, transfer: { hasTooManyServers: true } }],
  ...["down", "refused", "down=udp_only forwarded"].map((last) => [
    "received",
    [CONFIRMED, CONFIRMED, last],
    MAJORITY,
  ]),
  ...["up", "open", "down untried", "down=slow", "down=udp_only", `down ${CONFLICT}`].map((last) => [
    "waiting",
    [CONFIRMED, CONFIRMED, last],
    MAJORITY,
  ]),
  ...["down refusing", "down refusing forwarded", "up unreadable"].flatMap((last) => [
    ["may_not_read", [CONFIRMED, CONFIRMED, last], MAJORITY],
    ["waiting", [CONFIRMED, "accepted up", last], MAJORITY],
  ]),
  ["may_not_read", [`${DONE} unreadable`, "down"], MAJORITY],
  ["may_not_read", [`${DONE} unreadable`], { ...MAJORITY, surveys: { unaddressed: null } }],
  ["waiting", ["accepted", "down refusing"], { ...MAJORITY, surveys: { unaddressed: null } }],
  ["received", [CONFIRMED], AUTO],
  ["received", [CONFIRMED, "down"], AUTO],
  ["received", [CONFIRMED], { ...AUTO, surveys: { unaddressed: ["n2"] } }],
  ["waiting", [CONFIRMED], { ...AUTO, surveys: { unaddressed: null } }],
  ["waiting", [CONFIRMED, "down"], { ...AUTO, surveys: { unaddressed: ["n3"] } }],
  ["waiting", [CONFIRMED, "down", "down"], AUTO],
  ["waiting", [CONFIRMED, CONFIRMED, "down", "down"], AUTO],
  ["received", [CONFIRMED, CONFIRMED, "down"], AUTO],
  ["rejected", [CONFIRMED, "rejected=x"], AUTO],
  ...["up", "down untried", "down=slow", "down=udp_only"].map((last) => ["waiting", [CONFIRMED, last], AUTO]),
  ["waiting", [DONE], { condition: {} }],
  ["rejected", [DONE, "aborted=x"], { condition: {} }],
  ["rejected", [DONE], { condition: { outcome: { kind: "unknown" } } }],
  ["received", [DONE, "down"], { condition: MADE }],
  ["waiting", [DONE, "refused"], { condition: MADE }],
  ["waiting", ["down"], { condition: MADE }],
  ["waiting", [DONE, "down"], { condition: { unguarded: "older_server" } }],
  ["received", ["accepted"], { condition: REPLACED }],
  ["waiting", ["accepted"], { condition: REPLACED, transfer: { signed: { canary: {} } } }],
  ["waiting", ["accepted"], { ...ALL, condition: REPLACED }],
  ["received", ["accepted"], { ...ALL, condition: REPLACED, job: { role: "assets" } }],
  ["waiting", ["accepted"], { condition: OVERTAKEN, job: { role: "assets" } }],
  ["waiting", ["accepted"], { condition: { ...MADE, hasVotingEnded: true } }],
  ["received", ["accepted"], { condition: { ...OVERTAKEN, hasVotingEnded: true } }],
  ["deadline", ["open"], { at: 1_800_000, condition: {} }],
  ["no_majority", ["open"], { at: 1_800_000, condition: BLOCKED, transfer: { clocks: "wanted" } }],
  ["deadline", ["open"], { at: 1_800_000, condition: { ...BLOCKED, published: {} } }],
  ["deadline", ["open"], { at: 1_800_000, condition: { ...BLOCKED, inFlight: { kind: "offer" } } }],
])("the status of an upload is %s with the servers %j and %j", (why, servers, options) => {
  const { state, transfer } = uploadTo(servers, options);
  finishIfDecided(state, transfer);
  expect(transfer.finished).toEqual(why === "waiting" ? null : { why, ok: why === "received" });
});

test.each([
  [{ kind: "suggested" }, [DONE, DONE, "down"], {}],
  [null, [DONE, DONE, "down"], { surveys: { unaddressed: ["n4"] } }],
  [null, [DONE, DONE, "up"], {}],
  [null, [DONE], {}],
  [{ kind: "short", confirmed: 1, total: 2 }, [CONFIRMED, "down"], MAJORITY],
  [{ kind: "short", confirmed: 1, total: 3 }, [CONFIRMED, "down", "down"], AUTO],
  [null, [CONFIRMED, "down"], AUTO],
  [null, [CONFIRMED, "down"], ALL],
  [null, [CONFIRMED], MAJORITY],
  [null, [CONFIRMED, "down", "up", "aborted=x"], MAJORITY],
  [null, [CONFIRMED], { ...MAJORITY, surveys: { unaddressed: null } }],
  [{ kind: "uncounted" }, [CONFIRMED], { ...MAJORITY, surveys: { unaddressed: null, completedCount: 2 } }],
  [null, [DONE], { ...MAJORITY, surveys: { completedCount: 2 } }],
])("the notice about the majority is %j with the servers %j and %j", (notice, servers, options) => {
  const { state, transfer } = uploadTo(servers, options);
  expect(majorityNoticeOf(state, transfer, explainMissing(state, transfer))).toEqual(notice);
});

test.each([
  [[true, true, false], "accepted", {}, "no_space"],
  [[true, false, false], "accepted", {}, null],
  [[false, false, false], "accepted older", {}, "no_space"],
  [[false, false, false], "accepted", { isLogged: false }, null],
  [[false, false, false], "accepted", { foundExistingImage: true }, null],
])(
  "sends a success record once, and waits up to 3 s for its storage: %j %s %j",
  (waits, server, facts, reason) => {
    const successRecord = { records: [], sentAt: null };
    const { state, transfer, setTime } = uploadTo([server], {
      transfer: { successRecord, isLogged: true, ...facts },
    });
    for (const [step, ms] of [0, 2_999, 3_000].entries()) {
      setTime(ms);
      expect(awaitsSuccessRecord(state, transfer)).toBe(waits[step]);
      handleSuccessRecorded(transfer, { type: "PutRecords", reason });
    }
    expect(state.effects).toHaveLength(Number(waits[0]));
  },
);

test.each([
  [true, MADE, {}],
  [false, {}, {}],
  [false, REPLACED, {}],
  [false, MADE, { canary: {} }],
  [false, MADE, { record: { expires: 1 } }],
  [false, MADE, { inheritedExpiry: 1 }],
  [false, MADE, { content: undefined }],
])(
  "remembers the servers that are down, and only a plain current change: %s %j %j",
  (isKept, condition, job) => {
    const memory = createServerMemory();
    memory.downAt.set(addressOf(1), START);
    const { state, transfer } = uploadTo([DONE, "down", "down refused", "up"], {
      memory,
      condition,
      job: { content: {}, ...job },
    });
    transfer.source.text = new Uint8Array(1);
    rememberTransfer(state, transfer);
    expect(memory.written.has(PATH)).toBe(isKept);
    expect([...memory.downAt.keys()]).toEqual([2, 3].map(addressOf));
    expect([...memory.unresponsiveAt.keys()]).toEqual([addressOf(2)]);
  },
);
