/**
 * Tests each fault that a script can inject into the real kernel: the fault takes effect, is counted, and violates no
 * invariant.
 */
import { describe, expect, test } from "vitest";
import type { Event } from "../../../kernel/boundary/event.ts";
import type { RootName } from "../../../kernel/storage/io/syscall-types.ts";
import { kernelCast } from "../../../sim/runner/protocols/kernel-protocol.ts";
import { createFastCrypto } from "../../../sim/cli/workers/fast-crypto.ts";
import { createCrypto } from "../../../sim/world/determinism/cached-crypto.ts";
import { FAULT_PHASE_CELLS } from "../../../sim/scenarios/script/fault-kinds.ts";
import type { NetworkFault } from "../../../sim/world/network/network.ts";
import { parseScript } from "../../../sim/scenarios/script/parse-script.ts";
import { type RunOutcome, runScript } from "../../../sim/runner/run.ts";

const crypto = createCrypto(await createFastCrypto());
const IMAGES = "/srv/site" as RootName;
const UPLOAD = "at 500ms upload c1 /site/current #7 files=6 to n1";

type RunResult = {
  readonly outcome: RunOutcome;
  readonly traceEvents: readonly string[];
  readonly networkFaults: readonly NetworkFault["kind"][];
  readonly received: readonly { readonly host: string; readonly time: number; readonly event: Event }[];
};

function runOf(...lines: readonly string[]): RunResult {
  return runSeed(5, ...lines);
}

function runSeed(seed: number, ...lines: readonly string[]): RunResult {
  const parsed = parseScript([`seed ${seed}`, "cluster 3", ...lines].join("\n"));
  if (!parsed.ok) throw new Error(`${lines[parsed.line - 3]}: ${parsed.what}`);
  const traceEvents: string[] = [];
  const networkFaults: NetworkFault["kind"][] = [];
  const received: { host: string; time: number; event: Event }[] = [];
  const outcome = runScript(parsed.script, kernelCast, {
    crypto,
    marked: (host, mark, { reason }) =>
      void traceEvents.push(`${host} ${mark}${reason === undefined ? "" : ` ${String(reason)}`}`),
    onNetworkFault: ({ kind }) => void networkFaults.push(kind),
    reader: { moment: ({ host, time, event }) => void received.push({ host, time, event }) },
  });
  expect(outcome.failure).toBeNull();
  return { outcome, traceEvents, networkFaults, received };
}

function hasImage({ outcome }: RunResult, host: string): boolean {
  return outcome.world.host(host)?.disk.tree(IMAGES).has("current/number") === true;
}

describe("membership changes", () => {
  test("a server that leaves stops and receives no uploads, and catches up if it rejoins", () => {
    const left = runOf("at 100ms leave n3", UPLOAD);
    expect([left.outcome.world.host("n3")?.state(), hasImage(left, "n3"), hasImage(left, "n2")]).toEqual([
      "down",
      false,
      true,
    ]);
    const rejoined = runOf("at 100ms leave n3", UPLOAD, "at 3s join n3 peers=n1");
    expect(rejoined.outcome.faults).toMatchObject({ leave: 1, rejoin: 1 });
    expect(hasImage(rejoined, "n3")).toBe(true);
  });

  test("the simulator counts a server that joins with a duplicate machine ID as a `clone` fault, and stops it before the run ends", () => {
    const result = runOf(UPLOAD, "at 1s join n4 peers=n1,n2 machine=n1", "at 4s heal");
    expect(result.outcome.faults).toMatchObject({ clone: 1 });
    expect(result.outcome.world.host("n4")?.state()).toBe("down");
  });

  test("a server whose peer list was emptied catches up once `heal` restores the list", () => {
    const result = runOf("at 100ms peers n2 peers=", UPLOAD, "at 2s heal");
    expect(result.received.filter(({ event }) => event.kind === "peers_resolved")).toHaveLength(5);
    expect(hasImage(result, "n2")).toBe(true);
  });
});

