/**
 * Builds `ciruela_VERSION_ARCHITECTURE.deb`, by default in the current directory. It contains the executables, the
 * Node.js that runs this script, the systemd unit, manual pages, completions and a configuration template. Requires
 * `dpkg-deb` and `ldd`, but no compiler or debhelper.
 */
import { execFileSync } from "node:child_process";
import { createHash } from "node:crypto";
import {
  chmodSync,
  copyFileSync,
  cpSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  rmSync,
  statSync,
  symlinkSync,
  writeFileSync,
} from "node:fs";
import { tmpdir } from "node:os";
import { basename, dirname, join, relative } from "node:path";
import { gzipSync } from "node:zlib";
import { readVersion } from "../../adapters/process/package-version.ts";
import { runBuildCommand } from "../build-command.ts";
import { layOut, librariesOf, licences } from "../layout.ts";
import { isManualEntry } from "../../adapters/demo/manual-files.ts";
import { DOCUMENTATION_PATHS } from "./documentation.ts";

const SCRIPT_DIRECTORY = import.meta.dirname;
const ARCHITECTURES: Readonly<Record<string, string>> = { x64: "amd64", arm64: "arm64" };
const COMPLETIONS = {
  bash: "usr/share/bash-completion/completions/ciruela",
  zsh: "usr/share/zsh/vendor-completions/_ciruela",
  fish: "usr/share/fish/vendor_completions.d/ciruela.fish",
};
/**
 * These shells load completions by command name, so the server needs a symlink to the script that covers both commands.
 */
const SERVER_COMPLETIONS = [COMPLETIONS.bash, COMPLETIONS.fish];
/** Every Python 3 version on Debian searches this directory. */
const PYTHON_READER = "usr/lib/python3/dist-packages/ciruela_reader.py";
const BINDINGS_GLIBC_MINOR = 28;
const SCRIPTS = ["config", "postinst", "prerm", "postrm"];
const DEBFULLNAME = process.env["DEBFULLNAME"] || "The Ciruela authors";
const DEBEMAIL = process.env["DEBEMAIL"] || "ciruela@maintainer.invalid";
const MAINTAINER = `${DEBFULLNAME} <${DEBEMAIL}>`;
const HELP = `npm run deb [-- DIRECTORY]

Builds a Debian package in DIRECTORY (by default, the current directory). It contains Ciruela and the Node.js that runs this command.
Set DEBFULLNAME and DEBEMAIL to specify the maintainer.
`;

function buildPackage(directory: string): string {
  const architecture = ARCHITECTURES[process.arch];
  if (architecture === undefined)
    throw new Error(`cannot build a package for the architecture ${process.arch}`);
  const version = readVersion();
  const libraries = librariesOf(process.execPath).map((name) =>
    name === "libc6" ? `libc6 (>= ${minimumGlibcOf(process.execPath)})` : name,
  );
  const root = mkdtempSync(join(tmpdir(), "ciruela-deb-"));
  try {
    chmodSync(root, 0o755);
    const put = (path: string, content: string | Uint8Array): void => {
      mkdirSync(dirname(join(root, path)), { recursive: true });
      writeFileSync(join(root, path), content);
    };
    layOut(root, process.execPath);
    cpSync("packaging/etc", join(root, "etc/ciruela"), { recursive: true });
    mkdirSync(join(root, "etc/ciruela/keys"), { recursive: true });
    put("etc/default/ciruela-server", readFileSync(join(SCRIPT_DIRECTORY, "default")));
    put("usr/lib/systemd/system/ciruela-server.service", readFileSync("packaging/ciruela-server.service"));
    for (const page of readdirSync("packaging/man"))
      put(
        `usr/share/man/man${page.at(-1)}/${page}.gz`,
        gzipSync(readFileSync(join("packaging/man", page)), { level: 9 }),
      );
    for (const [shell, path] of Object.entries(COMPLETIONS))
      put(path, execFileSync(process.execPath, ["dist/adapters/cli/main.js", "completion", shell]));
    for (const path of SERVER_COMPLETIONS)
      symlinkSync(basename(path), join(root, path.replace(/ciruela(?=[^/]*$)/, "ciruela-server")));
    put(PYTHON_READER, readFileSync("readers/ciruela_reader.py"));
    for (const path of DOCUMENTATION_PATHS)
      cpSync(path, join(root, "usr/share/doc/ciruela", path), { recursive: true, filter: isManualEntry });
    put("usr/share/doc/ciruela/copyright", licences(process.execPath));
    put("usr/share/doc/ciruela/NEWS.gz", gzipSync(readFileSync("CHANGELOG.md"), { level: 9 }));
    put("usr/share/doc/ciruela/changelog.gz", gzipSync(changelog(debianVersion(version)), { level: 9 }));
    put("usr/share/lintian/overrides/ciruela", readFileSync(join(SCRIPT_DIRECTORY, "lintian-overrides")));

    put("DEBIAN/md5sums", md5sums(root));
    put("DEBIAN/control", control(debianVersion(version), architecture, sizeOf(root), libraries));
    put(
      "DEBIAN/conffiles",
      filesIn(root, "etc")
        .map((file) => `/${file}\n`)
        .join(""),
    );
    put("DEBIAN/templates", readFileSync(join(SCRIPT_DIRECTORY, "templates")));
    for (const script of SCRIPTS) {
      copyFileSync(join(SCRIPT_DIRECTORY, script), join(root, "DEBIAN", script));
      chmodSync(join(root, "DEBIAN", script), 0o755);
    }
    execFileSync("chmod", ["-R", "u=rwX,go=rX", root]);
    const file = join(directory, `ciruela_${debianVersion(version)}_${architecture}.deb`);
    execFileSync("dpkg-deb", ["--root-owner-group", "-Zxz", "-z1", "--build", root, file], {
      stdio: ["ignore", "ignore", "inherit"],
    });
    return file;
  } finally {
    rmSync(root, { recursive: true, force: true });
  }
}

