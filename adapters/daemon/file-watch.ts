/**
 * Calls back whenever files may have changed: shortly after a file system notification, and every few seconds in any
 * case. Polling is needed because notifications get lost on network file systems, and for mounted secrets that are
 * swapped by a symlink.
 */
import { type FSWatcher, watch } from "node:fs";

const AGAIN_MS = 5_000;
const SETTLE_MS = 100; // An editor's write, rename and chmod should trigger one callback.

export type FileWatch = { close(): void };

export function createFileWatch(folders: readonly string[], look: () => void): FileWatch {
  const timer = setInterval(look, AGAIN_MS);
  timer.unref();
  let settling: NodeJS.Timeout | null = null;
  const watchers: FSWatcher[] = [];

  function notice(): void {
    if (settling !== null) return;
    settling = setTimeout(() => {
      settling = null;
      look();
    }, SETTLE_MS);
    settling.unref();
  }

  for (const folder of folders) {
    try {
      const watcher = watch(folder, { persistent: false }, notice);
      watcher.on("error", () => watcher.close());
      watchers.push(watcher);
    } catch {
      // The directory is missing or the inotify limit is reached. Polling still covers it.
    }
  }

  return {
    close() {
      clearInterval(timer);
      if (settling !== null) clearTimeout(settling);
      for (const watcher of watchers) watcher.close();
    },
  };
}
