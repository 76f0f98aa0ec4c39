/** Puts a client behind a bastion without root: a TCP proxy in the test, and a preloaded script that diverts direct connections. */
import { writeFileSync } from "node:fs";
import { type AddressInfo, connect, createServer, type Socket } from "node:net";
import type { Environment } from "./child-processes.ts";
import type { ClusterRig } from "./cluster-rig.ts";

export type TcpProxy = { readonly address: string; close(): void };

/**
 * Starts a TCP proxy that forwards connections to `servers` in round-robin order. With no servers, it accepts
 * connections and never responds.
 */
export async function startProxy(rig: ClusterRig, servers: readonly number[]): Promise<TcpProxy> {
  const sockets = new Set<Socket>();
  let nextServer = 0;
  const listener = createServer((client) => {
    const server = servers[nextServer++ % servers.length];
    const upstream = server === undefined ? null : connect(rig.port, rig.addressOf(server));
    for (const socket of upstream === null ? [client] : [client, upstream]) {
      sockets.add(socket);
      socket.on("error", () => {
        client.destroy();
        upstream?.destroy();
      });
    }
    if (upstream !== null) client.pipe(upstream).pipe(client);
  });
  const host = rig.addressOf(100);
  await new Promise<void>((listening) => listener.listen(0, host, listening));
  return {
    address: `${host}:${(listener.address() as AddressInfo).port}`,
    close() {
      listener.close();
      for (const socket of sockets) socket.destroy();
    },
  };
}

/**
 * Returns environment variables that redirect a client's direct connections to the servers to `address`. By default
 * nothing listens there, so they are refused.
 */
export function divertDirectConnections(
  rig: ClusterRig,
  address = `${rig.addressOf(101)}:${rig.port}`,
): Environment {
  const [host, port] = address.split(":");
  const file = rig.path(`divert-${host}-${port}.cjs`);
  const script = `
    const { Socket } = require("node:net");
    const connect = Socket.prototype.connect;
    Socket.prototype.connect = function (...args) {
      const [options] = Array.isArray(args[0]) ? args[0] : args;
      if (Number(options.port) === ${rig.port}) Object.assign(options, { host: "${host}", port: ${port} });
      return connect.apply(this, args);
    };`;
  writeFileSync(file, script);
  return { NODE_OPTIONS: `--require ${file}` };
}
