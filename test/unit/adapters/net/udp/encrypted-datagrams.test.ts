/** Tests the encryption layer between the UDP socket and the state machine. */
import { expect, test } from "vitest";
import { createSealedDatagrams } from "../../../../../adapters/net/udp/encrypted-datagrams.ts";
import { type ClusterKey, clusterKeyOf } from "../../../../../adapters/crypto/auth/cluster-key.ts";
import { createKeyring } from "../../../../../adapters/crypto/auth/keyring.ts";
import type { Address } from "../../../../../kernel/core/model/ids.ts";
import type { SecurityMode } from "../../../../../kernel/boundary/security-mode.ts";

const [keyOne, keyTwo] = [clusterKeyOf(Buffer.alloc(32, 1)), clusterKeyOf(Buffer.alloc(32, 2))];
const [addressOne, addressTwo] = ["127.0.0.1:1" as Address, "127.0.0.2:1" as Address];
const PACKET = new Uint8Array(Buffer.from("\x84 a packet"));

function createEndpoint(mode: SecurityMode, keys: readonly ClusterKey[]) {
  const sent: Uint8Array[] = [];
  const keyring = createKeyring({ mode, keys, certificate: null });
  return { keyring, sent, ...createSealedDatagrams(keyring, { send: (_, bytes) => void sent.push(bytes) }) };
}

test("the UDP encryption layer decrypts a datagram and reports which cluster key it used, and passes plaintext through unchanged", () => {
  const [sender, receiver] = [createEndpoint("mixed", [keyOne]), createEndpoint("closed", [keyTwo, keyOne])];
  sender.send(addressOne, PACKET, true);
  sender.send(addressOne, PACKET);
  const [sealed, plain] = sender.sent as [Uint8Array, Uint8Array];
  expect(Buffer.from(sealed).includes("packet")).toBe(false);
  expect(plain).toBe(PACKET);
  const seal = { key: keyOne.id, run: expect.any(String), count: 1 };
  expect(receiver.receive(addressOne, sealed)).toEqual({
    kind: "datagram",
    from: addressOne,
    bytes: PACKET,
    seal,
  });
  expect(receiver.receive(addressOne, plain)).toEqual({ kind: "datagram", from: addressOne, bytes: PACKET });
});

test("undecryptable datagrams are reported at most once per second for each sender address, even in open mode", () => {
  const sender = createEndpoint("closed", [keyOne]);
  for (let count = 0; count < 100; count++) sender.send(addressOne, PACKET, true);
  for (const receiver of [createEndpoint("closed", [keyTwo]), createEndpoint("open", [])]) {
    const events = [addressOne, addressTwo].flatMap((from) =>
      sender.sent.map((bytes) => receiver.receive(from, bytes)),
    );
    const unopened = [addressOne, addressTwo].map((from) => ({ kind: "datagram_unopened", from }));
    expect(events.filter((event) => event !== null)).toEqual(unopened);
  }
});

test("a datagram that must be encrypted is not sent when the cluster keys have just been removed", () => {
  const sender = createEndpoint("closed", [keyOne]);
  sender.keyring.replace({ mode: "open", keys: [], certificate: null });
  sender.send(addressOne, PACKET, true);
  expect(sender.sent).toEqual([]);
});
