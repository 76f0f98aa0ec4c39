/**
 * The programs that setup can install: the files of `--install`, and the one that is running. A client that is no single
 * executable uploads its `dist/` directory together with the Node.js that runs it.
 */
import { existsSync, readdirSync, readFileSync, statSync } from "node:fs";
import { createRequire } from "node:module";
import { basename, dirname, join, relative } from "node:path";
import { fileURLToPath } from "node:url";
import { promisify } from "node:util";
import { gzip } from "node:zlib";
import { CPUS, type Program } from "../../../kernel/client/setup/install/program-choice.ts";
import { quoted } from "../../client/report/text-formatting.ts";
import { isSingleExecutable } from "../../process/executable/runtime.ts";
import { readHead } from "../../process/io/open-file.ts";
import { errnoOf, tryOr } from "../../process/io/os-error.ts";
import { collectFaults, fail } from "./failure.ts";
import { parseFields, releaseOf } from "./host-state.ts";
import type { Machine } from "./machine.ts";
import { hashOfBytes } from "./server-files.ts";

export type Upload = {
  readonly path: string;
  readonly mode: string;
  readonly sha256: string;
  readonly compressed: Buffer;
};

export type LocalProgram = Program & {
  readonly load: () => Promise<readonly Upload[]>;
  /** The start of a package, which contains its control file. */
  readonly head?: Buffer;
};

/** A file to upload, with its path on the host. The content is given, or is that of a local file. */
type Source = { readonly path: string; readonly mode: string; readonly from: string | Buffer };

const PACKAGE_PATH = "/var/lib/ciruela-setup/ciruela.deb";
const PACKAGE_EXPANSION = 5;
const HEAD_BYTES = 262_144;
const ELF_MACHINE_OFFSET = 18;
/** The `dist/package.json` that an executable embeds. Unlike `--version`, it can be read on any platform. */
const EMBEDDED_MANIFEST = /\{"version":"(\d+\.\d+\.\d+(?:-[\w.]+)?)","type":"commonjs"\}/;
const UNUSED_FILES = /^cache\/|\.(?:map|ts|cc|hh|h|c|md|S|asm|inc)$|(?:^|\/)(?:doc|vendor|lib|musl_\w+)\//;
const BUILD_DIGITS = 12;
const directoryOf = (name: string): string => `/usr/local/lib/ciruela/${name}`;

/** A rebuilt program gets a directory of its own, so that it replaces the running one only after its check. */
export function directoryNameOf({ release, build }: Pick<Program, "release" | "build">): string {
  return build === null ? release : `${release}+${build.slice(0, BUILD_DIGITS)}`;
}

/** Returns the programs in the order of preference. */
export function findPrograms(files: readonly string[], version: string): readonly LocalProgram[] {
  const own = isSingleExecutable() ? readProgram(process.execPath, version, false) : packOwnProgram(version);
  return [...files.map((file) => readProgram(file, version, true)), ...(own === null ? [] : [own])];
}

function readProgram(file: string, version: string, isGiven: boolean): LocalProgram {
  let head: Buffer;
  try {
    head = readHead(file, HEAD_BYTES);
  } catch (error) {
    return fail("source", null, `--install ${quoted(file)} cannot be read (${errnoOf(error)})`);
  }
  const name = basename(file);
  const content = isGiven ? readFileSync(file) : null;
  const build = content && hashOfBytes(content);
  if (head.toString("latin1").startsWith("!<arch>\ndebian")) {
    const program = programOf(name, version, null, [{ path: PACKAGE_PATH, mode: "644", from: file }]);
    return { ...program, kind: "package", build, head, bytes: program.bytes * PACKAGE_EXPANSION };
  }
  const isElf = head.length > ELF_MACHINE_OFFSET + 1 && head.toString("latin1", 1, 4) === "ELF";
  const cpu = CPUS.find(({ elf }) => isElf && head.readUInt16LE(ELF_MACHINE_OFFSET) === elf);
  if (cpu === undefined)
    return fail(
      "usage",
      null,
      `--install ${quoted(file)} is neither a Debian package nor a Linux executable for x86-64 or arm64`,
    );
  const release = EMBEDDED_MANIFEST.exec(content?.toString("latin1") ?? "")?.[1] ?? version;
  const path = `${directoryOf(directoryNameOf({ release, build }))}/ciruela`;
  return { ...programOf(name, release, cpu.uname, [{ path, mode: "755", from: file }]), build };
}