describe("disk faults", () => {
  test.each(["empty", "old", "n1"])(
    "a server that restarts with disk=%s downloads only the images that the new disk is missing",
    (disk) => {
      const result = runOf("at 400ms save n3", UPLOAD, `at 3s crash n3 disk=${disk}`, "at 4s start n3");
      expect(result.outcome.faults[disk === "n1" ? "disk_copied" : `disk_${disk}`]).toBe(1);
      expect(result.traceEvents.filter((mark) => mark === "n3 download_done")).toHaveLength(
        disk === "n1" ? 1 : 2,
      );
      expect(hasImage(result, "n3")).toBe(true);
    },
  );

  test.each(["rot", "edit"])(
    "the %s fault flips one bit of an image, and the corruption does not spread to other servers",
    (verb) => {
      const result = runOf(UPLOAD, `at 3s ${verb} n1 images nth=1`, "at 4s join n4 peers=n1,n2,n3");
      expect(result.outcome.faults[verb]).toBe(1);
      const trees = ["n1", "n2"].map((name) => result.outcome.world.host(name)?.disk.tree(IMAGES));
      const bytes = trees.map((tree) =>
        [...(tree?.values() ?? [])].flatMap((each) => (each.kind === "file" ? [...each.bytes] : [])),
      );
      const different = bytes[0]?.filter((byte, at) => byte !== bytes[1]?.[at]).length;
      expect(different).toBe(1);
      expect(hasImage(result, "n4")).toBe(true);
    },
  );

  test.each([
    ["restart n2", 0],
    ["crash n2 disk=kept", 1],
  ])("after `%s` the server logs an unclean shutdown %i times", (verb, cuts) => {
    const result = runOf(UPLOAD, `at 4s ${verb}`, "at 5s start n2", "at 6s heal");
    expect(result.traceEvents.filter((mark) => mark === "n2 recovered")).toHaveLength(2);
    expect(result.traceEvents.filter((mark) => mark === "n2 last_run_cut")).toHaveLength(cuts);
    expect(hasImage(result, "n2")).toBe(true);
  });

  test("a server downloads an image again after it is deleted from its disk", () => {
    const result = runOf(UPLOAD, "at 3s remove n2 /site/current");
    expect(result.traceEvents).toContain("n2 image_damaged");
    expect(hasImage(result, "n2")).toBe(true);
  });

  test.each([
    "no_space",
    "io",
    "too_many_open",
    "too_many_links",
    "other_device",
    "not_permitted",
    "read_only",
    "unsupported",
  ])("an injected %s error fails the requested number of file-system calls", (code) => {
    const result = runOf(`at 400ms fail n2 create_file ${code} count=2`, UPLOAD, "at 2s heal");
    expect(result.outcome.faults[code]).toBe(2);
    expect(hasImage(result, "n2")).toBe(true);
  });
});

describe("connection faults", () => {
  const reasons = ({ received }: RunResult): readonly string[] =>
    received.flatMap(({ host, event }) => (event.kind === "conn_closed" ? [`${host} ${event.why}`] : []));

  test("both ends see a connection reset", () => {
    const result = runOf("rate n1 up=2000 down=2000", UPLOAD, "at 560ms reset c1 n1");
    expect(reasons(result)).toEqual(expect.arrayContaining(["c1 broken", "n1 broken"]));
  });

  test("one end of a half-open connection sees a reset, and the other times out", () => {
    const result = runOf("rate n1 up=2000 down=2000", UPLOAD, "at 560ms halve c1 n1", "at 9s heal");
    expect(reasons(result)).toEqual(expect.arrayContaining(["c1 broken", "n1 silent"]));
  });

  test("a server whose reads are stalled receives its frames only after the stall ends", () => {
    const result = runOf("at 400ms stall n1 for=2s", UPLOAD, "at 3s heal");
    const frames = result.received.filter(({ host, event }) => host === "n1" && event.kind === "frame");
    expect(frames.length).toBeGreaterThan(0);
    expect(Math.min(...frames.map(({ time }) => time))).toBeGreaterThanOrEqual(2_400_000);
  });

  test("corrupted and oversized datagrams are reported as separate network faults", () => {
    const result = runOf("link *>* corrupt=30/100", "link n1>n2 mtu=100", UPLOAD, "at 4s heal");
    expect(result.networkFaults).toEqual(expect.arrayContaining(["corrupt", "mtu"]));
  });
});

