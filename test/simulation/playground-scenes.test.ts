/**
 * Runs the playground's presets, and checks that each shows what its caption says. A change to the kernel can shift the
 * timing of a preset: then adjust the times in `sim/playground/presets.ts`.
 */
import { expect, test } from "vitest";
import { appendAction } from "../../sim/playground/actions.ts";
import { invariantsAt } from "../../sim/playground/invariant-status.ts";
import { checkScript } from "../../sim/playground/limits.ts";
import { PRESETS } from "../../sim/playground/presets.ts";
import { recordScene } from "../../sim/playground/record-scene.ts";
import { EMPTY_FRAME, frameAt, type Scene } from "../../sim/playground/scene.ts";
import { generateSmallScript, searchForFailure } from "../../sim/playground/search.ts";
import { kernelCast } from "../../sim/runner/protocols/kernel-protocol.ts";
import { runScript } from "../../sim/runner/run.ts";
import { createCrypto } from "../../sim/world/determinism/cached-crypto.ts";
import { SECOND } from "../../sim/world/hosts/timeline.ts";

const crypto = createCrypto();

/** Also checks that observing the run leaves its digest unchanged. */
function play(text: string): Scene {
  const checked = checkScript(text);
  if (!checked.ok) throw new Error(checked.reason);
  const scene = recordScene(checked.script, { crypto });
  expect(scene.digest).toBe(runScript(checked.script, kernelCast, { crypto }).digest);
  return scene;
}

/** Also returns the last moment before the action of the preset's last line with this verb. */
function playPreset(title: string, verb = "upload"): { readonly scene: Scene; readonly before: number } {
  const text = PRESETS.find((preset) => preset.title === title)?.script ?? "missing";
  const [scene, checked] = [play(text), checkScript(text)];
  expect(scene.failure).toBeNull();
  const line = checked.ok ? checked.script.lines.findLast((each) => each.verb.kind === verb) : undefined;
  return { scene, before: (line?.at ?? 0) - 1 };
}

function versionsAt({ frames }: Scene, time: number): readonly (number | null)[] {
  return frameAt(frames, time).servers.map(({ version }) => version);
}

function blockSendersTo({ flights }: Scene, host: string): readonly string[] {
  const blocks = flights.filter(({ kind, to }) => kind === "block" && to === host);
  return [...new Set(blocks.map(({ from }) => from))].toSorted();
}

function unusualInvariantsAt(scene: Scene, time: number): readonly string[] {
  return invariantsAt(scene, time).flatMap(({ name, state }) =>
    state === "holds" ? [] : `${name} ${state}`,
  );
}

test("in the upload, a server gets blocks from the client and from its peers", () => {
  const { scene } = playPreset("Upload");
  expect(blockSendersTo(scene, "n3")).toEqual(["c1", "n1", "n2"]);
  expect(versionsAt(scene, scene.end)).toEqual([1, 1, 1]);
  expect(frameAt(scene.frames, scene.end).clients).toEqual([{ name: "c1", version: 1, status: "done" }]);
});

test("the client dies before any server has the version, and all of them finish", () => {
  const { scene, before } = playPreset("Client dies", "crash");
  expect(versionsAt(scene, before)).toEqual([null, null, null]);
  expect(frameAt(scene.frames, before + 1).clients[0]?.status).toBe("dead");
  expect(versionsAt(scene, scene.end)).toEqual([1, 1, 1]);
});

test("the partitioned server misses the version, and catches up over the one healed link", () => {
  const { scene, before } = playPreset("Partition", "heal");
  expect(versionsAt(scene, before)).toEqual([1, 1, null]);
  expect(blockSendersTo(scene, "n3")).toEqual(["n2"]);
  expect(versionsAt(scene, scene.end)).toEqual([1, 1, 1]);
  expect(frameAt(scene.frames, scene.end).cuts).toEqual([
    ["n1", "n3"],
    ["c1", "n3"],
  ]);
});

test("the new server fetches the version without a client", () => {
  const { scene, before } = playPreset("New server", "join");
  expect(versionsAt(scene, before)).toEqual([1, 1, 1]);
  expect(blockSendersTo(scene, "n4")).not.toContain("c1");
  expect(versionsAt(scene, scene.end)).toEqual([1, 1, 1, 1]);
});

