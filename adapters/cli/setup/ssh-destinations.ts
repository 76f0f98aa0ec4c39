/**
 * Remembers how this user reached each server, as lines of `ADDRESS DESTINATION`. A later `setup` finds only the address
 * in `peers.txt`, which has no user name, and does not select the options of an SSH alias.
 */
import { mkdirSync, renameSync } from "node:fs";
import { dirname, join } from "node:path";
import { ignoreOsError, tryOr } from "../../process/io/os-error.ts";
import { readUtf8, writeUtf8 } from "../../process/io/utf8-file.ts";
import { configDirectoryOf } from "../../process/user-directories.ts";

function locateFile(): string | null {
  const directory = configDirectoryOf(process.env);
  return directory === null ? null : join(directory, "ssh_destinations");
}

export function readDestinations(): ReadonlyMap<string, string> {
  const file = locateFile();
  const text = file === null ? "" : tryOr("", () => readUtf8(file));
  return new Map(
    Array.from(text.matchAll(/^(\S+) (\S+)\r?$/gm), ([, address = "", to = ""]) => [address, to]),
  );
}

/** A failure is ignored, because the user can always name the destination again. */
export function rememberDestinations(
  learnt: readonly (readonly [address: string, destination: string])[],
): void {
  const file = locateFile();
  if (file === null) return;
  const lines = Array.from(new Map([...readDestinations(), ...learnt]), (pair) => `${pair.join(" ")}\n`);
  ignoreOsError(() => {
    mkdirSync(dirname(file), { recursive: true });
    writeUtf8(`${file}.${process.pid}`, lines.join(""));
    renameSync(`${file}.${process.pid}`, file);
  });
}
