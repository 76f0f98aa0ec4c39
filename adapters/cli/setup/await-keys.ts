/**
 * Waits until a running server has loaded its `cluster.key`, which it rereads by itself. A reload would also activate
 * other edited files.
 *
 * Every release presents the certificate of the key that a TLS client requests, and that of its active key if it does not
 * have the requested one. The SSH shell relays these handshakes to the server's loopback interface. They need no secret,
 * and show the state of the process, whenever the file was written.
 */
import { once } from "node:events";
import { Duplex } from "node:stream";
import { setTimeout } from "node:timers/promises";
import { connect } from "node:tls";
import type { KeyId } from "../../../kernel/boundary/security-mode.ts";
import { CLUSTER_KEYS_MAX } from "../../crypto/auth/cluster-key.ts";
import { NO_AUTHORITIES, serverFingerprintOf, TLS_VERSION } from "../../net/tls/connect.ts";
import { FIRST_KEY_NAME, serverNameOf } from "../../net/tls/sni-name.ts";
import { fail } from "./failure.ts";
import { RemoteShell } from "./remote-shell.ts";

type Server = {
  readonly shell: Pick<RemoteShell, "run">;
  readonly label: string;
  readonly state: { readonly isRunning: boolean };
};
type Key = { readonly id: string; readonly replaces: readonly string[] };

const POLL_MS = 200;

/**
 * A handshake shows only whether the server has a given key, so the keys that must be gone are those that `keys` have replaced.
 *
 * @param keys the content of `cluster.key`, with the active key first
 */
export async function awaitKeys(
  { shell, label, state }: Server,
  keys: readonly Key[],
  { command: { waitMs } }: { readonly command: { readonly waitMs: number } },
): Promise<void> {
  const [active, ...others] = keys.map(({ id }) => id);
  if (!state.isRunning || active === undefined) return;
  const replaced = keys.flatMap(({ replaces }) => replaces.slice(0, CLUSTER_KEYS_MAX));
  const candidates = [...new Set([...others, ...replaced])].filter((id) => id !== active);

  async function findDifference(): Promise<string | null> {
    for (const requested of [null, ...candidates]) {
      const hello = requested === null ? FIRST_KEY_NAME : serverNameOf(requested as KeyId);
      const presented = await handshake(shell, hello);
      if (presented === "stopped") return null;
      if (presented === null) return "it completes no TLS handshake at 127.0.0.1";
      if (presented === (others.find((id) => id === requested) ?? active)) continue;
      if (requested === null) return `it uses ${presented} instead of ${active}`;
      return `it ${presented === requested ? "still accepts" : "does not accept"} ${requested}`;
    }
    return null;
  }

  const deadline = performance.now() + waitMs;
  for (let difference = await findDifference(); difference !== null; difference = await findDifference()) {
    if (performance.now() >= deadline)
      fail(
        "step_failed",
        label,
        `the server has not loaded cluster.key within ${waitMs / 1_000} s (${difference}): see \`journalctl -u ciruela-server\` there, and run setup again`,
      );
    await setTimeout(POLL_MS);
  }
}

/** Returns the fingerprint that the server presents for an SNI name, `stopped` if it is not running, or null on a failure. */
async function handshake(shell: Server["shell"], servername: string): Promise<string | null> {
  const wire = new Duplex({
    read() {},
    write(bytes: Buffer, _, done) {
      this.emit("sent", bytes);
      done();
    },
  });
  const sent = once(wire, "sent");
  // With TLS 1.3 and only one group to choose, the server proves its key in its first response.
  const options = {
    minVersion: TLS_VERSION,
    ecdhCurve: "X25519",
    ca: NO_AUTHORITIES,
    rejectUnauthorized: false,
  };
  const socket = connect({ ...options, socket: wire, servername });
  const presented = new Promise<string | null>((done) => {
    socket.once("secureConnect", () => done(serverFingerprintOf(socket)));
    for (const event of ["error", "end", "close"]) socket.on(event, () => done(null));
  });
  try {
    const [hello] = (await sent) as [Buffer];
    const response = await shell.run("check the cluster key", ["handshake", hello.toString("base64")]);
    if (response === "stopped") return response;
    wire.push(Buffer.from(response, "base64"));
    wire.push(null);
    return await presented;
  } finally {
    socket.destroy();
  }
}
