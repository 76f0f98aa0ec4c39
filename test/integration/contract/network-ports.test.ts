/** The contract of the connection and datagram ports, which the real adapters and the simulated network must both meet. */
import { beforeEach, describe, expect, test, vi } from "vitest";
import { clusterKeyOf } from "../../../adapters/crypto/auth/cluster-key.ts";
import { splitAddress } from "../../../adapters/net/address.ts";
import { SEAL_BYTES } from "../../../kernel/boundary/security-mode.ts";
import type { Address, ConnId } from "../../../kernel/core/model/ids.ts";
import { FRAME_BYTES_MAX } from "../../../kernel/core/wire/limits.ts";
import { type HostOptions, NETWORKS, type TestHost, type TestNetwork } from "./networks.ts";

const [DIALLED, ACCEPTED, SECOND_DIALLED] = [1, 2, 3] as [ConnId, ConnId, ConnId];
const [ONE, TWO] = [clusterKeyOf(Buffer.alloc(32, 1)), clusterKeyOf(Buffer.alloc(32, 2))];
const SECURITY = {
  open: {},
  mixed: { mode: "mixed", keys: [ONE] },
  closed: { mode: "closed", keys: [ONE] },
  rotating: { mode: "closed", keys: [TWO, ONE] },
  foreign: { mode: "closed", keys: [TWO] },
} as const satisfies Record<string, HostOptions>;
const UDP_PAYLOAD_BYTES_MAX = 65_507;

const bytes = (text: string): Uint8Array => new Uint8Array(Buffer.from(text, "latin1"));
const textsOf = ({ frames }: TestHost): readonly string[] => frames.map(([, text]) => text);

