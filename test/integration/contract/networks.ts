/** Presents the real network adapters, on loopback, and the simulated network through one interface. */
import type { Socket } from "node:net";
import { onTestFinished } from "vitest";
import type { ClusterKey } from "../../../adapters/crypto/auth/cluster-key.ts";
import { createKeyring } from "../../../adapters/crypto/auth/keyring.ts";
import { createVerifier } from "../../../adapters/crypto/primitives/signature-verifier.ts";
import { createPeerDialler } from "../../../adapters/net/tls/peer-dialler.ts";
import { splitAddress } from "../../../adapters/net/address.ts";
import { openHttpServer } from "../../../adapters/net/http/http-server.ts";
import { createSealedDatagrams } from "../../../adapters/net/udp/encrypted-datagrams.ts";
import { openUdp } from "../../../adapters/net/udp/socket.ts";
import { createWebSocketLinks } from "../../../adapters/net/websocket/transport.ts";
import type { ConnectionPort, DatagramPort } from "../../../adapters/runtime/ports.ts";
import type { CloseReason, ConnSide } from "../../../kernel/boundary/event.ts";
import {
  type AuthProof,
  type DatagramSeal,
  OPEN_SECURITY,
  type SecurityMode,
} from "../../../kernel/boundary/security-mode.ts";
import type { Features } from "../../../kernel/core/features/feature.ts";
import { formatFeaturesHeader } from "../../../kernel/core/features/handshake-header.ts";
import type { Address, ConnId, UnixMs } from "../../../kernel/core/model/ids.ts";
import { createCrypto } from "../../../sim/world/determinism/cached-crypto.ts";
import { createRandomStreams } from "../../../sim/world/hosts/random-streams.ts";
import { createTimeline, SECOND } from "../../../sim/world/hosts/timeline.ts";
import { createConnectionTable } from "../../../sim/world/network/connections.ts";
import { createNetwork, type NetworkHandler } from "../../../sim/world/network/network.ts";
import { until } from "../../support/poll-until.ts";

export type HostOptions = {
  readonly mode?: SecurityMode;
  readonly keys?: readonly ClusterKey[];
  readonly features?: Features;
  /** Runs within the delivery of each frame, as a state machine does. */
  readonly onFrame?: (conn: ConnId) => void;
  /** The host accepts TCP connections, but never completes a handshake. */
  readonly isFrozen?: boolean;
};

/** The events that a host has received. Payloads are Latin-1 text. */
type Received = {
  readonly opened: {
    conn: ConnId;
    address: Address;
    side: ConnSide;
    offer: string | undefined;
    proof: AuthProof | undefined;
  }[];
  readonly frames: [ConnId, string][];
  readonly closed: [ConnId, CloseReason][];
  readonly packets: { from: Address; text: string; seal?: DatagramSeal | undefined }[];
  readonly unopened: Address[];
};

export type TestHost = Received & {
  readonly address: Address;
  readonly links: ConnectionPort;
  readonly datagrams: DatagramPort;
  /** Aborts the plaintext connections that the host has accepted with a TCP reset. */
  reset(): void;
  stop(): Promise<void>;
};

export type TestNetwork = {
  start(options?: HostOptions): Promise<TestHost>;
  until(condition: () => boolean): Promise<void>;
};

const SUBNET = "127.0.247";

function createRecorder({ onFrame }: HostOptions): readonly [Received, NetworkHandler] {
  const received: Received = { opened: [], frames: [], closed: [], packets: [], unopened: [] };
  const textOf = (bytes: Uint8Array): string => Buffer.from(bytes).toString("latin1");
  const handler: NetworkHandler = {
    opened: (conn, address, side, offer, proof) =>
      received.opened.push({ conn, address, side, offer, proof }),
    frame(conn, bytes) {
      received.frames.push([conn, textOf(bytes)]);
      onFrame?.(conn);
    },
    closed: (conn, why) => received.closed.push([conn, why]),
    datagram: (from, bytes, seal) => received.packets.push({ from, text: textOf(bytes), seal }),
    unopened: (from) => received.unopened.push(from),
    page: () => null,
    wall: () => 0 as UnixMs,
  };
  return [received, handler];
}

