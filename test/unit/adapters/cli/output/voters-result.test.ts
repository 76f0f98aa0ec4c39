/** Tests the warnings and remedies about voters. */
import { expect, test } from "vitest";
import command from "../../../../../adapters/cli/commands/voters.ts";
import {
  formatVoterWarning,
  type VoterReport,
} from "../../../../../adapters/client/report/notices/voter-messages.ts";
import {
  formatObstacle,
  printResetWarning,
  printVotersResult,
  type VotersOutcome,
} from "../../../../../adapters/cli/output/notices/voters-result.ts";
import type { Reporter } from "../../../../../adapters/client/report/reporter.ts";
import type {
  PolledServer,
  VotersConfig,
  VotersView,
} from "../../../../../kernel/client/voters/voters-client.ts";
import type { VPath } from "../../../../../kernel/core/model/ids.ts";
import { ClusterAccess } from "../../../../../adapters/client/connection/cluster-access.ts";

const server = (name: string, state = "ready"): PolledServer =>
  ({ machine: name, name, hostname: null, address: null, state }) as PolledServer;
const [A, B, C] = [server("a"), server("b"), server("c")];
const viewOf = (voters: readonly PolledServer[], peers: readonly PolledServer[] = []): VotersView =>
  ({ voters, peers, mode: "automatic", isGuarded: voters.length > 0 }) as VotersView;
const HEALTHY = viewOf([A, B, C]);
const COPY = viewOf([server("b", "not_listed")], [A]);

function capture(print: (reporter: Reporter) => unknown): string {
  const lines: string[] = [];
  const note = (line: string): number => lines.push(line);
  print({ note, data: note, fail: (_: string, line: string) => note(line) } as unknown as Reporter);
  return lines.join("\n");
}

function outputOf(
  config: Partial<VotersConfig>,
  view: VotersView,
  more: Partial<VotersOutcome> = {},
): string {
  const request = {
    path: "/site" as VPath,
    action: "change" as const,
    add: [],
    remove: [],
    access: new ClusterAccess(1),
    ...config,
  };
  const outcome = { view, firstView: view, failure: null, isChanged: true, ...more };
  return capture((reporter) => printVotersResult(request, outcome, reporter));
}

test("warns about a list that has shrunk, is blocked or tolerates no failure", () => {
  const replace = { remove: ["c"], add: ["b"] };
  expect(outputOf(replace, viewOf([A, B]), { firstView: HEALTHY })).toMatch(
    /switched off.*b was already a voter.*from 3 to 2.*one more failure/s,
  );
  expect(outputOf(replace, viewOf([A, B, server("d", "joining")]))).not.toContain("warning");
  expect(outputOf({ action: "list" }, COPY)).toContain("are blocked");
  expect(outputOf({ action: "list" }, viewOf([A], [B]))).toMatch(/: add a third server$/);
});

test("fits the messages of a reset to the current voters", () => {
  const warningOf = (view: VotersView): string =>
    capture((reporter) => printResetWarning("/site", view, reporter));
  expect(warningOf(HEALTHY)).toMatch(/a \(ready\).*the safe way/);
  expect(warningOf(viewOf([A, server("b", "unreachable")]))).toMatch(/erase each other's changes$/);
  expect(warningOf(COPY)).not.toMatch(/erase|safe way/);
  expect(outputOf({ action: "reset", add: ["a"] }, viewOf([A]), { firstView: COPY })).not.toMatch(
    /switched off|warning/,
  );
});

test("fits the remedy of a failure to the subcommand", () => {
  const unknown = { failure: { code: "unknown_server", subject: "x" } } as const;
  expect(outputOf({ remove: ["x"] }, HEALTHY, unknown)).toContain("x is not a voter");
  expect(outputOf({ add: ["x"] }, HEALTHY, unknown)).toContain("every listed server is already a voter");
  expect(outputOf({ add: ["x"] }, viewOf([A], [B]), unknown)).toContain("the choices are b (b);");
  const failure = { code: "server_not_ready", servers: [server("c", "unreachable")] } as const;
  expect(outputOf({ action: "init" }, viewOf([]), { failure })).toContain("omit it");
  expect(formatObstacle({ code: "no_majority" })).toContain("no majority");
});

test("does not advise starting a voter that is not listed", () => {
  const notice = {
    kind: "no_majority",
    epoch: 1,
    size: 1,
    missing: [{ name: "b", address: null, cause: "unreachable" }],
  };
  const text = formatVoterWarning({ type: "voters", path: "/site", notice } as unknown as VoterReport);
  expect(text).toContain("b is not listed): the server's peers.txt");
});

test.each([
  ["lst", /^unknown subcommand .lst./],
  ["remove a", /.a. was read as SERVER/],
  ["replace a b", /.b. was read as NEW/],
])("explains the mistake in `voters %s`", (line, expected) => {
  expect(command.parse({ dir: "/site" } as never, line.split(" "), null)).toMatchObject({
    detail: expect.stringMatching(expected),
  });
});

test("lists missing voters by name, whatever the order of their seats", () => {
  const missing = ["c", "b"].map((name) => ({ name, address: name, cause: "unreachable" }));
  const report = {
    type: "voters",
    path: "/site",
    notice: { kind: "no_majority", epoch: 1, size: 3, missing },
  };
  expect(formatVoterWarning(report as unknown as VoterReport)).toContain(
    "(1 of 3 available; b is unreachable, c is unreachable)",
  );
});
