/** Tests what a problem explains, which problems a client shows for a path, and in which order. */
import { expect, test } from "vitest";
import {
  affectsCurrentVersion,
  explains,
  explainsAt,
  problemsRelevantTo,
} from "../../../../../kernel/boundary/status/problem-symptoms.ts";

const problemAt = (about: string, code = "unknown", fields = {}) => ({ about, what: "", code, fields });

test.each([
  ["hooks of /k/a", "check_rejected", true],
  ["hooks of /k/a", "after_failed", false],
  ["hooks of /k/ab", "check_rejected", false],
  ["start: /k", "recovery_failed", true],
  ["start: /k/a", "leftover_undeletable", false],
  ["start: directory /k", "recovery_failed", false],
  ["upload-keys of k", "signer_unknown", true],
  ["upload-keys of x", "signer_unknown", false],
  ["cleanup of /k/a", "cleanup_failed", false],
  ["readers of /k/a", "lock_overridden", false],
  ["permissions of /k/a", "private_file_reset", false],
  ["network", "udp_blocked", false],
])("`%s` with the code %s explains a difference at /k/a: %s", (about, code, expected) => {
  expect(explainsAt(problemAt(about, code), "difference", "/k/a")).toBe(expected);
});

test("an unknown code or a further fault explains whatever a code of its kind can", () => {
  const problems = [
    problemAt("hooks of /k/a", "of_a_later_release"),
    problemAt("hooks of /k/a", "constructor"),
    problemAt("hooks of /k/a", "check_rejected", { also: "the `after` hook failed" }),
    problemAt("hooks of /k/a", "check_rejected"),
    problemAt("cleanup of /k/a"),
  ];
  expect(problems.map((each) => explains(each, "stale_service"))).toEqual([true, true, true, false, false]);
});

test("a code explains only what it declares for the kind of its subject, and an unknown kind is a failure", () => {
  const problems = [
    problemAt("keys", "config_file"),
    problemAt("certificate", "config_file"),
    problemAt("weather"),
  ];
  expect(problems.map((each) => explains(each, "failure"))).toEqual([true, false, true]);
});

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
  const problems = all.split(", ").map((about) => problemAt(about));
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
  expect(["/k/a", "/x/a"].map((path) => affectsCurrentVersion(problemAt(about), path))).toEqual([
    true,
    about === "network",
  ]);
});

test("a lost release is shown for its own path, even on a server that is up to date", () => {
  const problem = problemAt("release of /k/a", "release_lost");
  expect(["/k/a", "/k/b"].map((path) => problemsRelevantTo([problem], path))).toEqual([[problem], []]);
  expect(affectsCurrentVersion(problem, "/k/a")).toBe(true);
});
