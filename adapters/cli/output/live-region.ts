/** The last lines of a terminal, which are redrawn in place to show progress. Permanent lines are written above them. */
import type { Output } from "./sync-writer.ts";

export type LiveRegion = {
  /** Replaces the region's lines. Each must fit the width of the terminal, because a wrapped line cannot be erased. */
  show(lines: readonly string[]): void;
  erase(): void;
  /**
   * Wraps an output so that the region is erased before each write. Stdout needs this too, as it may be the same
   * terminal.
   */
  above(output: Output): Output;
};

export function createLiveRegion(terminal: Output): LiveRegion {
  let visibleLines: readonly string[] = [];

  function erase(): void {
    if (visibleLines.length === 0) return;
    terminal.write(`\r${visibleLines.length > 1 ? `\u001b[${visibleLines.length - 1}A` : ""}\u001b[J`);
    visibleLines = [];
  }

  return {
    erase,
    show(lines) {
      if (lines.join("\n") === visibleLines.join("\n")) return;
      erase();
      terminal.write(lines.join("\n"));
      visibleLines = lines;
    },
    above: (output) => ({
      write(text) {
        erase();
        output.write(text);
      },
    }),
  };
}
