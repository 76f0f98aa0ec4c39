/** Tests which of a server's problems a client shows for a path, and in which order. */
import { expect, test } from "vitest";
import {
  affectsCurrentVersion,
  problemsRelevantTo,
} from "../../../../../kernel/boundary/status/server-status.ts";

test.each([
  ["/k/a", "download /k/a, listing of /k, directory k, mount in /k/a, policy of k, network"],
  ["/k", "download /k/a, download /k/ab, listing of /k, directory k, mount in /k/a, policy of k, network"],
  ["/x", "directory x, network"],
  [
    null,
    "download /k/a, download /k/ab, listing of /k, directory k, directory x, mount in /k/a, policy of k, network",
  ],
])("lists the problems of %s before those of its directory and its server", (path, expected) => {
  const all =
    "mount in /k/a, policy of k, network, peer a, directory k, directory x, download /k/a, download /k/ab, listing of /k";
  const problems = all.split(", ").map((about) => ({ about }));
  expect(problemsRelevantTo(problems, path).map(({ about }) => about)).toEqual(expected.split(", "));
});

test.each([
  "hooks of /k/a",
  "approval of /k/a",
  "mount in /k/a",
  "policy of k",
  "deletion of /k/a",
  "network",
])("shows the problem `%s` although the server has the newest version", (about) => {
  expect(["/k/a", "/x/a"].map((path) => affectsCurrentVersion({ about }, path))).toEqual([
    true,
    about === "network",
  ]);
});

test("a lost release is shown for its own path, even on a server that is up to date", () => {
  const problem = { about: "release of /k/a" };
  expect(["/k/a", "/k/b"].map((path) => problemsRelevantTo([problem], path))).toEqual([[problem], []]);
  expect(affectsCurrentVersion(problem, "/k/a")).toBe(true);
});
