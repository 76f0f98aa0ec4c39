/** Parses the options of `server.yaml` that choose the voters for conditional changes. */
import { isScalar } from "yaml";
import type { DirectorySettings } from "../../../kernel/boundary/config.ts";
import { errorResult, okResult, type Result } from "../../../kernel/core/base/result.ts";
import { VOTERS_MAX } from "../../../kernel/core/model/votes.ts";
import { quoteForMessage } from "../../config/config-problem.ts";
import { optionReaders, type OptionValues, type ProblemReporter } from "../../config/yaml-options.ts";

export const VOTER_OPTIONS = ["voters", "voter-count", "force-voters"] as const;
export type VoterSettings = Pick<DirectorySettings, "voters" | "voterCount" | "forceVoters">;

const EXAMPLE = "write voters: [web1, web2, web3], with names from peers.txt";
const NAME_PATTERN = /^[\w.:[\]%-]{1,255}$/;

/** Parses the options. One that is not set takes its value from `inherited`. */
export function readVoterSettings<Other extends string>(
  values: OptionValues<(typeof VOTER_OPTIONS)[number] | Other>,
  report: ProblemReporter,
  inherited: VoterSettings,
): VoterSettings {
  const { number, textAt } = optionReaders(values, report);
  const forceVoters = number("force-voters", parseEpochNumber) ?? inherited.forceVoters;
  const voterCount = number("voter-count", parseVoterCount) ?? inherited.voterCount;
  const numbers = {
    ...(forceVoters === undefined ? {} : { forceVoters }),
    ...(voterCount === undefined ? {} : { voterCount }),
  };
  const value = values.get("voters");
  if (value === undefined) return { ...inherited, ...numbers };
  const items = value
    .itemsOf()
    .map(({ node, offset }) => ({ text: isScalar(node) ? String(node.value) : "", offset }));
  const words = (items.length > 0 ? items : [textAt("voters")]).flatMap((item) =>
    item === null
      ? []
      : item.text
          .trim()
          .split(/[\s,]+/)
          .map((name) => ({ name, offset: item.offset })),
  );
  if (words.length === 1 && words[0]?.name === "auto") return numbers;
  for (const [at, { name, offset }] of words.entries()) {
    if (!NAME_PATTERN.test(name))
      report(offset, `the voter ${quoteForMessage(name)} is not a server`, EXAMPLE);
    else if (words.findIndex((each) => each.name.toLowerCase() === name.toLowerCase()) < at)
      report(offset, `the voter ${quoteForMessage(name)} is listed twice`, "list each server once");
  }
  if (words.length > VOTERS_MAX)
    report(
      value.offset,
      `voters lists ${words.length} servers`,
      `list at most ${VOTERS_MAX}; three or five are enough`,
    );
  return { voters: words.map(({ name }) => name), ...numbers };
}

function parseVoterCount(text: string): Result<number, string> {
  if (text.toLowerCase() === "off") return okResult(0);
  return /^[013579]$/.test(text)
    ? okResult(Number(text))
    : errorResult("bad_count", "use 1, 3, 5, 7, 9 or off");
}

function parseEpochNumber(text: string): Result<number, string> {
  return /^[1-9]\d{0,11}$/.test(text)
    ? okResult(Number(text))
    : errorResult("bad_count", "use the number of the epoch that `ciruela voters list` prints");
}
