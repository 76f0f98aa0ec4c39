/**
 * A minimal terminal emulator that records when each line of text was visible. It supports only the control sequences that
 * the client prints and throws on any other, so that no output is silently lost.
 */

/** `colour` is an SGR foreground code, such as 32 for green. */
export type Cell = { readonly character: string; readonly colour: number };

/** One state of a row. `untilMs` is null if the row still looks like this at the end. */
export type VisibleLine = {
  readonly row: number;
  readonly cells: readonly Cell[];
  readonly fromMs: number;
  untilMs: number | null;
};

export const DEFAULT_COLOUR = 39;
// oxlint-disable-next-line no-control-regex -- Control sequences start with the escape character.
const SEQUENCE_OR_CHARACTER = /\u001b\[(\d*)([A-Za-z])|[^]/gu;

export class Terminal {
  readonly lines: VisibleLine[] = [];
  readonly columns: number;
  #rows: Cell[][] = [];
  #row = 0;
  #column = 0;
  #colour = DEFAULT_COLOUR;

  constructor(columns: number) {
    this.columns = columns;
  }

  /** Applies output that appeared at `atMs`. It must not end within a control sequence. */
  write(text: string, atMs: number): void {
    for (const [character, argument = "", command] of text.matchAll(SEQUENCE_OR_CHARACTER)) {
      if (command === undefined) this.#print(character);
      else this.#control(command, argument);
    }
    this.#recordChanges(atMs);
  }

  #print(character: string): void {
    if (character === "\r") this.#column = 0;
    else if (character === "\n") this.#row += 1;
    else if (character < " ") throw new Error(`unsupported control character ${JSON.stringify(character)}`);
    else {
      if (this.#column === this.columns) this.#wrap();
      (this.#rows[this.#row] ??= [])[this.#column++] = { character, colour: this.#colour };
    }
  }

  /** Unlike a real terminal, this wraps between words, which is easier to read. */
  #wrap(): void {
    const cells = this.#rows[this.#row] ?? [];
    const lastWord = cells.splice(
      cells.findLastIndex(({ character }) => character === " ") + 1 || cells.length,
    );
    this.#rows[++this.#row] = lastWord;
    this.#column = lastWord.length;
  }

  #control(command: string, argument: string): void {
    if (command === "m") this.#colour = Number(argument) || DEFAULT_COLOUR;
    else if (command === "A") this.#row -= Number(argument) || 1;
    else if ((command === "K" || command === "J") && argument === "") {
      this.#rows[this.#row]?.splice(this.#column);
      if (command === "J") this.#rows.splice(this.#row + 1);
    } else throw new Error(`unsupported control sequence ESC [${argument}${command}`);
  }

  #recordChanges(atMs: number): void {
    const visible = new Map(
      this.lines.filter(({ untilMs }) => untilMs === null).map((line) => [line.row, line]),
    );
    for (const row of new Set([...visible.keys(), ...this.#rows.keys()])) {
      const [before, cells = []] = [visible.get(row), this.#rows[row]];
      if (JSON.stringify(before?.cells ?? []) === JSON.stringify(cells)) continue;
      if (before !== undefined) before.untilMs = atMs;
      if (cells.length > 0) this.lines.push({ row, cells: [...cells], fromMs: atMs, untilMs: null });
    }
  }
}