describe("Byzantine servers", () => {
  test.each([
    ["blocks", "block_refused"],
    ["index", "index_refused"],
  ])("peers reject corrupt %s from a Byzantine server and fetch from another source", (how, mark) => {
    const upload = UPLOAD.replace("to n1", "to n1 n2");
    const rejections: string[] = [];
    for (let seed = 1; seed <= 6; seed++) {
      // The Byzantine server is the first source of n3.
      const faults = [`at 100ms betray n1 how=${how}`, "at 100ms cut n2 n3", "at 100ms cut c1 n3"];
      const result = runSeed(seed, ...faults, upload, "at 8s heal");
      rejections.push(...result.traceEvents.filter((each) => each.endsWith(mark) && !each.startsWith("n1")));
      expect(hasImage(result, "n3")).toBe(true);
    }
    expect(rejections).not.toEqual([]);
  });

  test.each(["gossip", "replay", "slow", "silent", "equivocate"])(
    "an upload still reaches the honest servers when a Byzantine server uses the tactic %s",
    (how) => {
      const result = runOf(
        `at 100ms betray n3 how=${how}`,
        UPLOAD,
        "at 3s upload c2 /site/current #8 files=4 to n2",
      );
      expect(result.outcome.faults).toMatchObject({ betray: 1 });
      expect([hasImage(result, "n1"), hasImage(result, "n2")]).toEqual([true, true]);
    },
  );
});

describe("faults triggered by a server's phase", () => {
  const cells = ({ outcome }: RunResult): readonly string[] => Object.keys(outcome.cells);

  test.each([
    ["promising", "put_promise"],
    ["indexing", "store_index"],
    ["preparing", "prepare_stage"],
    ["fetching", "write_block"],
    ["committing", "commit"],
  ])(
    "a crash that is scheduled for the %s phase occurs in that phase, and the server still gets the image",
    (phase) => {
      const result = runOf(`when n2 ${phase} crash n2 disk=weak`, UPLOAD, "at 4s heal");
      expect(cells(result)).toContain(`crash_weak ${phase}`);
      expect(result.outcome.idle).toEqual(["at 4s heal"]);
      expect(hasImage(result, "n2")).toBe(true);
    },
  );

  test("a server can be crashed during recovery, twice in a row", () => {
    const crashInRecovery = "when n2 recovering nth=1 crash n2 disk=weak";
    const result = runOf(crashInRecovery, UPLOAD, "at 2s start n2", `at 2s ${crashInRecovery}`, "at 3s heal");
    expect(cells(result)).toContain("crash_weak recovering");
    expect(result.outcome.sights["cut_again_in_recovery"]).toBe(2);
    expect(hasImage(result, "n2")).toBe(true);
  });

  test("a fault scheduled with a delay after a server's second commit (nth=2) fires exactly once", () => {
    const upload = "at 4s upload c2 /site/current #8 files=4 to n1";
    const result = runOf("when n2 committing nth=2 +7ms pause n2", UPLOAD, upload, "at 6s heal");
    expect(result.outcome.faults).toMatchObject({ pause: 1 });
    const committed = result.traceEvents.filter((mark) => mark === "n2 download_done");
    expect(committed).toHaveLength(2);
  });

  test.each([
    ["rename:1", "cut_between_U11_U12"],
    ["rename:2", "cut_between_U12_U13"], // The second rename writes the NAME.floor file.
    ["rename:3", "cut_between_U13_U14"],
  ])(
    "the simulator classifies a power cut after the call %s of a commit as %s, and the server still gets the image",
    (call, situation) => {
      const result = runOf(`when n2 committing call=${call} crash n2 disk=weak`, UPLOAD, "at 3s heal");
      expect(Object.keys(result.outcome.sights)).toContain(situation);
      expect(hasImage(result, "n2")).toBe(true);
    },
  );

  test("a crash can be triggered between any two file-system calls", () => {
    for (let nth = 1; nth <= 60; nth += 7) {
      const result = runOf(`when n2 running call=*:${nth} crash n2 disk=ordered`, UPLOAD, "at 2s heal");
      expect(result.outcome.faults).toMatchObject({ crash_ordered: 1 });
      expect(hasImage(result, "n2")).toBe(true);
    }
  });

  test("a trigger that never fires is reported as having no effect", () => {
    const result = runOf("when n2 cleaning nth=3 crash n2 disk=weak", UPLOAD);
    expect(result.outcome.idle).toEqual(["when n2 cleaning nth=3 crash n2 disk=weak"]);
    expect(result.outcome.faults["crash_weak"]).toBeUndefined();
  });

  test("fault coverage counts a lasting fault in every server phase that it overlaps, and in no combination listed as impossible", () => {
    const result = runOf("link *>* loss=30/100", UPLOAD, "at 1s crash n3 disk=weak", "at 4s heal");
    expect(cells(result)).toEqual(expect.arrayContaining(["loss down", "loss fetching", "loss idle"]));
    expect(cells(result).filter((cell) => !FAULT_PHASE_CELLS.includes(cell))).toEqual([]);
  });
});

