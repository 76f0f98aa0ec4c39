/**
 * Splits `server.yaml` into single settings, and merges a server's override into the shared file.
 *
 * It uses the server's own reader, so both ignore and reject the same text. Servers hold the merged text, so a change in its
 * order or formatting would appear as an edit on every server with an override.
 */
import { stringify } from "yaml";
import type { Settings } from "../../../../kernel/client/setup/files/formats.ts";
import { readOptions } from "../../../config/yaml-options.ts";

/** Accepts both spellings of any option, because the files of a newer release have options that this one does not know. */
class AnyOption extends Map<string, string> {
  override get(name: string): string {
    return name.replaceAll("_", "-");
  }
}

/** Returns null if the file is unreadable. A caller must never treat that as a file without settings. */
export function parseSettings(text: string): Settings | null {
  const { values, problems } = readOptions("", Buffer.from(text), new AnyOption(), "");
  const settings = new Map<string, unknown>();
  for (const [option, value] of values ?? []) {
    const groups = option === "directories" ? value.groupsOf() : null;
    if (groups === null) settings.set(option, value.expand());
    // An object lists numeric names first, which is their order in the merged text.
    for (const group of Object.values(Object.fromEntries(groups?.map((each) => [each.name, each]) ?? [])))
      for (const [inner, { expand }] of (group.isEmpty ? null : group.values(new AnyOption())) ?? [])
        settings.set(`${group.name}/${inner}`, expand());
  }
  return problems.length > 0 ? null : settings;
}

export function formatSettings(settings: Settings): string {
  const [top, directories] = [new Map<string, unknown>(), new Map<string, Map<string, unknown>>()];
  for (const [key, value] of settings) {
    const [name = "", setting] = key.split("/");
    if (setting === undefined) top.set(key, value);
    else directories.set(name, (directories.get(name) ?? new Map<string, unknown>()).set(setting, value));
  }
  if (directories.size > 0) top.set("directories", directories);
  return top.size === 0
    ? ""
    : stringify(top, { schema: "failsafe", lineWidth: 0, aliasDuplicateObjects: false });
}

/** Returns the text of `shared` with the settings of `own`, or null if either is unreadable. */
export function mergeSettings(shared: string, own: string): string | null {
  const [base, override] = [parseSettings(shared), parseSettings(own)];
  return base && override && formatSettings(new Map([...base, ...override]));
}
