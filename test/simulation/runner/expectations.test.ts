/** Tests that `expect` lines fail when they should. The scripts in `behaviour/` cover the passing cases. */
import { expect, test } from "vitest";
import { createFastCrypto } from "../../../sim/cli/workers/fast-crypto.ts";
import { kernelCast } from "../../../sim/runner/protocols/kernel-protocol.ts";
import { type RunOutcome, runScript } from "../../../sim/runner/run.ts";
import { parseScript } from "../../../sim/scenarios/script/parse-script.ts";
import { printScript, type Script } from "../../../sim/scenarios/script/script.ts";
import { createCrypto } from "../../../sim/world/determinism/cached-crypto.ts";

const crypto = createCrypto(await createFastCrypto());

function scriptWith(lines: string): Script {
  const parsed = parseScript(`cluster 2\nat 1s upload c1 /site/a #1 files=0 to n1\nat 2s crash n2\n${lines}`);
  if (!parsed.ok) throw new Error(parsed.what);
  return parsed.script;
}

function runWith(lines: string): RunOutcome {
  return runScript(scriptWith(lines), kernelCast, { crypto, counted: true });
}

test.each([
  ["n1", "tree /site/a content=#2", "found 0 among: /site/a content=#1"],
  ["n1", "no file /srv/site/a/num* size=1", "found 1: /srv/site/a/number size=1"],
  ["n1", "problem peer+n2", "found 0"],
  ["n1", "page /peers/ *.addr!=n2", "found 0 among: /peers/ n2.addr=n2"],
  ["n1", "metric ciruela_images sum:value=2..", "the sum is 1"],
  ["n1", "metric ciruela_images sum:total=0", "there is no field total"],
  ["n2", "process running|paused", "found 0 among: down"],
  ["n1", "log download_done image=#1 count=2", "found 1: download_done image=#1"],
  ["c1", "report finished time=..1s", "found 0 among: finished time=1"],
  ["c1", "no sent ReplaceDir peer=n1", "found 1: ReplaceDir peer=n1"],
  ["n1", "no effect ready", "found 1: ready"],
  ["n1", "no call lock", "found 1: lock"],
  ["n1", "no tree /site/a contnet=#1", "contnet is not one of: content"],
  ["c1", "no report finsihed", "finsihed is not one of: scan,"],
  ["n1", "no log problem|download_dnoe", "download_dnoe is not one of: starting,"],
  ["n1", "no log download_done imgae=#1", "imgae is not one of: path, image,"],
  ["n2", "no problem *", "it cannot be observed there"],
  ["n9", "no log problem", "it cannot be observed there"],
])("`expect %s %s` fails with the expected and the actual value", (host, text, actual) => {
  const { failure } = runWith(`at 3s expect ${host} ${text}`);
  expect(failure).toMatchObject({ code: "expectation_failed", host, time: 3_000_000 });
  expect(failure?.detail).toContain(`expected \`${text}\` on ${host}, but ${actual}`);
});

test("`*` checks each server, and `any` counts all hosts together", () => {
  expect(runWith("at 3s expect * process running").failure?.host).toBe("n2");
  expect(runWith("at 3s expect any log download_done count=2").failure).toBeNull();
});

test("a tree with one flipped bit no longer has its content", () => {
  const { failure } = runWith("at 2s rot n1 images\nat 3s expect n1 tree /site/a content=#1");
  expect(failure?.detail).toContain("content=other");
});

test("a tree has the content number of the `sync` command that deployed it", () => {
  const deployed = "at 3s start n2\nat 4s command c2 sync /site/b #2 to n1\nat 8s expect n1 tree /site/b";
  expect(runWith(`${deployed} content=#2`).failure).toBeNull();
  expect(runWith(`${deployed} content=#1`).failure?.detail).toContain("content=#2");
});

test("`finally` applies to the healed cluster, and its delay extends the run", () => {
  const { failure, time } = runWith("finally expect n2 process running");
  expect(failure).toBeNull();
  expect(runWith("finally +5s expect n2 process down").failure?.time).toBe(time + 5_000_000);
});

test("printing a script preserves its expectations", () => {
  const script = scriptWith(
    "at 3s expect n1,n2 no problem peer+*\nfinally +5s expect any sent * sum:size=..9",
  );
  expect(parseScript(printScript(script))).toEqual({ ok: true, script });
});

test.each([
  ["expect n1 problem *", "expect needs `at TIME` or `finally`"],
  ["finally crash n1", "only `expect` can follow"],
  ["finally expect n1 problems *", "problems is not one of"],
  ["finally expect n1 log count=1", "a name or * is missing"],
  ["finally expect n1 problem peer n2", "n2 is not FIELD=PATTERN"],
  ["finally expect n1 log * count=5..1", "count=5..1 is not a bound"],
  ["finally expect n1 no log * count=1", "only one of"],
])("rejects the line `%s`", (line, reason) => {
  expect(() => scriptWith(line)).toThrow(reason);
});
