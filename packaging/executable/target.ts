/** Reads the two parts of the single executable that depend on its CPU: Node.js for Linux, and koffi's addon. */
import { execFileSync } from "node:child_process";
import { createHash } from "node:crypto";
import { existsSync, mkdtempSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { architectureOf } from "../elf.ts";

export type Target = {
  readonly file: string;
  readonly binary: Buffer;
  readonly arch: string;
  /** True if this machine can run the executable, and compile code for it. */
  readonly isNative: boolean;
};

type LockFile = {
  readonly packages: Readonly<Record<string, { readonly version: string; readonly integrity: string }>>;
};

export function readTarget(file: string): Target {
  const remedy = `unpack Node.js ${process.version} for the servers from nodejs.org, and pass its bin/node as --node`;
  const binary = readFileSync(file);
  const arch = architectureOf(binary);
  if (arch === null) throw new Error(`${file} is not a Linux executable for x86-64 or arm64: ${remedy}`);
  // The running Node.js serialises the application, in a format that only the same version is sure to read.
  if (file !== process.execPath && !binary.includes(`/node-${process.version}-headers.`))
    throw new Error(`${file} is not the version of Node.js that runs this command: ${remedy}`);
  return { file, binary, arch, isNative: process.platform === "linux" && arch === process.arch };
}

/** npm installs only this machine's addon, so any other is downloaded, and verified against the lock file. */
export function readAddon(arch: string): Buffer {
  const [name, file] = [`@koromix/koffi-linux-${arch}`, `linux_${arch}/koffi.node`];
  const installed = `node_modules/${name}`;
  if (existsSync(installed)) return readFileSync(join(installed, file));
  const locked = (JSON.parse(readFileSync("package-lock.json", "utf8")) as LockFile).packages[installed];
  if (locked === undefined) throw new Error(`package-lock.json does not list ${name}`);
  const directory = mkdtempSync(join(tmpdir(), "ciruela-addon-"));
  try {
    const pack = ["pack", "--loglevel=error", "--pack-destination", directory, `${name}@${locked.version}`];
    const archive = join(directory, execFileSync("npm", pack, { encoding: "utf8" }).trim());
    if (`sha512-${createHash("sha512").update(readFileSync(archive)).digest("base64")}` !== locked.integrity)
      throw new Error(`the download of ${name} does not match package-lock.json: check npm's registry`);
    return execFileSync("tar", ["-xzOf", archive, `package/${file}`], { maxBuffer: Infinity });
  } finally {
    rmSync(directory, { recursive: true, force: true });
  }
}
