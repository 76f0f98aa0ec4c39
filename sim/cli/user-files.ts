/** Reads and writes the files that a command line names. A failure is a usage error. */
import { readFile, writeFile } from "node:fs/promises";
import { SimUsageError } from "./command-spec.ts";

export function readUserFile(file: string): Promise<string> {
  return readFile(file, "utf8").catch((error: Error) => {
    throw new SimUsageError(`${file} cannot be read: ${error.message}`);
  });
}

export function writeUserFile(file: string, text: string): Promise<void> {
  return writeFile(file, text).catch((error: Error) => {
    throw new SimUsageError(`${file} cannot be written: ${error.message}`);
  });
}
