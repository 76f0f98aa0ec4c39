/** Reads the user's SSH configuration. */
import { text } from "node:stream/consumers";
import { spawnSsh } from "../../net/proxy/ssh-process.ts";

/** Returns a setting of a destination, or null if `ssh` does not report it. */
export async function sshSettingOf(
  destination: string,
  name: "hostname" | "proxyjump",
): Promise<string | null> {
  const ssh = spawnSsh({ destination, port: null }, ["-G"], true);
  ssh.stdin.end();
  ssh.stderr.resume();
  const output = await text(ssh.stdout).catch(() => "");
  // Released clients reject an IPv4 address in brackets, and the jump host may become the proxy of a shared project.
  return new RegExp(`^${name} (\\S+)`, "m").exec(output)?.[1]?.replace(/\[([\d.]+)\]/g, "$1") ?? null;
}