test("only the canary serves the broken version, and the client has the reason", () => {
  const { scene } = playPreset("Canary");
  const served = new Set(scene.frames.map(({ time }) => versionsAt(scene, time).join()));
  expect([...served].filter((each) => each.includes("2"))).toEqual(["2,1,1"]);
  expect(versionsAt(scene, scene.end)).toEqual([1, 1, 1]);
  expect(frameAt(scene.frames, scene.end).clients[1]?.reason).toContain("canary_failed");
});

test("a peer repairs the bit rot", () => {
  const { scene, before } = playPreset("Bit rot", "rot");
  const damagedAt = (time: number) =>
    frameAt(scene.frames, time).servers.filter(({ isDamaged }) => isDamaged);
  expect(damagedAt(before + 2 * SECOND)).toMatchObject([{ name: "n2", version: 1 }]);
  expect(scene.flights.filter(({ kind, departure }) => kind === "block" && departure > before)).toMatchObject(
    [{ to: "n2" }],
  );
  expect([damagedAt(scene.end), unusualInvariantsAt(scene, scene.end)]).toEqual([[], []]);
});

test("the loss of every copy is excused from the moment at which it happens", () => {
  const scene = play(
    "cluster 3\nat 1s upload c1 /site/current #1 to n1\nat 5s crash * disk=empty\nat 6s start *\nrun until 20s",
  );
  expect(unusualInvariantsAt(scene, 4 * SECOND)).toEqual([]);
  expect(unusualInvariantsAt(scene, 5 * SECOND)).toEqual(["Durable excused"]);
  expect(unusualInvariantsAt(scene, 7 * SECOND)).toEqual(["Durable excused", "Convergent excused"]);
  expect(scene.excuses.map(({ name }) => name)).toEqual(["replaced_disk", "no_intact_source"]);
});

test("the scripts of Search are within the limits, and the kernel passes them", () => {
  for (let seed = 0; seed < 200; seed++) expect(checkScript(generateSmallScript(seed)).ok).toBe(true);
  const progress = [];
  searchForFailure(1, 3, { crypto, onRun: (each) => progress.push(each) });
  expect(progress.at(-1)).toEqual({ runs: 3, script: null });
});

test("faults last to the end of a scene, although the runner then heals them", () => {
  const scene = play(
    "cluster 3\ncut n1 n2\nat 1s crash n3\nat 2s upload c1 /site/current #7 to n1\nrun until 30s",
  );
  const { servers, cuts } = scene.frames.at(-1) ?? expect.unreachable();
  expect([scene.end, scene.failure, cuts]).toEqual([30 * SECOND, null, [["n1", "n2"]]]);
  expect(servers[2]).toEqual({ name: "n3", power: "off", version: null, download: null });
  expect(unusualInvariantsAt(scene, scene.end)).toEqual(["Convergent pending"]);
});

test("a failure ends the scene, and marks a row unless it is only an unmet expectation", () => {
  const scene = play("cluster 2\nat 3s expect n1 tree /site/current content=#1\nrun until 30s");
  expect([scene.end, scene.failure?.code]).toEqual([3 * SECOND, "expectation_failed"]);
  expect(unusualInvariantsAt(scene, scene.end)).toEqual([]);
  const mixed = { ...scene, failure: scene.failure && { ...scene.failure, code: "mixed_tree" as const } };
  expect(unusualInvariantsAt(mixed, scene.end - 1)).toEqual([]);
  expect(unusualInvariantsAt(mixed, scene.end)).toEqual(["Atomic violated"]);
});

test("the last of several deployments at one moment wins", () => {
  let [text, at] = [PRESETS[0].script, 390_000];
  for (let click = 0; click < 2; click++)
    ({ text, at } = appendAction(checkScript(text).script, at, EMPTY_FRAME, { kind: "deploy" }));
  const scene = play(`${text}run until 60s`);
  expect(versionsAt(scene, scene.end)).toEqual([3, 3, 3]);
});

test("lists the lines that have no effect", () => {
  expect(play("cluster 2\nat 1s start n1\nrun until 2s").idle).toEqual(["at 1s start n1"]);
});