describe.each(NETWORKS)("the %s network", (_, createTestNetwork) => {
  let network: TestNetwork;
  beforeEach(() => {
    network = createTestNetwork();
  });

  const startPair = async (first: HostOptions = {}, second = first): Promise<[TestHost, TestHost]> => [
    await network.start(first),
    await network.start(second),
  ];
  const untilClosed = (...hosts: readonly TestHost[]): Promise<void> =>
    network.until(() => hosts.every(({ closed }) => closed.length > 0));
  async function connect(
    first: HostOptions = {},
    second = first,
    tls = first.mode === "closed",
  ): Promise<[TestHost, TestHost]> {
    const [a, b] = await startPair(first, second);
    a.links.dial(DIALLED, b.address, tls);
    await network.until(() => a.opened.length + a.closed.length > 0);
    return [a, b];
  }

  describe("dialling", () => {
    test("reports the dialled address to one side, and the dialler's host to the other", async () => {
      const [a, b] = await connect();
      expect(a.opened).toEqual([{ conn: DIALLED, side: "dialled", address: b.address }]);
      expect(b.opened).toMatchObject([{ conn: ACCEPTED, side: "accepted" }]);
      expect(b.opened.map(({ address }) => splitAddress(address).host)).toEqual([
        splitAddress(a.address).host,
      ]);
    });

    test.each([
      [["hooks"], ["hooks"], "hooks", "hooks"],
      [[], ["hooks"], undefined, undefined],
      [["hooks"], [], undefined, "hooks"],
    ] as const)("exchanges the features %j and %j", async (first, second, ...expected) => {
      const hosts = await connect({ features: first }, { features: second });
      expect(hosts.map(({ opened }) => opened[0]?.offer)).toEqual(expected);
    });

    test.each([
      ["open", "mixed", false, "plaintext"],
      ["open", "closed", false, "refused"],
      ["mixed", "open", false, "plaintext"],
      ["mixed", "open", true, "refused"],
      ["mixed", "mixed", false, "plaintext"],
      ["mixed", "mixed", true, ONE.id],
      ["mixed", "closed", false, ONE.id],
      ["closed", "open", true, "refused"],
      ["closed", "open", false, "refused"],
      ["closed", "mixed", false, ONE.id],
      ["closed", "foreign", true, "refused"],
      ["closed", "rotating", true, ONE.id],
      ["rotating", "closed", true, ONE.id],
      ["rotating", "rotating", true, TWO.id],
    ] as const)("from %s to %s with tls=%s results in %s", async (from, to, tls, result) => {
      const [a, b] = await connect(SECURITY[from], SECURITY[to], tls);
      const proof = result === "plaintext" ? undefined : { by: "cluster", key: result };
      expect([...a.opened, ...b.opened].map((each) => each.proof)).toEqual(
        result === "refused" ? [] : [proof, proof],
      );
      expect(a.closed).toEqual(result === "refused" ? [[DIALLED, "refused"]] : []);
    });

    test("reports the end of a process, and is then refused, but never before `dial` returns", async () => {
      const [a, b] = await connect();
      await b.stop();
      await untilClosed(a);
      a.links.dial(SECOND_DIALLED, b.address);
      expect(a.closed.splice(0)).toEqual([[DIALLED, expect.stringMatching(/^(?:closed|broken)$/)]]);
      await untilClosed(a);
      expect(a.closed).toEqual([[SECOND_DIALLED, "refused"]]);
    });

    test("times out if the handshake gets no response", async () => {
      const [a] = await connect({}, { isFrozen: true });
      expect(a.closed).toEqual([[DIALLED, "silent"]]);
    });
  });

  describe.each(["open", "closed"] as const)("a connection in %s mode", (mode) => {
    const options = SECURITY[mode];

    test("delivers whole frames in order in each direction, and calls `sent` later in that order", async () => {
      const [a, b] = await connect(options);
      const texts = [300_000, 0, 1, 125, 126, 65_535, 65_536, 1].map((size, at) =>
        "".padEnd(size, `${at}\xff\0`),
      );
      for (const [from, to, conn] of [
        [a, b, DIALLED],
        [b, a, ACCEPTED],
      ] as const) {
        const sent: number[] = [];
        for (const [at, text] of texts.entries()) from.links.send(conn, bytes(text), () => sent.push(at));
        expect(sent).toEqual([]);
        await network.until(() => to.frames.length + sent.length === 2 * texts.length);
        expect(textsOf(to)).toEqual(texts);
        expect(sent).toEqual([...texts.keys()]);
      }
    });

    test("discards frames before it opens and after it closes, and leaves other connections alone", async () => {
      const [a, b] = await connect(options);
      const sent = vi.fn();
      a.links.dial(SECOND_DIALLED, b.address, mode === "closed");
      a.links.close(DIALLED);
      for (const conn of [DIALLED, SECOND_DIALLED, 99 as ConnId]) a.links.send(conn, bytes("lost"), sent);
      await network.until(() => a.opened.length === 2);
      a.links.send(SECOND_DIALLED, bytes("kept"));
      await network.until(() => b.frames.length > 0);
      expect(b.frames).toEqual([[4, "kept"]]);
      expect(sent).not.toHaveBeenCalled();
    });

    test("reports a close once at each end, after `close` has returned", async () => {
      const [a, b] = await connect(options);
      for (const conn of [DIALLED, DIALLED, 99 as ConnId]) a.links.close(conn);
      expect(a.closed).toEqual([]);
      await untilClosed(a, b);
      expect([a.closed, b.closed]).toEqual([[[DIALLED, "asked"]], [[ACCEPTED, "closed"]]]);
    });

    test("never opens if it is closed while dialling", async () => {
      const [a, b] = await startPair(options);
      a.links.dial(DIALLED, b.address, mode === "closed");
      a.links.close(DIALLED);
      await untilClosed(a);
      expect(a).toMatchObject({ opened: [], closed: [[DIALLED, "asked"]] });
    });

    test("delivers a short frame that was sent just before the close, without calling `sent`", async () => {
      const [a, b] = await connect(options);
      const sent = vi.fn();
      b.links.send(ACCEPTED, bytes("last"), sent);
      b.links.close(ACCEPTED);
      await untilClosed(a, b);
      expect(textsOf(a)).toEqual(["last"]);
      expect(sent).not.toHaveBeenCalled();
    });

    test("delivers no further frame to the end that closed it", async () => {
      const [a, b] = await connect(options, { ...options, onFrame: (conn): void => b.links.close(conn) });
      for (const text of ["1", "2", "3"]) a.links.send(DIALLED, bytes(text));
      await untilClosed(a, b);
      expect(textsOf(b)).toEqual(["1"]);
    });
  });

  test("reports a reset connection as broken", async () => {
    const [a, b] = await connect();
    b.reset();
    await untilClosed(a);
    expect(a.closed).toEqual([[DIALLED, "broken"]]);
  });

  test("breaks a connection on which a frame exceeds the limit", async () => {
    const [a, b] = await connect();
    b.links.send(ACCEPTED, new Uint8Array(FRAME_BYTES_MAX + 1));
    await untilClosed(a);
    expect([a.frames.length, a.closed]).toEqual([0, [[DIALLED, "broken"]]]);
  });

  describe("datagrams", () => {
    /** Returns the datagrams that arrive before a final marker. */
    async function drain(from: TestHost, to: TestHost): Promise<TestHost["packets"]> {
      from.datagrams.send(to.address, bytes("end"));
      await network.until(() => to.packets.at(-1)?.text === "end");
      return to.packets.slice(0, -1);
    }

    test("arrive later, from the sender's listening address, even at the sender itself", async () => {
      const [a, b] = await startPair();
      for (const to of [a, b]) {
        const texts = ["", "\x84\0\xff"];
        for (const text of texts) a.datagrams.send(to.address, bytes(text));
        expect(to.packets).toEqual([]);
        expect(await drain(a, to)).toEqual(texts.map((text) => ({ from: a.address, text })));
      }
    });

    test("to a stopped host or to port 0 do not affect later ones", async () => {
      const [a, b] = await startPair();
      await b.stop();
      for (const to of [b.address, b.address.replace(/\d+$/, "0") as Address])
        a.datagrams.send(to, bytes("lost"));
      expect([await drain(a, a), b.packets]).toEqual([[], []]);
    });

    test.each([false, true])("are dropped above the size limit of UDP (sealed: %s)", async (sealed) => {
      const [a, b] = await startPair(SECURITY.mixed);
      const limit = UDP_PAYLOAD_BYTES_MAX - (sealed ? SEAL_BYTES : 0);
      for (const size of [limit + 1, limit]) a.datagrams.send(b.address, bytes("x".repeat(size)), sealed);
      expect((await drain(a, b)).map(({ text }) => text.length)).toEqual([limit]);
    });

    test("are sealed with the sender's first key and a counter", async () => {
      const [a, b] = await startPair(SECURITY.closed, SECURITY.rotating);
      for (const text of ["1", "2"]) a.datagrams.send(b.address, bytes(text), true);
      const packets = await drain(a, b);
      const run = packets[0]?.seal?.run;
      expect(packets).toMatchObject(
        [1, 2].map((count) => ({ text: `${count}`, seal: { key: ONE.id, run, count } })),
      );
    });

    test.each(["open", "foreign"] as const)("are reported as unopened by a host that is %s", async (name) => {
      const [a, b] = await startPair(SECURITY.closed, SECURITY[name]);
      a.datagrams.send(b.address, bytes("secret"), true);
      expect([await drain(a, b), b.unopened]).toEqual([[], [a.address]]);
    });

    test.each([{}, { keys: [ONE] }])(
      "are dropped if a host in open mode has to seal them (%#)",
      async (open) => {
        const [a, b] = await startPair(open, SECURITY.mixed);
        a.datagrams.send(b.address, bytes("secret"), true);
        expect(await drain(a, b)).toEqual([]);
      },
    );
  });
});
