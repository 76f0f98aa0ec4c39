/**
 * Parses and prints the value notation of `.story` files: `A` is an image, `@5s` a time after the start, `A@5` a
 * version, `n1` a server, `2min` and `8MiB` are numbers, `0..3` is `[0 1 2]`, and `{name=value}` is a record.
 */
import { imageOf, machineOf, START_WALL_MS } from "../../unit/kernel/node-rig.ts";

export type Fields = Readonly<Record<string, unknown>>;
/** A command's arguments: positional words, and options written as `name=value`. */
export type Arguments = { readonly words: readonly unknown[]; readonly options: Fields };

const TIME_UNITS_MS = { d: 86_400_000, h: 3_600_000, min: 60_000, s: 1_000, ms: 1 };
const UNITS: Readonly<Record<string, number>> = {
  ...TIME_UNITS_MS,
  KiB: 2 ** 10,
  MiB: 2 ** 20,
  GiB: 2 ** 30,
  "": 1,
};
const TOKEN = /"(?:[^"\\]|\\.)*"|[^\s[\]{}="]+[={]?|\S/g;

export function parseArguments(text: string): Arguments {
  const tokens = text.match(TOKEN) ?? [];
  function parseUntil(end: string | undefined): Arguments {
    const words: unknown[] = [];
    const options: Record<string, unknown> = {};
    for (let token = tokens.shift(); token !== end; token = tokens.shift()) {
      if (token?.endsWith("=")) options[token.slice(0, -1)] = value(tokens.shift());
      else words.push(value(token));
    }
    return { words, options };
  }
  function value(token: string | undefined): unknown {
    if (token === undefined) throw new Error("a value or a closing bracket is missing");
    if (token === "[") return parseUntil("]").words;
    if (token === "{") return parseUntil("}").options;
    if (token.endsWith("{")) return Object.assign({}, parseWord(token.slice(0, -1)), parseUntil("}").options);
    return parseWord(token);
  }
  return parseUntil(undefined);
}

function parseWord(text: string): unknown {
  if (/^(".*"|true|false|null)$/.test(text)) return JSON.parse(text);
  if (/^[A-Z]$/.test(text)) return imageOf(text.charCodeAt(0) - 64);
  if (/^I\d+$/.test(text)) return imageOf(Number(text.slice(1)));
  if (/^n\d+$/.test(text)) return machineOf(Number(text.slice(1)));
  const [, from, to] = /^(\d+)\.\.(\d+)$/.exec(text) ?? [];
  if (to !== undefined)
    return Array.from({ length: Number(to) - Number(from) }, (_, at) => Number(from) + at);
  const [, image, time] = /^(\w*)@(-?\d.*)$/.exec(text) ?? [];
  if (image === "") return START_WALL_MS + Number(parseWord(time ?? ""));
  if (image !== undefined) return { image: parseWord(image), timestamp: parseWord(`@${time}`) };
  const [, amount, unit = "?"] = /^(-?[\d.]+)([a-zA-Z]*)$/.exec(text) ?? [];
  return UNITS[unit] === undefined ? text : Number(amount) * UNITS[unit];
}

/**
 * Overrides `defaults` with `options`, and rejects unknown names and wrong types. If the default is a byte array, a
 * list gives its bytes and a number gives that many zeros. If the default is a map, a record gives its entries.
 */
export function applyOptions<Defaults extends Fields>(defaults: Defaults, options: Fields): Defaults {
  const typed = Object.entries(options).map(([name, value]) => {
    const defaultValue = defaults[requireKnownName("option", name, Object.keys(defaults))];
    if (typeof defaultValue === "boolean" && typeof value !== "boolean")
      throw new Error(`${name} must be true or false`);
    if (typeof defaultValue === "number" && typeof value === "string") throw new Error(`${name} is a number`);
    if (defaultValue instanceof Uint8Array) return [name, new Uint8Array(value as number[])];
    return [name, defaultValue instanceof Map ? new Map(Object.entries(value as Fields)) : value];
  });
  return { ...defaults, ...Object.fromEntries(typed) };
}

/** Returns `name` if it is one of `names`. Otherwise throws an error that lists the valid names. */
export function requireKnownName<Name extends string>(
  what: string,
  name: unknown,
  names: readonly Name[],
): Name {
  if (names.includes(name as Name)) return name as Name;
  throw new Error(`unknown ${what} "${String(name)}"; expected one of: ${names.join(", ") || "none"}`);
}

export function printTime(ms: number): string {
  const [unit, size] = Object.entries(TIME_UNITS_MS).find(([, each]) => ms % each === 0) ?? ["ms", 1];
  return `${ms / size}${unit}`;
}

/**
 * Formats a value in story notation.
 * @param names Readable names for values that the server generated, such as stage tags.
 */
export function print(value: unknown, names: ReadonlyMap<unknown, string>): string {
  if (typeof value === "string") return names.get(value) ?? printText(value);
  if (typeof value === "number" && value > START_WALL_MS / 2 && value < START_WALL_MS * 2)
    return `@${value === START_WALL_MS ? 0 : printTime(value - START_WALL_MS).replace("ms", "")}`;
  if (typeof value !== "object" || value === null) return String(value);
  if (value instanceof Map)
    return print(Object.fromEntries([...value].map(([key, each]) => [print(key, names), each])), names);
  if (value instanceof Uint8Array && value.length > 8)
    return `<${value.length} bytes, the last ${value.at(-1)}>`;
  if (Symbol.iterator in value)
    return `[${Array.from(value as unknown[], (each) => print(each, names)).join(" ")}]`;
  const { image, timestamp, signatures, ...rest } = value as Record<string, unknown> & {
    signatures?: readonly Fields[];
  };
  const times = timestamp === undefined ? (signatures ?? []).map((each) => each["timestamp"]) : [timestamp];
  const version =
    image === undefined || times.length === 0
      ? ""
      : [image, ...times].map((each) => print(each, names)).join("");
  for (const name of ["first", "author"])
    if (version !== "" && name in rest) rest[name] = (rest[name] as Fields)["timestamp"];
  const fields = Object.entries(version === "" ? value : rest).map(
    ([name, each]) => `${name}=${print(each, names)}`,
  );
  return version !== "" && fields.length === 0 ? version : `${version}{${fields.join(" ")}}`;
}

function printText(text: string): string {
  const number = Number.parseInt(text, 16);
  if (/^0{56}[\da-f]{8}$/.test(text))
    return number >= 1 && number <= 26 ? String.fromCharCode(64 + number) : `I${number}`;
  if (/^0{24}[\da-f]{8}$/.test(text)) return `n${number}`;
  if (/^\d{4}-\d\d-\d\dT\S+Z$/.test(text)) return print(Date.parse(text), new Map());
  return /^[^\s"]+$/.test(text) ? text : JSON.stringify(text);
}
