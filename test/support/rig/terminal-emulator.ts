/** A minimal terminal emulator, so that tests can assert what a user sees after the progress display has been erased. */

const ESCAPE = "\u001b";
const TOKENS = new RegExp(`${ESCAPE}\\[(\\d*)([A-Za-z])|[^]`, "gu");

/** Applies the control sequences that the client uses and returns the remaining text. Any other sequence is an error. */
export function finalScreen(output: string): string {
  const rows: string[][] = [[]];
  let [row, column] = [0, 0];
  for (const [token, count = "", command] of output.matchAll(TOKENS)) {
    const line = (rows[row] ??= []);
    if (token === "\r") column = 0;
    else if (token === "\n") [row, column] = [row + 1, 0];
    else if (command === undefined) line[column++] = token;
    else if (command === "A") row = Math.max(0, row - Number(count));
    else if (command === "K" || command === "J") {
      line.length = Math.min(line.length, column);
      if (command === "J") rows.length = row + 1;
    } else if (command !== "m") throw new Error(`unexpected control sequence ${JSON.stringify(token)}`);
  }
  const text = rows.map((line) => line.join("")).join("\n");
  return text.trimEnd() === "" ? "" : `${text.trimEnd()}\n`;
}
