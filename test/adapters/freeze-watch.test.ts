/** Tests the detection of frozen file systems, which uses a probe that blocks until the file system is thawed. */
import { mkdtempSync, readdirSync, rmSync, statSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, expect, onTestFinished, test } from "vitest";
import { createFreezeWatch, removeNothing } from "../../adapters/daemon/freeze-watch.ts";
import { createSpaceWatch } from "../../adapters/daemon/space-watch.ts";
import type { Space } from "../../kernel/event.ts";
import type { RootName } from "../../kernel/storage/call.ts";

const base = mkdtempSync(join(tmpdir(), "ciruela-freeze-"));
afterAll(() => rmSync(base, { recursive: true, force: true }));

test("runs one probe per device, and reports it as frozen once the probe has blocked for a minute", () => {
  let seconds = 0;
  const tries: (() => void)[] = [];
  const watch = createFreezeWatch(
    () => seconds * 1_000,
    (_, answered) => void tries.push(answered),
  );
  const at = (second: number, folder = "/a"): boolean => {
    seconds = second;
    return watch.isFrozen("7", folder);
  };
  expect([at(0), at(30), at(75, "/b"), at(90), at(900, "/b"), tries.length]).toEqual([
    false,
    false,
    false,
    true,
    true,
    1,
  ]);
  tries[0]?.();
  expect([at(905), tries.length]).toEqual([false, 2]);
});

test("the probe finishes without changing anything, even if the directory is missing", async () => {
  const { mtimeMs } = statSync(base);
  for (const folder of [base, join(base, "gone")])
    await new Promise<void>((done) => removeNothing(folder, done));
  expect([readdirSync(base), statSync(base).mtimeMs]).toEqual([[], mtimeMs]);
});

test("the disk space poll flags the frozen volume", async () => {
  const root = base as RootName;
  const freeze = { isFrozen: (_: string, folder: string) => folder === root };
  const places = await new Promise<readonly Space[]>((found) => {
    const watch = createSpaceWatch({ db: tmpdir() as RootName, roots: () => [root], freeze, onMeasured: found });
    onTestFinished(() => watch.close());
  });
  expect(places.map(({ isFrozen }) => isFrozen)).toEqual([undefined, true]);
});
