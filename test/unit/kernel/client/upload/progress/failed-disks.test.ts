/** Tests how the completion rules treat a server whose disk cannot store the version. */
import { serversMissingImage } from "../../../../../../kernel/client/upload/cluster/report-server-lists.ts";
import { expect, test } from "vitest";
import type { ConfirmRequirement } from "../../../../../../kernel/client/upload/uploader.ts";
import { fromHex } from "../../../../../../kernel/core/base/text.ts";
import type { MachineId } from "../../../../../../kernel/core/model/ids.ts";
import { IMAGE, PATH, UploaderTestBench } from "../uploader-test-bench.ts";

test.each<readonly [string, ConfirmRequirement | null, earlyHosts: number, ok: boolean]>([
  ["read_only", null, 3, false],
  ["read_only", null, 1, true],
  ["read_only", "all", 1, false],
  ["read_only", 1, 3, true],
  ["read_only", 2, 3, false],
  ["no_space", 1, 3, true],
  ["check_refused", 1, 3, false],
])(
  "%s on one of two servers, with --confirm %s and --early-hosts %i: ok is %s",
  (reason, confirm, earlyHosts, ok) => {
    const bench = new UploaderTestBench(["a"], [], 0, confirm);
    Object.assign(bench.state.config, { earlyHosts, earlyShare: 500 });
    const [first, second] = [bench.accept(0), bench.accept(1)];
    bench.sendReceipt(first, 1, reason);
    bench.sendReceipt(second, 2, null);
    if (confirm !== null) bench.respondWithIndex(bench.state.transfers[0]?.source.text ?? fromHex(IMAGE));
    expect(bench.reports.at(-1)).toMatchObject({ type: "finished", ok });
  },
);

test("reports a server's disk error once if a peer forwards it too", () => {
  const bench = new UploaderTestBench(["a"]);
  const [first] = bench.uploadRequests;
  const second = bench.accept(1);
  const machine = "1".padStart(32, "0") as MachineId;
  const details = { machine, port: 1, addresses: new Map() };
  const response = {
    type: "ReplaceDir",
    accepted: false,
    reason: "read_only",
    hosts: new Map(),
    details,
  } as const;
  bench.deliver(first!.conn, { kind: "response", id: first!.id, response });
  const receipt = { image: IMAGE, path: PATH, machine, hostname: "n1", forwarded: true };
  bench.deliver(second, {
    kind: "notification",
    notification: { type: "AbortedImage", reason: "read_only", ...receipt },
  });
  bench.sendReceipt(second, 2, null);
  expect(bench.reports.filter((each) => "reason" in each).map(({ type }) => type)).toEqual(["rejected"]);
  expect(bench.reports.at(-1)).toMatchObject({ type: "finished", ok: false });
});

test.each([
  [
    "its code",
    '{"code":"quota_exceeded","fields":{"error":"no_space"}}',
    "quota_exceeded",
    { error: "no_space" },
  ],
  ["its message, if an older server sends no code", undefined, "no_source", {}],
  ["its message, if the code is malformed", "{", "no_source", {}],
])("identifies the problem of an abort by %s", (_, problem, code, fields) => {
  const bench = new UploaderTestBench(["a"]);
  const [first] = [bench.accept(0), bench.accept(1)];
  const receipt = { image: IMAGE, path: PATH, machine: "1".padStart(32, "0") as MachineId, hostname: "n1" };
  const detail = "no source for the index";
  bench.deliver(first, {
    kind: "notification",
    notification: { type: "AbortedImage", reason: "no_space", forwarded: false, detail, problem, ...receipt },
  });
  expect(serversMissingImage(bench.state.transfers[0]!).flatMap(({ problems }) => problems)).toEqual([
    { about: `download ${PATH}`, what: detail, code, fields },
  ]);
});