function createRealNetwork(): TestNetwork {
  let count = 0;
  return { until, start: (options = {}) => startRealHost(`${SUBNET}.${++count}`, options) };
}

async function startRealHost(host: string, options: HostOptions): Promise<TestHost> {
  const { mode = "open", keys = [], features = [], isFrozen = false } = options;
  const [received, handler] = createRecorder(options);
  const keyring = createKeyring({ mode, keys, certificate: null });
  const links = createWebSocketLinks({
    localHost: host,
    features,
    dialler: createPeerDialler(keyring),
    events: {
      ...handler,
      open: (conn, address, side, offer, proof) =>
        handler.opened(conn, address, side, offer, proof ?? undefined),
    },
  });
  const sockets: Socket[] = [];
  const http = await openHttpServer({
    host,
    port: 0,
    version: "1.2.3",
    ownNames: () => new Set(),
    page: () => null,
    health: () => null,
    pageFailed: () => {},
    upgrade(request, ...rest) {
      sockets.push(request.socket);
      if (!isFrozen) links.upgrade(request, ...rest);
    },
    access: { keyring, verifier: createVerifier() },
  });
  const udp = await openUdp({
    ...splitAddress(http.address),
    receive(from, bytes) {
      const event = datagrams.receive(from, bytes);
      if (event?.kind === "datagram") handler.datagram(from, event.bytes, event.seal);
      else if (event !== null) handler.unopened?.(from);
    },
  });
  const datagrams = createSealedDatagrams(keyring, udp);
  let stopped: Promise<unknown> | undefined;
  const stop = async (): Promise<void> => {
    links.closeAll();
    for (const socket of sockets) socket.destroy();
    await (stopped ??= Promise.all([http.close(), udp.close()]));
  };
  onTestFinished(stop);
  const reset = (): void => sockets.forEach((socket) => socket.resetAndDestroy());
  return { ...received, address: http.address, links, datagrams, reset, stop };
}

function createSimulatedNetwork(): TestNetwork {
  const timeline = createTimeline();
  const network = createNetwork(timeline, createRandomStreams("contract"), 0);
  const table = createConnectionTable(network, createCrypto());
  // Like loopback, a constant delay keeps datagrams in order, so a later one proves that an earlier one was dropped.
  network.addRule("*", "*", { delayMin: 500, delayMax: 500 });
  return {
    async until(condition) {
      const deadline = timeline.now() + 10 * SECOND;
      while (!condition()) if (!timeline.step(deadline)) throw new Error("timed out");
    },
    async start(options = {}) {
      const { mode = "open", keys = [], features = [], isFrozen = false } = options;
      const [received, handler] = createRecorder(options);
      const address = `${SUBNET}.${network.size() + 1}:24783` as Address;
      const endpoint = network.attach(address, address, true, handler);
      endpoint.offer = formatFeaturesHeader(features);
      endpoint.secrets.security = { ...OPEN_SECURITY, mode, keys: keys.map(({ id }) => id) };
      network.setState(endpoint, isFrozen ? "paused" : "up");
      return {
        ...received,
        address,
        links: {
          dial: (...args) => table.dial(endpoint, ...args),
          send: (conn, bytes, sent) => table.send(endpoint, conn, bytes, sent),
          close: (conn) => table.close(endpoint, conn),
        },
        datagrams: { send: (...args) => network.send(endpoint, ...args) },
        reset: () => void table.reset(address, "*"),
        async stop() {
          table.drop(endpoint);
          network.setState(endpoint, "closed");
        },
      };
    },
  };
}

export const NETWORKS = [
  ["real", createRealNetwork],
  ["simulated", createSimulatedNetwork],
] as const;
