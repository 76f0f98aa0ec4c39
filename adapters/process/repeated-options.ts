/** Detects two values for an option that takes one, as in `-d /a -d /b`, of which the parser would keep only the last. */
import type { Command } from "commander";

/** Call this before `command` parses its arguments. An option that collects its values must say so in its help text. */
export function watchRepeatedOptions(
  command: Command,
  onRepeat: (name: string, earlier: string) => void,
): void {
  const given = new Map<string, string>();
  for (const option of command.options) {
    if (option.description.includes("can be repeated")) continue;
    command.on(`option:${option.name()}`, (value?: string) => {
      if (value === undefined) return;
      const earlier = given.get(option.attributeName()) ?? value;
      given.set(option.attributeName(), value);
      const shown = JSON.stringify(earlier.replace(/.*@/s, "...@")); // A proxy URL may contain a password.
      if (earlier !== value) onRepeat(option.long ?? option.flags, shown);
    });
  }
}
