/** Compiles and runs `startDatagramFlood.c`, which sends datagrams to a test server faster than Node can. */
import { execFileSync, spawn } from "node:child_process";
import { once } from "node:events";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { fileURLToPath } from "node:url";

export type DatagramFlood = {
  /** Stops the flood, and returns the number of datagrams sent and the rate achieved. */
  end(): Promise<{ readonly sent: number; readonly perSecond: number }>;
};

export type FloodOptions = {
  readonly from: string;
  readonly to: string;
  readonly port: number;
  readonly perSecond: number;
  /** The datagrams to send, repeated in a loop. */
  readonly datagrams: readonly Uint8Array[];
};

/** Starts the flood immediately. Requires a C compiler (the Debian package `gcc`). */
export function startDatagramFlood({ from, to, port, perSecond, datagrams }: FloodOptions): DatagramFlood {
  const directory = mkdtempSync(join(tmpdir(), "ciruela-flood-"));
  const program = join(directory, "flood");
  const file = join(directory, "datagrams");
  const source = fileURLToPath(new URL("flood.c", import.meta.url));
  execFileSync("cc", ["-O2", "-Wall", "-Werror", "-o", program, source]);
  writeFileSync(
    file,
    Buffer.concat(datagrams.flatMap((each) => [Buffer.from([each.length >> 8, each.length & 0xff]), each])),
  );
  const child = spawn(program, [from, to, String(port), String(perSecond), file]);
  let text = "";
  child.stdout.on("data", (bytes: Buffer) => {
    text += bytes.toString();
  });
  const closed = once(child, "close");
  return {
    async end() {
      child.kill("SIGTERM");
      const [code] = (await closed) as [number | null];
      rmSync(directory, { recursive: true });
      const [sent, rate] = text.trim().split(" ").map(Number);
      if (code !== 0 || sent === undefined || rate === undefined)
        throw new Error(`the flood exited with status ${code}`);
      return { sent, perSecond: rate };
    },
  };
}
