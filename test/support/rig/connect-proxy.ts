/** An HTTP CONNECT proxy for tests. It knows the servers by names that the client cannot resolve. */
import { createServer } from "node:http";
import { type AddressInfo, connect } from "node:net";
import type { Duplex } from "node:stream";
import { setTimeout } from "node:timers/promises";
import type { ClusterRig } from "./cluster-rig.ts";

export type ConnectProxy = {
  /** `HOST:PORT` of the proxy. */
  readonly address: string;
  /** The `HOST:PORT` of each tunnel that was requested with valid credentials. */
  readonly requested: string[];
  close(): void;
};

/** Starts a proxy that allows only `serverN.invalid`, which is the rig's server N, and the address of server 1. */
export async function startConnectProxy(
  rig: ClusterRig,
  credentials: string,
  delayMs = 0,
): Promise<ConnectProxy> {
  const sockets = new Set<Duplex>();
  const requested: string[] = [];
  const listener = createServer().on("connect", async ({ url = "", headers }, client) => {
    sockets.add(client.on("error", () => client.destroy()));
    const refuse = (status: number): void => void client.end(`HTTP/1.1 ${status} No\r\n\r\n`);
    if (headers["proxy-authorization"] !== `Basic ${btoa(credentials)}`) return refuse(407);
    requested.push(url);
    const name = url.replace(`${rig.addressOf(1)}:`, "server1.invalid:");
    const [, server, port] = /^server(\d)\.invalid:(\d+)$/.exec(name) ?? [];
    if (Number(port) !== rig.port) return refuse(403);
    await setTimeout(delayMs);
    if (client.destroyed) return;
    const upstream = connect(rig.port, rig.addressOf(Number(server)), () => {
      client.write("HTTP/1.1 200 Connection established\r\n\r\n");
      client.pipe(upstream).pipe(client);
    });
    sockets.add(upstream.on("error", () => (upstream.bytesRead === 0 ? refuse(503) : client.destroy())));
  });
  const host = rig.addressOf(100);
  await new Promise<void>((listening) => listener.listen(0, host, listening));
  return {
    address: `${host}:${(listener.address() as AddressInfo).port}`,
    requested,
    close() {
      listener.close();
      for (const socket of sockets) socket.destroy();
    },
  };
}