describe("network partitions", () => {
  test("a flapping link alternates between down and up, and ends up connected", () => {
    const result = runOf(UPLOAD, "at 1s flap n1 * every=300ms for=2s", "at 5s heal");
    expect(result.outcome.faults["flap"]).toBe(4);
    expect(result.outcome.idle).toEqual(["at 5s heal"]); // The link was already up, so `heal` had no effect.
  });

  test("the `split` fault separates two groups of servers, and is counted as a partial partition if some server is in neither group", () => {
    const whole = runOf("at 100ms split n1 n2,n3", UPLOAD, "at 3s heal");
    expect(whole.outcome.faults).toMatchObject({ split: 1 });
    expect(whole.traceEvents.filter((mark) => mark.startsWith("n2")).length).toBeGreaterThan(0);
    const bridged = runOf("at 100ms split n1 n3", UPLOAD, "at 3s upload c2 /site/other #1 files=1 to n2");
    expect(bridged.outcome.faults).toMatchObject({ partial: 1 });
    expect(bridged.networkFaults).toContain("cut");
  });
});

describe("delays and slow links", () => {
  test("a hang fault delays exactly one file-system call", () => {
    const doneAt = (result: RunResult): number =>
      result.received.find(
        ({ host, event }) => host === "n2" && event.kind === "disk_done" && event.result.ok,
      )?.time ?? 0;
    // Without voters, the only writes are those of the download.
    const baseline = runOf("disable n2 votes", UPLOAD, "at 4s heal");
    const slow = runOf("disable n2 votes", "when n2 committing hang n2 sync for=2s", UPLOAD, "at 4s heal");
    expect(slow.outcome.faults).toMatchObject({ hang: 1 });
    expect(slow.outcome.cells).toHaveProperty("hang committing");
    // The first disk request is startup recovery, which the hang does not affect.
    expect(doneAt(slow)).toBe(doneAt(baseline));
    const lastOf = (result: RunResult): number =>
      result.received.filter(({ host, event }) => host === "n2" && event.kind === "disk_done").at(-1)?.time ??
      0;
    expect(lastOf(slow) - lastOf(baseline)).toBeGreaterThan(1_500_000);
  });

  test("a link can inject burst loss, long-tail delays and very late duplicates", () => {
    const result = runOf(
      "link *>* loss=5/100 burst=3s dup=10/100 late=100s tail=5/100 long=2s",
      UPLOAD,
      "at 110s upload c2 /site/current #8 files=2 to n2",
    );
    for (const kind of ["burst", "loss", "tail", "dup", "dup_old"])
      expect(result.networkFaults).toContain(kind);
    const burst = result.networkFaults.filter((kind) => kind === "burst").length;
    expect(burst).toBeGreaterThan(result.networkFaults.filter((kind) => kind === "loss").length / 2);
  });

  test("a link with too little bandwidth overflows its queue", () => {
    const rates = ["n1", "n2", "n3"].map((name) => `rate ${name} up=300`);
    const result = runOf(
      ...rates,
      UPLOAD.replace("to n1", "bytes=100000 to n1"),
      "at 3s join n4 peers=n1,n2,n3",
      "at 9s heal",
    );
    expect(result.networkFaults).toContain("queue");
  });
});

