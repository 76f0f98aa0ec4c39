/** Defines the `--disable-feature` option, which servers and clients share. */
import { InvalidArgumentError, Option } from "commander";
import { FEATURES, type Features, isFeature } from "../../kernel/core/features/feature.ts";

const NAMES = FEATURES.join(", ");

export function disableFeatureOption(): Option {
  return new Option(
    "--disable-feature <FEATURE>",
    `disable an extension to the 0.6.12 protocol (${NAMES}); can be repeated`,
  )
    .hideHelp()
    .default([], "none")
    .argParser((text: string, previous: Features): Features => {
      if (!isFeature(text)) throw new InvalidArgumentError(`Known features: ${NAMES}.`);
      return previous.includes(text) ? previous : [...previous, text];
    });
}
