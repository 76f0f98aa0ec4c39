/** What a peer has and this server cannot take: an operator reads why, and the log is not filled with it. */
import { expect, test } from "vitest";
import type { Effect } from "../../../kernel/effect.ts";
import type { PublicKey } from "../../../kernel/signature/public-key.ts";
import type { Digest, VPath } from "../../../kernel/ids.ts";
import { statusPage } from "../../../kernel/status.ts";
import type { DiskResult, FoundImage } from "../../../kernel/storage/request.ts";
import {
  createRig,
  found,
  imageOf,
  NOTHING,
  pathOf,
  type RigOptions,
  sentFrames,
  stateOf,
  WALL,
} from "../rig.ts";
import { ANY_TIME } from "../../rig/since.ts";

const SITE = "/site" as VPath;
const OTHER = "ab".repeat(32) as Digest;
const THIRD = "cd".repeat(32) as Digest;
const IMAGE = imageOf(7);
const REST_MS = 120_000;
/** What is not seen any more is told for so long. */
const TOLD_MS = 1_500_000;
const HOUR_MS = 3_600_000;

type Refusal = Extract<DiskResult, { ok: false }>["code"];

/** A server beside a peer that says again and again that its base directory has these names. */
function offered(
  names: readonly string[],
  settings: RigOptions["settings"] = {},
  here: readonly FoundImage[] = [],
) {
  const rig = createRig({ peers: 1, settings });
  rig.start(here);
  let listed = names;
  let digest = OTHER;
  let conn = 0;
  const answer = (effects: readonly Effect[]): void => {
    for (const frame of sentFrames(effects, conn)) {
      if (frame.kind !== "request" || frame.request.type !== "GetBaseDir") continue;
      const came = rig.respond(conn, frame.id, {
        type: "GetBaseDir",
        configHash: OTHER,
        keepListHash: OTHER,
        listing: listed.map((name) => [name, stateOf(IMAGE, WALL)]),
      });
      const asked = came.find((each) => each.kind === "digest");
      if (asked?.kind === "digest") rig.feed({ kind: "digested", op: asked.op, digest });
    }
  };
  const say = (): void => {
    const effects = rig.gossip(1, { ...NOTHING, baseDirs: new Map([[SITE, digest]]) });
    answer(effects);
    const dialled = effects.find((each) => each.kind === "dial");
    if (dialled?.kind !== "dial") return;
    conn = dialled.conn;
    answer(rig.feed({ kind: "conn_open", conn: dialled.conn, address: dialled.address, side: "dialled" }));
  };
  const problems = () => (statusPage(rig.node, "/status/") as { problems: unknown }).problems;
  const marks = (mark: string) =>
    rig.all.filter((each) => each.kind === "trace" && each.mark === mark).length;
  /** The peer is heard each second, or so often. */
  const pass = (ms: number, each: () => void = () => {}, everyMs = 1_000): void => {
    for (let at = 0; at < ms; at += 1_000) {
      rig.wait(1_000);
      if (at % everyMs === 0) say();
      each();
    }
  };
  /** From now on the peer has these. */
  const list = (...others: readonly string[]): void => {
    listed = others;
    digest = THIRD;
  };
  const refuse = (code: Refusal): void => {
    for (; rig.verifies.length > 0; rig.disk("put_promise", { ok: false, code, detail: "" })) rig.verify();
  };
  const deny = (): void => {
    for (const op of rig.verifies.splice(0)) rig.feed({ kind: "verified", op, holds: [false] });
  };
  say();
  return { rig, problems, marks, pass, list, refuse, deny };
}

test.each([
  ["not_a_directory", /a file or link is in the place of a directory/],
  ["missing", /the file or directory does not exist .*bring it back/],
  ["images_of_other_levels", /are in the place of this one, and are kept .*set num-levels back/],
  ["not_permitted", /give the user of the server the right to read and write there/],
  ["already_exists", /a directory without an upload record.*move it away/],
] as const)("%s: told once with what to do, and tried again more and more seldom", (code: Refusal, todo) => {
  const { rig, problems, marks, pass, refuse } = offered(["a"], { appendOnly: true });
  refuse(code);
  const told = [{ about: "download /site/a", since: ANY_TIME, what: expect.stringMatching(todo) }];
  expect(problems()).toEqual(told);
  pass(HOUR_MS, () => {
    refuse(code);
    expect(problems()).toEqual(told);
  });
  expect(marks("problem")).toBe(1);
  expect(marks("upload_refused")).toBeLessThan(HOUR_MS / REST_MS + 10);
  pass(REST_MS + 3_000);
  rig.verify();
  rig.done("put_promise");
  expect([rig.node.downloads.running.size, problems()]).toEqual([1, []]);
});

