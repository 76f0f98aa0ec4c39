/** The work that no verified copy of a file can avoid: hashing it at both ends, and moving it over a socket once. */
import { spawn } from "node:child_process";
import { once } from "node:events";
import { closeSync, openSync, readSync, rmSync } from "node:fs";
import { type AddressInfo, createServer, type Socket } from "node:net";
import { createBlake2b } from "../../../adapters/crypto/primitives/blake2b.ts";
import { LARGE_BLOCK_BYTES } from "../../../kernel/core/index/packed.ts";
import { runMeasured } from "./process-usage.ts";

/** Returns the seconds that one thread needs to read a file and hash its blocks, with the product's hash function. */
export async function measureHashing(file: string): Promise<number> {
  const hash = await createBlake2b();
  const [block, digest] = [Buffer.allocUnsafeSlow(LARGE_BLOCK_BYTES), new Uint8Array(32)];
  const [descriptor, begin] = [openSync(file, "r"), performance.now()];
  for (let length = readSync(descriptor, block); length > 0; length = readSync(descriptor, block))
    hash(block.subarray(0, length), digest, 0);
  closeSync(descriptor);
  return (performance.now() - begin) / 1_000;
}

/** Returns the seconds that two `cat` processes need to copy a file through a loopback connection, and to flush the copy. */
export async function measureLoopbackCopy(file: string, target: string): Promise<number> {
  const server = createServer({ pauseOnConnect: true }).listen(0, "127.0.0.1");
  await once(server, "listening");
  const { port } = server.address() as AddressInfo;
  const [accepted, begin] = [once(server, "connection"), performance.now()];
  const sent = runMeasured(["bash", "-c", 'cat "$1" >"/dev/tcp/127.0.0.1/$2"', "bash", file, String(port)]);
  const [socket] = (await accepted) as [Socket];
  const receiver = spawn("sh", ["-c", 'cat >"$1" && sync "$1"', "sh", target], {
    stdio: [socket, "ignore", "inherit"],
  });
  const [[status]] = await Promise.all([once(receiver, "exit"), sent]);
  const seconds = (performance.now() - begin) / 1_000;
  socket.destroy();
  server.close();
  rmSync(target);
  if (status !== 0) throw new Error(`the copy over loopback has exited with status ${String(status)}`);
  return seconds;
}
