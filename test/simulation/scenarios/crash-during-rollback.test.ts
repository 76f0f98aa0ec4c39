/**
 * Kills a server, or cuts its power, at successive points during a rollback. All servers must end up with the same
 * version.
 */
import { expect, test } from "vitest";
import { createFastCrypto } from "../../../sim/cli/workers/fast-crypto.ts";
import { createCrypto } from "../../../sim/world/determinism/cached-crypto.ts";
import { kernelCast } from "../../../sim/runner/protocols/kernel-protocol.ts";
import { runScript } from "../../../sim/runner/run.ts";
import { parseScript } from "../../../sim/scenarios/script/parse-script.ts";

const ROLLBACK_AT_MS = 5_000;
const STEP_US = 7_300;
const ROLLBACK_DURATION_US = 60_000; // A fault-free rollback finishes within this time.

function scriptAt(us: number, host: string, disk: string): string {
  return `seed 1
cluster 3 levels=1 append=no disk=weak versions=2
at 1s upload c61 /site/current #401 files=4 bytes=20000 to n1
at 3s upload c62 /site/current #402 files=4 bytes=20000 to n1
at ${ROLLBACK_AT_MS}ms upload c70 /site/current #401 files=4 bytes=20000 back=c61 to n1
at ${ROLLBACK_AT_MS * 1_000 + us}us crash ${host} disk=${disk}
at 7s start ${host}
`;
}

test.each(["kept", "weak"])(
  "the cluster converges when a server crashes with disk=%s at any point during a rollback",
  async (disk) => {
    const crypto = createCrypto(await createFastCrypto());
    let interrupted = 0;
    for (const host of ["n1", "n2"])
      for (let us = 0; us < ROLLBACK_DURATION_US; us += STEP_US) {
        const text = scriptAt(us, host, disk);
        const parsed = parseScript(text);
        if (!parsed.ok) throw new Error(parsed.what);
        let linked = 0;
        const { failure } = runScript(parsed.script, kernelCast, {
          crypto,
          counted: true,
          marked(_, mark, fields) {
            if (mark === "download_done" && Number(fields["linked_bytes"]) > 0) linked += 1;
          },
        });
        expect(failure, text).toBeNull();
        if (linked < 3) interrupted += 1;
      }
    expect(interrupted).toBeGreaterThan(0);
  },
);
