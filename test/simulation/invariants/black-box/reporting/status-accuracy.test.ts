/**
 * Tests the checkers that compare a running server's status pages, and its reports about peers and disks, with the true
 * state.
 */
import { expect, test } from "vitest";
import { utf8Decode, utf8Encode } from "../../../../../kernel/core/base/text.ts";
import { kernelCast } from "../../../../../sim/runner/protocols/kernel-protocol.ts";
import { createFastCrypto } from "../../../../../sim/cli/workers/fast-crypto.ts";
import { createCrypto } from "../../../../../sim/world/determinism/cached-crypto.ts";
import { checkAccusation } from "../../../../../sim/invariants/black-box/reporting/false-accusations.ts";
import {
  type ExpectedServerState,
  findStatusError,
} from "../../../../../sim/invariants/black-box/reporting/status-accuracy.ts";
import { parseScript } from "../../../../../sim/scenarios/script/parse-script.ts";
import { type RunOutcome, runScript } from "../../../../../sim/runner/run.ts";
import type { ProtocolUnderTest } from "../../../../../sim/runner/protocols/protocol-interface.ts";

const crypto = createCrypto(await createFastCrypto());

function runOf(cast: ProtocolUnderTest, ...lines: readonly string[]): RunOutcome {
  const parsed = parseScript(["seed 5", ...lines].join("\n"));
  if (!parsed.ok) throw new Error(`${lines[parsed.line - 2]}: ${parsed.what}`);
  return runScript(parsed.script, cast, { crypto });
}

/** Wraps the kernel so that `change` is applied to each status page before it is served. */
function withPages(change: (path: string, page: object) => object): ProtocolUnderTest {
  return {
    ...kernelCast,
    node(spec, start) {
      const process = kernelCast.node(spec, start);
      return {
        ...process,
        page(path) {
          const body = process.page?.(path) ?? null;
          const page = body === null ? null : (JSON.parse(utf8Decode(body) ?? "") as object);
          return page === null ? null : utf8Encode(JSON.stringify(change(path, page)));
        },
      };
    },
  };
}

const UPLOADS = [
  "cluster 3 levels=1 append=no disk=weak",
  "at 1500ms upload c1 /site/a #1 files=8 bytes=150000 to n1",
  "at 1600ms look n1",
  "at 8s look n1",
  "at 8s look n2",
  "run until 12s",
];

test("the status pages of a running server match its downloads and images", () => {
  expect(runOf(kernelCast, ...UPLOADS).failure).toBeNull();
});

test("detects a status page that omits an image or shows the wrong one", () => {
  const hiding = withPages((path, page) => (path.startsWith("/list-dir/") ? {} : page));
  expect(runOf(hiding, ...UPLOADS).failure?.detail).toContain("lists nothing at /site/a");
  const image = "0".repeat(64);
  const other = withPages((path, page) => (path.startsWith("/list-dir/") ? { a: { image } } : page));
  expect(runOf(other, ...UPLOADS).failure).toMatchObject({ code: "wrong_page" });
});

function metrics(downloads: number, changedAt: number, behind = downloads): readonly object[] {
  return [
    { name: "ciruela_paths_behind", samples: [{ labels: { directory: "/site" }, value: behind }] },
    { name: "ciruela_downloads", samples: [{ labels: {}, value: downloads }] },
    {
      name: "ciruela_last_change_timestamp_seconds",
      samples: [{ labels: { directory: "/site" }, value: changedAt }],
    },
  ];
}

