/** Mutations for line-based text: lines and words are moved, duplicated, deleted or replaced from a dictionary. */
import type { FuzzRandom } from "../random.ts";
import { type Mutator, mutateBytes } from "./bytes.ts";

/**
 * Creates a mutator for a text format.
 * @param words dictionary of the format's tokens and punctuation
 */
export function mutateLines(words: readonly string[]): Mutator {
  return (random, input, other) => {
    if (random.oneIn(5)) return mutateBytes(random, input, other);
    const lines = split(input);
    for (let more = 1 + random.below(3); more > 0; more--) mutateOnce(random, lines, other, words);
    // Copy, because `slice` on a Buffer returns a view.
    return Uint8Array.from(Buffer.from(lines.join("\n"), "latin1"));
  };
}

function split(bytes: Uint8Array): string[] {
  return Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length).toString("latin1").split("\n");
}

function mutateOnce(random: FuzzRandom, lines: string[], other: Uint8Array, words: readonly string[]): void {
  const at = random.below(lines.length);
  const line = lines[at] ?? "";
  switch (random.below(8)) {
    case 0:
      lines.splice(at, 1);
      return;
    case 1:
      lines.splice(random.below(lines.length + 1), 0, line);
      return;
    case 2: {
      const second = random.below(lines.length);
      lines[at] = lines[second] ?? "";
      lines[second] = line;
      return;
    }
    case 3:
      lines.splice(at, 0, random.pick(split(other)));
      return;
    case 4:
      lines.splice(at, 0, random.pick(words));
      return;
    case 5: {
      const column = random.below(line.length + 1);
      lines[at] = line.slice(0, column) + random.pick(words) + line.slice(column);
      return;
    }
    default: {
      // Replace or delete one word. A replacement keeps the separating space.
      const parts = line.split(/(?<= )/);
      const word = random.below(parts.length);
      const space = (parts[word] ?? "").endsWith(" ") ? " " : "";
      parts[word] = random.oneIn(4) ? "" : random.pick(words) + space;
      lines[at] = parts.join("");
    }
  }
}
