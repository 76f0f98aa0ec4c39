/** Alters the effects of the real kernel in ways that break no guarantee, and expects a protocol invariant to object. */
import { expect, test } from "vitest";
import type { Effect } from "../../../kernel/boundary/effect.ts";
import { createFastCrypto } from "../../../sim/cli/workers/fast-crypto.ts";
import { readFrame } from "../../../sim/invariants/frame-decoder.ts";
import { kernelCast } from "../../../sim/runner/protocols/kernel-protocol.ts";
import { runScript } from "../../../sim/runner/run.ts";
import { parseScript } from "../../../sim/scenarios/script/parse-script.ts";
import { createCrypto } from "../../../sim/world/determinism/cached-crypto.ts";
import type { Process } from "../../../sim/world/hosts/host-types.ts";

const crypto = createCrypto(await createFastCrypto());
const SCRIPT = `seed 1
  cluster 1
  at 1s upload c1 /site/a #600 files=0 bytes=200 to n1
  at 3s upload c2 /site/a #601 files=0 bytes=200 to n1`;

function failureWith(alter: (effect: Effect) => readonly Effect[]): string | undefined {
  const parsed = parseScript(SCRIPT);
  if (!parsed.ok) throw new Error(parsed.what);
  const altered = (process: Process): Process => ({
    ...process,
    machine: { ...process.machine, step: (...args) => process.machine.step(...args).flatMap(alter) },
  });
  const protocol: typeof kernelCast = {
    ...kernelCast,
    node: (...args) => altered(kernelCast.node(...args)),
    client: (...args) => altered(kernelCast.client(...args)),
  };
  return runScript(parsed.script, protocol, { crypto, counted: true }).failure?.detail;
}

test("accepts the unaltered kernel", () => {
  expect(failureWith((effect) => [effect])).toBeUndefined();
});

test("objects if a client reports fewer bytes than it has sent", () => {
  const failure = failureWith((effect) =>
    effect.kind === "report" && effect.report.type === "finished"
      ? [{ ...effect, report: { ...effect.report, bytes: 0 } }]
      : [effect],
  );
  expect(failure).toMatch(/^wrong_status: c1 reports the wrong traffic/);
});

test("objects if a server fetches more than is new", () => {
  const failure = failureWith((effect) =>
    effect.kind === "trace" && effect.mark === "download_done"
      ? [
          {
            ...effect,
            fields: { ...effect.fields, fetched_bytes: Number(effect.fields["fetched_bytes"]) + 1 },
          },
        ]
      : [effect],
  );
  expect(failure).toMatch(/^fetched_again: n1 /);
});

test("objects if a server blames a healthy disk", () => {
  const failure = failureWith((effect) =>
    effect.kind === "ready" ? [effect, { kind: "trace", mark: "disk_failed", fields: {} }] : [effect],
  );
  expect(failure).toMatch(/^falsely_blamed: n1 logged disk_failed/);
});

test("objects if a request gets two responses", () => {
  const failure = failureWith((effect) =>
    effect.kind === "send_frame" && readFrame(effect.bytes)?.kind === "response"
      ? [effect, effect]
      : [effect],
  );
  expect(failure).toMatch(/^wrong_answer: .* without such a request/);
});

test("objects if a process waits for an operation that it has not started", () => {
  const failure = failureWith((effect) => (effect.kind === "verify" ? [] : [effect]));
  expect(failure).toMatch(/^books_differ: n1 .* only for operations that are in flight/);
});
