/**
 * Checks each edge of the graph in `docs/dev/decisions.md` against the calls of a conditional change: between the last
 * write of a file or directory and the step that relies on it, there must be a flush. It also checks that the step does
 * not happen if that flush fails.
 */
import { expect, test } from "vitest";
import { EMPTY_HOOK_STATE } from "../../../../kernel/core/wire/files/hook-file.ts";
import { encodeVoteRecord } from "../../../../kernel/storage/database/vote-files.ts";
import type { DiskRequest } from "../../../../kernel/storage/disk-requests.ts";
import { FsFailure } from "../../../../kernel/storage/io/syscall-types.ts";
import { BASE, deployTree, interceptCalls, STATES } from "./path-fixtures.ts";
import {
  mustRun,
  PATH,
  runDiskRequest,
  sealTree,
  uploadRequestsOf,
  withCallObserver,
} from "./storage-fixtures.ts";

const VARIANTS = ["drafted", "not drafted", "checked by a hook"] as const;
type Variant = (typeof VARIANTS)[number];

/** Returns the calls and the successful results of a change. It stops at the first request that fails. */
function traceChange(variant: Variant, failingStep = -1): readonly string[] {
  const { world, place } = deployTree();
  mustRun(world, "votes", { kind: "load_votes", key: "key", random: "random" });
  const steps: string[] = [];
  const observed = withCallObserver(world, ({ mode }) => mode === "exchange" && steps.push(SWITCH));
  const traced = interceptCalls(observed, (label, perform) => {
    if (steps.push(label) - 1 === failingStep) throw new FsFailure("io", "sync", "injected");
    return perform();
  });
  const sealed = sealTree(world, { "inner/file": "new" });
  const record = encodeVoteRecord({ path: PATH, reserved: 8, base: null, grants: [], forgotten: 0 });
  const mark = { ...EMPTY_HOOK_STATE, owed: [{ timestamp: 8, image: sealed.index.image, old: null }] };

  function expand(request: DiskRequest): readonly DiskRequest[] {
    if (request.kind === "commit")
      return variant === "checked by a hook"
        ? [
            { ...request, kind: "ready_stage" },
            { ...request, mark, isReady: true },
          ]
        : [{ ...request, mark }];
    if (request.kind !== "put_promise") return [request];
    const vote = { kind: "save_votes", key: "key", records: [record], state: null } as const;
    if (variant === "not drafted") return [vote, request];
    return [vote, { kind: "draft_record", place, record: request }, { ...request, isDrafted: true }];
  }

  const requests = uploadRequestsOf(world, { sealed, stage: "s2", mode: "replace" });
  for (let next = requests.next(); next.done !== true;) {
    let result;
    for (const request of expand(next.value)) {
      result = runDiskRequest(traced, request);
      if (!result.ok) return steps;
      steps.push(`result ${request.kind}`);
    }
    next = requests.next(result);
  }
  return steps;
}

const VOTE = "/db/votes/key/paths/.tmp.*";
const RECORD = `${STATES}/.tmp.*app.new.state.*`;
const INDEX = "/db/indexes/../.tmp.*";
const HOOK = "/db/hooks/key/group/.tmp.*";
const FLOOR = `${STATES}/.tmp.app.floor.*`;
const STAGE = `${BASE}/.tmp.app.s2`;
const SWITCH = "exchange";
const STATE = `rename ${STATES}/app.new.state`;

// biome-ignore format: a table
const EDGES = [
  // edge, the last write, the flushed path, the step that relies on it
  ["a vote's contents before its name",      `write ${VOTE}`,             VOTE,                  `rename ${VOTE}`],
  ["a vote's name before the grant",         `rename ${VOTE}`,            "/db/votes/key/paths", "result save_votes"],
  ["the record's contents before its name",  `write ${RECORD}`,           RECORD,                `rename ${RECORD}`],
  ["the record's name before acceptance",    `rename ${RECORD}`,          STATES,                "result put_promise"],
  ["the index's contents before its name",   `write ${INDEX}`,            INDEX,                 `rename ${INDEX}`],
  ["the index's name before the switch",     `rename ${INDEX}`,           "/db/indexes/..",      SWITCH],
  ["the index's directory before the switch", `rename ${INDEX}`,          "/db/indexes",         SWITCH],
  ["the hook state's contents before its name", `write ${HOOK}`,          HOOK,                  `rename ${HOOK}`],
  ["the hook state's directory before its name", `write ${HOOK}`,         "/db/hooks/key",       `rename ${HOOK}`],
  ["the hook state's name before the switch", `rename ${HOOK}`,           "/db/hooks/key/group", SWITCH],
  ["a file before the switch",               `set_times.* ${STAGE}/inner.*`, `${STAGE}/inner/file`, SWITCH],
  ["a subdirectory before the switch",       `set_times.* ${STAGE}/inner.*`, `${STAGE}/inner`,   SWITCH],
  ["the stage before the switch",            `set_times ${STAGE}`,        STAGE,                 SWITCH],
  ["the base directory's name before the switch", "result prepare_stage", "/images",             SWITCH],
  ["the switch before the floor",            SWITCH,                      BASE,                  `rename ${FLOOR}`],
  ["the switch before the state file",       SWITCH,                      BASE,                  STATE],
  ["the floor's contents before its name",   `write ${FLOOR}`,            FLOOR,                 `rename ${FLOOR}`],
  ["the state file before the receipt",      STATE,                       STATES,                "result commit"],
] as const;

const matcher = (pattern: string) => (step: string) => new RegExp(`^${pattern}$`).test(step);

test.each(EDGES)("flushes %s", (_, written, flushed, dependent) => {
  for (const variant of VARIANTS) {
    const steps = traceChange(variant);
    const end = steps.findIndex(matcher(dependent));
    const start = steps.slice(0, end).findLastIndex(matcher(written));
    const flush = steps.slice(start, end).findIndex(matcher(`sync ${flushed}`));
    expect(Math.min(start, end, flush), variant).toBeGreaterThanOrEqual(0);
    expect(traceChange(variant, start + flush).filter(matcher(dependent)), variant).toEqual([]);
  }
});

test("flushes a new state directory's name before its first upload record gets its name", () => {
  const steps = traceChange("not drafted");
  const written = steps.slice(
    steps.indexOf("result save_votes"),
    steps.findIndex(matcher(`rename ${RECORD}`)),
  );
  expect(written).toContain("sync /db/signatures/key");
});
