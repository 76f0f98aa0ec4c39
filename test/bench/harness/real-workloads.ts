/**
 * Two successive versions of published software and data, for benchmarks of network traffic. The packages are
 * downloaded with `npm pack` and `apt-get download`, and nothing in them is executed. If `BENCH_PACKAGES` names a
 * directory, they are kept there, so that later runs need no network.
 */
import { execFileSync } from "node:child_process";
import {
  cpSync,
  existsSync,
  lstatSync,
  mkdirSync,
  readdirSync,
  readFileSync,
  utimesSync,
  writeFileSync,
} from "node:fs";
import { join, relative, resolve } from "node:path";

export type RealWorkload = {
  readonly title: string;
  /** Fills the directories `before` and `after`. Temporary files go into `scratch`. */
  create(before: string, after: string, scratch: string): void;
};

const TIME_BEFORE = 1_700_000_000;
const TIME_AFTER = TIME_BEFORE + 86_400;

export const REAL_WORKLOADS: Readonly<Record<string, RealWorkload>> = {
  docs: {
    title: "Python 3.11 HTML documentation, then one line changed in every page",
    create: debianDocs("python3.11-doc", "python3.11", "</title>", " (build 2)</title>"),
  },
  javascript: npmReleases("typescript", "5.6.3", "5.7.2"),
  bundles: npmReleases("mermaid", "11.4.0", "11.4.1", "dist/chunks/mermaid.esm.min", ".mjs"),
  json: npmReleases("@mdn/browser-compat-data", "5.6.20", "5.6.21", "", "data.json"),
  translations: npmReleases("cldr-localenames-modern", "44.1.0", "45.0.0", "main"),
};

export const POSTGRESQL_DOCS: RealWorkload = {
  title: "PostgreSQL 15 HTML documentation, then a comment inserted into every page",
  create: debianDocs("postgresql-doc-15", "postgresql-doc-15", "<body", "<!-- built on 2 March --><body"),
};

const ARCHIVE_VERSIONS = ["15.0.2", "15.0.3"] as const;
/** Stores the files of a tar archive in a table, updating the rows that differ. */
const LOAD_ARCHIVE = `
import sqlite3, sys, tarfile
database, archive = sqlite3.connect(sys.argv[1]), tarfile.open(sys.argv[2])
database.execute("create table if not exists files(name primary key, data)")
database.executemany(
    "insert into files values(?, ?) on conflict(name) do update set data = excluded.data where data != excluded.data",
    ((each.name, archive.extractfile(each).read()) for each in archive if each.isfile()))
database.commit()
database.execute("vacuum")`;

/** Workloads that consist of one large file. The database needs `python3`. */
export const LARGE_FILE_WORKLOADS: Readonly<Record<string, RealWorkload>> = {
  archive: fromArchives("the compressed package", (archive, target) =>
    cpSync(archive, join(target, "next.tgz")),
  ),
  sqlite: fromArchives("a SQLite database with the files", (archive, target, scratch) => {
    run(scratch, "python3", "-c", LOAD_ARCHIVE, "next.db", archive);
    cpSync(join(scratch, "next.db"), join(target, "next.db"));
  }),
};

function fromArchives(
  title: string,
  fill: (archive: string, target: string, scratch: string) => void,
): RealWorkload {
  return {
    title: `${title} of next ${ARCHIVE_VERSIONS.join(", then ")}`,
    create(before, after, scratch) {
      for (const [at, version] of ARCHIVE_VERSIONS.entries()) {
        const archive = download(
          scratch,
          `next-${version}.tgz`,
          "npm",
          "pack",
          "--silent",
          `next@${version}`,
        );
        fill(archive, at === 0 ? before : after, scratch);
      }
    },
  };
}

/** Creates both versions. Unchanged files keep their modification time, which is the best case for rsync. */
export function createVersions(workload: RealWorkload, directory: string): readonly [string, string] {
  const [before, after, scratch] = [
    join(directory, "before"),
    join(directory, "after"),
    join(directory, "scratch"),
  ];
  mkdirSync(scratch, { recursive: true });
  workload.create(before, after, scratch);
  for (const file of filesIn(before)) utimesSync(file, TIME_BEFORE, TIME_BEFORE);
  for (const file of filesIn(after)) {
    const old = join(before, relative(after, file));
    const time = existsSync(old) && readFileSync(old).equals(readFileSync(file)) ? TIME_BEFORE : TIME_AFTER;
    utimesSync(file, time, time);
  }
  return [before, after];
}

/** Selects the files below `directory` whose names end in `suffix` from two releases of an npm package. */
function npmReleases(name: string, first: string, second: string, directory = "", suffix = ""): RealWorkload {
  function extract(version: string, target: string, scratch: string): void {
    const unpacked = join(scratch, version);
    mkdirSync(unpacked);
    const prefix = `${name.replace("@", "").replace("/", "-")}-${version}.tgz`;
    const archive = download(scratch, prefix, "npm", "pack", "--silent", `${name}@${version}`);
    run(scratch, "tar", "-xzf", archive, "-C", unpacked, "--strip-components=1");
    const filter = (path: string): boolean => lstatSync(path).isDirectory() || path.endsWith(suffix);
    cpSync(join(unpacked, directory), target, { recursive: true, filter });
  }
  return {
    title: `${name} ${first}, then ${second}`,
    create(before, after, scratch) {
      extract(first, before, scratch);
      extract(second, after, scratch);
    },
  };
}

/** Takes the HTML manual from a Debian package. The second version replaces the first `text` in every page. */
function debianDocs(
  name: string,
  directory: string,
  text: string,
  replacement: string,
): RealWorkload["create"] {
  return (before, after, scratch) => {
    const archive = download(scratch, `${name}_`, "apt-get", "download", name);
    run(scratch, "dpkg-deb", "--extract", archive, "unpacked");
    const site = join(scratch, "unpacked/usr/share/doc", directory, "html");
    for (const target of [before, after])
      cpSync(site, target, { recursive: true, filter: (path) => !lstatSync(path).isSymbolicLink() });
    for (const page of filesIn(after).filter((file) => file.endsWith(".html")))
      writeFileSync(page, readFileSync(page, "latin1").replace(text, replacement), "latin1");
  };
}

/** Returns the path of the archive whose name starts with `prefix`, and runs the command first if it is missing. */
function download(scratch: string, prefix: string, program: string, ...args: readonly string[]): string {
  const directory = resolve(process.env["BENCH_PACKAGES"] ?? scratch);
  const find = (): string | undefined => readdirSync(directory).find((name) => name.startsWith(prefix));
  if (find() === undefined) run(directory, program, ...args);
  return join(directory, find() ?? prefix);
}

function filesIn(directory: string): readonly string[] {
  return readdirSync(directory, { recursive: true, withFileTypes: true })
    .filter((each) => each.isFile())
    .map((each) => join(each.parentPath, each.name));
}

function run(cwd: string, program: string, ...args: readonly string[]): string {
  return execFileSync(program, args, { cwd, encoding: "utf8", stdio: ["ignore", "pipe", "pipe"] });
}