describe("per-server configuration", () => {
  test("an append-only server keeps its first image while the other servers replace it", () => {
    const result = runOf("config n3 append=yes", UPLOAD, "at 3s upload c2 /site/current #8 files=4 to n1");
    const numbers = ["n1", "n2", "n3"].map((name) => {
      const entry = result.outcome.world.host(name)?.disk.tree(IMAGES).get("current/number");
      return entry?.kind === "file" ? String.fromCharCode(...entry.bytes) : null;
    });
    expect(numbers).toEqual(["8", "8", "7"]);
  });

  test("a server rejects images signed with a key that it does not have, and accepts the others", () => {
    const second = "at 3s upload c2 /site/other #8 files=2 key=second to n1";
    const result = runOf("config n3 keys=known", UPLOAD, second);
    const tree = result.outcome.world.host("n3")?.disk.tree(IMAGES);
    expect([tree?.has("other"), tree?.has("current")]).toEqual([false, true]);
    expect(result.outcome.world.host("n2")?.disk.tree(IMAGES).has("other")).toBe(true);
  });

  test("a server with a different num-levels setting stores none of the uploaded paths", () => {
    const result = runOf("config n3 levels=2", UPLOAD);
    expect([hasImage(result, "n2"), hasImage(result, "n3")]).toEqual([true, false]);
  });
});

describe("mass crashes and identity changes", () => {
  test("the cluster recovers an image after every server loses power at once", () => {
    const result = runOf(UPLOAD, "at 1s crash * disk=weak", "at 2s start *");
    expect(result.outcome.faults).toMatchObject({ mass_crash: 3, crash_weak: 3 });
    expect(result.traceEvents.filter((mark) => mark.endsWith(" recovered"))).toHaveLength(6);
    for (const name of ["n1", "n2", "n3"]) expect(hasImage(result, name)).toBe(true);
  });

  test("a server that restarts with a new machine ID keeps its images", () => {
    const result = runOf(UPLOAD, "at 2s crash n2 disk=weak", "at 3s start n2 machine=n9");
    expect(result.outcome.sights["machine_changed"]).toBe(1);
    expect(result.traceEvents.filter((mark) => mark === "n2 download_done")).toHaveLength(1);
    expect(hasImage(result, "n2")).toBe(true);
  });
});

describe("upload faults", () => {
  test("rejects an upload signed with an unknown key", () => {
    const result = runOf("at 500ms upload c1 /site/current #7 files=2 key=stranger to n1");
    expect(result.traceEvents).toContain("n1 upload_refused signature_mismatch");
    expect(hasImage(result, "n1")).toBe(false);
  });

  test("the servers converge when two clients with frozen clocks sign the same timestamp", () => {
    const timestamps: unknown[] = [];
    const parsed = parseScript(`seed 5
cluster 3
at 500ms upload c1 /site/current #1 files=2 clock=frozen to n1
at 500ms upload c2 /site/current #2 files=2 clock=frozen to n2`);
    if (!parsed.ok) throw new Error(parsed.what);
    const marked = (_: string, mark: string, fields: object): void => {
      if (mark === "signing") timestamps.push(Object.values(fields)[1]);
    };
    expect(runScript(parsed.script, kernelCast, { crypto, marked }).failure).toBeNull();
    expect(timestamps).toHaveLength(2);
    expect(new Set(timestamps).size).toBe(1);
  });

  test("a server with a slow clock fetches a future-dated image once its clock is corrected", () => {
    const result = runOf("clock n2 step=-900s", UPLOAD, "at 3s heal");
    expect(hasImage(result, "n2")).toBe(true);
  });
});

test("reports the script lines that had no effect", () => {
  const result = runOf(
    "heal n1 n2",
    "at 1s start n2",
    "at 1s fail n1 read_link io",
    UPLOAD,
    "at 2s crash n9 disk=weak",
  );
  expect(result.outcome.idle).toEqual([
    "heal n1 n2",
    "at 1s start n2",
    "at 2s crash n9 disk=weak",
    "fail n1 read_link io: no such call was made",
  ]);
});
