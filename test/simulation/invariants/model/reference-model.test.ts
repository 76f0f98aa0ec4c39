/** Alters the effects of the real kernel in ways that break no black-box invariant, and expects the model to object. */
import { expect, test } from "vitest";
import type { Effect } from "../../../../kernel/boundary/effect.ts";
import { createFastCrypto } from "../../../../sim/cli/workers/fast-crypto.ts";
import { between, mismatchOf } from "../../../../sim/invariants/model/expectations.ts";
import { kernelCast } from "../../../../sim/runner/protocols/kernel-protocol.ts";
import { runScript } from "../../../../sim/runner/run.ts";
import { parseScript } from "../../../../sim/scenarios/script/parse-script.ts";
import { createCrypto } from "../../../../sim/world/determinism/cached-crypto.ts";
import type { Process } from "../../../../sim/world/hosts/host-types.ts";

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

test("objects if a client never signs its upload", () => {
  const isSigning = (effect: Effect) =>
    effect.kind === "sign" || (effect.kind === "trace" && effect.mark === "signing");
  expect(failureWith((effect) => (isSigning(effect) ? [] : [effect]))).toMatch(
    /^client_forgotten: .* needs no server to sign/,
  );
});

test("objects if a client reports fewer bytes than it has sent", () => {
  const failure = failureWith((effect) =>
    effect.kind === "report" && effect.report.type === "finished"
      ? [{ ...effect, report: { ...effect.report, bytes: 0 } }]
      : [effect],
  );
  expect(failure).toMatch(/^wrong_status: c1 reports finished: bytes is 0/);
});

test("objects if a server does not link the unchanged files", () => {
  const failure = failureWith((effect) =>
    effect.kind === "trace" && effect.mark === "download_done"
      ? [{ ...effect, fields: { ...effect.fields, linked_bytes: 0 } }]
      : [effect],
  );
  expect(failure).toMatch(/^fetched_again: n1 downloads \/site\/a: linked_bytes is 0/);
});

test("objects if work is repeated without a fault", () => {
  const failure = failureWith((effect) =>
    effect.kind === "report" && effect.report.type === "scanned" ? [effect, effect] : [effect],
  );
  expect(failure).toMatch(/^sent_twice: c1 repeats scanned/);
});

test("a pattern ignores fields that it does not name, but not extra elements of an array", () => {
  expect(mismatchOf({ a: { b: 2, c: 3 } }, { a: { b: between(1, 2) }, d: undefined })).toBeNull();
  expect(mismatchOf({ a: { b: 3 } }, { a: { b: between(1, 2) } })).toBe("a.b is 3, expected 1 to 2");
  expect(mismatchOf({ a: [1] }, { a: [] })).toBe("a is [1], expected []");
});

test.each(["busy", "io"])("objects if an idle, healthy server rejects an upload as %s", (reason) => {
  const failure = failureWith((effect) =>
    effect.kind === "trace" && effect.mark === "upload_accepted"
      ? [{ ...effect, mark: "upload_refused", fields: { ...effect.fields, reason } }]
      : [effect],
  );
  expect(failure).toMatch(new RegExp(`^wrongly_refused: n\\d refused \\S+ as ${reason} without a cause`));
});
