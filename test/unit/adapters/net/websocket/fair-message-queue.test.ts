/**
 * Tests the inbound message queue: round-robin processing across connections, back-pressure, and the limit on queued
 * bytes.
 */
import { expect, test } from "vitest";
import { createMessageQueue } from "../../../../../adapters/net/websocket/fair-message-queue.ts";
import { until } from "../../../../support/poll-until.ts";

type FakeConnection = { readonly host: string; readonly name: string };
const createConnection = (name: string, host = name): FakeConnection => ({ name, host });
const message = (text: string): Buffer => Buffer.from(text);

/** Creates an inbox that records each message that it processes, and busy-waits `processingMs` per message. */
function createTestInbox(processingMs = 0) {
  const events: string[] = [];
  const blocked = new Set<FakeConnection>();
  const inbox = createMessageQueue<FakeConnection>({
    process({ name }, text) {
      events.push(`${name} ${text.length > 9 ? text.length : String(text)}`);
      const end = performance.now() + processingMs;
      while (performance.now() < end);
    },
    isReady: (link) => !blocked.has(link),
    onEmpty: ({ name }) => events.push(`${name} emptied`),
    onOverflow(link) {
      events.push(`${link.name} overflown`);
      inbox.drop(link);
    },
  });
  return { inbox, events, blocked };
}

test("the inbound message queue alternates between a busy and a quiet connection, and preserves the order within each", async () => {
  const { inbox, events } = createTestInbox(3);
  const [busy, quiet] = [createConnection("much"), createConnection("little")];
  for (let at = 0; at < 6; at++) inbox.put(busy, message(`${at}`));
  for (let at = 0; at < 2; at++) inbox.put(quiet, message(`${at}`));
  expect(events).toEqual(["much 0"]);
  await until(() => events.length === 10);
  expect(events.indexOf("little emptied")).toBeLessThan(events.indexOf("much 4"));
  const busyEvents = events.filter((note) => /much \d/.test(note));
  expect(busyEvents).toEqual([0, 1, 2, 3, 4, 5].map((at) => `much ${at}`));
  expect(inbox.has(busy) || inbox.has(quiet)).toBe(false);
});

test("the inbound message queue processes a very large message immediately, because queueing it would exhaust the byte limit", () => {
  const { inbox, events } = createTestInbox(3);
  inbox.put(createConnection("one"), message("a"));
  inbox.put(createConnection("other"), message("x".repeat(20_000_000)));
  expect(events).toEqual(["one a", "other 20000000"]);
});

test("the inbound message queue delays a client's requests until that client reads its earlier responses", async () => {
  const { inbox, events, blocked } = createTestInbox();
  const [one, other] = [createConnection("one"), createConnection("other")];
  blocked.add(one);
  inbox.put(one, message("a"));
  inbox.put(other, message("b"));
  await new Promise((done) => setTimeout(done, 20));
  expect(events).toEqual(["other b"]);
  blocked.delete(one);
  inbox.resume();
  await until(() => !inbox.has(one));
  expect(events).toEqual(["other b", "one a", "one emptied"]);
});

test("delivers queued messages before a remote close, and discards them after a local close", async () => {
  const { inbox, events, blocked } = createTestInbox();
  const [one, other] = [createConnection("one"), createConnection("other")];
  for (const each of [one, other]) {
    blocked.add(each);
    inbox.put(each, message("a"));
  }
  inbox.drop(other);
  for (const each of [one, other]) inbox.finish(each, () => events.push(`${each.name} ended`));
  expect(events).toEqual(["other ended"]);
  await until(() => events.length === 3);
  expect(events).toEqual(["other ended", "one a", "one ended"]);
});

test("disconnects only the host with the most queued bytes when the queue overflows", () => {
  const { inbox, events, blocked } = createTestInbox();
  const large = message("x".repeat(1_000_000));
  const links = Array.from({ length: 20 }, (_, at) => createConnection(`link ${at}`, "host"));
  const wellBehaved = createConnection("honest");
  for (const each of [...links, wellBehaved]) blocked.add(each);
  for (const each of links) inbox.put(each, large);
  expect(events.length).toBeGreaterThan(0);
  expect(events.every((note) => note.endsWith("overflown"))).toBe(true);
  const before = events.length;
  inbox.put(wellBehaved, large);
  expect(events.slice(before)).toEqual([]);
  expect(inbox.has(wellBehaved)).toBe(true);
});

test("the inbound message queue limits its total bytes, however many hosts are sending", () => {
  const { inbox, events, blocked } = createTestInbox();
  const links = Array.from({ length: 200 }, (_, at) => createConnection(`link ${at}`));
  for (const each of links) {
    blocked.add(each);
    inbox.put(each, message("x".repeat(1_000_000)));
  }
  expect(links.filter((each) => inbox.has(each)).length).toBe(16);
  expect(events.length).toBe(184);
});