test("the status page checker detects a page that shows the wrong downloads, counts or directories", () => {
  const truth: ExpectedServerState = {
    host: "n1",
    served: new Map([["/site/a", ["aaaa"]]]),
    fetched: new Map([["/site/b", "bbbb"]]),
    isStable: true,
    keys: ["site"],
  };
  const pages: Record<string, unknown> = {
    "/downloading/": { "/site/b": { image_id: "bbbb", committed: null, waits_for: [] } },
    "/status/": { run: "one", problems: [{ about: "clock", since: "2023-11-14T22:13:20Z" }] },
    "/configs/": { site: {} },
    "/base-dirs/": { "/site": { num_subdirs: 1 } },
    "/list-dir/site": { a: { image: "aaaa", signatures: [{ timestamp: "2023-11-14T22:13:20Z" }] } },
    "/metrics": metrics(1, 0),
    "/metrics as text": "# TYPE ciruela_downloads gauge\nciruela_downloads 1\n",
    "words for systemd": "1 image, downloading 1",
    "/overview/": { downloads: 1, all: {}, paths: {}, problems: [] },
  };
  const errorWith = (more: Record<string, unknown>): string | null =>
    findStatusError(truth, (path) => ({ ...pages, ...more })[path] ?? null);
  expect(errorWith({})).toBeNull();
  expect(errorWith({ "/downloading/": {} })).toContain("is downloading /site/b, but does not report it");
  expect(errorWith({ "/downloading/": { "/site/b": { image_id: "cccc" } } })).toContain(
    "reports a download of cccc",
  );
  expect(errorWith({ "/configs/": {} })).toContain("reports its base directories as");
  expect(errorWith({ "/base-dirs/": { "/site": { num_subdirs: 2 } } })).toContain("counts 2 images");
  expect(errorWith({ "/metrics": metrics(2, 0) })).toContain(
    "is downloading 1 images, but its metrics report 2",
  );
  expect(errorWith({ "/overview/": { downloads: 0 } })).toContain("its dashboard data reports 0");
  expect(errorWith({ "words for systemd": "1 image" })).toContain(
    "reports 1 and 0 to monitoring and to systemd",
  );
  expect(errorWith({ "/metrics": metrics(1, 0, 0) })).toContain("counts 0 as behind");
  expect(errorWith({ "/overview/": { downloads: 1, problems: [{ about: "clock" }] } })).toContain(
    "no start time",
  );
  const errorWhenIdle = (changedAt: number, all: object = { "/site/a": { image: "aaaa" } }, paths = all) => {
    const own: Record<string, unknown> = {
      "/downloading/": {},
      "/metrics": metrics(0, changedAt),
      "/metrics as text": "ciruela_downloads 0\n",
      "words for systemd": "1 image",
      "/overview/": { downloads: 0, all, paths, problems: [] },
    };
    return findStatusError({ ...truth, fetched: new Map() }, (path) => own[path] ?? pages[path] ?? null);
  };
  expect(errorWhenIdle(1_700_000_000, {})).toContain("reports nothing at /site/a in its dashboard data");
  expect(errorWhenIdle(1_700_000_000, undefined, {})).toContain("different versions for a single path");
  expect(errorWhenIdle(1_700_000_000)).toBeNull();
  expect(errorWhenIdle(1_600_000_000)).toContain("a newest image in /site that disagrees with its metric");
});

test("detects a server that blames a peer or its disk for a fault that did not happen", () => {
  const report = (mark: string, hasCorruption: boolean, hasDiskFault: boolean) => (): void =>
    checkAccusation(
      "n1",
      mark,
      { path: "/site/a", holder: "n2", what: "store", code: "io" },
      { hasCorruption, hasDiskFault },
    );
  expect(report("block_refused", false, true)).toThrow(
    "falsely_blamed: n1 reported block_refused against n2",
  );
  expect(report("block_refused", true, false)).not.toThrow();
  expect(report("disk_failed", false, false)).toThrow("a disk failure in store");
  expect(report("disk_failed", false, true)).not.toThrow();
});

test("an image with a non-UTF-8 file name reaches all servers, or none if the cluster has a 0.6.12 server", () => {
  const upload = "at 1500ms upload c1 /site/a #1001 files=3 bytes=200 to n1";
  const counts = [[], ["config n3 old=yes"]].map((more) => {
    const marks: string[] = [];
    const parsed = parseScript(["seed 5", "cluster 3", ...more, upload, "run until 9s"].join("\n"));
    if (!parsed.ok) throw new Error(parsed.what);
    const { failure } = runScript(parsed.script, kernelCast, {
      crypto,
      marked: (_, mark) => marks.push(mark),
    });
    expect(failure).toBeNull();
    return marks.filter((mark) => mark === "download_done").length;
  });
  expect(counts).toEqual([3, 0]);
});

test("the cluster converges with many base directories, a server whose IP address changes and one with a case-insensitive file system", () => {
  const outcome = runOf(
    kernelCast,
    "cluster 3 levels=1 append=no disk=weak beside=25",
    "config n2 folds=yes",
    "at 1s speak n1 from=1",
    "at 1500ms upload c1 /site/a #3 files=3 bytes=200 to n1",
    "at 4s speak n1 from=2",
    "at 5s upload c2 /site/b #4 files=3 bytes=200 to n3",
    "run until 9s",
  );
  expect(outcome.failure).toBeNull();
});
