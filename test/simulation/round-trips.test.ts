/**
 * States the number of sequential round trips and of connections that a new client needs for each everyday command, so that
 * a new one is noticed. A distant client pays for each round trip, which no test on a fast link shows.
 *
 * The client is far from three servers that are near each other. Disks and name lookups take no time,
 * so the count is the simulated duration divided by that time.
 *
 * The simulator's handshake takes one round trip, where TCP, TLS and the upgrade take three. A real command in a closed
 * cluster therefore needs two more for each handshake that it waits for in turn: the entry server's, and then its peers'.
 */
import { expect, test } from "vitest";
import { timeClient } from "./support/timed-client.ts";

/** With a much longer one, the polls that a client sends every 250 ms would overlap round trips and hide them. */
const ROUND_TRIP_MS = 80;

const UPLOADS = [
  "upload c1 /site/a #1 files=1 bytes=100 to n1",
  "upload c2 /site/a #2 files=1 bytes=100 to n1",
];
const RELEASES = ["deploy c1 /site/a #1 period=60s to n1", "deploy c2 /site/a #2 period=60s to n1"];

// biome-ignore format: a table
const COMMANDS = [
  // command, round trips, connections, earlier deployments, script line
  ["sync of one small file",   4, 3, UPLOADS,  "upload c3 /site/a #3 files=1 bytes=100 look=yes to n1"],
  ["sync --confirm majority",  4, 3, UPLOADS,  "upload c3 /site/a #3 files=1 bytes=100 look=yes confirm=majority to n1"],
  ["sync --retain",           11, 3, RELEASES, "deploy c3 /site/a #3 period=60s to n1"],
  ["rollback",                 4, 3, UPLOADS,  "upload c3 /site/a #1 files=1 bytes=100 back=previous to n1"],
  ["rollback of --retain",     5, 3, RELEASES, "deploy c3 /site/a #1 period=60s back=1 to n1"],
  ["put-file",                 6, 1, UPLOADS,  "change c3 /site/a #3 bytes=100 to n1"],
  ["cat",                      3, 1, UPLOADS,  "read c3 /site/a file=number signed=yes from n1"],
  ["status or history",        2, 3, UPLOADS,  "read c3 /site/a servers=yes from n1"],
] as const;

function measure(earlier: readonly string[], line: string) {
  const { ms, connections, idle } = timeClient(
    "c3",
    `seed 1
    cluster 3 versions=2
    secure * closed keys=K1
    link *>* delay=200us..200us
    link c3>* delay=${ROUND_TRIP_MS / 2}ms..${ROUND_TRIP_MS / 2}ms
    link *>c3 delay=${ROUND_TRIP_MS / 2}ms..${ROUND_TRIP_MS / 2}ms
    at 1s ${earlier[0]}
    at 2s ${earlier[1]}
    at 3s ${line}
    run until 5s`,
  );
  expect(idle).toEqual([]);
  return { roundTrips: Math.round(ms / ROUND_TRIP_MS), connections };
}

test.each(COMMANDS)(
  "%s takes %i round trips and %i connections",
  (_, roundTrips, connections, earlier, line) => {
    expect(measure(earlier, line)).toEqual({ roundTrips, connections });
  },
);
