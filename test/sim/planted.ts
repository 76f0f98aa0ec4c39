/** A script against the kernel as it is, in this process, and with a planted bug, in a process of its own. */
import { codeOf } from "../../sim/cli/code.ts";
import { createFastCrypto } from "../../sim/cli/fast-crypto.ts";
import { findingOf } from "../../sim/cli/work.ts";
import { createCrypto } from "../../sim/digest/crypto.ts";
import { kernelCast } from "../../sim/run/cast.ts";
import { runScript } from "../../sim/run/run.ts";
import { parseScript } from "../../sim/script/parse.ts";

const crypto = createCrypto(await createFastCrypto());

/** The broken guarantee of either run; null where there is none. */
export async function verdictsOf(
  script: string,
  mutant: string,
): Promise<{ readonly healthy: string | null; readonly planted: string | null }> {
  const parsed = parseScript(script);
  if (!parsed.ok) throw new Error(`line ${parsed.line}: ${parsed.what}`);
  const { failure } = runScript(parsed.script, kernelCast, { crypto });
  const task = { of: { script }, twice: false, hashed: false, shrinkRunsMax: 0 };
  return { healthy: failure?.code ?? null, planted: codeOf(await findingOf({ mutant, jobs: 1 }, task)) };
}
