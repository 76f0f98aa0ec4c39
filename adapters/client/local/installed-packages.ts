/**
 * Recognises the files of installed packages. They are public already, and many packages ship keys for their own tests, so
 * the checks for secrets skip them.
 */
import type { EntryTable } from "./entry-table.ts";

const PACKAGE_DIRECTORY = /\/(?:node_modules|site-packages|dist-packages|vendor\/[^/]+)\/[^/]+\//;
const DISTRIBUTION = /^([^-]+)-.*\.dist-info$/;
const TEST_DIRECTORY = /\/(?:self)?test(?:s|ing|data)?\//i;

export function isInPackageDirectory(path: string): boolean {
  return PACKAGE_DIRECTORY.test(path);
}

export function createPackageTest(table: EntryTable): (path: string) => boolean {
  let distributions: ReadonlyMap<string, ReadonlySet<string>> | undefined;
  return (path) => {
    if (isInPackageDirectory(path)) return true;
    distributions ??= listDistributions(table);
    // `pip install --target` puts packages beside the application's own directories, and not always under their names.
    return distributions.entries().some(([directory, names]) => {
      const end = path.indexOf("/", directory.length);
      if (!path.startsWith(directory) || end < 0) return false;
      return names.has(normalise(path.slice(directory.length, end))) || TEST_DIRECTORY.test(path.slice(end));
    });
  };
}

/** Returns the names of the Python distributions in each directory that has any. */
function listDistributions({ count, nameAt, pathAt }: EntryTable): ReadonlyMap<string, ReadonlySet<string>> {
  const distributions = new Map<string, Set<string>>();
  for (let at = 0; at < count; at++) {
    const [entry, name] = DISTRIBUTION.exec(nameAt(at)) ?? [];
    if (entry === undefined || name === undefined) continue;
    const directory = pathAt(at).slice(0, -entry.length);
    distributions.set(directory, (distributions.get(directory) ?? new Set<string>()).add(normalise(name)));
  }
  return distributions;
}

function normalise(name: string): string {
  return name.replace(/[-_.]/g, "").toLowerCase();
}