/** Lets a host read the release and the processor of a package, because Node.js cannot decompress its control file. */
export async function identifyPackage(
  program: LocalProgram,
  machines: readonly Machine[],
): Promise<LocalProgram> {
  if (program.head === undefined) return program;
  for (const { shell } of machines.filter(({ state }) => state.hasDpkg)) {
    let output = "";
    await collectFaults(
      async () => (output = await shell.run("read the package", ["describe_package"], program.head)),
    );
    const field = (name: string): string => parseFields(output)(`${name}:`)[0] ?? "";
    if (field("Package") !== "ciruela") continue;
    const cpu = CPUS.find(({ debian }) => debian === field("Architecture"))?.uname ?? null;
    return { ...program, release: releaseOf(field("Version")) || program.release, cpu };
  }
  return program;
}

/** Returns null if this Node.js cannot run on a server, or the project has not been built. */
function packOwnProgram(version: string): LocalProgram | null {
  const root = fileURLToPath(new URL("../../../", import.meta.url));
  const dist = [root, join(root, "dist")].find((each) => existsSync(join(each, "start.js")));
  const cpu = CPUS.find(({ node }) => node === process.arch);
  const isShared = Object.entries(process.config.variables).some(
    ([name, value]) => name.startsWith("node_shared") && String(value) === "true",
  );
  if (process.platform !== "linux" || cpu === undefined || dist === undefined || isShared) return null;
  const koffi = tryOr(null, () => dirname(createRequire(join(dist, "start.js")).resolve("koffi")));
  const native = `@koromix/koffi-linux-${process.arch}`;
  const binding = [join(koffi ?? "", "node_modules", native), join(koffi ?? "", "..", native)].find((each) =>
    existsSync(each),
  );
  if (koffi === null || binding === undefined) return null;
  const home = directoryOf(version);
  const launcherOf = (name: string, adapter: string): Source => {
    const from = Buffer.from(`#!${home}/node\nrequire("./dist/adapters/${adapter}/main.js");\n`);
    return { path: `${home}/${name}`, mode: "755", from };
  };
  return programOf(`this client, with Node.js ${process.versions.node}`, version, cpu.uname, [
    { path: `${home}/node`, mode: "755", from: process.execPath },
    ...sourcesIn(dist, `${home}/dist`),
    ...sourcesIn(koffi, `${home}/node_modules/koffi`),
    ...sourcesIn(binding, `${home}/node_modules/${native}`),
    launcherOf("ciruela", "cli"),
    launcherOf("ciruela-server", "daemon"),
  ]);
}

function sourcesIn(directory: string, target: string): readonly Source[] {
  return readdirSync(directory, { recursive: true, withFileTypes: true }).flatMap((entry) => {
    const from = join(entry.parentPath, entry.name);
    const name = relative(directory, from);
    return entry.isFile() && !UNUSED_FILES.test(name)
      ? [{ path: `${target}/${name}`, mode: "644", from }]
      : [];
  });
}

function programOf(
  name: string,
  release: string,
  cpu: string | null,
  sources: readonly Source[],
): LocalProgram {
  const bytes = sources.reduce(
    (sum, { from }) => sum + (typeof from === "string" ? statSync(from).size : from.length),
    0,
  );
  let uploads: Promise<readonly Upload[]> | undefined;
  const load = () =>
    (uploads ??= Promise.all(
      sources.map(({ path, mode, from }) =>
        uploadOf(path, mode, typeof from === "string" ? readFileSync(from) : from),
      ),
    ));
  return { kind: "executable", name, release, build: null, cpu, bytes, load };
}

export async function uploadOf(path: string, mode: string, content: Buffer): Promise<Upload> {
  const sha256 = hashOfBytes(content);
  return { path, mode, sha256, compressed: await promisify(gzip)(content, { level: 1 }) };
}
