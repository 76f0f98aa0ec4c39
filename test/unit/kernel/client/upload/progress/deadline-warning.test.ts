/** Tests when an upload warns that it is too slow for its deadline. */
import { expect, test } from "vitest";
import { warnAboutDeadline } from "../../../../../../kernel/client/upload/progress/deadline-warning.ts";
import { uploadTo } from "../transfer-fixture.ts";

test.each([
  ["the estimate exceeds the time left", 10_000, { remainingMs: 50_001, held: 0 }, 1],
  ["the estimate fits", 10_000, { remainingMs: 50_000, held: 0 }, 0],
  ["the transfer has just begun", 2_000, { remainingMs: 900_000, held: 0 }, 0],
  ["the servers have reported no progress", 10_000, { remainingMs: 900_000 }, 0],
  ["the deadline has passed", 60_000, { remainingMs: 1, held: 0 }, 0],
])("reports `deadline_at_risk` at most once if %s", (_, at, progress, count) => {
  const upload = uploadTo(["open"], { deadlineMs: 60_000, at });
  for (let round = 0; round < 2; round++) warnAboutDeadline(upload.state, upload.transfer, progress);
  const warning = { type: "deadline_at_risk", remainingMs: progress.remainingMs, leftMs: 60_000 - at };
  expect(upload.take()).toMatchObject(count === 0 ? [] : [warning]);
});
