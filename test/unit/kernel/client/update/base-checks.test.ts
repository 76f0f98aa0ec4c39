/** Tests that changes and mount commits refuse a revoked base, and that a mount's commit waits for a canary rollout. */
import { expect, test } from "vitest";
import type { JsonPage } from "../../../../../kernel/boundary/status/status-page-parser.ts";
import { parseListedVersions } from "../../../../../kernel/client/survey/history-page.ts";
import { applyChange } from "../../../../../kernel/client/update/change.ts";
import {
  commitMountChanges,
  createVersionQueries,
} from "../../../../../kernel/client/update/mount-commit.ts";
import { readBaseVersion } from "../../../../../kernel/client/update/read-base.ts";
import type { TaskKind, UpdateRoutine } from "../../../../../kernel/client/update/routine.ts";
import { placeholderIndexFor } from "../../../../../kernel/client/upload/source/re-sign.ts";
import type { ImageId, MonoMs } from "../../../../../kernel/core/model/ids.ts";
import { IMAGE, PATH } from "../upload/uploader-test-bench.ts";

const INDEX = placeholderIndexFor(IMAGE);
const SETTINGS = {
  path: PATH,
  entryPoints: ["n1"],
  deadlineMs: 60_000,
  redo: 0,
  mustConfirm: false,
  hasOtherClusters: false,
};

type Cluster = {
  readonly history: JsonPage | null;
  readonly entryHistory?: JsonPage;
  readonly rolloutEndsAt?: number;
};

/** Runs a routine on two canaries and a third server, and returns its result or the time of its first upload. */
function run(
  routine: UpdateRoutine<{ readonly kind: string }>,
  { history, entryHistory, rolloutEndsAt = 0 }: Cluster,
): string {
  let now = 0;
  const resultOf = (kind: TaskKind): unknown => {
    if (kind === "page") return entryHistory ?? history;
    const provenance = {
      hosts: new Map(),
      address: "n1",
      timestamp: 1,
      arriving: null,
      newest: { address: null },
      hasCanaryPlan: true,
    };
    if (kind === "read") return { ok: true, index: INDEX, provenance };
    const complete = { image: IMAGE, state: "complete" };
    const held = { image: IMAGE, state: "downloading", since: "", hold: { waitsFor: ["n1"] } };
    const versions = history === null ? null : parseListedVersions(history, PATH);
    return [complete, complete, now < rolloutEndsAt ? held : complete].map((holding, at) => ({
      address: `n${at + 1}`,
      answered: true,
      holdings: [holding],
      features: [],
      versions,
    }));
  };
  for (;;) {
    const next = routine.next(now as MonoMs);
    if (next.done === true) return next.value.refusal?.guard ?? next.value.kind;
    const step = next.value;
    if (step.kind === "wait") now = step.until;
    if (step.kind !== "start") continue;
    if (step.task.kind === "upload") return now < rolloutEndsAt ? "uploaded during the rollout" : "uploaded";
    step.task.result = resultOf(step.task.kind) as never;
  }
}

function* constant<Value>(value: Value): UpdateRoutine<Value> {
  yield { kind: "now" };
  return value;
}

function change(oldImage: string | null): UpdateRoutine<{ readonly kind: string }> {
  const prepared = { kind: "ready", source: { source: "" as never } } as const;
  return applyChange({ ...SETTINGS, oldImage }, { prepare: () => constant(prepared), beforeRedo() {} });
}

function commit(oldImage: string | null, deadlines: number[] = []): UpdateRoutine<{ readonly kind: string }> {
  const changed = { tree: INDEX, image: "cd".repeat(32) as ImageId };
  const log = { add() {}, drop() {}, dropAttempts() {} };
  return commitMountChanges(
    { ...SETTINGS, oldImage },
    {
      mounted: INDEX,
      changed,
      earlier: [],
      seal: () => constant(changed),
      findSecrets: () => constant([]),
      beginLog: () => log,
      mountedAt: 1,
      newAttemptId: () => "",
    },
    {
      ...createVersionQueries(SETTINGS),
      standingOf: () => constant("undecided"),
      *newest() {
        const base = yield* readBaseVersion(SETTINGS);
        return base.ok ? base : { ok: false, failure: null };
      },
      *replace(_next, _replaced, _options, deadlineMs) {
        deadlines.push(deadlineMs);
        yield { kind: "start", task: { kind: "upload", request: {} as never } };
        throw new Error("the run ends at the upload");
      },
    },
  );
}

function historyOf(signatures: readonly object[], more: object = {}): JsonPage {
  return { versions: [{ image: IMAGE, state: "present", signatures }], ...more };
}
const [ACCEPTED, REVOKED] = [{ is_authorised: true }, { is_authorised: false }];

test.each<[string, JsonPage | null, string | null, string]>([
  ["its key is revoked", historyOf([REVOKED]), null, "revoked"],
  ["an older server reports its revocation", historyOf([{}], REVOKED), null, "revoked"],
  ["the user names the revoked version", historyOf([REVOKED]), IMAGE.slice(0, 4), "uploaded"],
  ["the user names another version", historyOf([REVOKED]), "0000", "mismatch"],
  ["one of its two keys is accepted", historyOf([REVOKED, ACCEPTED]), null, "uploaded"],
  ["the server does not report revocations", historyOf([{}]), null, "uploaded"],
  ["the server has no history", null, null, "uploaded"],
])("a change and a mount's commit treat their base alike if %s", (_, history, oldImage, expected) => {
  expect([run(change(oldImage), { history }), run(commit(oldImage), { history })]).toEqual([
    expected,
    expected,
  ]);
});

test("a mount that was started on a canary version commits only after the rollout", () => {
  expect(run(commit(null), { history: null, rolloutEndsAt: 10_000 })).toBe("uploaded");
  expect(run(commit(null), { history: null, rolloutEndsAt: Infinity })).toBe("unreadable");
});

test("the upload of a mount's commit gets only the time that its wait has left", () => {
  const deadlines = [];
  run(commit(null, deadlines), { history: null, rolloutEndsAt: 40_000 });
  expect(deadlines[0]).toBeLessThanOrEqual(20_000);
});

test("a change finds a revoked author that only other servers know", () => {
  const signatures = [{ ...ACCEPTED, timestamp: "2026-01-01T00:00:00.001Z" }];
  const history = { versions: [{ image: IMAGE, state: "present", signatures, author: [REVOKED] }] };
  const cluster = { history, entryHistory: historyOf(signatures) };
  expect([run(change(null), cluster), run(commit(null), cluster)]).toEqual(["revoked", "revoked"]);
});
