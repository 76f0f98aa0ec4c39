/** Lines of `life.ts`, understood. */
import { unreachable } from "../../kernel/assert.ts";
import { SECURITY_MODES } from "../../kernel/security.ts";
import type { CleanRules } from "./retention-rules.ts";
import { type KeyTerm, LEADS, type LifeVerb, OTHER_ADDRESSES_MAX, PLACES, SIGNING_KEYS } from "./life.ts";
import {
  fail,
  host,
  listOf,
  oneOf,
  path,
  parseTime,
  pattern,
  time,
  whole,
  type Words,
} from "./parse-words.ts";

const YES_NO = ["yes", "no"] as const;

export function parseLife(kind: LifeVerb["kind"], words: Words): LifeVerb {
  const name = (kind === "keys" || kind === "secure" ? pattern : host)(words.take("a host"));
  switch (kind) {
    case "reload": {
      const options = ["directory", "append", "levels", "clean", "hooks", "versions", "broken"];
      const [directory, append, levels, clean, hooks, versions, broken] = options.map((each) =>
        words.option(each),
      );
      return {
        kind,
        host: name,
        directory: directory === undefined ? null : oneOf(directory, YES_NO) === "yes",
        append: append === undefined ? null : oneOf(append, YES_NO) === "yes",
        levels: levels === undefined ? null : whole(levels, 1, 16),
        clean: clean === undefined ? null : clean === "no" ? clean : cleanRules(clean),
        ...(hooks === undefined ? {} : { hooks: oneOf(hooks, YES_NO) === "yes" }),
        ...(versions === undefined ? {} : { versions: whole(versions, 0, 100) }),
        ...(oneOf(broken ?? "no", YES_NO) === "yes" ? { isBroken: true } : {}),
      };
    }
    case "keys": {
      const [key = "", term = "", more] = words.take("a key like second=no").split("=");
      if (more !== undefined) return fail("a key has one end");
      return { kind, host: name, key: oneOf(key, SIGNING_KEYS), term: keyTerm(term) };
    }
    case "put":
      if (words.take("`images`") !== "images") fail("only images have paths");
      return { kind, host: name, path: path(words.take("a path")) };
    case "space":
      return {
        kind,
        host: name,
        place: oneOf(words.take("a place"), PLACES),
        free: whole(words.needed("free"), 0, 100_000),
      };
    case "look":
    case "record":
      return { kind, host: name };
    case "names": {
      const [server = "", leads = ""] = words.take("a name like n2=both").split("=");
      return { kind, host: name, name: host(server), leads: oneOf(leads, LEADS) };
    }
    case "secure": {
      const mode = oneOf(words.take("a mode"), SECURITY_MODES);
      const keys = listOf(words.option("keys") ?? "").filter((key) => key !== "");
      if ((mode === "open") !== (keys.length === 0)) fail("mixed and closed have keys, and open has none");
      for (const key of keys) if (!/^K\d$/.test(key)) fail(`${key} is no key like K1`);
      if (oneOf(words.option("follows") ?? "no", ["yes", "no"]) === "no")
        return { kind, host: name, mode, keys };
      if (mode !== "mixed") fail("only a mixed server follows");
      return { kind, host: name, mode, keys, follows: true };
    }
    case "deceive":
      return { kind, host: name, lasting: time(words.needed("for")) };
    case "speak":
      return { kind, host: name, address: whole(words.needed("from"), 0, OTHER_ADDRESSES_MAX) };
    default:
      return unreachable(kind);
  }
}

function keyTerm(word: string): KeyTerm {
  return parseTime(word) ?? oneOf(word, ["yes", "no", "retired"]);
}

/** `1,100,20s`, or `1,100,20s,list`. */
export function cleanRules(word: string): CleanRules {
  const [min = "", max = "", recent = "", list, more] = word.split(",");
  if (more !== undefined || (list !== undefined && list !== "list"))
    fail(`${word} is no rule like 1,100,20s or 1,100,20s,list`);
  return {
    min: whole(min, 1, 1e6),
    max: whole(max, 0, 1e6),
    recent: time(recent),
    list: list !== undefined,
  };
}
