/** Tests the encryption layer between the UDP socket and the state machine. */
import { expect, test } from "vitest";
import { createSealedDatagrams } from "../../../adapters/net/sealed-datagrams.ts";
import { type ClusterKey, clusterKeyOf } from "../../../adapters/trust/cluster-key.ts";
import { createKeyring } from "../../../adapters/trust/keyring.ts";
import type { Address } from "../../../kernel/ids.ts";
import type { SecurityMode } from "../../../kernel/security.ts";

const [one, two] = [clusterKeyOf(Buffer.alloc(32, 1)), clusterKeyOf(Buffer.alloc(32, 2))];
const [here, there] = ["127.0.0.1:1" as Address, "127.0.0.2:1" as Address];
const PACKET = new Uint8Array(Buffer.from("\x84 a packet"));

function open(mode: SecurityMode, keys: readonly ClusterKey[]) {
  const sent: Uint8Array[] = [];
  const keyring = createKeyring({ mode, keys, certificate: null });
  return { keyring, sent, ...createSealedDatagrams(keyring, { send: (_, bytes) => void sent.push(bytes) }) };
}

test("decrypts an encrypted datagram and reports its key, and passes a plaintext one through", () => {
  const [sender, receiver] = [open("mixed", [one]), open("closed", [two, one])];
  sender.send(here, PACKET, true);
  sender.send(here, PACKET);
  const [sealed, plain] = sender.sent as [Uint8Array, Uint8Array];
  expect(Buffer.from(sealed).includes("packet")).toBe(false);
  expect(plain).toBe(PACKET);
  const seal = { key: one.id, run: expect.any(String), count: 1 };
  expect(receiver.receive(here, sealed)).toEqual({ kind: "datagram", from: here, bytes: PACKET, seal });
  expect(receiver.receive(here, plain)).toEqual({ kind: "datagram", from: here, bytes: PACKET });
});

test("reports undecryptable datagrams once per second and address, even in open mode", () => {
  const sender = open("closed", [one]);
  for (let count = 0; count < 100; count++) sender.send(here, PACKET, true);
  for (const receiver of [open("closed", [two]), open("open", [])]) {
    const heard = [here, there].flatMap((from) => sender.sent.map((bytes) => receiver.receive(from, bytes)));
    const unopened = [here, there].map((from) => ({ kind: "datagram_unopened", from }));
    expect(heard.filter((event) => event !== null)).toEqual(unopened);
  }
});

test("drops a datagram that must be encrypted when the keys have just been removed", () => {
  const sender = open("closed", [one]);
  sender.keyring.replace({ mode: "open", keys: [], certificate: null });
  sender.send(here, PACKET, true);
  expect(sender.sent).toEqual([]);
});