test("a disk that is away leaves room for other problems, however many images are offered", () => {
  const { problems, marks, pass, refuse } = offered(Array.from({ length: 300 }, (_, at) => `v${at}`));
  pass(120_000, () => refuse("missing"));
  expect(problems()).toHaveLength(100);
  expect(marks("problem")).toBe(100);
});

test.each([100_000, 600_000])(
  "a peer with so many base directories that it names each once in %i ms: told once, for as long as it has the image",
  (everyMs) => {
    const { problems, marks, pass, refuse } = offered(["a"]);
    refuse("missing");
    pass(
      2 * HOUR_MS,
      () => {
        refuse("missing");
        expect(problems()).toHaveLength(1);
      },
      everyMs,
    );
    expect(marks("problem")).toBe(1);
  },
);

test("a disk that has another reason says the new one at once", () => {
  const { problems, pass, refuse } = offered(["a"]);
  refuse("missing");
  pass(10_000, () => refuse("not_permitted"));
  expect(problems()).toMatchObject([{ what: expect.stringContaining("not_permitted") }]);
});

test.each(["missing", "already_exists"] as const)("%s: what nobody offers any more is no problem", (code) => {
  const { problems, pass, list, refuse } = offered(["a"], { appendOnly: true });
  refuse(code);
  expect(problems()).toHaveLength(1);
  list();
  pass(TOLD_MS + 3_000);
  expect(problems()).toEqual([]);
});

test("a full disk has a problem of its own, and what it refuses does not rest", () => {
  const { rig, problems, pass, refuse } = offered(["a"]);
  refuse("no_space");
  expect(problems()).toEqual([]);
  pass(2_000);
  expect(rig.verifies).toHaveLength(1);
});

test("what no key of this server has signed is one problem of its directory, whatever a peer makes up", () => {
  const names = Array.from({ length: 50 }, (_, at) => `made-up-${at}`);
  const { rig, problems, marks, pass, deny } = offered(names);
  deny();
  pass(5_000, deny);
  const what = expect.stringMatching(/made-up-\d+.*no key that was valid here.*same keys and upload-keys/);
  expect(problems()).toEqual([{ about: "upload-keys of site", since: ANY_TIME, what }]);
  pass(TOLD_MS, deny);
  expect([problems(), marks("problem")]).toMatchObject([[{ about: "upload-keys of site" }], 1]);
  for (let ms = 0; ms < TOLD_MS + 3_000; ms += 1_000) rig.wait(1_000);
  expect(problems()).toEqual([]);
});

test("the line for a key that was taken out has a date that is still to come", () => {
  const { problems, pass, deny } = offered(["a"]);
  deny();
  pass(2_000);
  const line =
    /signed on 2023-11-14 22:13 UTC, .* retired-keys\/master\.key.*expiry-time="20231115Z" ssh-ed25519/;
  expect(problems()).toMatchObject([{ what: expect.stringMatching(line) }]);
});

test("of what no key has signed one is named that a peer still has", () => {
  const { problems, marks, pass, list, deny } = offered(["a", "b"]);
  const named = (name: string) => [
    { what: expect.stringContaining(`/site/${name}: another server has this image`) },
  ];
  pass(2_000, deny);
  expect(problems()).toMatchObject(named("a"));
  list("b");
  pass(HOUR_MS, () => {
    deny();
    expect(problems()).toHaveLength(1);
  });
  expect([problems(), marks("problem")]).toMatchObject([named("b"), 2]);
});

test("other keys are another matter", () => {
  const { rig, problems, pass, deny } = offered(["a"]);
  deny();
  pass(2_000);
  expect(problems()).toHaveLength(1);
  const master = ["22".repeat(32) as PublicKey];
  rig.feed({ kind: "keys_changed", keys: { master, named: new Map(), ending: [] } });
  pass(2_000);
  expect([problems(), rig.verifies.length]).toEqual([[], 1]);
});

test("a peer with another num-levels has images that do not come: told once, until nobody has them", () => {
  const { rig, problems, marks, pass } = offered([], { numLevels: 2 });
  const what = expect.stringMatching(/^10\.0\.0\.1:24783 has images there with num-levels 1; .* 2 here/);
  const told = [{ about: "num-levels of site", since: ANY_TIME, what }];
  pass(HOUR_MS, () => expect(problems()).toEqual(told));
  expect(marks("problem")).toBe(1);
  for (let ms = 0; ms < TOLD_MS + 3_000; ms += 1_000) rig.wait(1_000);
  expect(problems()).toEqual([]);
});

test.each(["read_only", "missing"] as const)(
  "an image that is here, of which another signature cannot be written (%s), is none that cannot be taken",
  (code) => {
    const { rig, problems, pass } = offered(["a"], {}, [found(pathOf("a"), stateOf(IMAGE, WALL - 1_000))]);
    rig.verify();
    rig.disk("put_state", { ok: false, code, detail: "" });
    expect(problems()).toEqual([]);
    pass(60_000);
    expect([problems(), rig.verifies]).toEqual([[], []]);
  },
);
