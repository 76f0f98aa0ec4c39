/** Reads the user's SSH configuration. */
import { execFile } from "node:child_process";

/** Returns a setting of a destination, or null if `ssh` does not report it. */
export function sshSettingOf(destination: string, name: "hostname" | "proxyjump"): Promise<string | null> {
  return new Promise((resolve) => {
    execFile("ssh", ["-G", "--", destination], (_, stdout) =>
      resolve(new RegExp(`^${name} (\\S+)`, "m").exec(stdout)?.[1] ?? null),
    );
  });
}
