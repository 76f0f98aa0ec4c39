/** Tests that a small upload overtakes a large one that is still being distributed. */
import { expect, test } from "vitest";
import { kernelCast } from "../../../sim/runner/protocols/kernel-protocol.ts";
import { createCrypto } from "../../../sim/world/determinism/cached-crypto.ts";
import { createFastCrypto } from "../../../sim/cli/workers/fast-crypto.ts";
import { parseScript } from "../../../sim/scenarios/script/parse-script.ts";
import { runScript } from "../../../sim/runner/run.ts";

const SCRIPT = `cluster 5 levels=1 append=no disk=weak upload-rate=300000
at 2s upload c1 /site/large #5 files=8 bytes=1600000 to n1
at 2500ms upload c2 /site/small #6 files=3 bytes=60000 to n1
`;

// The client's link has no limit, so the entry server may complete the large image at any time.
test.each([1, 2, 3, 4])(
  "a small image reaches all servers before an earlier large one has replicated to any (seed %i)",
  async (seed) => {
    const parsed = parseScript(`seed ${seed}\n${SCRIPT}`);
    if (!parsed.ok) throw new Error(parsed.what);
    const done: string[] = [];
    const outcome = runScript(parsed.script, kernelCast, {
      crypto: createCrypto(await createFastCrypto()),
      counted: true,
      marked(host, mark, fields) {
        const path = String(fields["path"]);
        if (mark === "download_done" && (host !== "n1" || path !== "/site/large")) done.push(path);
      },
    });
    expect(outcome.failure).toBeNull();
    expect(done).toEqual([...Array(5).fill("/site/small"), ...Array(4).fill("/site/large")]);
  },
);
