/**
 * Tests auto-clean on servers whose clocks differ by a minute, with `keep-min: 2`, `keep-max: 20`, `keep-recent: 1 day`
 * and a keep list. All servers must retain exactly the images that the rules select, and an invariant checks each
 * removal. `test/system/auto-clean-keep-list.system.ts` runs the same test with a thousand images on real servers.
 */
import { expect, test } from "vitest";
import type { RootName } from "../../../kernel/storage/io/syscall-types.ts";
import { kernelCast } from "../../../sim/runner/protocols/kernel-protocol.ts";
import { createFastCrypto } from "../../../sim/cli/workers/fast-crypto.ts";
import { createCrypto } from "../../../sim/world/determinism/cached-crypto.ts";
import { parseScript } from "../../../sim/scenarios/script/parse-script.ts";
import { runScript } from "../../../sim/runner/run.ts";

const crypto = createCrypto(await createFastCrypto());
const IMAGES = 60;
const KEEP_MAX = 20;
const RECENT_IMAGES = 30; // More recent images than keep-max allows.
const DAY_S = 86_400;
const ROOT = "/srv/site" as RootName;

type Image = { readonly name: string; readonly age: number; readonly listed: boolean };

/**
 * Test images in shuffled order, with ages in seconds. Every age differs from the one-day threshold by more than the
 * clock skew.
 */
const images: readonly Image[] = Array.from({ length: IMAGES }, (_, at) => {
  const rank = (at * 37) % IMAGES;
  const age = rank < RECENT_IMAGES ? 120 + rank * 60 : DAY_S + 600 + (rank - RECENT_IMAGES) * 60;
  return { name: `v${String(at).padStart(4, "0")}`, age, listed: at % 8 === 3 };
});

test("servers with a minute of clock skew retain the same images, including every image on the keep list", () => {
  const listed = images.filter((each) => each.listed);
  const list = listed.map(({ name }) => `/site/${name}`).join(",");
  const lines = [
    "seed 1",
    `cluster 3 levels=1 clean=2,${KEEP_MAX},${DAY_S}s,list`,
    "at 0s clock n1 step=-30s drift=0",
    "at 0s clock n2 step=+30s drift=0",
    `at 0s keep * ${list}`,
    ...images.map(({ name, age }, at) => {
      const host = `n${1 + (at % 3)}`;
      return `at ${1_000 + at * 500}ms upload c${at} /site/${name} #${at} files=1 bytes=10 skew=-${age}s to ${host}`;
    }),
    `at 70s keep * ${list}`, // Extends the run until retention has examined every image twice.
  ];
  const parsed = parseScript(lines.join("\n"));
  if (!parsed.ok) throw new Error(`line ${parsed.line}: ${parsed.what}`);
  const eventCounts = new Map<string, number>();
  const outcome = runScript(parsed.script, kernelCast, {
    crypto,
    counted: true,
    marked: (_, mark) => void eventCounts.set(mark, (eventCounts.get(mark) ?? 0) + 1),
  });
  expect(outcome.failure).toBeNull();
  const newest = images.toSorted((a, b) => a.age - b.age).slice(0, KEEP_MAX);
  const retained = [...new Set([...newest, ...listed].map(({ name }) => name))].toSorted();
  expect(retained.length).toBeGreaterThan(KEEP_MAX);
  for (const host of ["n1", "n2", "n3"]) {
    const names = [...(outcome.world.host(host)?.disk.names(ROOT, "") ?? [])];
    expect(names.filter((name) => !name.startsWith(".")).toSorted()).toEqual(retained);
  }
  expect(eventCounts.get("image_removed")).toBeGreaterThan(IMAGES);
});
