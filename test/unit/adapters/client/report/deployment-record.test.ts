import { expect, test } from "vitest";
import { reportRecord } from "../../../../../adapters/client/deployment/deployment-record.ts";

test.each([
  [3_600_000, /^\/site\/a expires at /, undefined],
  [-1, /^warning: \/site\/a expired at .* use a longer --expires$/, "already_expired"],
])("reports a successful deployment that expires in %i ms", (inMs, text, reason) => {
  const job = { path: "/site/a", record: { expires: Date.now() + inMs } };
  const notes = [];
  reportRecord(
    { transfers: [{ job, finished: { ok: true }, isLogged: true }] },
    { note: (line, json) => notes.push([line, json?.reason]) },
  );
  expect(notes).toEqual([[expect.stringMatching(text), reason]]);
});
