/** Runs conditional changes in the simulator, with voting and in the fallback for servers that cannot vote. */
import { describe, expect, test } from "vitest";
import { createFastCrypto } from "../../../sim/cli/workers/fast-crypto.ts";
import { kernelCast } from "../../../sim/runner/protocols/kernel-protocol.ts";
import { runScript } from "../../../sim/runner/run.ts";
import { parseScript } from "../../../sim/scenarios/script/parse-script.ts";
import { createCrypto } from "../../../sim/world/determinism/cached-crypto.ts";

const crypto = createCrypto(await createFastCrypto());

/** Returns the violated invariant, and what each change told its user. */
function run(servers: number, options: { readonly votes: boolean; readonly strict?: true }, lines: string) {
  const names = Array.from({ length: servers }, (_, at) => `n${at + 1}`);
  const parsed = parseScript(`seed 1
    cluster ${servers}${options.strict === true ? " strict=yes" : ""}
    ${options.votes ? "" : names.map((name) => `disable ${name} votes`).join("\n")}
    at 1s upload c1 /site/a #1 files=0 bytes=200 to n1
    ${lines}`);
  if (!parsed.ok) throw new Error(`line ${parsed.line}: ${parsed.what}`);
  const endings: Record<string, unknown> = {};
  const { failure } = runScript(parsed.script, kernelCast, {
    crypto,
    counted: true,
    marked(host, mark, fields) {
      if (mark === "upload_ended" && host !== "c1") endings[host] = fields["ending"];
    },
  });
  return { violation: failure?.code ?? null, ...endings };
}

describe("a change on an isolated server, after one that succeeded on the others", () => {
  const lines = `at 2s split n1,n2,c2 n3,c3
    at 3s change c2 /site/a #2 to n1
    at 4s change c3 /site/a #3 deadline=6s to n3
    run until 18s`;

  test("erases the first change without voting, which violates change_lost", () => {
    const result = run(3, { votes: false, strict: true }, lines);
    expect(result).toEqual({ violation: "change_lost", c2: "made", c3: "unknown" });
  });

  test("changes nothing with voting", () => {
    const result = run(3, { votes: true, strict: true }, lines);
    expect(result).toEqual({ violation: null, c2: "made", c3: "refused" });
  });
});

describe("without voting", () => {
  const fallback = { votes: false };

  test("a change fails on a server that restarted while the other two were down", () => {
    const lines = `at 2s crash * disk=kept
      at 3s start n3
      at 4s change c2 /site/a #2 deadline=5s to n3
      run until 12s`;
    expect(run(3, fallback, lines)).toEqual({ violation: null, c2: "unknown" });
  });

  test("a change on an isolated server fails even if a second change builds on it", () => {
    const lines = `at 2s split n1,n2 n3,c2,c3
      at 3s change c2 /site/a #2 deadline=15s to n3
      at 8s change c3 /site/a #3 deadline=3s to n3
      run until 40s`;
    expect(run(3, fallback, lines)).toEqual({ violation: null, c2: "unknown", c3: "unknown" });
  });

  test("a change fails on two of four servers", () => {
    const lines = `at 2s split n1,n2,c2 n3,n4
      at 3s change c2 /site/a #2 deadline=8s to n1
      run until 18s`;
    expect(run(4, fallback, lines)).toEqual({ violation: null, c2: "unknown" });
  });

  test.each([2, 3])(
    "a change succeeds long before its deadline while one of %i servers is down",
    (servers) => {
      const lines = `at 2s crash n2 disk=kept
      at 3s change c2 /site/a #2 to n1
      at 8s crash c2 disk=kept`;
      expect(run(servers, fallback, lines)).toEqual({ violation: null, c2: "made" });
    },
  );
});