/** Converts a pre-release version such as `1.0-alpha` to `1.0~alpha`, which Debian sorts before `1.0`. */
export function debianVersion(version: string): string {
  return version.replace("-", "~");
}

function changelog(version: string): string {
  const date = statSync("CHANGELOG.md").mtime.toUTCString().replace("GMT", "+0000");
  return `ciruela (${version}) unstable; urgency=medium

  * Built with Node.js ${process.versions.node}. NEWS.gz lists the changes.

 -- ${MAINTAINER}  ${date}
`;
}

function control(
  version: string,
  architecture: string,
  kilobytes: number,
  libraries: readonly string[],
): string {
  return `Package: ciruela
Version: ${version}
Architecture: ${architecture}
Maintainer: ${MAINTAINER}
Installed-Size: ${kilobytes}
Depends: ${[...libraries, "adduser", "debconf (>= 0.5) | debconf-2.0", "procps"].join(", ")}
Recommends: libsodium23 | libsodium26
Suggests: fuse3, python3
Section: net
Priority: optional
Description: deploy a directory to every server of a cluster
 Ciruela signs each upload, replicates it peer to peer, and activates it
 atomically on each server.
 .
 This package contains the server, the client, and the version of Node.js that
 they run with.
`;
}

/** Returns the newest glibc version whose symbols a program needs, or the one that the native bindings need. */
function minimumGlibcOf(program: string): string {
  const listing = execFileSync("ldd", ["--verbose", program], { encoding: "utf8" });
  // The program's own section comes first. Later ones describe this machine's libraries.
  const [, own = ""] = listing.split(/^\t\/.*:$/m);
  const minors = Array.from(own.matchAll(/\(GLIBC_2\.(\d+)/g), ([, minor]) => Number(minor));
  return `2.${Math.max(BINDINGS_GLIBC_MINOR, ...minors)}`;
}

/** Lists the checksums for `dpkg --verify`. dpkg records those of the configuration files itself. */
function md5sums(root: string): string {
  const md5Of = (file: string): string =>
    createHash("md5")
      .update(readFileSync(join(root, file)))
      .digest("hex");
  return filesIn(root, "usr")
    .map((file) => `${md5Of(file)}  ${file}\n`)
    .join("");
}

function filesIn(root: string, directory: string): readonly string[] {
  return readdirSync(join(root, directory), { recursive: true, withFileTypes: true })
    .filter((entry) => entry.isFile())
    .map((entry) => relative(root, join(entry.parentPath, entry.name)))
    .toSorted((a, b) => (a < b ? -1 : 1));
}

function sizeOf(root: string): number {
  return Number(/^\d+/.exec(execFileSync("du", ["-sk", root], { encoding: "utf8" }))?.[0]);
}

runBuildCommand(HELP, buildPackage);
