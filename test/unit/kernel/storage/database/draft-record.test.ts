/** Tests that the draft of an upload record saves a flush, and never changes what is stored. */
import { expect, test } from "vitest";
import { readUploadRecord } from "../../../../../kernel/storage/database/state-files.ts";
import { atPath, deployTree, failAt, listPath, pathsCalled, runForCode, STATES } from "../path-fixtures.ts";
import { mustRun, restartAndRecover, signedStateOf } from "../storage-fixtures.ts";

function setUp() {
  const { world, place, image } = deployTree();
  const record = { state: signedStateOf(image, 8), stage: "s2", mode: "replace" } as const;
  const put = { kind: "put_promise", place, ...record, isDrafted: true } as const;
  return {
    world,
    record,
    draft: { kind: "draft_record", place, record } as const,
    flushesOfPut: () => pathsCalled(world, "sync", (view) => mustRun(view, "done", put)),
    stored: () => atPath(world, `${STATES}/app`, readUploadRecord),
    files: () => listPath(world, STATES),
  };
}
const COMMITTED = ["app.floor", "app.state"];
const PENDING = ["app.floor", "app.new.state", "app.state"];

test("a drafted upload record needs only the flush of its directory", () => {
  const { world, draft, record, flushesOfPut, stored, files } = setUp();
  mustRun(world, "done", draft);
  expect(stored()).toBeNull();
  expect(flushesOfPut()).toEqual([STATES]);
  expect([stored(), files()]).toEqual([record, PENDING]);
});

test("a draft with other contents is deleted instead of used", () => {
  const { world, draft, record, flushesOfPut, stored, files } = setUp();
  mustRun(world, "done", { ...draft, record: { ...record, stage: "s3" } });
  expect(flushesOfPut()).toContain(`${STATES}/.tmp.app.new.state.s2`);
  expect([stored(), files()]).toEqual([record, PENDING]);
});

test("a draft whose flush failed is not used, even if it could not be deleted", () => {
  const { world, draft, record, flushesOfPut, stored } = setUp();
  expect(runForCode(failAt(world, "(sync|unlink) .*"), draft)).toBe("io");
  expect(flushesOfPut()).toContain(`${STATES}/.tmp.app.new.state.s2`);
  expect(stored()).toEqual(record);
});

test.each(["a request", "start-up"])("%s deletes an unused draft", (by) => {
  const { world, draft, files } = setUp();
  mustRun(world, "done", draft);
  expect(files()).toHaveLength(3);
  if (by === "a request") mustRun(world, "done", { ...draft, record: null });
  else expect(restartAndRecover(world)).toMatchObject({ found: [{ promised: null }], problems: [] });
  expect(files()).toEqual(COMMITTED);
});
