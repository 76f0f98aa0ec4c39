/**
 * Calls back whenever files may have changed: shortly after a file system notification, and every few seconds in any
 * case. Polling is needed because notifications get lost on network file systems, and for mounted secrets that are
 * swapped by a symlink.
 */
import { type FSWatcher, watch } from "node:fs";

const POLL_INTERVAL_MS = 5_000;
const DEBOUNCE_MS = 100; // An editor's write, rename and chmod should trigger one callback.

export type FileWatch = { close(): void };

export function createFileWatch(directories: readonly string[], onChange: () => void): FileWatch {
  const timer = setInterval(onChange, POLL_INTERVAL_MS);
  timer.unref();
  let debounceTimer: NodeJS.Timeout | null = null;
  const watchers: FSWatcher[] = [];

  function onNotification(): void {
    if (debounceTimer !== null) return;
    debounceTimer = setTimeout(() => {
      debounceTimer = null;
      onChange();
    }, DEBOUNCE_MS);
    debounceTimer.unref();
  }

  for (const directory of directories) {
    try {
      const watcher = watch(directory, { persistent: false }, onNotification);
      watcher.on("error", () => watcher.close());
      watchers.push(watcher);
    } catch {
      // The directory is missing or the inotify limit is reached. The periodic poll still detects changes in it.
    }
  }

  return {
    close() {
      clearInterval(timer);
      if (debounceTimer !== null) clearTimeout(debounceTimer);
      for (const watcher of watchers) watcher.close();
    },
  };
}
